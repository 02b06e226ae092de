package token

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/estorajed/estorajed/internal/base/textfile"
)

// A Reader walks the YAML of a token file or a policy. Decoding into a struct would not do: YAML reads some spellings
// otherwise than people, and turns '- !ci/release/' into the empty prefix, which matches all keys.
//
// The methods return zero values after an error. So a caller checks Err once, at the end.
type Reader struct {
	Err     error   // the first one
	Misread []error // the values that were left out, because YAML would misread them

	hint     string // see indentHint
	isUTF8   bool
	bareTags map[[2]int]bool // the line and column of each lone !, of which the parser leaves no trace
	budget   int             // bytes that the text may yet have, with each alias written out
	merging  []*yaml.Node    // the mappings that are being read
	grants   map[*yaml.Node]grant
	leftOut  int // counts Misread, without its limit
}

// adviceMax limits the warnings about one file.
const adviceMax = 100

// ErrTooLarge means that a file is too large once its aliases are written out.
var ErrTooLarge = errors.New("it is too large, with each alias written out")

// NewReader parses a file of one document, however an editor has saved it. root is nil if the file is empty.
func NewReader(file []byte, bytesMax int) (r *Reader, root *yaml.Node) {
	text := textfile.Decode(file)
	r = &Reader{hint: indentHint(text), isUTF8: utf8.Valid(file), bareTags: findBareTags(text), budget: bytesMax, grants: map[*yaml.Node]grant{}}
	decoder, document := yaml.NewDecoder(strings.NewReader(text)), new(yaml.Node)
	switch err := decoder.Decode(document); {
	case err == io.EOF:
	case err != nil:
		r.Err = fmt.Errorf("%.1000s%s", strings.Join(strings.Fields(strings.TrimPrefix(err.Error(), "yaml: ")), " "), cmp.Or(r.hint, patternHint(text)))
	case decoder.Decode(new(yaml.Node)) != io.EOF:
		r.Err = errors.New("it has a second document, or invalid YAML after the first document")
	case !IsNull(document.Content[0]):
		root = document.Content[0]
	}
	return r, root
}

func findBareTags(text string) map[[2]int]bool {
	found, line, column := map[[2]int]bool{}, 1, 1
	for i, c := range text {
		if c == '!' && i+1 < len(text) && strings.IndexByte(" \t\n", text[i+1]) >= 0 {
			found[[2]int{line, column}] = true
		}
		if column++; strings.ContainsRune("\n\u0085\u2028\u2029", c) {
			line, column = line+1, 1
		}
	}
	return found
}

// Fail records an error at a node's line.
func (r *Reader) Fail(n *yaml.Node, format string, args ...any) {
	if r.Err == nil {
		r.Err = fmt.Errorf("line %d: %s%s", n.Line, fmt.Sprintf(format, args...), r.hint)
	}
}

func (r *Reader) leaveOut(n *yaml.Node, format string, args ...any) {
	if r.leftOut++; r.leftOut <= adviceMax {
		r.Misread = append(r.Misread, fmt.Errorf("line %d: %s", n.Line, fmt.Sprintf(format, args...)))
	}
}

// spend reports whether the reading may go on.
func (r *Reader) spend(bytes int) bool {
	if r.budget -= bytes; r.budget < 0 && r.Err == nil {
		r.Err = ErrTooLarge
	}
	return r.Err == nil
}

func resolve(n *yaml.Node) *yaml.Node { return cmp.Or(n.Alias, n) }

// IsNull reports whether a value is missing.
func IsNull(n *yaml.Node) bool { return n == nil || resolve(n).ShortTag() == "!!null" }

// standardTags are those that YAML libraries write.
var standardTags = []string{"!!str", "!!int", "!!float", "!!bool", "!!null", "!!timestamp", "!!binary", "!binary", "!!seq", "!!map", "!!merge", "!!value"}

// IsUntagged returns false if a value begins with !. People mean "not" by that, and YAML does not.
func (r *Reader) IsUntagged(n *yaml.Node) bool {
	n = resolve(n)
	if slices.Contains(standardTags, n.ShortTag()) && !r.bareTags[[2]int{n.Line, n.Column}] {
		return true
	}
	r.leaveOut(n, "! excludes nothing, as YAML takes it for a tag: list only the prefixes that are meant")
	return false
}

// An Entry is a key of a mapping, and its value.
type Entry struct {
	Name       string
	Key, Value *yaml.Node
}

// mappingBytes is what a mapping counts for, so that merging empty ones ends, too.
const mappingBytes = 64

// Entries returns those of a mapping, and of the mappings that << merges into it. form says how to write one.
func (r *Reader) Entries(n *yaml.Node, form string) (entries []Entry) {
	if IsNull(n) || !r.spend(mappingBytes) {
		return nil
	}
	if n = resolve(n); n.Kind != yaml.MappingNode || slices.Contains(r.merging, n) {
		r.Fail(n, "write %s", form)
		return nil
	}
	lines := map[string]int{}
	var merged []*yaml.Node
	for pair := range slices.Chunk(n.Content, 2) {
		key, value := resolve(pair[0]), resolve(pair[1])
		switch {
		case !r.spend(len(key.Value) + 2):
			return nil
		case lines[key.Value] != 0:
			r.Fail(key, "%.70q is already defined at line %d", key.Value, lines[key.Value])
		case key.ShortTag() == "!!merge":
			merged = r.Items(value)
		case IsNull(key):
			r.leaveOut(key, "YAML takes %q for no name: write it in quotes", key.Value)
		case r.IsUntagged(key):
			entries, lines[key.Value] = append(entries, Entry{key.Value, key, value}), key.Line
		}
	}
	r.merging = append(r.merging, n)
	for _, other := range merged {
		for _, e := range r.Entries(other, form) {
			if r.spend(2) && lines[e.Name] == 0 {
				entries, lines[e.Name] = append(entries, e), e.Key.Line
			}
		}
	}
	r.merging = r.merging[:len(r.merging)-1]
	return entries
}

