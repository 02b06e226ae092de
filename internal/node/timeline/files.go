package timeline

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/base/atomicfile"
)

// The file of events has a line for each change of an entry: a checksum, a space, and the entry as JSON. The last line
// about an entry counts. The file is written anew when it reaches eventsFileMax.
//
// The file of traffic has a fixed place for each point, followed by its checksum. So an idle node writes one block at a
// time, and a node with a full disk can still note that it has stopped in order.

const (
	eventsFileMax = 2250 << 10 // bytes; with its successor and the traffic, that stays below 4 MiB
	pointSize     = 32         // bytes
	lineStart     = len("01234567 ")
)

// A files value knows the state of both files.
type files struct {
	events, traffic string // paths
	eventsEnd       int64  // where the next line goes; 0 if the file must be written anew
	hasTraffic      bool   // that file is whole
}

// read returns all that is intact. A missing file is no damage.
func (f *files) read() (entries []*Entry, points []point, isDamaged bool) {
	for _, path := range []string{f.events, f.traffic} {
		removeLeftovers(path)
	}
	text, eventsErr := readFile(f.events, eventsFileMax)
	entries, end, hasHoles := parseEvents(text)
	if !hasHoles {
		f.eventsEnd = int64(end)
	}
	text, trafficErr := readFile(f.traffic, pointCount*pointSize)
	points, f.hasTraffic = parsePoints(text)
	isUnreadable := eventsErr != nil && !errors.Is(eventsErr, fs.ErrNotExist)
	return entries, points, hasHoles || isUnreadable || !f.hasTraffic && !errors.Is(trafficErr, fs.ErrNotExist)
}

// removeLeftovers removes the successors of a file that a crash has left unfinished.
func removeLeftovers(path string) {
	entries, _ := os.ReadDir(filepath.Dir(path))
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), filepath.Base(path)+".") {
			_ = os.Remove(filepath.Join(filepath.Dir(path), e.Name()))
		}
	}
}

func readFile(path string, limit int) ([]byte, error) {
	if info, err := os.Stat(path); err == nil && (!info.Mode().IsRegular() || info.Size() > int64(limit)) {
		return nil, errors.New("this is no file of the timeline")
	}
	return os.ReadFile(path)
}

func appendLine(lines []byte, e *Entry) []byte {
	text, _ := json.Marshal(e) // it fails only for a year beyond 9999, and that line is then skipped
	return fmt.Appendf(lines, "%08x %s\n", crc32.ChecksumIEEE(text), text)
}

// parseEvents returns the entries by their begin, and where the last intact line ends. A crash may tear the lines that
// follow, so those are no holes.
func parseEvents(text []byte) (entries []*Entry, end int, hasHoles bool) {
	type identity struct {
		kind
		id    string
		begin int64
	}
	latest, offset := map[identity]*Entry{}, 0
	for line := range bytes.Lines(text) {
		e, body := new(Entry), bytes.TrimSuffix(line[min(lineStart, len(line)):], []byte("\n"))
		if bytes.Equal(line, fmt.Appendf(nil, "%08x %s\n", crc32.ChecksumIEEE(body), body)) && json.Unmarshal(body, e) == nil {
			latest[identity{e.kind(), e.ID, e.Time.UnixMilli()}] = e
			hasHoles, end = hasHoles || offset != end, offset+len(line)
		}
		offset += len(line)
	}
	byBegin := func(a, b *Entry) int { return a.Time.Compare(b.Time) }
	return slices.SortedFunc(maps.Values(latest), byBegin), end, hasHoles || end == 0 && len(text) > 0
}

// writeEvents appends lines, or else writes all entries.
func (f *files) writeEvents(lines []byte, all func() []Entry) error {
	if f.eventsEnd > 0 && len(lines) == 0 {
		return nil
	}
	if end := f.eventsEnd + int64(len(lines)); f.eventsEnd > 0 && end <= eventsFileMax {
		err := update(f.events, func(file *os.File) error {
			_, err := file.WriteAt(lines, f.eventsEnd)
			return errors.Join(err, file.Truncate(end))
		})
		if err == nil {
			f.eventsEnd = end
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	lines = nil
	for _, e := range all() {
		lines = appendLine(lines, &e)
	}
	err := replace(f.events, lines)
	if f.eventsEnd = 0; err == nil {
		f.eventsEnd = int64(len(lines))
	}
	return err
}

func appendPoint(b []byte, p point) []byte {
	b, _ = binary.Append(b, binary.LittleEndian, p) // a point has a fixed size
	return binary.LittleEndian.AppendUint32(b, crc32.ChecksumIEEE(b[len(b)-pointSize+crc32.Size:]))
}

// parsePoints leaves the points empty that are damaged.
func parsePoints(text []byte) (points []point, isWhole bool) {
	points, isWhole = make([]point, pointCount), len(text) == pointCount*pointSize
	for i := range min(len(text)/pointSize, pointCount) {
		stored := text[i*pointSize:][:pointSize]
		_, _ = binary.Decode(stored, binary.LittleEndian, &points[i])
		if !bytes.Equal(stored, appendPoint(nil, points[i])) {
			points[i], isWhole = point{}, false
		}
	}
	return points, isWhole
}

// writeTraffic overwrites the points that have changed, or else writes all.
func (f *files) writeTraffic(points []point, changed map[int]bool) error {
	if f.hasTraffic {
		err := update(f.traffic, func(file *os.File) error {
			for i := range changed {
				if _, err := file.WriteAt(appendPoint(nil, points[i]), int64(i*pointSize)); err != nil {
					return err
				}
			}
			return nil
		})
		if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	var text []byte
	for _, p := range points {
		text = appendPoint(text, p)
	}
	err := replace(f.traffic, text)
	f.hasTraffic = err == nil
	return err
}

func update(path string, write func(*os.File) error) error {
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(write(file), file.Sync(), file.Close())
}

func replace(path string, text []byte) error {
	_ = os.Mkdir(filepath.Dir(path), 0o700) // if it is missing, the write says so
	return atomicfile.Write(path, text, 0o600)
}
