package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/admin"
)

// A change is a command that asks the cluster to move partitions, or to stop moving them. It is sent to the admin port
// of a node on this machine. The user selects that node by passing the flags that the node runs with.
type change struct{ path string }

// changes lists the arguments of each command.
var changes = map[string][]string{
	"drain": {"NODE"}, "remove": {"NODE"}, "forget": {"NODE"}, "undrain": {"NODE"}, "weight": {"NODE", "NUMBER"}, "pause": nil, "resume": nil, "cancel": nil,
}

// plannableCommands returns the commands that 'estorajed plan' can preview.
func plannableCommands() []string { return []string{"drain", "undrain", "remove", "weight"} }

const changeTimeout = 25 * time.Second // longer than the timeout that the node itself applies to a command

// parseChange separates a change and its arguments from the flags that select the node. It returns those flags with
// "health" prepended, so that Parse treats them as flags of the health command. For any other command it returns args
// unchanged and a nil change.
func parseChange(args []string) ([]string, *change, error) {
	prefix := "/_cluster/"
	if len(args) > 0 && args[0] == "plan" {
		prefix += "plan/"
		if args = args[1:]; len(args) == 0 || !slices.Contains(plannableCommands(), args[0]) {
			return nil, nil, fmt.Errorf("plan needs a command: estorajed plan %s NODE", strings.Join(plannableCommands(), "|"))
		}
	}
	if len(args) == 0 {
		return args, nil, nil
	}
	wanted, is := changes[args[0]]
	if !is {
		return args, nil, nil
	}
	rest := slices.Clone(args[1:])
	if slices.ContainsFunc(rest, isHelp) {
		return []string{"-help"}, nil, nil
	}
	sure := args[0] == "forget" && takeSwitch(&rest, "yes")
	var words []string
	for range wanted {
		at := positionalIndex(rest)
		if at < 0 || rest[at] == "" {
			return nil, nil, fmt.Errorf("%s needs more arguments: estorajed %s %s", args[0], args[0], strings.Join(wanted, " "))
		}
		words = append(words, rest[at])
		rest = slices.Delete(rest, at, at+1)
	}
	c := &change{path: prefix + args[0]}
	if len(words) > 0 {
		c.path += "/" + url.PathEscape(words[0])
	}
	if len(words) > 1 {
		c.path += "?weight=" + url.QueryEscape(words[1])
	}
	if sure {
		c.path += "?yes=true"
	}
	return append([]string{"health"}, rest...), c, nil
}

// send sends the change to the node on this machine, prints its answer, and returns the exit code.
func (ch *change) send(ctx context.Context, c Config, stdout, stderr io.Writer) int {
	said, err := ch.ask(ctx, c)
	if err != nil {
		fmt.Fprintf(stderr, "estorajed: %s\n", printable(err.Error()))
		return failed
	}
	fmt.Fprintln(stdout, printable(said))
	return exitSuccess
}

func (ch *change) ask(ctx context.Context, c Config) (string, error) {
	c, err := c.targetConfig()
	if err != nil {
		return "", err
	}
	node, err := c.client()
	if err != nil {
		return "", err
	}
	address, path := admin.Address(c.Host, c.AdminPort), ch.path
	var meant struct{ Cluster string }
	code, told, _ := node.ask(ctx, http.MethodGet, c.localAddress(), "/_cluster_status", viewTimeout)
	if code == http.StatusUnauthorized {
		return "", responseError(c.localAddress(), code, told)
	}
	// Name the intended cluster in the request, because nodes of several clusters may share this machine.
	if code == http.StatusOK && json.Unmarshal(told, &meant) == nil && meant.Cluster != "" {
		path += map[bool]string{false: "?", true: "&"}[strings.Contains(path, "?")] + "cluster=" + url.QueryEscape(meant.Cluster)
	}
	status, body, err := client{}.ask(ctx, http.MethodPost, address, path, changeTimeout)
	if err != nil {
		return "", fmt.Errorf("%w; run this command with the flags of a node on this machine", err)
	}
	var answer struct{ Status, Error string }
	switch err := json.Unmarshal(body, &answer); {
	case err != nil || answer.Status == "" && answer.Error == "":
		return "", fmt.Errorf("the server on %s does not accept admin commands (%d %s)", address, status, http.StatusText(status))
	case answer.Error != "":
		return "", errors.New(answer.Error)
	}
	return answer.Status, nil
}
