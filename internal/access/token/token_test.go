package token

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"unicode/utf16"

	"github.com/google/go-cmp/cmp"
)

// testSecret is the secret shared by all tokens that tokenEntry creates.
const testSecret = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"

// tokenEntry returns the first lines of a token's entry in a token file: its name and the hash of its secret. Callers
// append the permissions.
func tokenEntry(name string) string {
	sum := sha256.Sum256([]byte(testSecret))
	return name + ":\n  sha256: " + hex.EncodeToString(sum[:]) + "\n"
}

func writeTokenFile(t testing.TB, text string) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "tokens.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestAddedTokenIsFound(t *testing.T) {
	path := filepath.Join(t.TempDir(), "tokens.yaml")
	shop, err := Add(path, Token{Name: "my_shop", Read: Prefixes{""}, Write: Prefixes{"orders/", "carts/"}})
	if err != nil {
		t.Fatal(err)
	}
	ops, err := Add(path, Token{Name: "ops", Admin: true})
	if err != nil {
		t.Fatal(err)
	}
	tokens, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	if got := tokens.Find(shop); got == nil || got.Name != "my_shop" || !got.Read.Match("x") || got.Write.Match("x") || !got.Write.Match("carts/1") || got.Admin {
		t.Errorf("%s: %+v", shop, got)
	}
	if got := tokens.Find(ops); got == nil || got.Read.Match("x") || got.Write.Match("x") || !got.Admin || got.Metrics {
		t.Errorf("%s: %+v", ops, got)
	}
	secret := strings.TrimPrefix(shop, "esto_my_shop_")
	if b, err := hex.DecodeString(secret); err != nil || len(b) != 32 {
		t.Errorf("the secret is %q, want 32 bytes", secret)
	}
	for _, wrong := range []string{
		"", "_", "esto_", "esto__", "esto_my_shop", "esto_my_shop_", "esto_ops_" + secret, "esto_none_" + secret,
		"my_shop_" + secret, shop + "0", shop[:len(shop)-1], strings.ToUpper(shop),
	} {
		if got := tokens.Find(wrong); got != nil {
			t.Errorf("%q was wrongly accepted as token %+v", wrong, got)
		}
	}
	text, err := os.ReadFile(path)
	if info, _ := os.Stat(path); err != nil || info.Mode() != 0o600 || strings.Contains(string(text), secret) {
		t.Errorf("the file has mode %v; want mode 0600 and no secret in its contents:\n%s", info.Mode(), text)
	}
}

func TestTokenFileIsReadHoweverItWasSaved(t *testing.T) {
	two := tokenEntry("a") + "  read: [x/]\n" + tokenEntry("b") + "  write: x/\n  metrics: true\n"
	for name, text := range map[string]string{
		"plain": two, "byte-order mark": "\ufeff" + two, "CRLF": strings.ReplaceAll(two, "\n", "\r\n"),
		"no last newline": strings.TrimSuffix(two, "\n"), "comments": "# a\n\n" + two + "# b",
	} {
		path := writeTokenFile(t, text)
		if _, err := Add(path, Token{Name: "c", Admin: true}); err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		tokens, err := Open(path)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if a, b := tokens.Find("esto_a_"+testSecret), tokens.Find("esto_b_"+testSecret); a == nil || !a.Read.Match("x/1") || b == nil || !b.Write.Match("x/1") || !b.Metrics {
			t.Errorf("%s: %+v, %+v", name, a, b)
		}
		if after, _ := os.ReadFile(path); !strings.HasPrefix(string(after), text) {
			t.Errorf("%s: adding a token changed the existing contents:\n%s", name, after)
		}
	}
	for _, empty := range []string{"", "# nothing\n", "\n"} {
		if tokens, err := Open(writeTokenFile(t, empty)); err != nil || tokens.Find("esto_a_"+testSecret) != nil {
			t.Errorf("%q: %v", empty, err)
		}
	}
}

