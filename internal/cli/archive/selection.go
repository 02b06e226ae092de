package archive

import (
	"fmt"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/tarfile"
)

// selects reports whether the job works on k.
func (j *Job) selects(k string) bool { return strings.HasPrefix(k, j.Prefix) && j.Selection.Has(k) }

// Select sets Prefix and Selection. A single prefix needs no Selection, so its backup is as those of earlier releases.
func (j *Job) Select(prefixes, keys, except []string) {
	texts := func(list []string) (texts []tarfile.Text) {
		for _, s := range slices.Compact(slices.Sorted(slices.Values(list))) {
			texts = append(texts, tarfile.Text(s))
		}
		return texts
	}
	j.Selection = tarfile.Selection{Prefixes: texts(prefixes), Keys: texts(keys), Except: texts(except)}
	if all := slices.Concat(prefixes, keys); len(all) > 0 {
		j.Prefix = slices.Min(all)
		for last := slices.Max(all); !strings.HasPrefix(last, j.Prefix); {
			j.Prefix = j.Prefix[:len(j.Prefix)-1]
		}
	}
	if len(keys) == 0 && len(j.Selection.Prefixes) == 1 {
		j.Selection.Prefixes = nil
	}
}

// skipFrom returns the After of a list that leaves out k, which is not selected, and the unselected keys that follow it.
// more is false if no later key is selected.
func skipFrom(s tarfile.Selection, k string) (after string, more bool) {
	lastWith := func(prefix string) string { return prefix + strings.Repeat("\xff", max(key.Max-len(prefix), 0)) }
	for _, except := range s.Except {
		if strings.HasPrefix(k, string(except)) {
			return lastWith(string(except)), true
		}
	}
	starts := slices.DeleteFunc(slices.Concat(s.Prefixes, s.Keys), func(start tarfile.Text) bool { return string(start) <= k })
	if len(starts) == 0 {
		return "", false
	}
	start := []byte(slices.Min(starts))
	if last := len(start) - 1; start[last] == 0 {
		return string(start[:last]), true
	}
	start[len(start)-1]--
	return lastWith(string(start)), true
}

// siblingsMax is how many names a job points out.
const siblingsMax = 5

// noteMatch remembers which of the user's prefixes and keys have matched. It points out a prefix that ends within a name:
// terraform/shop also selects terraform/shop-staging. Only one goroutine may call it.
func (j *Job) noteMatch(k string) {
	if j.noted == nil {
		j.noted = map[string]bool{}
	}
	if slices.Contains(j.Selection.Keys, tarfile.Text(k)) {
		j.noted[k] = true
	}
	prefixes := j.Selection.Prefixes
	if len(prefixes)+len(j.Selection.Keys) == 0 {
		prefixes = []tarfile.Text{tarfile.Text(j.Prefix)}
	}
	for _, p := range prefixes {
		rest, found := strings.CutPrefix(k, string(p))
		if !found {
			continue
		}
		j.noted[string(p)] = true
		name, _, isFolder := strings.Cut(rest, "/")
		if p == "" || strings.HasSuffix(string(p), "/") || name == "" || len(j.siblings) == siblingsMax {
			continue
		}
		if name = string(p) + name; isFolder {
			name += "/"
		}
		if !slices.Contains(j.siblings, name) {
			j.siblings = append(j.siblings, name)
			j.note(fmt.Sprintf("the prefix %q has no closing slash, so it also selects %q", p, name))
		}
	}
}

// Matched reports whether one of the job's prefixes has selected a key.
func (j *Job) Matched(prefix string) bool { return j.noted[prefix] }

// unmatched returns each -key, and each of several -prefix, that has selected nothing.
func (j *Job) unmatched() []tarfile.Text {
	return slices.DeleteFunc(slices.Concat(j.Selection.Prefixes, j.Selection.Keys), func(wanted tarfile.Text) bool { return j.noted[string(wanted)] })
}

// noteUnmatched warns of those. An export has all that was asked for all the same.
func (j *Job) noteUnmatched() {
	for _, wanted := range j.unmatched() {
		j.note(fmt.Sprintf("warning: no key matches %q", wanted))
	}
}

func (j *Job) note(text string) {
	if j.Note != nil {
		j.mu.Lock()
		defer j.mu.Unlock()
		j.Note(text)
	}
}

// changed reports what the job does to a key, or would do.
func (j *Job) changed(k, how string) {
	if j.Changed != nil {
		j.mu.Lock()
		defer j.mu.Unlock()
		j.Changed(k, how)
	}
}
