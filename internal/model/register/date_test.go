package register

import (
	"math/rand/v2"
	"testing"
	"time"
)

func dated(prev *Record, operation Time, at Date) *Record {
	o := Operation{calendar: func() (time.Time, bool) { return at.Time(), true }}
	r := &Record{Version: Stamp{Time: TimeOf(at.Time()).Add(time.Hour)}, Operation: Stamp{Time: operation}, Metadata: prev.Metadata}
	o.date(r, prev)
	return r
}

func TestDateIsNotTheVersion(t *testing.T) {
	r := dated(&Record{}, 1, 5_000_123)
	if r.Written() != 5_000_123 || !r.Date().Equal(time.UnixMilli(5_000_123)) {
		t.Errorf("the date is %v", r.Date())
	}
	if r.Operation.Time++; r.Written() != 0 || !r.Date().Equal(r.Version.Time.Wall()) {
		t.Errorf("after a renewal by an earlier release, the date is %v", r.Date())
	}
}

// Whatever the clocks do, a record knows of each earlier state that shares its second, or has a later one.
func TestEarlierDateCoversAllEarlierStates(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	r, at, latest := &Record{}, Date(5_000_000), Date(0)
	for i := range 10_000 {
		at += Date(random.IntN(3000) - 1000)
		r = dated(r, Time(i+1), at)
		if want := notBefore(latest, at); r.Written() != at || r.EarlierDate() != want || len(r.Metadata) != 1 {
			t.Fatalf("written at %d after %d, the record has %v", at, latest, r.Metadata)
		}
		latest = max(latest, at)
	}
}

func FuzzDates(f *testing.F) {
	f.Add("4c4bbb 1 4c4bb0")
	f.Fuzz(func(t *testing.T, text string) {
		r := Record{Operation: Stamp{Time: 1}, Metadata: []Field{{dateField, text}}}
		if written, earlier := r.dates(); written < 0 || earlier < 0 {
			t.Errorf("%q has the dates %d and %d", text, written, earlier)
		}
	})
}
