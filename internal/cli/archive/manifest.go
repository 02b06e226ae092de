package archive

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/estorajed/estorajed/internal/model/tarfile"
)

// manifestName is the file in an exported folder that holds what files cannot: types, checksums and unusual keys.
const manifestName = tarfile.OwnFolder + "/manifest"

const manifestLineMax = 64 << 10 // bytes

// A manifestLine is one line of JSON. The first line has only Begin, and the last has only End.
type manifestLine struct {
	Begin    *tarfile.Begin `json:"begin,omitempty"`
	End      *tarfile.End   `json:"end,omitempty"`
	Key      tarfile.Text   `json:"key,omitempty"`
	File     string         `json:"file,omitempty"` // only if it differs from the key
	Size     int64          `json:"size,omitempty"`
	Sum      string         `json:"xxh64,omitempty"`
	Type     tarfile.Text   `json:"type,omitempty"`
	Encoding tarfile.Text   `json:"encoding,omitempty"`
	ETag     string         `json:"etag,omitempty"`
	Expires  time.Time      `json:"expires,omitzero"`
	OwnTTL   bool           `json:"own_ttl,omitempty"`
	Damaged  bool           `json:"damaged,omitempty"`
}

func lineOf(e *tarfile.Entry, file string) manifestLine {
	if file == e.Key {
		file = ""
	}
	return manifestLine{
		Key: tarfile.Text(e.Key), File: file, Size: e.Size, Sum: tarfile.FormatSum(e.Sum),
		Type: tarfile.Text(e.Type), Encoding: tarfile.Text(e.Encoding), ETag: e.ETag, Expires: e.Expires, OwnTTL: e.OwnTTL, Damaged: e.Damaged,
	}
}

// readManifest calls visit for each key, with the name of its file. The entries are proven only if it returns no error.
func readManifest(in io.Reader, visit func(e tarfile.Entry, file string) error) (begin *tarfile.Begin, end *tarfile.End, err error) {
	var tally tarfile.Tally
	lines := bufio.NewScanner(in)
	lines.Buffer(nil, manifestLineMax)
	for number := 1; lines.Scan(); number++ {
		text := bytes.TrimSpace(bytes.TrimPrefix(lines.Bytes(), []byte("\ufeff"))) // an editor or git may have saved it
		var line manifestLine
		switch {
		case len(text) == 0:
		case json.Unmarshal(text, &line) != nil || end != nil || (begin == nil) != (line.Begin != nil):
			return nil, nil, fmt.Errorf("%s is damaged or cut off in line %d", manifestName, number)
		case line.Begin != nil:
			begin, err = line.Begin, line.Begin.Check()
		case line.End != nil:
			end = line.End
		default:
			e := tarfile.Entry{
				Key: string(line.Key), Size: line.Size, Exported: true,
				Type: string(line.Type), Encoding: string(line.Encoding), ETag: line.ETag, Expires: line.Expires, OwnTTL: line.OwnTTL, Damaged: line.Damaged,
			}
			e.Sum, _ = strconv.ParseUint(line.Sum, 16, 64) // the tally shows a wrong one
			tally.Add(&e)
			if line.File == "" && !e.Damaged {
				err = visit(e, e.Key)
			} else {
				err = visit(e, tarfile.HashedName(e.Key)) // the tally does not cover line.File, which is for people
			}
		}
		if err != nil {
			return nil, nil, err
		}
	}
	if err := lines.Err(); err != nil {
		return nil, nil, fmt.Errorf("read %s: %w", manifestName, err)
	}
	if end == nil {
		return nil, nil, fmt.Errorf("the export into this folder did not finish: %s lacks its end", manifestName)
	}
	if err := tally.Check(*end); err != nil {
		return nil, nil, fmt.Errorf("%s is damaged: %w", manifestName, err)
	}
	return begin, end, nil
}
