package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/api/admin"
	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/node/config"
)

const changeTimeout = 25 * time.Second // longer than the node's own time limit for a command

// change runs the commands whose only arguments are a node and, for weight, a number.
func change(ctx context.Context, in *invocation) error {
	return newChangeRequest([]string{in.command.name}, in.words).run(ctx, in)
}

func forget(ctx context.Context, in *invocation) error {
	r := newChangeRequest([]string{"forget"}, []string{strings.Join(in.words, ",")})
	if in.args.On("yes") {
		r.query.Set("yes", "true")
	}
	return r.run(ctx, in)
}

// A changeRequest asks a node to change the cluster, or to preview a change. With -url it goes to that node's API.
// Otherwise it goes to the admin port of a node on this machine.
type changeRequest struct {
	path  []string
	query url.Values
}

// newChangeRequest returns the request for a command. args are at most a node and its weight.
func newChangeRequest(command, args []string) changeRequest {
	r := changeRequest{path: command, query: url.Values{}}
	if len(args) > 0 {
		r.path = append(r.path, args[0])
	}
	if len(args) > 1 {
		r.query.Set("weight", args[1])
	}
	return r
}

// run sends the request and prints the answer.
func (r changeRequest) run(ctx context.Context, in *invocation) error {
	find := findCoordinator
	if in.givenURL() == "" { // the command goes to this machine's admin port
		find = func(_ context.Context, in *invocation) (*target, error) { return findTarget(in) }
	}
	t, err := find(ctx, in)
	if err != nil {
		return err
	}
	message, err := r.send(ctx, t)
	if err == nil {
		fmt.Fprintln(in.stdout, printable(message))
	}
	return err
}

func (r changeRequest) send(ctx context.Context, t *target) (string, error) {
	receiver := t.node
	if !t.byURL {
		clusterID, err := intendedCluster(ctx, t)
		if err != nil {
			return "", err
		}
		if r.query.Del("cluster"); clusterID != "" {
			r.query.Set("cluster", clusterID)
		}
		receiver = client.New(client.Config{URL: url.URL{Scheme: "http", Host: admin.Address(t.config.Host, t.config.AdminPort)}})
		defer receiver.CloseIdleConnections()
	}
	receiver.Timeout = changeTimeout
	message, err := receiver.Command(ctx, r.path, r.query)
	if err != nil && r.query.Get("cluster") == t.url.Host && strings.Contains(err.Error(), "belongs to another cluster") {
		err = fmt.Errorf("%w; a node before release 0.5 also says so unless %s has a valid token", err, config.TokenVariable)
	}
	if err != nil {
		return "", r.explainFailure(err, t.byURL)
	}
	return message, nil
}

// intendedCluster asks the node's API for the id of its cluster. The id is sent with the command, because the admin
// port may belong to another cluster's node on this machine. Such a node sees that the id differs, and refuses.
//
// Failing to get the id is an error if the user selected a receiving node with flags (see selectsNode). If the user
// selected none, intendedCluster returns "" instead, and the command goes to whichever node holds the admin port. A
// plain 'estorajed drain NODE' thus works even if the API is not at its default address.
func intendedCluster(ctx context.Context, t *target) (string, error) {
	s, err := t.node.Status(ctx)
	if err == nil && s.Cluster == "" {
		err = fmt.Errorf("the server on %s names no cluster", t.node.URL())
	}
	switch {
	case err == nil:
		return s.Cluster, nil
	case client.StatusOf(err) == http.StatusUnauthorized: // the admin port needs no token, and knows its API's address too
		return t.url.Host, nil
	case !selectsNode(t.config):
		return "", nil
	}
	// The cause is not wrapped: it is about the question for the id, not about the command.
	return "", fmt.Errorf("cannot tell which cluster is meant: %v; nothing was changed: %s", withAdvice(err), whereToRun)
}

const whereToRun = "run this command on a node's machine, with the flags that the node was started with, or give -url"

// selectsNode reports whether the user gave a setting that tells one node from another.
func selectsNode(c config.Config) bool {
	return slices.ContainsFunc(selectingSettings, func(name string) bool { return !c.Setting(name).IsDefault() })
}

// explainFailure adds advice to the error of a command that no node has judged.
func (r changeRequest) explainFailure(err error, byURL bool) error {
	lost, isLost := errors.AsType[*client.ConnectionError](err)
	status := client.StatusOf(err)
	switch {
	case isLost && lost.NotSent() && !byURL:
		return fmt.Errorf("%w; %s", err, whereToRun)
	case isLost && lost.NotSent():
	case (isLost || status == http.StatusBadGateway || status == http.StatusGatewayTimeout) && r.path[0] != "plan": // a plan changes nothing
		return fmt.Errorf("%w; the command may have taken effect: check with 'estorajed status'", err)
	case byURL && (status == http.StatusBadRequest || status == http.StatusNotFound || status == http.StatusMethodNotAllowed):
		return fmt.Errorf("this server takes no commands; it may be a balancer or an older release, so ask another node (%w)", err)
	}
	return err
}
