package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"

	"github.com/estorajed/estorajed/internal/cli/archive"
	"github.com/estorajed/estorajed/internal/node/config"
)

// updateSettings gives printed settings the present members of their cluster. All else in the file stays.
func updateSettings(ctx context.Context, in *invocation, t *target) error {
	what, path := in.words[0], in.args.Last("update")
	if what == "ca" || in.args.Own["to"] != nil {
		return usagef("-update goes with the settings of a balancer or of Prometheus, and without -to")
	}
	text, err := in.readFile(path)
	if err != nil {
		return usagef("-update %s: %w", config.Quote(path), err)
	}
	old := parseRoster(string(text))
	if old.nodes == nil {
		return usagef("%s lacks the line '# estorajed cluster': write it anew, with -to", config.Quote(path))
	}
	var p printing
	status, err := t.follow(ctx, old)
	if err == nil {
		err = p.learn(status)
	}
	if err != nil {
		return err
	}
	updated, err := p.update(what, path, string(text), old)
	if err != nil {
		return fmt.Errorf("%s: %w", config.Quote(path), err)
	}
	if updated == string(text) {
		return nil
	}
	return archive.ReplaceFile(path, 0o644, func(w io.Writer) error {
		_, err := io.WriteString(w, updated)
		return err
	})
}

var errEdited = errors.New("its lines with the nodes were edited, or are for another program: write it anew, with -to")

// update returns printed settings with this cluster's nodes in place of the old ones.
func (p printing) update(what, path, text string, old roster) (string, error) {
	if old.nodes[0].Scheme != p.nodes[0].Scheme {
		return "", errors.New("the nodes have turned TLS on or off: write it anew, with -to")
	}
	if len(rosterLine.FindAllString(text, 2)) > 1 {
		return "", errors.New("it has the settings of several clusters: give each a file of its own")
	}
	at := rosterLine.FindStringIndex(text)
	head, body := text[:at[0]], text[at[1]:]
	if what == "caddy" {
		return p.withSlots(head+p.line()+body, path)
	}
	if p.line() == old.line() {
		return text, nil
	}
	body = p.withNodes(what, body, old)
	for _, n := range p.nodes {
		if !strings.Contains(body, n.Address) {
			return "", errEdited
		}
	}
	return head + p.line() + body, nil
}

// withNodes repeats the lines of the first old node for each of this cluster's, and drops those of the other old nodes.
func (p printing) withNodes(what, text string, old roster) string {
	var addresses []string
	for _, n := range old.nodes {
		addresses = append(addresses, regexp.QuoteMeta(n.Address))
	}
	entryEnd := map[string]string{"prometheus": `(?: {8}.*\n)*`}[what] // in YAML, an entry has further lines
	entry := regexp.MustCompile(`(?m)^(.*[ \t/])(` + strings.Join(addresses, "|") + `)(\b.*\n` + entryEnd + `)`)
	name := regexp.MustCompile(`(server |ready/)` + regexp.QuoteMeta(old.nodes[0].Name) + `([:\s])`) // only HAProxy has names
	text = strings.Replace(text, fmt.Sprint("_tries ", len(old.nodes), ";"), fmt.Sprint("_tries ", len(p.nodes), ";"), 1)
	return entry.ReplaceAllStringFunc(text, func(lines string) string {
		var all strings.Builder
		if parts := entry.FindStringSubmatch(lines); parts[2] == old.nodes[0].Address {
			for _, n := range p.nodes {
				all.WriteString(name.ReplaceAllString(parts[1], "${1}"+n.Name+"$2") + n.Address + name.ReplaceAllString(parts[3], "${1}"+n.Name+"$2"))
			}
		}
		return all.String()
	})
}
