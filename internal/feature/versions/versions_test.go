package versions

import (
	"errors"
	"io"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/estorajed/estorajed/internal/feature/cas"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

var long = strings.Repeat("l", register.InlineMax+1)

func TestWhatAWriteKeeps(t *testing.T) {
	renew := func(ttl time.Duration) register.Change {
		return register.Change{Renews: true, Lifetime: register.Lifetime{TTL: ttl}}
	}
	for _, tc := range []struct {
		name  string
		write func(r *rig)
		want  string
	}{
		{"an overwrite", func(r *rig) { r.put("new") }, "old"},
		{"a long upload", func(r *rig) { r.put(long) }, "old"},
		{"a delete, and a write after it", func(r *rig) { r.put(""); r.put("new") }, "old"},
		{"a renewal", func(r *rig) { r.change(renew(2*time.Hour), "old") }, ""},
		{"a renewal that shortens", func(r *rig) { r.change(renew(time.Minute), "old") }, "old"},
		{"a lock", func(r *rig) {
			r.change(register.Change{Metadata: []register.Field{{Name: register.ContentType, Value: apitypes.LockType}}}, "lock")
			r.put("")
		}, "old"},
		{"a value that no replica can read", func(r *rig) { r.damaged["k"] = false; r.put("new") }, ""},
		{"a value that one replica can read", func(r *rig) { r.damaged["k"] = true; r.put("new") }, "old"},
		{"a refused write", func(r *rig) {
			_, _ = r.Write(r.t.Context(), "k", register.Change{Kind: register.Tombstone, Condition: register.IfVersion(register.Stamp{})}, nil, 0)
		}, ""},
		{"an upload that breaks off", func(r *rig) {
			body := io.MultiReader(strings.NewReader(long+long), iotest.ErrReader(io.ErrUnexpectedEOF))
			_, _ = r.Write(r.t.Context(), "k", register.Change{Kind: register.Data}, body, int64(3*len(long)))
		}, ""},
	} {
		runRig(t, func(r *rig) {
			r.change(register.Change{Lifetime: register.Lifetime{TTL: time.Hour}}, "old")
			if tc.write(r); r.kept() != tc.want {
				t.Errorf("%s keeps %q, want %q", tc.name, r.kept(), tc.want)
			}
		})
	}
}

func TestUploadThatIsOvertakenOrCannotKeepReplacesNothing(t *testing.T) {
	for want, interfere := range map[error]func(r *rig, old register.Stamp){
		cas.ErrOvertaken: func(r *rig, old register.Stamp) {
			r.before[CopyOf("k", old)] = func() error { r.put("racing"); return nil }
		},
		ErrNotKept: func(r *rig, old register.Stamp) {
			r.before[CopyOf("k", old)] = func() error { return &register.UnknownError{} }
		},
	} {
		runRig(t, func(r *rig) {
			interfere(r, r.put("old"))
			_, err := r.Write(t.Context(), "k", register.Change{Kind: register.Data}, strings.NewReader(long), int64(len(long)))
			if !errors.Is(err, want) || r.records["k"].Value.Length == int64(len(long)) {
				t.Errorf("the upload ends with %v, want %v", err, want)
			}
		})
	}
}

func TestVersionTellsOfTheWriteThatHasWon(t *testing.T) {
	for name, prepare := range map[string]func(r *rig){
		"a slow delete": func(r *rig) { r.before["k"] = func() error { pass(2 * time.Second); return nil } },
		"a delete after a failed write": func(r *rig) {
			r.before["k"] = func() error { return register.ErrOverload }
			_, _ = r.Write(t.Context(), "k", register.Change{Kind: register.Data, Writer: "loser"}, strings.NewReader("new"), 3)
		},
	} {
		runRig(t, func(r *rig) {
			written := r.now()
			r.put("old")
			pass(time.Minute)
			r.change(register.Change{Renews: true, Metadata: r.records["k"].Metadata}, "old")
			prepare(r)
			r.change(register.Change{Writer: "winner"}, "")
			if v := r.versions(); len(v) != 1 || v[0].Written != written || v[0].Replaced != r.now() || v[0].ReplacedBy != "winner" || !v[0].Deleted || v[0].Destroyed {
				t.Errorf("after %s, the versions are %+v", name, v)
			}
		})
	}
}

func TestDestroyedStaysDestroyed(t *testing.T) {
	for _, secret := range []string{"secret", long} {
		for _, racesCopy := range []bool{true, false} {
			runRig(t, func(r *rig) {
				version, at := r.put(secret), key.Key("k")
				if racesCopy {
					at = CopyOf("k", version)
				}
				r.before[at] = func() error { return r.destroy(version) }
				r.put("clean")
				if v := r.versions(); r.kept() != "" || len(v) != 1 || !v[0].Destroyed {
					t.Errorf("%q is kept, and the versions are %+v", r.kept(), v)
				}
			})
		}
	}
}

func TestDestroyRefusesWhatItCannotDo(t *testing.T) {
	runRig(t, func(r *rig) {
		version := r.put("secret")
		earlierOnly := func() error {
			_, err := r.Destroy(t.Context(), Destruction{Key: "k", Version: version, Marker: true})
			return err
		}
		if err := r.destroy(register.Stamp{Time: 99}); err != ErrNoSuchVersion || len(r.versions()) > 0 {
			t.Errorf("a destroy of nothing: %v", err)
		}
		if err := earlierOnly(); err != ErrCurrent {
			t.Errorf("a destroy of the present value: %v", err)
		}
		r.before["k"] = func() error {
			if err := earlierOnly(); err != ErrSpareCopy {
				t.Errorf("a destroy of the copy that a write relies on: %v", err)
			}
			return nil
		}
		if version = r.put("second"); r.kept() != "secret" {
			t.Errorf("%q is kept", r.kept())
		}
		r.before["k"] = func() error { r.change(register.Change{Renews: true}, "second"); return nil }
		if err := r.destroy(version); err != ErrRenewed {
			t.Errorf("a destroy that a renewal overtakes: %v", err)
		}
	})
}

func TestDestroyWithoutRoomOrRuleLeavesNothing(t *testing.T) {
	for _, isFull := range []bool{true, false} {
		runRig(t, func(r *rig) {
			version := r.put("secret")
			r.before["k"] = func() error { pass(time.Second); return nil } // for an amendment
			if r.put("clean"); isFull {
				r.before[CopyOf("k", version)] = func() error { return register.ErrFull }
			} else {
				r.KeepFor = func(key.Key) time.Duration { return 0 }
			}
			lacksMarker, err := r.Destroy(t.Context(), Destruction{Key: "k", Version: version, Marker: true})
			if err != nil || lacksMarker != isFull || len(r.versions()) > 0 {
				t.Errorf("full: %v; %v, %v, and %+v are left", isFull, lacksMarker, err, r.versions())
			}
		})
	}
}

func checkRoundTrip(t *testing.T, text string, n int64, flags uint8) {
	n = max(n, 0)
	want := Version{
		Key: "k", Since: register.Stamp{Time: register.Time(n)}, Written: register.Date(n), Expires: register.Deadline(n / 2), Replaced: register.Date(n / 3),
		Type: text, Writer: text + "w", Follows: text + "f", Restores: text + "r", ReplacedBy: text + "b", Lease: flags&1 != 0, OwnTTL: flags&2 != 0, Deleted: flags&4 != 0,
	}
	want.Permanent = n == 1 // it has a date, and no deadline
	copyKey, copied := CopyOf("k", want.Stamp), register.Record{Kind: register.Data, Metadata: []register.Field{{Name: register.ContentType, Value: want.encode()}}}
	if got := earlier("k", want.Stamp, new(inventory.SummaryOf(copyKey, &copied))); got != want {
		t.Fatalf("%+v comes back as %+v", want, got)
	}
	if got, _ := Original(copyKey, copied, want.Stamp); got.MediaType() != text || got.Written() != want.Written {
		t.Fatalf("the original of %+v is %+v", want, got)
	}
}

func TestCopyDescribesItsValue(t *testing.T) {
	random, pieces := rand.New(rand.NewPCG(1, 2)), []string{"", "&", "=", "%", "+ ", "marker&", "deleted", "text/plain; a=b", "\xff"}
	for range 1000 {
		checkRoundTrip(t, pieces[random.IntN(len(pieces))]+pieces[random.IntN(len(pieces))], random.Int64()>>random.IntN(64), uint8(random.Uint32()))
	}
}

func FuzzDescription(f *testing.F) {
	f.Add("marker&type=a", int64(1_800_000_000_000), uint8(5))
	f.Fuzz(checkRoundTrip)
}

func TestRemovingMarkersLeavesTheValues(t *testing.T) {
	runRig(t, func(r *rig) {
		kept := r.put("kept")
		r.before["k"] = func() error { pass(time.Second); return nil } // for an amendment
		destroyed := r.put("secret")
		if err := r.destroy(destroyed); err != nil {
			t.Fatal(err)
		}
		for _, version := range []register.Stamp{kept, destroyed} {
			if _, err := r.Destroy(t.Context(), Destruction{Key: "k", Version: version, OnlyMarkers: true}); err != nil {
				t.Fatal(err)
			}
		}
		maps.DeleteFunc(r.records, func(_ key.Key, rec register.Record) bool { return !rec.Present() })
		if len(r.records) != 1 || r.kept() != "kept" {
			t.Errorf("%v are left", r.records)
		}
	})
}

func TestValueThatLeavesNoTraceIsReported(t *testing.T) {
	for name, lose := range map[string]func(*rig, register.Stamp){
		"a destroy without a marker": func(r *rig, v register.Stamp) { r.Destroy(t.Context(), Destruction{Key: "k", Version: v}) },
		"a marker is removed": func(r *rig, v register.Stamp) {
			r.destroy(v)
			r.Destroy(t.Context(), Destruction{Key: "k", Version: v, OnlyMarkers: true})
		},
		"a damaged value is deleted": func(r *rig, _ register.Stamp) { r.damaged["k"] = false; r.put("") },
		"a long key expires": func(r *rig, _ register.Stamp) {
			r.Write(t.Context(), key.Key(strings.Repeat("k", key.Max)), register.Change{Kind: register.Tombstone}, nil, 0)
		},
		"a rule comes while a write commits": func(r *rig, _ register.Stamp) {
			var keep time.Duration
			r.KeepFor, r.before["k"] = func(key.Key) time.Duration { return keep }, func() error { keep = time.Hour; return nil }
			r.put("")
		},
	} {
		runRig(t, func(r *rig) {
			losses := 0
			r.OnLoss = func(key.Key, time.Time) { losses++ }
			first := r.put("first")
			r.put("second")
			if lose(r, first); losses != 1 {
				t.Errorf("%s: %d losses", name, losses)
			}
		})
	}
}
