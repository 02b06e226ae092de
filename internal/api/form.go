package api

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"strings"

	"github.com/estorajed/estorajed/internal/model/errcode"
)

// A form reads a multipart/form-data POST, as sent by browsers and curl -F. The value to store is the form's only file.
// form.Read returns io.EOF only after the whole form was read, and a value is stored only after io.EOF. So nothing is
// stored if the form is truncated or has extra parts.
type form struct {
	raw       *body
	parts     *multipart.Reader
	overhead  limitedReader // limits the bytes that are not file contents, such as boundaries and headers
	file      *multipart.Part
	content   io.Reader // the file's decoded contents
	remaining int64     // how many more bytes the file may have
	limit     int64     // maximum size of the file, in bytes
	err       error
}

// maxFormOverhead is the size allowed for a form's boundaries and headers, in addition to the size of its file.
const maxFormOverhead = 16 << 10

const formType = "multipart/form-data"

// isForm reports whether the request's body is a form whose file is to be stored.
func (x *exchange) isForm() bool {
	return x.request.Method == http.MethodPost && baseMediaType(x.request.Header.Get("Content-Type")) == formType
}

// openForm parses the form up to the start of the file's contents.
func (x *exchange) openForm() (*form, error) {
	_, parameters, err := mime.ParseMediaType(x.request.Header.Get("Content-Type"))
	if err != nil || parameters["boundary"] == "" {
		return nil, badForm("its Content-Type has no boundary")
	}
	f := &form{raw: &x.body, limit: x.server.config.MaxValueSize, remaining: x.server.config.MaxValueSize}
	f.overhead = limitedReader{f.raw, maxFormOverhead}
	f.parts = multipart.NewReader(&closingChecker{Reader: &f.overhead, closing: []byte("--" + parameters["boundary"] + "--")}, parameters["boundary"])
	if err := f.nextFile(); err != nil {
		return nil, err
	}
	if f.file == nil {
		return nil, badForm("it holds no file")
	}
	return f, nil
}

func badForm(format string, args ...any) error {
	return refuse(errcode.BadValue,
		"the form cannot be stored: %s; send one file and nothing else (curl -F file=@FILE), or upload the file without a form (curl -T FILE); nothing was stored",
		fmt.Sprintf(format, args...))
}

// nextFile sets f.file to the form's next file, or to nil if there is none. Browsers also send file fields that nobody
// filled in, with an empty filename and no content. Such fields are skipped.
func (f *form) nextFile() error {
	f.file = nil
	for {
		f.overhead.remaining = maxFormOverhead
		part, err := f.parts.NextPart()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return f.rootCause(err)
		}
		_, parameters, err := mime.ParseMediaType(part.Header.Get("Content-Disposition"))
		if err != nil {
			return badForm("a part's Content-Disposition is malformed: %v", err)
		}
		name, isFile := parameters["filename"]
		if !isFile {
			return badForm("its field %.64q is not a file", parameters["name"])
		}
		f.overhead.remaining = unlimited
		content := bufio.NewReaderSize(part, 16)
		if _, err := content.Peek(1); name == "" && err == io.EOF {
			continue
		}
		f.file = part
		return f.decode(content)
	}
}

// decode sets f.content to a reader that decodes the part's Content-Transfer-Encoding, so that the original file is
// stored. Package multipart decodes quoted-printable itself.
func (f *form) decode(content io.Reader) error {
	switch encoding := strings.ToLower(f.file.Header.Get("Content-Transfer-Encoding")); encoding {
	case "", "binary", "8bit", "7bit":
		f.content = content
	case "base64":
		f.content = base64.NewDecoder(base64.StdEncoding, content)
	default:
		return badForm("its Content-Transfer-Encoding %.32q is not known", encoding)
	}
	return nil
}

// Read returns the file's bytes.
func (f *form) Read(p []byte) (int, error) {
	if f.err != nil {
		return 0, f.err
	}
	n, err := f.content.Read(p)
	if f.remaining -= int64(n); f.remaining < 0 {
		f.err = tooLarge(f.limit)
		return 0, f.err
	}
	if err == nil {
		return n, nil
	}
	if f.err = f.rootCause(err); err == io.EOF {
		f.err = f.finish()
	}
	return n, f.err
}

// finish reads the rest of the form, which must hold no further file. Reading to the end also verifies the client's
// checksums, such as Content-Digest.
func (f *form) finish() error {
	if err := f.nextFile(); err != nil {
		return err
	}
	if f.file != nil {
		return badForm("it holds more than one file")
	}
	f.overhead.remaining = maxFormOverhead
	if _, err := io.Copy(io.Discard, &f.overhead); err != nil {
		return f.rootCause(err)
	}
	return io.EOF
}

// rootCause returns the error to report when parsing the form fails. An error from the request body takes precedence,
// because err is then only a consequence of it.
func (f *form) rootCause(err error) error {
	if bodyErr := f.raw.readErr(); bodyErr != nil {
		return bodyErr
	}
	if errors.Is(err, errOverLimit) {
		return badForm("there are more than %d bytes of boundaries and headers around its file", maxFormOverhead)
	}
	return badForm("%v", err)
}

// A closingChecker detects a form that is cut off in a part's headers, which package multipart would accept as
// complete. It turns io.EOF into io.ErrUnexpectedEOF unless the input ends with the closing boundary.
//
// Most valid forms have a line break after the closing boundary, so Read returns io.ErrUnexpectedEOF for them too.
// These forms are still accepted: package multipart stops parsing at the line break, and never sees the error.
type closingChecker struct {
	io.Reader
	closing []byte
	tail    []byte // the last bytes read
}

func (c *closingChecker) Read(p []byte) (int, error) {
	n, err := c.Reader.Read(p)
	keep := len(c.closing) + 64 // blanks may follow the boundary
	c.tail = append(c.tail, p[max(0, n-keep):n]...)
	c.tail = append(c.tail[:0], c.tail[max(0, len(c.tail)-keep):]...)
	if err == io.EOF && !bytes.HasSuffix(bytes.TrimRight(c.tail, " \t"), c.closing) {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}

// limitedReader is a reader that returns errOverLimit once its byte budget is used up.
type limitedReader struct {
	io.Reader
	remaining int64
}

const unlimited = 1 << 62

var errOverLimit = errors.New("too many bytes")

func (l *limitedReader) Read(p []byte) (int, error) {
	if l.remaining <= 0 {
		return 0, errOverLimit
	}
	n, err := l.Reader.Read(p)
	l.remaining -= int64(n)
	return n, err
}

// baseMediaType returns a media type in lower case, without its parameters.
func baseMediaType(mediaType string) string {
	text, _, _ := strings.Cut(mediaType, ";")
	return strings.ToLower(strings.Trim(text, " \t"))
}
