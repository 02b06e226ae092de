package cli

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/estorajed/estorajed/internal/base/atomicfile"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/node/config"
)

// A roster names the members that a cluster had at some time. Through them, a command finds the cluster when the nodes
// that it was given are gone. It is kept as one line, in printed settings and in the user's cache.
type roster struct {
	cluster  string
	ancestor string // the cluster that it was recovered from, or ""
	nodes    []apitypes.Node
}

func rosterOf(s apitypes.Status) roster {
	r := roster{cluster: s.Cluster}
	if s.Upkeep != nil {
		r.ancestor = s.Upkeep.RestoredFrom
	}
	for _, m := range s.Members {
		r.nodes = append(r.nodes, apitypes.Node{Name: m.Name, Address: m.Address, Scheme: cmp.Or(m.Scheme, "http")})
	}
	return r
}

// urls returns the value of -url that names all nodes.
func (r roster) urls() string {
	var urls []string
	for _, n := range r.nodes {
		urls = append(urls, n.Scheme+"://"+n.Address)
	}
	return strings.Join(urls, ",")
}

func (r roster) line() string {
	var nodes []string
	for _, n := range r.nodes {
		nodes = append(nodes, n.Name+"="+n.Scheme+"://"+n.Address)
	}
	return "# estorajed cluster " + strings.TrimSuffix(r.cluster+" from "+r.ancestor, " from ") + ": " + strings.Join(nodes, " ")
}

var (
	rosterLine = regexp.MustCompile(`(?m)^# estorajed cluster (\w*)(?: from (\w+))?:((?: [\w.-]+=https?://[\w.:%\[\]-]+)+)`)
	rosterNode = regexp.MustCompile(`(\S+)=(\w+)://(\S+)`)
)

// parseRoster finds the line in a text. Without one, the roster has no nodes.
func parseRoster(text string) (r roster) {
	if line := rosterLine.FindStringSubmatch(text); line != nil {
		r.cluster, r.ancestor = line[1], line[2]
		for _, n := range rosterNode.FindAllStringSubmatch(line[3], -1) {
			r.nodes = append(r.nodes, apitypes.Node{Name: n[1], Scheme: n[2], Address: n[3]})
		}
	}
	return r
}

// A sighting is the status that a node has given.
type sighting struct {
	url    url.URL
	status apitypes.Status
	err    error
}

// rank says how well a node knows the roster's cluster today; 0 means not at all. Two clusters may share their secret,
// so only the id tells them apart. A cluster that was recovered from this one, or from the same backup, counts where
// this one was.
func (r roster) rank(s sighting) int {
	isListed := slices.ContainsFunc(r.nodes, func(n apitypes.Node) bool { return n.Address == s.url.Host })
	rank, ancestor := 0, rosterOf(s.status).ancestor
	switch {
	case s.err != nil || s.status.Waiting != "":
		return 0
	case s.status.Cluster == r.cluster:
		rank = 3
	case isListed && ancestor != "" && (ancestor == r.cluster || ancestor == r.ancestor):
		rank = 1
	default:
		return 0
	}
	if s.status.Etcd.Connected {
		rank++
	}
	return rank
}

// follow asks the roster's nodes and those of -url, and makes the one that knows most the target.
func (t *target) follow(ctx context.Context, r roster) (apitypes.Status, error) {
	urls := append([]url.URL{t.url}, t.named...)
	for _, n := range r.nodes {
		if !t.isNodeToken && (n.Scheme == "https" || t.url.Scheme != "https") { // see target.member
			urls = append(urls, url.URL{Scheme: n.Scheme, Host: n.Address})
		}
	}
	var all []sighting
	for _, u := range urls {
		if !slices.ContainsFunc(all, func(s sighting) bool { return s.url == u }) {
			all = append(all, sighting{url: u})
		}
	}
	var wg sync.WaitGroup
	for i := range all {
		wg.Go(func() {
			node := t.connect(all[i].url, t.token)
			defer node.CloseIdleConnections()
			node.Timeout = healthTimeout
			all[i].status, all[i].err = node.Status(ctx)
		})
	}
	wg.Wait()
	best := slices.MaxFunc(all, func(a, b sighting) int {
		return cmp.Or(r.rank(a)-r.rank(b), cmp.Compare(a.status.Epoch, b.status.Epoch))
	})
	if r.rank(best) > 0 {
		t.url, t.node = best.url, t.connect(best.url, t.token)
		return best.status, nil
	}
	last := all[len(all)-1]
	for _, s := range all {
		if s.err == nil && s.status.Waiting == "" {
			return apitypes.Status{}, fmt.Errorf("%s is in another cluster, %s, and no node of the cluster %s answers", s.url.Host, s.status.Cluster, r.cluster)
		} else if client.StatusOf(s.err) != 0 {
			last = s
		}
	}
	return apitypes.Status{}, cmp.Or(last.err, fmt.Errorf("%s does not serve yet: %s", last.url.Host, last.status.Waiting))
}

// rosterCache returns the file that has the members behind the line with export, or "" if the command has other
// settings. Only the CA's hash makes it safe to send the token to an address that the user has not named.
func (in *invocation) rosterCache(t *target) string {
	folder := in.getenv("XDG_CACHE_HOME")
	if home := in.getenv("HOME"); folder == "" && home != "" {
		folder = filepath.Join(home, ".cache")
	}
	if folder == "" || t.pin == nil || !t.byURL || in.args.Own["url"] != nil || t.url.Scheme != "https" || in.command.name == "health" {
		return ""
	}
	return filepath.Join(folder, "estorajed", fmt.Sprintf("%.16x", sha256.Sum256([]byte(t.pin.String()+in.givenURL()))))
}

// status asks the target, and remembers the members for later commands. Failing to do so is no error.
func (t *target) status(ctx context.Context) (apitypes.Status, error) {
	s, err := t.node.Status(ctx)
	if line := rosterOf(s).line(); err == nil && t.cache != "" && s.Etcd.Connected && line != t.known.line() && os.MkdirAll(filepath.Dir(t.cache), 0o700) == nil {
		t.known = rosterOf(s)
		_ = atomicfile.Write(t.cache, []byte(line+"\n"), 0o600)
	}
	return s, err
}

// recall turns to a remembered member if no node of the environment's URL is ready.
func (t *target) recall(ctx context.Context, in *invocation) {
	if t.cache = in.rosterCache(t); t.cache == "" {
		return
	}
	text, _ := os.ReadFile(t.cache)
	if t.known = parseRoster(string(text)); t.known.nodes == nil {
		return
	}
	probe, named := t.node, t.url
	probe.Timeout = healthTimeout
	if _, err := probe.Ready(ctx); err == nil {
		return
	}
	if s, err := t.follow(ctx, t.known); err == nil && t.url != named {
		in.note(fmt.Sprintf("%s is not ready, so %s is asked; to name today's nodes: export %s=%s", named.Host, s.Node, config.URLVariable, rosterOf(s).urls()))
		_, _ = t.status(ctx)
	}
}
