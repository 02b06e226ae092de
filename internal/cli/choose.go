package cli

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/node/config"
)

// headStart is how long a node may take to answer before the next one of -url is asked, too.
const headStart = 250 * time.Millisecond

// parseURLs parses the value of -url: one URL, or several with commas between them.
func parseURLs(text string) (list []url.URL, err error) {
	for item := range strings.SplitSeq(config.TrimValue(text), ",") {
		if strings.Contains(text, "@") {
			item = text // a password may hold a comma, and no part of it may be shown
		}
		u, err := parseURL(item)
		if err != nil {
			return nil, err
		}
		list = append(list, u)
	}
	return list, nil
}

// choose makes the first node of -url that is ready and not cut off the target. It sends only questions without a token,
// so the command itself is still sent just once. If no node is ready, it takes the one that has most to say about that.
func (t *target) choose(ctx context.Context) {
	if len(t.named) > 1 {
		t.chooseAmong(ctx, t.named)
	}
}

// errCutOff is the answer of a node that serves, but may have missed changes, and may be unable to make one.
var errCutOff = errors.New("the node is cut off")

func (t *target) chooseAmong(ctx context.Context, urls []url.URL) {
	type answer struct {
		url url.URL
		err error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := make(chan answer, len(urls))
	var best answer
	for asked, answered := 0, 0; answered < len(urls) && (answered == 0 || best.err != nil); {
		var next <-chan time.Time
		if asked < len(urls) {
			u := urls[asked]
			probe := t.connect(u, "")
			probe.Timeout = healthTimeout
			go func() {
				defer probe.CloseIdleConnections()
				result, err := probe.Ready(ctx)
				if result.CutOff != "" {
					err = errCutOff
				}
				answers <- answer{u, err}
			}()
			asked, next = asked+1, time.After(headStart)
		}
		select {
		case a := <-answers:
			if answered++; answered == 1 || promise(a.err) > promise(best.err) {
				best = a
			}
		case <-next:
		}
	}
	if best.url != t.url {
		t.node.CloseIdleConnections()
		timeout := t.node.Timeout
		t.url, t.node = best.url, t.connect(best.url, t.token)
		t.node.Timeout = timeout
	}
}

// promise ranks a node by its answer to the question whether it is ready.
func promise(err error) int {
	switch {
	case err == nil:
		return 5
	case err == errCutOff:
		return 4
	case client.StatusOf(err) != 0:
		return 3
	case isUntrusted(err):
		return 2
	case errors.Is(err, context.DeadlineExceeded): // it may only be slow
		return 1
	}
	return 0
}

// turn chooses among the other nodes after a request has failed, and reports whether there is one.
func (t *target) turn(ctx context.Context) bool {
	others := slices.DeleteFunc(slices.Clone(t.named), func(u url.URL) bool { return u == t.url })
	if len(others) > 0 {
		t.chooseAmong(ctx, others)
	}
	return len(others) > 0
}

// findCoordinator is findTarget for a command that needs etcd, or its newest state. If the node is cut off, the other
// members stand in, although -url does not name them.
func findCoordinator(ctx context.Context, in *invocation) (*target, error) {
	t, err := findTarget(in)
	if err != nil || t.isNodeToken {
		return t, err
	}
	if result, err := t.node.Ready(ctx); result.CutOff == "" && client.StatusOf(err) != http.StatusServiceUnavailable {
		return t, nil
	}
	s, _ := t.node.Status(ctx)
	var others []url.URL
	for _, n := range t.standIns(s) {
		other := t.member(n)
		other.Timeout = healthTimeout
		if theirs, err := other.Status(ctx); err == nil && theirs.Cluster == s.Cluster && theirs.Etcd.HasLeader {
			others = append(others, url.URL{Scheme: cmp.Or(n.Scheme, "http"), Host: n.Address})
		}
	}
	if others != nil {
		t.named = others
		t.chooseAmong(ctx, others)
	}
	return t, nil
}
