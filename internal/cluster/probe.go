package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/base/socket"
)

// Probe connects to each address, and returns an error that names those that do not answer, and why.
func Probe(ctx context.Context, addresses []string) error {
	closed := make([]string, len(addresses))
	var wg sync.WaitGroup
	for i, address := range addresses {
		wg.Go(func() {
			if err := socket.Knock(ctx, address, etcdTimeout); err != nil {
				closed[i] = address + " (" + ExplainUnreachable(err) + ")"
			}
		})
	}
	wg.Wait()
	if closed = slices.DeleteFunc(closed, func(text string) bool { return text == "" }); len(closed) > 0 {
		return errors.New(strings.Join(closed, ", "))
	}
	return nil
}

// probeRoute is where a voter runs Probe for a node that wants to join. It is on etcd's client port, which is for nodes
// only. The answer is Probe's error, or empty.
const probeRoute = "/estorajed/probe"

func serveProbe(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "text/plain")
	if err := Probe(r.Context(), []string{r.FormValue("address")}); err != nil {
		_, _ = io.WriteString(w, err.Error())
	}
}

// ErrLocalName means that the cluster does not reach this node by its name, which stands in for -host. The node has not
// joined, and may try again with an address.
var ErrLocalName = errors.New("the cluster does not reach this node by its name")

// namePatience is how long DNS may take to learn the name of a new node that has no -host.
const namePatience = 5 * time.Second

// awaitReached keeps a node from joining under a name or a guessed address, until a voter reaches it there.
func (c *Cluster) awaitReached(ctx context.Context) error {
	isName, isGuess := socket.IsName(c.config.Host), c.config.Auto != nil && c.config.Auto.GuessedHost
	if c.isReached || !isName && !isGuess {
		return nil
	}
	address := net.JoinHostPort(c.config.Host, strconv.Itoa(c.config.Self.PeerPort))
	var failure string
	var hasOlder bool
	for _, v := range c.monitor.status().voters {
		if !v.Healthy {
			continue
		}
		switch status, text := c.askForProbe(ctx, v, address); {
		case status == http.StatusOK && text == "":
			c.isReached = true
			return nil
		case status == http.StatusOK:
			failure = v.Name + " says: " + text
		case status == http.StatusNotFound: // releases up to 0.6 cannot tell
			hasOlder = true
		}
	}
	if failure == "" && hasOlder {
		return nil
	}
	if failure != "" && isName && isGuess {
		if c.firstUnreached = cmp.Or(c.firstUnreached, time.Now()); time.Since(c.firstUnreached) > namePatience {
			return fmt.Errorf("%w: %s", ErrLocalName, failure)
		}
	}
	c.setWaiting("waiting to join until the cluster reaches this node; %s; -host sets this node's address", cmp.Or(failure, "no voter has tried yet"))
	return errWaiting
}

// askForProbe returns the status 0 if the voter does not answer.
func (c *Cluster) askForProbe(ctx context.Context, v Voter, address string) (status int, text string) {
	ctx, cancel := context.WithTimeout(ctx, 2*etcdTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, v.URL+probeRoute+"?address="+url.QueryEscape(address), nil)
	if err != nil {
		return 0, ""
	}
	response, err := c.config.newVoterClient().Do(request)
	if err != nil {
		return 0, ""
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, maxAnswerBytes))
	if err != nil {
		return 0, ""
	}
	return response.StatusCode, string(body)
}
