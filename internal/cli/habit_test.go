package cli

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/fstest"
)

// runHabit runs a line on a few keys. A text after < is its input. changed lists the keys that it has written or deleted.
func runHabit(t *testing.T, line string) (code int, stderr, changed string) {
	var mu sync.Mutex
	var changes []string
	keys := map[string]bool{"a.sql": true, "k": true, "k2": true, "old/": true, "logs/a.sql": true}
	port := startServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		io.Copy(io.Discard, r.Body)
		w.Header().Set("ETag", `"1-1"`)
		switch k := r.URL.Path[1:]; {
		case k == "_keys":
			w.Header().Set("Content-Type", "application/json")
			entry := ""
			if slices.ContainsFunc(slices.Collect(maps.Keys(keys)), func(k string) bool { return strings.HasPrefix(k, r.FormValue("prefix")) }) {
				entry = `{"path":"x"}`
			}
			fmt.Fprintf(w, `{"keys":[%s]}`, entry)
		case k == "full/b.sql":
			respond(507, `{"error":"no room"}`)(w, r)
		case keys[k] && r.Header.Get("If-None-Match") != "", !keys[k] && r.Header.Get("If-Match") != "":
			respond(412, `{"error":"no"}`)(w, r)
		case r.Method == http.MethodPut || r.Method == http.MethodDelete:
			if changes = append(changes, k); !keys[k] {
				w.WriteHeader(http.StatusCreated)
			}
		case keys[k]:
			serveValue("value", "value")(w, r)
		default:
			w.WriteHeader(http.StatusNotFound)
		}
	}))
	line, input, _ := strings.Cut(line, "<")
	var errs strings.Builder
	code = Run(t.Context(), Build{}, strings.Fields(line), []string{fmt.Sprint("ESTORAJED_URL=http://127.0.0.1:", port)}, strings.NewReader(input), io.Discard, &errs)
	mu.Lock()
	defer mu.Unlock()
	return code, errs.String(), strings.Join(changes, " ")
}

