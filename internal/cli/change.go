package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/admin"
	"github.com/estorajed/estorajed/internal/config"
)

// A changeCommand is a command that changes the cluster, such as 'estorajed drain', or previews such a change. It is
// sent to the admin port of a node on this machine. The user selects this receiving node by repeating the flags that it
// was started with.
type changeCommand struct {
	path string
	wait bool // ask again until the answer is yes
}

// changeArgs lists the arguments of each command. "NODE..." stands for one node or more.
var changeArgs = map[string][]string{
	"drain": {"NODE"}, "remove": {"NODE"}, "forget": {"NODE..."}, "undrain": {"NODE"}, "weight": {"NODE", "NUMBER"}, "pause": nil, "resume": nil, "cancel": nil,
}

// plannableCommands returns the commands that 'estorajed plan' can preview.
func plannableCommands() []string { return []string{"stop", "drain", "undrain", "remove", "weight"} }

const changeTimeout = 25 * time.Second // longer than the node's own time limit for a command

// parseChange separates a changeCommand and its arguments from the flags that select the node. It returns those flags
// with "health" prepended, so that Parse finds the node's configuration as it does for 'estorajed health'. No health
// check runs. For any other command, parseChange returns args unchanged and a nil command.
func parseChange(args []string) ([]string, *changeCommand, error) {
	prefix := ""
	if len(args) > 0 && args[0] == "plan" {
		prefix = "plan "
		if slices.ContainsFunc(args, isHelp) {
			return []string{"-help"}, nil, nil
		}
		if args = args[1:]; len(args) == 0 || !slices.Contains(plannableCommands(), args[0]) {
			return nil, nil, fmt.Errorf("plan needs a command: estorajed plan %s NODE", strings.Join(plannableCommands(), "|"))
		}
	}
	if len(args) == 0 {
		return args, nil, nil
	}
	argNames, ok := changeArgs[args[0]]
	command := prefix + args[0]
	planStop := command == "plan stop"
	if planStop {
		argNames = []string{"NODE"}
	} else if !ok {
		return args, nil, nil
	}
	rest := slices.Clone(args[1:])
	if slices.ContainsFunc(rest, isHelp) {
		return []string{"-help"}, nil, nil
	}
	confirmed := args[0] == "forget" && takeSwitch(&rest, "yes")
	wait := planStop && takeSwitch(&rest, "wait")
	var positional []string
	for range argNames {
		i := positionalIndex(rest)
		if i < 0 || rest[i] == "" {
			return nil, nil, fmt.Errorf("%s needs more arguments: estorajed %s %s", args[0], command, strings.Join(argNames, " "))
		}
		positional = append(positional, rest[i])
		rest = slices.Delete(rest, i, i+1)
	}
	for i := positionalIndex(rest); i >= 0 && slices.Contains(argNames, "NODE..."); i = positionalIndex(rest) {
		positional[0] += "," + rest[i]
		rest = slices.Delete(rest, i, i+1)
	}
	c := &changeCommand{path: "/_cluster/" + strings.ReplaceAll(command, " ", "/"), wait: wait}
	if len(positional) > 0 {
		c.path += "/" + url.PathEscape(positional[0])
	}
	if len(positional) > 1 {
		c.path += "?weight=" + url.QueryEscape(positional[1])
	}
	if confirmed {
		c.path += "?yes=true"
	}
	return append([]string{"health"}, rest...), c, nil
}

// run sends the command to the node on this machine, prints its answer, and returns the exit code.
func (ch *changeCommand) run(ctx context.Context, c config.Config, stdout, stderr io.Writer) int {
	post := ch.post
	if ch.wait {
		post = func(ctx context.Context, c config.Config) (string, error) { return ch.postUntilYes(ctx, c, stderr) }
	}
	message, err := post(ctx, c)
	if err != nil {
		fmt.Fprintf(stderr, "estorajed: %s\n", printable(err.Error()))
		return exitFailure
	}
	fmt.Fprintln(stdout, printable(message))
	return exitSuccess
}

// Timing of -wait.
const (
	waitInterval     = 500 * time.Millisecond
	waitNoteInterval = 10 * time.Second // between two notes that say why the answer is still no
	waitSilenceLimit = time.Minute      // a node that was just restarted may not answer at once
)

