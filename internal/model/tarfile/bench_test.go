package tarfile

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"
)

// BenchmarkCopy does what the command export does with 1,000 small keys.
func BenchmarkCopy(b *testing.B) {
	all, value := make([]stored, 1000), strings.Repeat("x", 100)
	for i := range all {
		all[i] = stored{Entry{Key: fmt.Sprintf("k/%08d", i), Size: 100, Sum: xxhash.Sum64String(value), ETag: `"1a2b268d9140001-1"`, Time: time.Unix(1e9, 0)}, value}
	}
	archive := write(b, all)
	b.ReportAllocs()
	for b.Loop() {
		r, err := NewReader(bytes.NewReader(archive))
		must(b, err)
		w, err := NewWriter(io.Discard, *r.Begin)
		for err == nil {
			var m Member
			if m, err = r.Next(); err == nil {
				err = w.Add(m.Entry, r)
			}
		}
		if err != io.EOF {
			b.Fatal(err)
		}
	}
}
