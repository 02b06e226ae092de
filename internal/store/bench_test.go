package store

import (
	"context"
	"fmt"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/cespare/xxhash/v2"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/disk"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

func benchmarkStore(b *testing.B) *Store {
	fs, err := disk.Open(b.TempDir())
	if err != nil {
		b.Fatal(err)
	}
	s, err := Open(Config{FS: fs, Partitions: 1024, Locate: func(k key.Key) (uint64, int) {
		h := xxhash.Sum64String(string(k))
		return h, int(h >> 54)
	}})
	if err != nil {
		b.Fatal(err)
	}
	done := make(chan error, 1)
	ctx, cancel := context.WithCancel(context.Background())
	go func() { done <- s.Run(ctx) }()
	b.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			b.Error(err)
		}
		fs.Close()
	})
	return s
}

// BenchmarkPut measures writes of 1 KiB with 32 writers per CPU. It uses the disk that holds the temporary directory.
func BenchmarkPut(b *testing.B) {
	s := benchmarkStore(b)
	value := pattern(1024)
	var n atomic.Uint64
	b.SetParallelism(32)
	b.ReportAllocs()
	b.ResetTimer()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			i := n.Add(1)
			st := register.Stamp{Time: register.Time(i), Node: 1}
			rec := register.Record{Ballot: st, Version: st, Operation: st, Kind: register.Data, Value: register.Value{Length: 1024, Inline: value}}
			if err := s.Put(b.Context(), key.Key("key/"+strconv.FormatUint(i%100_000, 10)), 1, rec); err != nil {
				b.Error(err)
			}
		}
	})
	s.mu.RLock()
	b.ReportMetric(float64(s.m.batches)/float64(b.N), "syncs/op")
	s.mu.RUnlock()
}

// BenchmarkRead measures reads of 1 KiB values, from memory and from files.
func BenchmarkRead(b *testing.B) {
	s := benchmarkStore(b)
	const keys = 1000
	for i := range keys {
		st := register.Stamp{Time: register.Time(i + 1), Node: 1}
		rec := register.Record{Ballot: st, Version: st, Operation: st, Kind: register.Data, Value: register.Value{Length: 1024, Inline: pattern(1024)}}
		if err := s.Put(b.Context(), key.Key(fmt.Sprint(i)), 1, rec); err != nil {
			b.Fatal(err)
		}
	}
	poll.UntilTrue(b, waitTimeout, "all files are written", func() bool { s.notifyAll(); return s.Status().Pending == 0 })
	cache := s.cache
	for _, source := range []string{"memory", "file"} {
		b.Run(source, func(b *testing.B) {
			s.cache = cache
			if source == "file" {
				s.cache = nil
			}
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				_, body, err := s.Read(b.Context(), key.Key(strconv.Itoa(i%keys)))
				if err != nil {
					b.Fatal(err)
				}
				body.Close()
			}
		})
	}
}
