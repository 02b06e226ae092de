package tarfile

import (
	"archive/tar"
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"
)

const (
	markerBytesMax = 64 << 10
	nameBytesMax   = 2 << 10 // a name may have 1 MiB, and compress to nothing; readers hold thousands of names
)

// Types of members that GNU tar adds, and that hold no file.
const (
	typeDumpDir = 'D'
	typeLabel   = 'V'
)

const otherFormat = "; if it has another format, or is a part of a split zip file, " + unpack

var errNoBegin = damagedf("it does not start with %s, so its first keys may be missing", BeginName)

// A Member is a key or a file in an archive. Its Key may be a name that no cluster accepts.
type Member struct {
	Entry
	Link   string // for a hard link: the Key of the earlier member that has the content
	Unfit  string // why the member has no value, such as IsSymlink
	Target string // for a symbolic link that stays within the archive: the Key that it leads to
	// Spelling is the name before it was decoded. Members with the same Key and different spellings are different files.
	Spelling string
	Guess    string // what was assumed about the encoding of the name, if anything
}

// IsSymlink is the Member.Unfit of a symbolic link.
const IsSymlink = "it is a symbolic link; -links follow and -links skip say what to do with those"

// A Reader reads an archive that a Writer or tar has made, and that may be compressed.
type Reader struct {
	Begin      *Begin // nil if tar made the archive
	End        End    // set when Next has returned io.EOF, if Begin is set
	Compressed bool
	CodePage   CodePage // of the names in an ordinary archive; may be set before Next is called

	in    *bufio.Reader
	tar   *tar.Reader
	first *tar.Header // read by NewReader, and not yet returned
	// An ordinary archive may be an unpacked backup that was packed again, in any order.
	sawBegin, sawEnd bool
	value            io.Reader
	tally            Tally
	last             string // the previous key
	lossy            int    // names so far that have lost characters
}

// NewReader reads the begin of an archive.
func NewReader(source io.Reader) (r *Reader, err error) {
	r = &Reader{}
	if r.in, r.Compressed, err = decompress(source); err != nil {
		return nil, err
	}
	r.tar = tar.NewReader(endless{r.in})
	switch r.first, err = r.nextHeader(); {
	case err == io.EOF:
		return nil, errors.New("the archive holds nothing: it begins with zeros")
	case errors.Is(err, tar.ErrHeader):
		return nil, errors.New("the input is not a tar file, or its first block is damaged" + otherFormat)
	case errors.Is(err, ErrCut):
		return nil, fmt.Errorf("%w, or the input is not a tar file%s", err, otherFormat)
	case err != nil:
		return nil, err
	case isMarker(r.first, BeginName):
		r.Begin = &Begin{}
		if err := r.readMarker(r.first, r.Begin); err != nil {
			return nil, err
		}
		r.first = nil
		return r, r.Begin.Check()
	}
	return r, nil
}

// Check returns an error unless this release can read the backup.
func (b *Begin) Check() error {
	if b.Format < firstFormat || b.Format > Format {
		return errNewerFormat(b.Format)
	}
	return nil
}

func errNewerFormat(format int) error {
	return fmt.Errorf("the backup has format %d, but this release reads only formats up to %d: use a newer estorajed", format, Format)
}

// Next moves to the next member, and skips folders. It returns io.EOF only if the archive was complete.
func (r *Reader) Next() (Member, error) {
	for {
		h, err := r.nextHeader()
		switch {
		case err == io.EOF && (r.Begin != nil || r.sawBegin && !r.sawEnd):
			return Member{}, fmt.Errorf("%w: it lacks %s", ErrCut, EndName)
		case err == io.EOF:
			return Member{}, cmp.Or(checkPadding(r.in), io.EOF)
		case err != nil:
			return Member{}, err
		case isMarker(h, EndName):
			return Member{}, cmp.Or(r.readEnd(h), io.EOF)
		case r.Begin != nil:
			return r.exported(h)
		case h.PAXRecords[recordCheck] != "" && h.Uname == "": // tar may copy the records, but it also names the owner
			return Member{}, errNoBegin
		}
		if m, isFile := r.ordinary(h); isFile {
			return m, nil
		}
	}
}

// Read reads the member's value. If that has a wrong checksum, Read returns ErrChecksum in place of io.EOF.
func (r *Reader) Read(p []byte) (int, error) {
	n, err := r.value.Read(p)
	if err != nil && err != io.EOF {
		err = explain(err)
	}
	return n, err
}