// postUntilYes repeats the command while a refusal may pass by itself, or while the node does not answer.
func (ch *changeCommand) postUntilYes(ctx context.Context, c config.Config, stderr io.Writer) (string, error) {
	var notedAt time.Time
	for answeredAt := time.Now(); ; {
		message, err := ch.post(ctx, c)
		_, notYet := errors.AsType[admin.NotYetError](err)
		_, refused := errors.AsType[refusalError](err)
		if notYet {
			answeredAt = time.Now()
		} else if err == nil || refused || time.Since(answeredAt) > waitSilenceLimit {
			return message, err
		}
		if time.Since(notedAt) >= waitNoteInterval {
			notedAt = time.Now()
			fmt.Fprintf(stderr, "waiting: %s\n", printable(err.Error()))
		}
		select {
		case <-ctx.Done():
			return "", err
		case <-time.After(waitInterval):
		}
	}
}

// A refusalError is a node's final no.
type refusalError string

func (e refusalError) Error() string { return string(e) }

func (ch *changeCommand) post(ctx context.Context, c config.Config) (string, error) {
	c, err := targetConfig(c)
	if err != nil {
		return "", err
	}
	clusterID, err := intendedCluster(ctx, c)
	if err != nil {
		return "", err
	}
	address, path := admin.Address(c.Host, c.AdminPort), ch.path
	if clusterID != "" {
		path += map[bool]string{false: "?", true: "&"}[strings.Contains(path, "?")] + "cluster=" + url.QueryEscape(clusterID)
	}
	status, body, err := client{}.request(ctx, http.MethodPost, address, path, changeTimeout)
	if err != nil {
		return "", ch.explainFailure(err)
	}
	var resp struct{ Status, Error string }
	switch err := json.Unmarshal(body, &resp); {
	case err != nil || resp.Status == "" && resp.Error == "":
		return "", fmt.Errorf("the server on %s does not accept admin commands (%d %s)", address, status, http.StatusText(status))
	case status == http.StatusServiceUnavailable:
		return "", admin.NotYetError(resp.Error)
	case resp.Error != "":
		return "", refusalError(resp.Error)
	}
	return resp.Status, nil
}

// intendedCluster asks the node's API for the id of its cluster. The id is sent with the command, because the admin
// port may belong to another cluster's node on this machine. Such a node sees that the id differs, and refuses.
//
// Failing to get the id is an error if the user selected a receiving node with flags (see SelectsNode). If the user
// selected none, intendedCluster returns "" instead, and the command goes to whichever node holds the admin port. A
// plain 'estorajed drain NODE' thus works even if the API is not at its default address.
func intendedCluster(ctx context.Context, c config.Config) (string, error) {
	apiClient, err := newClient(c)
	if err != nil {
		return "", err
	}
	address := c.LocalAddress()
	var resp struct{ Cluster string }
	status, body, err := apiClient.request(ctx, http.MethodGet, address, "/_cluster_status", viewTimeout)
	switch {
	case err != nil:
	case status == http.StatusUnauthorized:
		return "", responseError(address, status, body)
	case status != http.StatusOK:
		err = responseError(address, status, body)
	case json.Unmarshal(body, &resp) != nil || resp.Cluster == "":
		err = fmt.Errorf("the server on %s names no cluster", address)
	default:
		return resp.Cluster, nil
	}
	if !c.SelectsNode() {
		return "", nil
	}
	return "", fmt.Errorf("cannot tell which cluster is meant: %w; nothing was changed: run this command on the machine of a running node, with that node's flags", err)
}

// explainFailure adds advice to the error of a command that got no response.
func (ch *changeCommand) explainFailure(err error) error {
	if netErr, ok := errors.AsType[*net.OpError](err); ok && netErr.Op == "dial" {
		return fmt.Errorf("%w; run this command on a node's machine, and pass the flags that the node was started with", err)
	}
	if strings.HasPrefix(ch.path, "/_cluster/plan/") {
		return err // a plan changes nothing
	}
	return fmt.Errorf("%w; the command may have taken effect: check with 'estorajed status'", err)
}
