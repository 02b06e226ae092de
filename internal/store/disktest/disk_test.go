package disktest

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"testing"
)

// After the simulated machine has crashed, file system calls must have no effect, not even a partial one.
func TestCrashedHostWritesNothing(t *testing.T) {
	for _, tc := range []struct {
		name  string
		crash func(d *Disk)
	}{
		{"crash in an earlier call", func(d *Disk) {
			d.CrashAfter(1)
			if _, err := d.Open("f"); !errors.Is(err, ErrCrashed) {
				t.Errorf("Open returned %v, want ErrCrashed", err)
			}
		}},
		{"process killed", func(d *Disk) {
			d.CrashAfter(1)
			d.Kill()
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			d := New(rand.New(rand.NewPCG(1, 1)))
			f, err := d.Create("f")
			if err != nil {
				t.Fatal(err)
			}
			tc.crash(d)
			if n, err := f.WriteAt(make([]byte, 10*sectorSize), 0); n != 0 || !errors.Is(err, ErrCrashed) {
				t.Errorf("WriteAt = %d, %v; want 0, ErrCrashed", n, err)
			}
			reopened, err := d.Kill().Open("f")
			if err != nil {
				t.Fatal(err)
			}
			if size, err := reopened.Size(); size != 0 || err != nil {
				t.Errorf("after the crash the file has %d bytes, error %v; want an empty file", size, err)
			}
		})
	}
}

func TestCrashDuringWriteLeavesAnyPartOfIt(t *testing.T) {
	seenSizes := make(map[int64]bool)
	d := New(rand.New(rand.NewPCG(1, 1)))
	for range 100 {
		f, err := d.Create("f")
		if err != nil {
			t.Fatal(err)
		}
		d.CrashAfter(1)
		if _, err := f.WriteAt(make([]byte, 3), 0); !errors.Is(err, ErrCrashed) {
			t.Fatalf("WriteAt returned %v, want ErrCrashed", err)
		}
		d = d.Kill()
		reopened, err := d.Open("f")
		if err != nil {
			t.Fatal(err)
		}
		size, err := reopened.Size()
		if err != nil {
			t.Fatal(err)
		}
		seenSizes[size] = true
		if err := d.Remove("f"); err != nil {
			t.Fatal(err)
		}
	}
	for size := range int64(4) {
		if !seenSizes[size] {
			t.Errorf("none of 100 interrupted writes left %d bytes; want every length to occur", size)
		}
	}
}

// If a file is truncated and then grows again, the bytes beyond the truncation point must be zero.
func TestRegrownFileHasZerosAfterTruncation(t *testing.T) {
	d := New(rand.New(rand.NewPCG(1, 2)))
	f, err := d.Create("file")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt(bytes.Repeat([]byte{7}, 2*sectorSize), 0); err != nil {
		t.Fatal(err)
	}
	for _, size := range []int64{1, 0} {
		if err := f.Truncate(size); err != nil {
			t.Fatal(err)
		}
		if got, want := d.Bytes("file"), bytes.Repeat([]byte{7}, int(size)); !bytes.Equal(got, want) {
			t.Errorf("after truncation to %d bytes the file holds %v, want that prefix of the old contents", size, got)
		}
	}
	if err := f.Allocate(2 * sectorSize); err != nil {
		t.Fatal(err)
	}
	if got := d.Bytes("file"); !bytes.Equal(got, make([]byte, 2*sectorSize)) {
		t.Errorf("after growing again the file holds %v, want zeros", got)
	}
}