func TestTokensAreReadHoweverTheyWereSaved(t *testing.T) {
	var wide []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + tokenEntry("a") + "  read: [é/]\r\n")) {
		wide = binary.LittleEndian.AppendUint16(wide, unit)
	}
	path := writeTokenFile(t, string(wide))
	token, err := Add(path, Token{Name: "b", Admin: true})
	if err != nil {
		t.Fatal(err)
	}
	tokens, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	if a := tokens.Find("esto_a_" + testSecret); a == nil || !a.Read.Match("é/1") {
		t.Errorf("the token from the UTF-16 file is %+v", a)
	}
	for _, saved := range []string{"\ufeff" + token, "\xff\xfe" + token + "\r", `"` + token + `"`} {
		if sent, _ := Sent([]string{"Bearer " + saved}); tokens.Find(sent) == nil {
			t.Errorf("%q is refused", saved)
		}
	}
	for text, want := range map[string]string{token + "\n": "it holds a client's token", tokenEntry("a") + "  read: [\xe9/]\n": "not UTF-8"} {
		if _, err := Open(writeTokenFile(t, text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestBrokenTokenFileIsRefused(t *testing.T) {
	for _, tc := range []struct{ text, want string }{
		{tokenEntry("a") + "\tadmin: true\n", "line 3 is indented with a tab: use spaces"},
		{"a:\n\n  \tsha256: 12ab\n", "line 3 is indented with a tab: use spaces"},
		{tokenEntry("a") + "\u00a0\u00a0admin: true\n", "line 3 is indented with U+00A0"},
		{tokenEntry("a") + "  reed: x\n", "line 3: reed is unknown: use sha256, read, write, metrics or admin"},
		{tokenEntry("a") + "  read:\n    -\n", `line 4: a prefix is missing: write "" for all keys`},
		{tokenEntry("a") + "  read: [~]\n", "a prefix is missing"},
		{tokenEntry("a") + "  read: {x: y}\n", "line 3: write a list of prefixes"},
		{tokenEntry("a") + "  read:\n", "the token a has no permissions"},
		{tokenEntry("a"), "the token a has no permissions"},
		{tokenEntry("a") + "  admin: true\n" + tokenEntry("a") + "  admin: true\n", `line 4: "a" is already defined at line 1`},
		{tokenEntry("a b") + "  admin: true\n", `the name "a b"`},
		{"a:\n  admin: true\n", "has no sha256"},
		{"a:\n", "has no sha256"},
		{"a:\n  sha256: 12ab\n  admin: true\n", "line 2: sha256 is not 64 hexadecimal digits"},
		{"- a\n", "line 1: write each token as 'NAME:'"},
		{"a: [\n", "line"},
		{tokenEntry("a") + "  admin: true\n---\n" + tokenEntry("b") + "  admin: true\n", "second document"},
	} {
		path := writeTokenFile(t, tc.text)
		_, err := Open(path)
		if err == nil || !strings.Contains(err.Error(), tc.want) || !strings.Contains(err.Error(), path) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s%v\nwant %s", tc.text, err, tc.want)
		}
		if _, err := Add(path, Token{Name: "new", Admin: true}); err == nil {
			t.Errorf("Add succeeded, want an error for this broken file:\n%s", tc.text)
		}
	}
	if _, err := Open(filepath.Join(t.TempDir(), "none")); err == nil || !strings.Contains(err.Error(), "'estorajed token' makes it") {
		t.Errorf("no file: %v", err)
	}
	if _, err := Open(t.TempDir()); err == nil || !strings.Contains(err.Error(), "is a directory") {
		t.Errorf("a directory: %v", err)
	}
}

func TestAddRefusesWhatItCannotAppendTo(t *testing.T) {
	path := writeTokenFile(t, "{}\n")
	if _, err := Add(path, Token{Name: "a", Admin: true}); err == nil || !strings.Contains(err.Error(), "no entry can be appended") {
		t.Error(err)
	}
	path = writeTokenFile(t, tokenEntry("a")+"  admin: true\n")
	if _, err := Add(path, Token{Name: "a", Admin: true}); err == nil || !strings.Contains(err.Error(), "it already has a token named a:") {
		t.Error(err)
	}
}

func TestTokensAddedAtOnceAreAllKept(t *testing.T) {
	path, link := filepath.Join(t.TempDir(), "tokens.yaml"), filepath.Join(t.TempDir(), "link")
	if err := errors.Join(os.WriteFile(path, nil, 0o640), os.Symlink(path, link)); err != nil {
		t.Fatal(err)
	}
	owner := os.Getuid()
	if owner == 0 { // only root can change a file's owner
		owner = 1234
		if err := os.Chown(path, owner, -1); err != nil {
			t.Fatal(err)
		}
	}
	const count = 20
	added := make([]string, count)
	var wg sync.WaitGroup
	for i := range count {
		wg.Go(func() {
			var err error
			if added[i], err = Add(link, Token{Name: fmt.Sprint(i), Admin: true}); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	tokens, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, token := range added {
		if tokens.Find(token) == nil {
			t.Errorf("token %s is missing from the file", token)
		}
	}
	info, err := os.Lstat(link)
	if fileInfo, _ := os.Stat(path); err != nil || info.Mode()&os.ModeSymlink == 0 || fileInfo.Mode() != 0o640 {
		t.Errorf("the link has mode %v and the file %v; want a symlink and 0640", info.Mode(), fileInfo.Mode())
	} else if uid := fileInfo.Sys().(*syscall.Stat_t).Uid; int(uid) != owner {
		t.Errorf("the file belongs to user %d, not to %d", uid, owner)
	}
	if left, _ := os.ReadDir(filepath.Dir(path)); len(left) != 1 {
		t.Errorf("the folder contains %v, want only the token file", left)
	}
}

func TestNewVersionsAreLoadedAndBrokenOnesRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := tokenEntry("a")+"  admin: true\n", tokenEntry("b")+"  admin: true\n"
		path := writeTokenFile(t, a)
		tokens, err := Open(path)
		if err != nil {
			t.Fatal(err)
		}
		type report struct {
			count  int
			broken bool
		}
		reports := make(chan report)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go tokens.Watch(ctx, func(count int, err error) { reports <- report{count, err != nil} })
		for _, tc := range []struct {
			name, text string
			want       report
			a, b       bool
		}{
			{"token added", a + b, report{2, false}, true, true},
			{"broken", b + "c: [", report{2, true}, true, true},
			{"restored", a + b, report{2, false}, true, true},
			{"revoked", b, report{1, false}, false, true},
			{"emptied", "\n", report{1, true}, false, true},
			{"all revoked", "# none\n", report{0, false}, false, false},
			{"gone", "", report{0, true}, false, false},
		} {
			if tc.text == "" {
				err = os.Remove(path)
			} else {
				err = os.WriteFile(path, []byte(tc.text), 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
			if got := <-reports; got != tc.want || tokens.Refused() != tc.want.broken {
				t.Errorf("%s: %+v, refused: %v; want %+v", tc.name, got, tokens.Refused(), tc.want)
			}
			if a, b := tokens.Find("esto_a_"+testSecret), tokens.Find("esto_b_"+testSecret); (a != nil) != tc.a || (b != nil) != tc.b {
				t.Errorf("%s: token a is %v, token b is %v; want found: %v, %v", tc.name, a, b, tc.a, tc.b)
			}
		}
	})
}

// Release 0.5 took these files. A node still starts with them.
func TestMisreadGrantIsLeftOutWithAWarning(t *testing.T) {
	for text, want := range map[string]Token{
		"  write:\n    - ci/\n    - !ci/release/\n":  {Write: Prefixes{"ci/"}},
		"  write:\n    - ci/\n    - ! ci/release/\n": {Write: Prefixes{"ci/"}},
		"  read: ci/\n  write: !terraform/\n":        {Read: Prefixes{"ci/"}},
		"  write: !except [terraform/]\n":            {},
		"  write: >\n  admin: true\n":                {Admin: true},
		"  read: !!str\n":                            {},
		"  read: ['']\n  write: false\n":             {Read: Prefixes{""}},
		"  read: reports/Press #1/\n":                {},
		"  admin: ! true\n":                          {},
		"  read: &a !x\n  write: *a\n":               {},
	} {
		tokens, err := Open(writeTokenFile(t, tokenEntry("a")+text))
		if err != nil {
			t.Errorf("%q: %v", text, err)
			continue
		}
		got, advice := *tokens.Find("esto_a_" + testSecret), tokens.Advice()
		got.Name, got.SHA256 = "", digest{}
		if diff := cmp.Diff(want, got); diff != "" || len(advice) == 0 || !strings.HasPrefix(advice[0], "line ") || !strings.HasSuffix(advice[0], "left out") {
			t.Errorf("%q: %s; the advice is %q", text, diff, advice)
		}
	}
}

func TestAliasesShareTheirMemory(t *testing.T) {
	var text strings.Builder
	text.WriteString(tokenEntry("first") + "  read: &shared [" + strings.Repeat("p, ", 2000) + "]\n")
	for i := range 1500 {
		text.WriteString(tokenEntry(fmt.Sprint("t", i)) + "  read: *shared\n")
	}
	tokens, err := Open(writeTokenFile(t, text.String()))
	if err != nil {
		t.Fatal(err)
	}
	if all := tokens.OfFile().Tokens; len(all["t7"].Read) != 2000 || &all["t7"].Read[0] != &all["first"].Read[0] || len(tokens.Advice()) != adviceMax {
		t.Errorf("a token has a copy of the list, or there are %d warnings", len(tokens.Advice()))
	}
}

// awkwardKeys are strings that have a special meaning in YAML or are not valid text.
var awkwardKeys = []string{"", "~", "null", "true", "0x1f", "1e3", "a: b", "#", " x ", "'", `"`, `\`, "a\nb", "\r\n", "\t", "[", "{", ",", "-", "- a", "é", "\u2028", "\ufeff", "\xff\x00", "!!x", "&a", "*a", "<<", "?", "|", "%"}

func TestAnyGrantSurvivesTheFile(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		randomPrefixes := func() (list Prefixes) {
			for range random.IntN(4) {
				list = append(list, awkwardKeys[random.IntN(len(awkwardKeys))]+awkwardKeys[random.IntN(len(awkwardKeys))])
			}
			return list
		}
		path := filepath.Join(t.TempDir(), "tokens.yaml")
		want := map[string]Token{}
		for _, name := range []string{"null", "1e3", "-", "true", "a.b_c"} {
			grant := Token{Name: name, Read: randomPrefixes(), Write: randomPrefixes(), Metrics: random.IntN(2) == 0, Admin: true}
			token, err := Add(path, grant)
			if err != nil {
				t.Fatalf("seed %d: %+v: %v", seed, grant, err)
			}
			want[token] = grant
		}
		tokens, err := Open(path)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		for token, grant := range want {
			got := *tokens.Find(token)
			got.SHA256 = digest{}
			if diff := cmp.Diff(grant, got); diff != "" {
				t.Errorf("seed %d: %s", seed, diff)
			}
		}
	}
}

func basic(login string) string { return "Basic " + base64.StdEncoding.EncodeToString([]byte(login)) }

func TestTokenIsBearerOrPassword(t *testing.T) {
	for _, tc := range []struct {
		headers []string
		want    string
	}{
		{nil, ""},
		{[]string{"Bearer x"}, "x"},
		{[]string{"bearer   x "}, "x"},
		{[]string{"Bearer"}, ""},
		{[]string{"Bearer "}, ""},
		{[]string{"x"}, ""},
		{[]string{basic("x:y")}, "y"},
		{[]string{"basic  eDp5"}, "y"},
		{[]string{basic(":y")}, "y"},
		{[]string{basic("jürgen:y:z\r")}, "y:z"},
		{[]string{basic("x:")}, ""},
		{[]string{basic("x")}, ""},
		{[]string{"Basic x:y"}, ""},
		{[]string{"Basic eDp5!"}, ""},
		{[]string{"Digest eDp5"}, ""},
		{[]string{basic("x:y"), "Bearer y"}, ""},
		{[]string{"Bearer x", "Bearer x"}, ""},
	} {
		if got, ok := Sent(tc.headers); ok != (tc.want != "") || ok && got != tc.want {
			t.Errorf("Sent(%q) = %q, %v; want %q", tc.headers, got, ok, tc.want)
		}
	}
}

func FuzzTokenFile(f *testing.F) {
	for _, seed := range []string{"", tokenEntry("a") + "  read: [x]\n", tokenEntry("a") + "  write: ''\n  admin: yes\n", "a: &a\n  <<: *a\n", "{}", "- a", "\ufeff#"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		set, err := tokenFile{path: "f", text: text}.parse()
		if err != nil {
			if set != nil || strings.Contains(err.Error(), "\n") {
				t.Fatalf("%q: %v, %q", text, set, err)
			}
			return
		}
		for name, token := range set.Tokens {
			if name != token.Name || token.Validate() != nil && set.misread == nil || token.SHA256 == (digest{}) {
				t.Fatalf("%q: %+v", text, token)
			}
		}
	})
}

func FuzzSentToken(f *testing.F) {
	for _, seed := range []string{"", "Bearer esto_a_" + testSecret, "bearer  esto_b_" + testSecret, "Bearer esto_a_", "Basic x", basic("u:esto_a_" + testSecret), "Bearer _", "Bearer esto__"} {
		f.Add(seed)
	}
	tokens, err := Open(writeTokenFile(f, tokenEntry("a")+"  admin: true\n"))
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, header string) {
		token, ok := Sent([]string{header})
		if found := tokens.Find(token); found != nil && (!ok || token != "esto_a_"+testSecret) {
			t.Fatalf("%q was wrongly accepted as token %s", header, found.Name)
		}
	})
}
