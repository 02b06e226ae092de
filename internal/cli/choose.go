package cli

import (
	"context"
	"errors"
	"net/url"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/client"
	"github.com/estorajed/estorajed/internal/config"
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

// choose makes the first node of -url that is ready the target. It sends only questions without a token, so the command
// itself is still sent just once. If no node is ready, it takes the one that has most to say about that.
func (t *target) choose(ctx context.Context) {
	if len(t.named) < 2 {
		return
	}
	type answer struct {
		url url.URL
		err error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := make(chan answer, len(t.named))
	var best answer
	for asked, answered := 0, 0; answered < len(t.named) && (answered == 0 || best.err != nil); {
		var next <-chan time.Time
		if asked < len(t.named) {
			u := t.named[asked]
			probe := t.connect(u, "")
			probe.Timeout = healthTimeout
			go func() {
				defer probe.CloseIdleConnections()
				_, err := probe.Ready(ctx)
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
		t.url, t.node = best.url, t.connect(best.url, t.token)
	}
}

// promise ranks a node by its answer to the question whether it is ready.
func promise(err error) int {
	switch {
	case err == nil:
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

// turn chooses again after a request has failed, and reports whether another node is the target now.
func (t *target) turn(ctx context.Context) bool {
	failed := t.url
	t.choose(ctx)
	return t.url != failed
}
