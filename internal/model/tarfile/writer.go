package tarfile

import (
	"archive/tar"
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/cespare/xxhash/v2"
)

const bufferBytes = 64 << 10

// A Writer writes an archive. After an error, the archive has no end, so no Reader accepts it.
type Writer struct {
	out    *bufio.Writer
	tar    *tar.Writer
	began  time.Time
	names  Namer
	tally  Tally
	buffer []byte
}

// NewWriter writes the begin of an archive.
func NewWriter(out io.Writer, begin Begin) (*Writer, error) {
	begin.Format, begin.Time = firstFormat, begin.Time.UTC().Truncate(time.Second)
	w := &Writer{out: bufio.NewWriterSize(out, bufferBytes), began: begin.Time, buffer: make([]byte, bufferBytes)}
	w.tar = tar.NewWriter(w.out)
	return w, w.writeMarker(BeginName, begin)
}

// Add writes a key, which must be above the earlier ones. value must have e.Size bytes. It is nil for a damaged key.
func (w *Writer) Add(e Entry, value io.Reader) error {
	records := map[string]string{recordCheck: FormatSum(w.tally.Add(&e)), recordSum: FormatSum(e.Sum)}
	for _, r := range [...][2]string{{recordType, e.Type}, {recordEncoding, e.Encoding}, {recordETag, e.ETag}} {
		if r[1] != "" {
			records[r[0]] = r[1]
		}
	}
	if !e.Expires.IsZero() {
		records[recordExpires] = e.Expires.UTC().Format(time.RFC3339Nano)
	}
	if e.OwnTTL {
		records[recordOwnTTL] = "true"
	}
	var name string
	if e.Damaged { // an empty file under the key's own name would pass for the value
		name, records[recordDamaged], e.Time = OwnFolder+"/damaged/"+hashOf(e.Key), "true", w.began
	} else {
		name = w.names.Name(e.Key)
	}
	if name != e.Key {
		records[recordKey] = Text(e.Key).escaped()
	}
	if err := w.writeHeader(name, e.Size, e.Time, records); err != nil || e.Size == 0 {
		return err
	}
	n, err := io.CopyBuffer(w.tar, value, w.buffer)
	if err == nil && n != e.Size {
		err = fmt.Errorf("a value ended after %d of %d bytes", n, e.Size)
	}
	return err
}

// KeepAlive writes a comment that tar and Reader skip. It shows a waiting client that the export is still running.
func (w *Writer) KeepAlive() error {
	return w.tar.WriteHeader(&tar.Header{Typeflag: tar.TypeXGlobalHeader, PAXRecords: map[string]string{"comment": "keep-alive"}})
}

// Flush passes on what is buffered.
func (w *Writer) Flush() error { return w.out.Flush() }

// Close writes the end, which marks the archive as complete.
func (w *Writer) Close(mayLackKeys bool) error {
	if err := w.writeMarker(EndName, w.tally.End(mayLackKeys)); err != nil {
		return err
	}
	if err := w.tar.Close(); err != nil {
		return err
	}
	return w.Flush()
}

func (w *Writer) writeMarker(name string, content any) error {
	text, err := json.Marshal(content)
	if err != nil {
		return err
	}
	text = append(text, '\n')
	records := map[string]string{recordMarker: FormatSum(xxhash.Sum64(text))}
	if err := w.writeHeader(name, int64(len(text)), w.began, records); err != nil {
		return err
	}
	_, err = w.tar.Write(text)
	return err
}

func (w *Writer) writeHeader(name string, size int64, written time.Time, records map[string]string) error {
	return w.tar.WriteHeader(&tar.Header{
		Typeflag: tar.TypeReg, Format: tar.FormatPAX, Name: name, Size: size, Mode: 0o644,
		ModTime: written.Truncate(time.Second), PAXRecords: records,
	})
}