func (r *Reader) nextHeader() (*tar.Header, error) {
	if h := r.first; h != nil {
		r.first = nil
		return h, nil
	}
	for {
		h, err := r.tar.Next()
		if err != nil && err != tar.ErrInsecurePath { // names become keys here, never paths
			return nil, explain(err)
		}
		if h.Typeflag != tar.TypeXGlobalHeader {
			return h, nil
		}
	}
}

// exported returns a member of an archive that a Writer has made.
func (r *Reader) exported(h *tar.Header) (Member, error) {
	records := h.PAXRecords
	e := Entry{
		Key: h.Name, Size: h.Size, Time: h.ModTime, Exported: true,
		Type: records[recordType], Encoding: records[recordEncoding], ETag: records[recordETag], Damaged: records[recordDamaged] != "",
		OwnTTL: records[recordOwnTTL] != "",
	}
	e.Expires, _ = time.Parse(time.RFC3339, records[recordExpires]) // the checksum shows a wrong one
	var sumErr, keyErr error
	e.Sum, sumErr = strconv.ParseUint(records[recordSum], 16, 64)
	if escaped, found := records[recordKey]; found {
		keyErr = (*Text)(&e.Key).UnmarshalText([]byte(escaped))
	}
	if FormatSum(r.tally.Add(&e)) != records[recordCheck] || sumErr != nil || keyErr != nil {
		return Member{}, damagedf("the header of %.200q does not match its checksum", h.Name)
	}
	if e.Key <= r.last {
		return Member{}, damagedf("%.200q is out of order", e.Key)
	}
	r.last, r.value = e.Key, r.tar
	if !e.Damaged {
		r.value = Checked(&e, r.tar)
	}
	return Member{Entry: e}, nil
}

// ordinary returns a member of an archive that tar has made.
func (r *Reader) ordinary(h *tar.Header) (m Member, isFile bool) {
	name := r.CodePage.decodeName(h)
	key, ok := keyOfName(name.text)
	m.Entry, r.value = Entry{Key: key, Size: h.Size, Time: h.ModTime}, r.tar
	m.Spelling, _ = keyOfName(h.Name)
	if m.Guess = name.guess; name.isFolder {
		return m, false
	}
	if name.isLossy {
		r.lossy++
		m.Spelling += strconv.Itoa(r.lossy)
	}
	h.Linkname = r.CodePage.decodeName(&tar.Header{Name: h.Linkname}).text
	switch h.Typeflag {
	case tar.TypeDir, typeDumpDir, typeLabel:
		return m, false
	case tar.TypeReg, tar.TypeCont, tar.TypeGNUSparse:
	case tar.TypeLink:
		m.Link, _ = keyOfName(h.Linkname)
		if m.Link == "" {
			m.Unfit = "it is a hard link to nothing"
		}
	case tar.TypeSymlink:
		m.Unfit = IsSymlink
		if target, inside := keyOfName(path.Join(path.Dir(key), h.Linkname)); inside && !path.IsAbs(h.Linkname) {
			m.Target = target
		}
	default:
		m.Unfit = "it is not a regular file"
	}
	if !ok {
		m.Unfit = "its name leads out of the archive's folder"
	}
	m.Unfit = cmp.Or(name.unfit, m.Unfit)
	if length := max(len(key), len(h.Name), len(h.Linkname)); length > nameBytesMax {
		m = Member{Entry: Entry{Key: strings.Clone(key[:min(len(key), nameBytesMax)])}, Unfit: fmt.Sprintf("its name or its link has %d bytes, far more than a key may have", length)}
	}
	r.sawBegin, r.sawEnd = r.sawBegin || key == BeginName, r.sawEnd || key == EndName
	return m, key != BeginName && key != EndName
}

func isMarker(h *tar.Header, name string) bool {
	return h.Name == name && h.PAXRecords[recordMarker] != ""
}

func (r *Reader) readMarker(h *tar.Header, content any) error {
	text, err := io.ReadAll(io.LimitReader(r.tar, markerBytesMax))
	if err != nil {
		return explain(err)
	}
	if FormatSum(xxhash.Sum64(text)) != h.PAXRecords[recordMarker] || json.Unmarshal(text, content) != nil {
		return damagedf("%s does not match its checksum", h.Name)
	}
	return nil
}

func (r *Reader) readEnd(h *tar.Header) error {
	if r.Begin == nil {
		return errNoBegin
	}
	if err := r.readMarker(h, &r.End); err != nil {
		return err
	}
	if err := r.tally.Check(r.End); err != nil {
		return damagedf("%w", err)
	}
	switch h, err := r.nextHeader(); {
	case err == nil:
		return fmt.Errorf("%.200q was added after the end of the backup; pack added files into an archive of their own", h.Name)
	case err != io.EOF:
		return err
	}
	return checkPadding(r.in)
}
