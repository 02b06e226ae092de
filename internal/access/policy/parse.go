package policy

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/base/textfile"
	"github.com/estorajed/estorajed/internal/model/rules"
)

// Parse reads a policy, however an editor or a YAML library has saved it. It refuses what YAML reads otherwise than a
// person. Errors are one-line messages for the user.
func Parse(file []byte) (*Policy, error) {
	if len(file) > 4*BytesMax { // comments and UTF-16 need room
		return nil, fmt.Errorf("it is longer than %s", rules.FormatSize(4*BytesMax))
	}
	if text := textfile.Decode(file); strings.Contains(text, firstLine) && !strings.Contains(text, lastLine) {
		return nil, fmt.Errorf("it was cut short: its last line must be %q", lastLine)
	}
	r, root := token.NewReader(file, 2*BytesMax) // Fit has the exact limit
	if root == nil {
		return nil, cmp.Or(r.Err, errors.New("it is empty; to remove all tokens and rules, write 'tokens: {}'"))
	}
	p := &Policy{Tokens: map[string]*token.Token{}}
	for _, e := range r.Entries(root, "a policy as 'estorajed policy' prints it, beginning with 'tokens:'") {
		switch {
		case e.Name == "open":
			p.Open = r.Bool(e)
		case e.Name == "restoring":
			p.Restoring = r.Bool(e)
			p.EndsRestoring = !p.Restoring && !token.IsNull(e.Value)
		case e.Name == "tokens":
			r.IsUntagged(e.Value)
			p.Tokens = r.Tokens(e.Value, true)
		case e.Name == "revoked":
			for _, item := range r.Items(e.Value) {
				p.Revoked = append(p.Revoked, r.Text(item, "'revoked' as 'estorajed policy' prints it; to revoke a token, remove it from 'tokens'"))
			}
		case slices.Contains(rules.Kinds, e.Name):
			p.readRules(r, e)
		default:
			r.Fail(e.Key, "%.70s is unknown: use open, tokens, expire, quota, keep, audit, public or revoked", strings.Join(strings.Fields(e.Name), " "))
		}
	}
	switch n := len(p.Rules.Prefixes()); {
	case errors.Is(r.Err, token.ErrTooLarge):
		return nil, fmt.Errorf("%w; at most %s are allowed", r.Err, rules.FormatSize(BytesMax))
	case r.Misread != nil:
		return nil, r.Misread[0]
	case r.Err != nil:
		return nil, r.Err
	case n > prefixesMax:
		return nil, fmt.Errorf("%d prefixes have rules; at most %d may", n, prefixesMax)
	}
	return p, p.Rules.Check()
}

// ruleExamples has a rule of each kind that takes a value.
var ruleExamples = map[string]string{"expire": "cache/=30d", "quota": "cache/=200GiB", "keep": "config/=90d"}

// separators end a rule, so a prefix has them percent-encoded.
var separators = regexp.MustCompile(`[,\s\pZ\x{85}\v]`)

// readRules reads the list of one kind. Each item is checked by itself, so that none runs into the next.
func (p *Policy) readRules(r *token.Reader, e token.Entry) {
	example, hasValues := ruleExamples[e.Name]
	var texts []string
	lines := map[string]int{} // by prefix
	for _, item := range r.Items(e.Value) {
		form := "each rule as one item of a list, such as '- " + cmp.Or(example, "docs/") + "'"
		if hasValues && item.Kind == yaml.MappingNode && len(item.Content) > 0 {
			form = fmt.Sprintf("each rule as one item of a list: %.100q", "- "+item.Content[0].Value+"="+item.Content[1].Value)
		}
		text, ok := r.Prefix(item, e.Value, form, `"="`)
		text = strings.TrimSuffix(text, "\n") // as after > or |
		prefix, value := text, ""
		if i := strings.LastIndexByte(text, '='); hasValues && i >= 0 {
			prefix, value = text[:i], text[i:]
		}
		var alone rules.Table
		switch err := alone.Set(e.Name, text); {
		case !ok:
		case hasValues && (text == "renew" || text == "evict") && texts != nil: // [a/=1d,renew] is two items to YAML
		case text == "":
			r.Fail(item, `a prefix is missing: write "=" for all keys`)
		case strings.HasPrefix(text, "!"):
			r.Fail(item, "! excludes nothing: list only the prefixes that are meant; a key's own ! is %%21")
		case !hasValues && !strings.HasSuffix(text, "/") && len(item.LineComment) > 1 && item.LineComment[1] != ' ':
			r.Fail(item, "# begins a comment, so the prefix would be only %.64q: write a prefix's space as %%20 and its # as %%23, or a space after a comment's #", text)
		case separators.MatchString(prefix) && (!hasValues || err != nil && value != "" && !strings.Contains(prefix, "=")):
			r.Fail(item, "%.100q would be split at its space or comma: for one prefix, write %.100q; for several, write one item for each", text, separators.ReplaceAllStringFunc(prefix, url.PathEscape)+value)
		case err != nil:
			r.Fail(item, "%s: %v", e.Name, err)
		}
		for _, prefix := range alone.Prefixes() {
			if lines[prefix] != 0 {
				r.Fail(item, "%s: the prefix %.64q has a rule already, at line %d", e.Name, prefix, lines[prefix])
			}
			lines[prefix] = item.Line
		}
		if texts = append(texts, text); r.Err != nil {
			return
		}
	}
	if err := p.Rules.Set(e.Name, strings.Join(texts, " ")); err != nil {
		r.Fail(e.Key, "%s: %v", e.Name, err)
	}
}
