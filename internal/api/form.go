package api

import (
	"bufio"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"strings"
)

// A form reads a multipart/form-data POST, as sent by browsers and curl -F. The value to store is the form's only file.
// Read returns io.EOF only after the whole form was read. Nothing is therefore stored if the form is truncated or has
// extra parts.
type form struct {
	raw      *body
	parts    *multipart.Reader
	overhead byteLimit // limits the bytes that are not file contents, such as boundaries and headers
	file     *multipart.Part
	bytes    io.Reader // the file's decoded contents
	left     int64     // bytes left until the size limit
	most     int64
	end      error
}

// formBytes is the size allowed for a form's boundaries and headers, in addition to the size of its file.
const formBytes = 16 << 10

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
	f := &form{raw: &x.body, most: x.server.config.MaxValueSize, left: x.server.config.MaxValueSize}
	f.overhead = byteLimit{f.raw, formBytes}
	f.parts = multipart.NewReader(&f.overhead, parameters["boundary"])
	if err := f.next(); err != nil {
		return nil, err
	}
	if f.file == nil {
		return nil, badForm("it holds no file")
	}
	return f, nil
}

func badForm(format string, args ...any) error {
	return refuse(http.StatusBadRequest, ReasonBadRequest,
		"the form cannot be stored: %s; send one file and nothing else (curl -F file=@FILE), or upload the file without a form (curl -T FILE); nothing was stored",
		fmt.Sprintf(format, args...))
}

// next sets f.file to the form's next file, or to nil if there is none. Browsers also send file fields that nobody
// filled in, with an empty filename and no content. Such fields are skipped.
func (f *form) next() error {
	f.file = nil
	for {
		f.overhead.left = formBytes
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
		f.overhead.left = unlimited
		bytes := bufio.NewReaderSize(part, 16)
		if _, err := bytes.Peek(1); name == "" && err == io.EOF {
			continue
		}
		f.file = part
		return f.decode(bytes)
	}
}

// decode sets f.bytes to a reader that decodes the part's Content-Transfer-Encoding, so that the original file is
// stored. Package multipart decodes quoted-printable itself.
func (f *form) decode(bytes io.Reader) error {
	switch encoding := strings.ToLower(f.file.Header.Get("Content-Transfer-Encoding")); encoding {
	case "", "binary", "8bit", "7bit":
		f.bytes = bytes
	case "base64":
		f.bytes = base64.NewDecoder(base64.StdEncoding, bytes)
	default:
		return badForm("its Content-Transfer-Encoding %.32q is not known", encoding)
	}
	return nil
}

// Read returns the file's bytes.
func (f *form) Read(p []byte) (int, error) {
	if f.end != nil {
		return 0, f.end
	}
	n, err := f.bytes.Read(p)
	if f.left -= int64(n); f.left < 0 {
		f.end = tooLarge(f.most)
		return 0, f.end
	}
	if err == nil {
		return n, nil
	}
	if f.end = f.rootCause(err); err == io.EOF {
		f.end = f.finish()
	}
	return n, f.end
}

// finish reads the rest of the form, which must hold no further file. Reading to the end also verifies the client's
// checksums, such as Content-Digest.
func (f *form) finish() error {
	if err := f.next(); err != nil {
		return err
	}
	if f.file != nil {
		return badForm("it holds more than one file")
	}
	f.overhead.left = formBytes
	if _, err := io.Copy(io.Discard, &f.overhead); err != nil {
		return f.rootCause(err)
	}
	return io.EOF
}

// rootCause returns the error to report when parsing the form fails. An error from the request body takes precedence,
// because err is then only a consequence of it.
func (f *form) rootCause(err error) error {
	if fault := f.raw.fault(); fault != nil {
		return fault
	}
	if errors.Is(err, errOverLimit) {
		return badForm("there are more than %d bytes of boundaries and headers around its file", formBytes)
	}
	return badForm("%v", err)
}

// byteLimit is a reader that returns errOverLimit once its byte budget is used up.
type byteLimit struct {
	io.Reader
	left int64
}

const unlimited = 1 << 62

var errOverLimit = errors.New("too many bytes")

func (a *byteLimit) Read(p []byte) (int, error) {
	if a.left <= 0 {
		return 0, errOverLimit
	}
	n, err := a.Reader.Read(p)
	a.left -= int64(n)
	return n, err
}

// baseMediaType returns a media type in lower case, without its parameters.
func baseMediaType(mediaType string) string {
	text, _, _ := strings.Cut(mediaType, ";")
	return strings.ToLower(strings.Trim(text, " \t"))
}
