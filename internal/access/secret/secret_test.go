package secret

import (
	"math/rand/v2"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/access/policy"
	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/testing/seeds"
)

func newFile(t testing.TB) File {
	ca, key, err := security.NewClusterCA()
	if err != nil {
		t.Fatal(err)
	}
	f, err := New(ca, key)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestFileIsReadHoweverItWasSaved(t *testing.T) {
	f := newFile(t)
	text := string(f.Text())
	wide := []byte{0xff, 0xfe}
	for _, b := range []byte(text) {
		wide = append(wide, b, 0)
	}
	for _, saved := range []string{
		text, "\ufeff" + text, string(wide), strings.TrimSpace(text),
		strings.ReplaceAll(text, "\n", "\r\n"), strings.ReplaceAll(text, "\n", "\r"), strings.ReplaceAll(text, "\n", " \n\t "),
	} {
		if got, err := Parse([]byte(saved)); err != nil || !reflect.DeepEqual(got, f) {
			t.Errorf("%.40q: %v, or another file", saved, err)
		}
	}
	p, err := policy.Parse([]byte(f.FirstPolicy(true)))
	if err != nil || !p.Restoring || !p.Tokens["admin"].Admin || strings.Contains(p.Text(), f.Token[len(f.Token)-64:]) {
		t.Errorf("the first policy is %+v, %v", p, err)
	}
}

// checkParse requires that an error shows nothing secret, and that a file which is accepted can be written again.
func checkParse(t *testing.T, text []byte) {
	f, err := Parse(text)
	if err != nil {
		if regexp.MustCompile(`[\w+/]{40}`).MatchString(err.Error()) {
			t.Errorf("the error quotes the file: %v", err)
		}
		return
	}
	if again, err := Parse(f.Text()); err != nil || !reflect.DeepEqual(again, f) {
		t.Errorf("what was accepted cannot be read again: %v", err)
	}
}

func TestDamagedFileIsRefusedWithoutQuotingIt(t *testing.T) {
	text, random := newFile(t).Text(), rand.New(rand.NewPCG(seeds.First(t), 0))
	for range 300 {
		at := random.IntN(len(text) - 2)
		if _, err := Parse(text[:at]); err == nil {
			t.Errorf("the first %d of %d bytes were accepted", at, len(text))
		}
		damaged := slices.Clone(text)
		damaged[at] = byte(random.Uint32())
		checkParse(t, damaged)
	}
	mixed := newFile(t)
	mixed.CAKey = newFile(t).CAKey
	if _, err := Parse(mixed.Text()); err == nil {
		t.Error("the key of another CA was accepted")
	}
}

func FuzzParse(f *testing.F) {
	f.Add(newFile(f).Text())
	f.Fuzz(checkParse)
}