// Items returns those of a list. A single value is a list of one.
func (r *Reader) Items(n *yaml.Node) []*yaml.Node {
	switch {
	case IsNull(n) || !r.IsUntagged(n):
		return nil
	case n.Kind == yaml.SequenceNode:
		return n.Content
	}
	return []*yaml.Node{n}
}

// Text returns a single value as it is written. form says how to write one.
func (r *Reader) Text(n *yaml.Node, form string) string {
	if n = resolve(n); n.Kind != yaml.ScalarNode {
		r.Fail(n, "write %s", form)
	}
	if !r.spend(len(n.Value) + 2) {
		return ""
	}
	if !r.isUTF8 && strings.ContainsRune(n.Value, utf8.RuneError) {
		r.Fail(n, "a character is not UTF-8: save the file as UTF-8")
	}
	if n.Tag != "!!binary" && n.Tag != "!binary" {
		return n.Value
	}
	decoded, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(n.Value), ""))
	if err != nil {
		r.Fail(n, "write base64 after !!binary")
	}
	return string(decoded)
}

// Bool returns the value of a switch, such as admin.
func (r *Reader) Bool(e Entry) (on bool) {
	if e.Value.Kind != yaml.ScalarNode || e.Value.Decode(&on) != nil {
		r.Fail(e.Value, "write '%s: true' or '%[1]s: false', without quotes", e.Name)
	}
	return r.IsUntagged(e.Value) && on
}

var (
	switchWord = regexp.MustCompile(`^(?i:true|false|yes|no|on|off|none|all)$`)
	restOfPath = regexp.MustCompile(`^#\S+/$`)
)

// Prefix returns an item of a list that begins with a prefix. ok is false if YAML would misread it. all says how to
// write all keys.
func (r *Reader) Prefix(item, list *yaml.Node, form, all string) (text string, ok bool) {
	n := resolve(item)
	text = r.Text(n, form)
	isQuoted := n.Style&(yaml.SingleQuotedStyle|yaml.DoubleQuotedStyle) != 0
	switch {
	case r.Err != nil:
	case IsNull(n):
		r.Fail(n, "a prefix is missing: write %s for all keys", all)
	case !r.IsUntagged(n):
	case isQuoted:
		return text, true
	case text == "":
		r.leaveOut(n, "a prefix is missing: write %s for all keys", all)
	case n.ShortTag() == "!!bool", item == list && switchWord.MatchString(text):
		r.leaveOut(n, "%s would be a prefix here: write [] for no keys, %s for all keys, or %[1]q for those that begin with %[1]s", text, all)
	case !strings.HasSuffix(text, "/") && restOfPath.MatchString(n.LineComment):
		r.leaveOut(n, "# begins a comment, so the prefix would be only %.64q: write it in quotes", text)
	default:
		return text, true
	}
	return "", false
}

// EncodeYAML encodes tokens, or a value that holds some.
func EncodeYAML(v any) string {
	var text strings.Builder
	encoder := yaml.NewEncoder(&text)
	encoder.SetIndent(2)
	_ = encoder.Encode(v) // strings, times and booleans can always be encoded
	return text.String()
}

var specialInYAML11 = regexp.MustCompile(`^(=|<<|\d{4}-\d\d-\d\d)$`)

// Portable returns a list for EncodeYAML. It quotes the words that only libraries of YAML 1.1 take for something else.
func Portable(list []string) []any {
	items := make([]any, len(list))
	for i, text := range list {
		if items[i] = text; specialInYAML11.MatchString(text) {
			items[i] = &yaml.Node{Kind: yaml.ScalarNode, Style: yaml.DoubleQuotedStyle, Value: text}
		}
	}
	return items
}

var startsPattern = regexp.MustCompile(`(?m)^[^#"'\n]*[-:,\[] *([!*])`)

// patternHint names the first line with a value that begins like a pattern, which YAML takes for a tag or an alias.
func patternHint(text string) string {
	at := startsPattern.FindStringSubmatchIndex(text)
	if at == nil {
		return ""
	}
	return fmt.Sprintf(`; line %d has a %s, but a prefix has no wildcards and no exclusions: write it like ci/`, 1+strings.Count(text[:at[0]], "\n"), text[at[2]:at[3]])
}

// indentHint names the first line that is indented with something other than spaces, or has no plain space after
// its colon. YAML's own error names neither the character nor, in most cases, the right line.
func indentHint(text string) string {
	for i, line := range strings.Split(text, "\n") {
		rest := strings.TrimLeft(line, " ")
		switch content := strings.TrimSpace(rest); {
		case content == "" && !strings.Contains(rest, "\t"):
		case rest[0] == '\t':
			return fmt.Sprintf("; line %d is indented with a tab: use spaces", i+1)
		case !strings.HasPrefix(rest, content):
			return fmt.Sprintf("; line %d is indented with %U, an unusual space: use plain spaces", i+1, []rune(rest)[0])
		case content[0] != '#' && strings.Contains(content, ":\u00a0"):
			return fmt.Sprintf("; line %d has a no-break space (U+00A0) after its colon: use a plain space", i+1)
		}
	}
	return ""
}
