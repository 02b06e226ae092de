package timeline

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/testing/seeds"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestFloodsPushNothingElseOut(t *testing.T) {
	t.Parallel()
	n := newNight(t, 1)
	s := n.nodes[0]
	s.NotePolicy(n.change("admin", 1, "token shop removed"))
	n.find(time.Minute, apitypes.Finding{Code: "disk_hung", Node: "h1", Text: "the disk of h1 does not answer"})
	want, flaps := n.lines(apitypes.Viewer{Admin: true}), 0
	for end := n.now.Add(Kept - time.Hour); n.now.Before(end); flaps++ { // too slowly for a burst
		n.now, s.savedAt = n.now.Add(11*time.Minute), end
		n.find(2*time.Second, apitypes.Finding{Code: "cut", Node: "h3", Text: "h3 cannot reach h1"})
		if s.NotePolicy(n.change("jobs", 1, strings.Repeat("<\x00", 100))); flaps%200 == 0 {
			n.save(s)
			if events, err := os.Stat(s.files.events); err != nil || events.Size()+logMax+int64(pointCount*pointSize) > 4<<20 {
				t.Fatalf("the files and a successor could take over 4 MiB: %v, %v", events, err)
			}
		}
	}
	n.stop(1)
	n.start(1)
	counted := 0
	for _, e := range n.timeline(apitypes.Viewer{}).Events {
		if e.Code == "cut" {
			counted += e.Count
		}
	}
	if got := n.lines(apitypes.Viewer{Admin: true}); !slices.Equal(got[:len(want)], want) || counted != flaps || s.log.size > logMax {
		t.Errorf("the events begin with %q, want %q; they have %d of %d flaps, in %d bytes", got[:len(want)], want, counted, flaps, s.log.size)
	}
	n.now = n.now.Add(2 * time.Hour)
	if got := n.lines(apitypes.Viewer{Admin: true}); slices.Contains(got, want[0]) {
		t.Errorf("%q is still there after 30 days", want[0])
	}
}

func TestDamageLosesOnlyHistory(t *testing.T) {
	edit := func(change func([]byte) []byte) func(string) error {
		return func(path string) error {
			text, err := os.ReadFile(path)
			return errors.Join(err, os.WriteFile(path, change(text), 0o600))
		}
	}
	const first, second, restart = "token a added", "token b added", "restarted"
	const damage, start = "because a file was damaged", "started, with version"
	for _, tc := range []struct {
		name, file string
		harm       func(path string) error
		want       []string
	}{
		{"a torn last line is no damage", "events", edit(func(b []byte) []byte { return append(b, `0123abcd {"ti`...) }), []string{first, second, restart}},
		{"a changed line is skipped", "events", edit(func(b []byte) []byte { return bytes.Replace(b, []byte("token a"), []byte("token x"), 1) }), []string{second, restart, damage}},
		{"zeros", "events", edit(func(b []byte) []byte { return make([]byte, len(b)) }), []string{restart, damage}},
		{"a huge file is not read", "events", func(path string) error { return os.Truncate(path, 1<<30) }, []string{restart, damage}},
		{"a pipe is not opened", "events", func(path string) error { return errors.Join(os.Remove(path), syscall.Mkfifo(path, 0o600)) }, []string{restart, damage}},
		{"a lost ending is no crash", "traffic", edit(func(b []byte) []byte { b[bytes.LastIndex(b, []byte{1, 0, 0, 0})] = 7; return b }), []string{first, second, damage, start}},
		{"a short file", "traffic", func(path string) error { return os.Truncate(path, 100) }, []string{first, second, damage, start}},
		{"a removed folder is no damage", "", os.RemoveAll, []string{start}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			n := newNight(t, 1)
			s := n.nodes[0]
			for _, change := range []string{first, second} {
				s.NotePolicy(n.change("admin", 1, change))
				n.pass(time.Minute)
			}
			n.stop(1)
			check(t, errors.Join(os.WriteFile(filepath.Join(s.folder, "events.123"), nil, 0o600), tc.harm(filepath.Join(s.folder, tc.file))))
			n.pass(time.Minute)
			n.start(1)
			n.pass(time.Minute)
			if got := n.lines(apitypes.Viewer{Admin: true}); !slices.EqualFunc(got, tc.want, strings.Contains) {
				t.Errorf("the events are %q, want %q", got, tc.want)
			}
			f := s.files
			if _, _, isDamaged := f.read(); isDamaged {
				t.Error("the files are still damaged")
			}
			if names, _ := filepath.Glob(filepath.Join(s.folder, "*")); len(names) != 2 {
				t.Errorf("the folder has %q", names)
			}
		})
	}
}

// openSaving starts a recorder with its goroutine, in the time of the test.
func openSaving(folder string, start uint64, unsaved func(error)) (*Recorder, func(bool)) {
	r := Open(Config{Folder: folder, Name: "h1", Start: start, Now: time.Now, Traffic: func() apitypes.Traffic { return apitypes.Traffic{} }, Unsaved: unsaved})
	stop := r.KeepSaving()
	synctest.Wait()
	return r, stop
}

func TestWhatCannotBeSavedIsSavedLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		folder, failures := filepath.Join(t.TempDir(), "history"), 0
		r, stop := openSaving(folder, 1, func(error) { failures++ })
		o := (&night{}).seenBy(&simNode{})
		r.Observe(o)
		time.Sleep(time.Minute)
		synctest.Wait()
		check(t, errors.Join(os.Rename(folder, folder+".away"), os.WriteFile(folder, nil, 0o600)))
		r.config.Traffic = func() apitypes.Traffic { return apitypes.Traffic{Requests: 7} }
		for range 2 {
			r.Observe(o)
			time.Sleep(step)
		}
		r.Observe(o)
		r.mu.Lock()
		r.log.note(newEntry(joined, "h2", "joined"), time.Now(), 2)
		r.mu.Unlock()
		time.Sleep(10 * time.Minute)
		synctest.Wait()
		check(t, errors.Join(os.Remove(folder), os.Rename(folder+".away", folder)))
		stop(true)
		r, stop = openSaving(folder, 2, nil)
		defer stop(false)
		text := fmt.Sprint(r.Part(day).Entries)
		if failures != 1 || slices.Max(r.Part(day).Traffic.Requests) != 7 || !strings.Contains(text, "joined") || !strings.Contains(text, "stopped with an error") {
			t.Errorf("after %d warnings, the entries are %s", failures, text)
		}
	})
}

func TestNodeWritesAsOftenAsItHasSomethingToLose(t *testing.T) {
	for _, tc := range []struct {
		name             string
		requests, errors uint64 // each second
		want             int    // writes in 300 seconds
	}{{"idle", 0, 0, 3}, {"busy", 1, 0, 6}, {"failing", 1, 1, 60}} {
		synctest.Test(t, func(t *testing.T) {
			r, stop := openSaving(filepath.Join(t.TempDir(), "history"), 1, nil)
			defer stop(false)
			var counts apitypes.Traffic
			r.config.Traffic = func() apitypes.Traffic { return counts }
			o, writes, last := (&night{}).seenBy(&simNode{}), 0, []byte(nil)
			for second := range 310 {
				counts.Requests, counts.Errors = counts.Requests+tc.requests, counts.Errors+tc.errors
				r.Observe(o)
				time.Sleep(time.Second)
				synctest.Wait()
				text, _ := os.ReadFile(r.files.traffic)
				if !bytes.Equal(text, last) && second >= 10 { // by then, the start is saved
					writes++
				}
				last = text
			}
			if writes != tc.want {
				t.Errorf("%s: %d writes, want %d", tc.name, writes, tc.want)
			}
		})
	}
}

func TestAppendLeavesNothingOfAFailedOne(t *testing.T) {
	f, e := files{events: filepath.Join(t.TempDir(), "events")}, newEntry(joined, "h2", "joined")
	line := appendLine(nil, &e)
	check(t, f.writeEvents(nil, func() []Entry { return []Entry{e} }))
	e.Text = "joined, and was never synced"
	check(t, os.WriteFile(f.events, appendLine(appendLine(slices.Clone(line), &e), &e), 0o600))
	check(t, f.writeEvents(line, nil))
	if text, _ := os.ReadFile(f.events); !bytes.Equal(text, slices.Concat(line, line)) {
		t.Errorf("the file has %q", text)
	}
}

func TestChangedByteLosesAtMostTwoLines(t *testing.T) {
	var text []byte
	for i := range 20 {
		e := newEntry(joined, fmt.Sprint("h", i), "line\n\"<b>\xff")
		text = appendLine(text, &e)
	}
	intact, _, _ := parseEvents(text)
	random := rand.New(rand.NewPCG(seeds.First(t), 0))
	for range 1000 {
		changed := slices.Clone(text)
		changed[random.IntN(len(changed))] ^= byte(1 + random.IntN(255))
		entries, _, _ := parseEvents(changed)
		isNew := func(e *Entry) bool {
			return !slices.ContainsFunc(intact, func(known *Entry) bool { return reflect.DeepEqual(e, known) })
		}
		if len(intact) != 20 || len(entries) < 18 || slices.ContainsFunc(entries, isNew) {
			t.Fatalf("%d of %d entries were read from %q", len(entries), len(intact), changed)
		}
	}
}

func FuzzParseEvents(f *testing.F) {
	e := newEntry(crashed, "h1", "crashed")
	f.Add([]byte(`{"code":"crashed","node":"h1","text":"crashed","count":-1,"end":"9999-01-01T00:00:00Z"}`))
	f.Add(appendLine(nil, &e))
	f.Fuzz(func(t *testing.T, text []byte) {
		text = fmt.Appendf(text[:len(text):len(text)], "\n%08x %s\n", crc32.ChecksumIEEE(text), text)
		entries, end, _ := parseEvents(text)
		if end > len(text) {
			t.Fatalf("the last line ends at %d of %d", end, len(text))
		}
		part := Part{Node: "h1"}
		for _, e := range entries {
			part.Entries = append(part.Entries, *e)
		}
		Merge([]Part{part, part}, nil, time.Time{}).For(apitypes.Viewer{}, Kept)
		parsePoints(text)
	})
}