func TestHabitsDoNoSilentHarm(t *testing.T) {
	t.Chdir(t.TempDir())
	file := &fstest.MapFile{Data: []byte("new")}
	if err := os.CopyFS(".", fstest.MapFS{"a.sql": file, "b.sql": file, "it's": file, "dir/a.sql": file}); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		line                 string
		code                 int
		changed, says, meant string // without says and meant, the command is quiet
	}{
		{"put new/ it's -if-absent", 0, "new/", "created the key new/", `put -into new/ 'it'\''s' -if-absent`},
		{"put old/ a.sql", 0, "old/", "replaced the value of the key old/ (5 B", "put -into old/ a.sql"},
		{"put logs a.sql", 0, "logs", "not a folder", "put -into logs/ a.sql"},
		{"put a.sql", 0, "a.sql", "with 0 B", "put a.sql a.sql"},
		{"put k", 0, "k", "input is empty", "put k FILE"},
		{"put dir", 0, "dir", "", "import -into dir/ dir"},
		{"put a.sql b.sql", 0, "a.sql", "replaced", "put -into FOLDER/ a.sql b.sql"},
		{"put . a.sql", 0, ".", "", "put a.sql a.sql"},
		{"put s3://b a.sql", 0, "s3://b", "", "put -into b/ a.sql"},
		{"put host:x/a.sql a.sql", 0, "host:x/a.sql", "", "put x/a.sql a.sql"},
		{"put a.sql x/y", 1, "", "", "put x/y a.sql"},
		{"put x/ *.sql", 1, "", "", "put -into x/ a.sql b.sql"},
		{"put a.sql b.sql x", 2, "", "", "put -into x/ a.sql b.sql"},
		{"put a.sql dir", 2, "", "", "put -into dir/ a.sql"},
		{"put -r -into x dir", 2, "", "", "import -into x/ dir"},
		{"put -r dir x", 2, "", "", "import -into x/ dir"},
		{"get k k2", 0, "", "created the file k2", "get k k && estorajed get k2 k2"},
		{"get a.sql b.sql", 0, "", "replaced the file b.sql (3 B", ""},
		{"get logs/a.sql .", 2, "", "", "get logs/a.sql a.sql"},
		{"get out logs/a.sql", 1, "", "", "get logs/a.sql out"},
		{"get logs out", 4, "", "", "export -prefix logs/ -to out"},
		{"cp a.sql logs/b.sql", 0, "logs/b.sql", "differs", "put logs/b.sql a.sql"},
		{"put a.sql <more", 0, "a.sql", "no file is read", "put a.sql a.sql"},
		{"put dir a.sql", 0, "dir", "not a folder", "put -into dir/ a.sql"},
		{"put a.sql /bin/sh", 0, "a.sql", "is not read", ""},
		{"cp k ./out", 0, "./out", "created", "get k ./out"},
		{"cp k -", 0, "-", "", "get k -"},
		{"cp k old/ -overwrite", 0, "old/", "replaced", "cp k old/k -overwrite"},
		{"cp b.sql s3://b/", 4, "", "", "put -into b/ b.sql"},
		{"rm -f logs", 0, "", "nothing was deleted", "delete -prefix logs/"},
		{"rm -f logs/*.tmp", 0, "", "nothing was deleted", "ls -r logs/"},
		{"rm -rf /", 2, "", "", "ls -r"},
		{"rm old/", 0, "old/", "only that key", "delete -prefix old/"},
		{"rm -f a.sql b.sql", 0, "a.sql", "deleted a.sql", "ls"},
		{"get a.sql host:a.sql", 0, "", "created the file", "get a.sql a.sql"},
		{"ls .", 0, "", "", "ls"},
		{"ls -lR s3://logs", 2, "", "", "ls -l -r logs/"},

		{"put a.sql a.sql", 0, "a.sql", "", ""},
		{"put a.sql ./b.sql", 0, "a.sql", "", ""},
		{"put user:42 a.sql", 0, "user:42", "", ""},
		{"put a.sql <new", 0, "a.sql", "", ""},
		{"put marker", 0, "marker", "", ""},
		{"cp k k3", 0, "k3", "", ""},
		{"put k -", 0, "k", "", ""},
		{"get logs/a.sql a.sql", 0, "", "", ""},
		{"rm -f a.sql gone", 0, "a.sql", "", ""},
		{"ls gone/", 0, "", "", ""},

		{"put -into x dir/a.sql b.sql it's", 0, "x/a.sql x/b.sql x/it's", "", ""},
		{"put -into . dir/a.sql", 0, "a.sql", "", ""},
		{"put -into logs/ a.sql b.sql -if-absent", 5, "logs/b.sql", "the key exists", ""},
		{"put -into full a.sql b.sql it's", 1, "full/a.sql", "stored 1 file, and did not try 1 more", ""},
		{"put -into x a.sql dir/a.sql", 2, "", "would both become x/a.sql", ""},
		{"put -into x a.sql gone", 1, "", "nothing was stored", ""},
		{"put -into x a.sql dir", 2, "", "", "import -into x/dir/ dir"},
		{"put -into a.sql b.sql", 2, "", "names a local file", ""},
		{"put -into _nodes a.sql", 2, "", "reserved", ""},
		{"put -into= a.sql", 2, "", "needs one folder", ""},
	} {
		code, errs, changed := runHabit(t, tc.line)
		if code != tc.code || changed != tc.changed || !strings.Contains(errs, tc.says) || tc.says+tc.meant == "" && errs != "" ||
			tc.meant != "" && !strings.HasSuffix(errs, "meant: estorajed "+tc.meant+"\n") {
			t.Errorf("%+v: exit code %d, changed %q\n%s", tc, code, changed, errs)
		}
	}
}
