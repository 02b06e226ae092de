package token

import (
	"encoding/hex"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"
)

const tokenForm = "each token as 'NAME:', with 'sha256: ...' and grants such as 'read: [ci/]' indented below it"

// Tokens returns the tokens of a mapping, by name. Unless mayExpire is set, they must have no end.
func (r *Reader) Tokens(n *yaml.Node, mayExpire bool) map[string]*Token {
	tokens := map[string]*Token{}
	for _, e := range r.Entries(n, tokenForm) {
		t, misread := &Token{Name: e.Name}, r.leftOut
		for _, field := range r.Entries(e.Value, tokenForm) {
			r.field(t, field)
		}
		checked := *t
		if !r.IsUntagged(e.Value) {
			*t = Token{Name: t.Name, SHA256: t.SHA256}
		}
		checked.Metrics = checked.Metrics || r.leftOut > misread // it has lost its grants, and has not lacked them
		switch err := checked.Validate(); {
		case t.SHA256 == digest{}:
			r.Fail(e.Key, "the token %.70q has no sha256", t.Name)
		case err != nil:
			r.Fail(e.Key, "%v", err)
		case !mayExpire && !t.Expires.IsZero():
			r.Fail(e.Key, "the token %s has 'expires', which only the tokens in the cluster's policy can have", t.Name)
		}
		if tokens[t.Name] = t; r.Err != nil {
			return nil
		}
	}
	return tokens
}

func (r *Reader) field(t *Token, e Entry) {
	switch e.Name {
	case "sha256":
		if b, err := hex.DecodeString(e.Value.Value); err == nil && len(b) == len(t.SHA256) {
			t.SHA256 = digest(b)
		} else {
			r.Fail(e.Value, "sha256 is not %d hexadecimal digits", 2*len(t.SHA256))
		}
	case "expires":
		t.Expires = r.end(e.Value)
	case "read":
		t.Read = r.grant(e.Value)
	case "write":
		t.Write = r.grant(e.Value)
	case "metrics":
		t.Metrics = r.Bool(e)
	case "admin":
		t.Admin = r.Bool(e)
	default:
		r.Fail(e.Key, "%.70s is unknown: use sha256, read, write, metrics or admin; in a policy also expires", strings.Join(strings.Fields(e.Name), " "))
	}
}

// aliasedBytesMin is the least that a prefix counts for in an alias. Encoding takes a kilobyte for each, however short.
const aliasedBytesMin = 16

// grant reads a list of prefixes. The aliases of one list share its memory.
func (r *Reader) grant(n *yaml.Node) Prefixes {
	g, isKnown := r.grants[n]
	if isKnown {
		r.spend(max(g.bytes, aliasedBytesMin*len(g.prefixes)))
		r.leftOut += g.leftOut
		return g.prefixes
	}
	budget, leftOut := r.budget, r.leftOut
	for _, item := range r.Items(n) {
		if prefix, ok := r.Prefix(item, n, `a list of prefixes, such as [ci/, "a: b/"]`, `""`); ok {
			g.prefixes = append(g.prefixes, prefix)
		}
	}
	r.grants[n] = grant{g.prefixes, budget - r.budget, r.leftOut - leftOut}
	return g.prefixes
}

// A grant is a list of prefixes that was read, and what reading it has added to the Reader's counts.
type grant struct {
	prefixes       Prefixes
	bytes, leftOut int
}

// end reads the time at which a token expires, as commands print it and as YAML libraries save it.
func (r *Reader) end(n *yaml.Node) time.Time {
	const form = "'expires' as a date, such as 2027-03-28 or 2027-03-28T12:00:00Z, or as never"
	text := strings.Join(strings.Fields(r.Text(n, form)), " ")
	if IsNull(n) || strings.EqualFold(text, "never") {
		return time.Time{}
	}
	for _, clock := range []string{"T15:4:5", "", " 15:4:5", "t15:4:5", "T15:4", " 15:4"} {
		for _, zone := range []string{"Z07:00", "", " Z07:00", "Z0700", " Z0700", "Z07", " Z07", " UTC", " GMT"} {
			if t, err := time.Parse("2006-1-2"+clock+zone, text); err == nil && !t.IsZero() {
				return t.UTC()
			}
		}
	}
	// Commands print the name of this machine's zone. Go takes other names for UTC, which they are not.
	if t, err := time.ParseInLocation(EndLayout, text, time.Local); err == nil && t.Location() == time.Local {
		return t.UTC()
	}
	r.Fail(n, "write %s, not as %.64q", form, text)
	return time.Time{}
}

// EndLayout is how commands print the time at which a token expires.
const EndLayout = "2006-01-02 15:04:05 MST"
