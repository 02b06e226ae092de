package api

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// noopKeys implements Keys with almost no work, so that the benchmarks measure only this package.
type noopKeys struct {
	record register.Record
	value  stringBody
	buffer [2048]byte
}

type stringBody struct{ *strings.Reader }

func (stringBody) Close() error { return nil }

func newNoopKeys(length int) *noopKeys {
	return &noopKeys{
		record: register.Record{
			Kind: register.Data, Version: register.Stamp{Time: 1 << 56, Node: 1}, Value: register.Value{Length: int64(length)},
		},
		value: stringBody{strings.NewReader(strings.Repeat("x", length))},
	}
}

func (k *noopKeys) Write(_ context.Context, _ key.Key, _ register.Change, body io.Reader, _ int64) (register.Outcome, error) {
	for {
		if _, err := body.Read(k.buffer[:]); err == io.EOF {
			return register.Outcome{Version: k.record.Version, Replaced: true}, nil
		}
	}
}

func (k *noopKeys) Read(context.Context, key.Key, bool) (register.Record, io.ReadSeekCloser, error) {
	_, err := k.value.Seek(0, io.SeekStart)
	return k.record, k.value, err
}

// discardWriter is a ResponseWriter that drops the response. Its header map is reused across requests.
type discardWriter struct{ header http.Header }

func (d discardWriter) Header() http.Header             { return d.header }
func (d discardWriter) Write(p []byte) (int, error)     { return len(p), nil }
func (d discardWriter) WriteHeader(int)                 {}
func (d discardWriter) SetReadDeadline(time.Time) error { return nil }

func BenchmarkHandler(b *testing.B) {
	for _, method := range []string{"GET", "POST"} {
		b.Run(method+" 1 KiB", func(b *testing.B) {
			s := newTestServer(b, testConfig(newNoopKeys(1024), nil))
			body := strings.NewReader(strings.Repeat("x", 1024))
			r := httptest.NewRequest(method, "/some/key", body)
			if method == "GET" {
				r.Body = http.NoBody
			}
			w := discardWriter{http.Header{}}
			b.ReportAllocs()
			for b.Loop() {
				_, _ = body.Seek(0, io.SeekStart)
				clear(w.header)
				s.ServeHTTP(w, r)
			}
		})
	}
}
