package hang

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/vfs"
)

// A slowFS calls wait in each of the calls that these tests use.
type slowFS struct {
	vfs.FS
	wait func()
}

func (f slowFS) Remove(string) error { f.wait(); return nil }
func (f slowFS) SyncAll() error      { f.wait(); return nil }

func TestHungDiskFreesCallersAndRecovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, thaw, changes, discarded := New(), make(chan struct{}), make(chan bool, 2), make(chan int)
		go d.Run(t.Context(), func(hung bool) { changes <- hung })
		fsys, began := d.Watch(slowFS{wait: func() { <-thaw }}), time.Now()
		_, err := Call(d, func() (int, error) { return 7, fsys.Remove("f") }, func(v int) { discarded <- v })
		if took := time.Since(began); !errors.Is(err, ErrAbandoned) || took < Timeout || took > Timeout+time.Second || !<-changes {
			t.Fatalf("Call = %v after %v, want it abandoned after %v", err, took, Timeout)
		}
		if _, err := Call(d, func() (int, error) { panic("started on a hung disk") }, nil); err != register.ErrHung {
			t.Errorf("Call on a hung disk = %v", err)
		}
		close(thaw)
		if v, hung := <-discarded, <-changes; v != 7 || hung {
			t.Errorf("after the thaw: discarded %d, hung %v", v, hung)
		}
		if v, err := Call(d, func() (int, error) { return 8, fsys.Remove("f") }, nil); v != 8 || err != nil {
			t.Errorf("Call after the thaw = %d, %v", v, err)
		}
	})
}

func TestOnlyOneLongCallIsAHang(t *testing.T) {
	remove, syncAll := func(f vfs.FS) error { return f.Remove("f") }, vfs.FS.SyncAll
	for _, tc := range []struct {
		name string
		call func(vfs.FS) error
		each time.Duration
		hung bool
	}{
		{"slow calls that always overlap", remove, Timeout - time.Second, false},
		{"a long sync", syncAll, bulkTimeout - time.Second, false},
		{"a sync beyond its limit", syncAll, 2*bulkTimeout + time.Second, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := New()
			go d.Run(t.Context(), func(bool) {})
			fsys, hung := d.Watch(slowFS{wait: func() { time.Sleep(tc.each) }}), d.Hung()
			for range 10 {
				go func() { _ = tc.call(fsys) }()
				time.Sleep(tc.each / 2)
			}
			time.Sleep(tc.each)
			select {
			case <-hung:
				if !tc.hung {
					t.Errorf("%s: the disk counts as hung", tc.name)
				}
			default:
				if tc.hung {
					t.Errorf("%s: the hang was not noticed", tc.name)
				}
			}
		})
	}
}

func TestIdleNodeNoticesAFreeze(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*Timeout)
		defer cancel()
		d := New()
		go d.Run(ctx, func(bool) {})
		go Probe(ctx, d.Watch(slowFS{wait: func() { <-ctx.Done() }}))
		select {
		case <-d.Hung():
		case <-ctx.Done():
			t.Error("the freeze was not noticed")
		}
	})
}
