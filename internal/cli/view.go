package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/config"
)

// A viewCommand is one of the read-only commands 'estorajed status' and 'estorajed explain'. To select a node, the user
// passes the same flags that the node was started with.
type viewCommand struct {
	key   string // the key to explain; "" for 'estorajed status'
	json  bool
	watch bool
}

const (
	viewTimeout   = 5 * time.Second // timeout for one request
	watchInterval = 2 * time.Second
)

// parseView separates the arguments of status or explain from the flags that select the node. It returns those flags
// with "health" prepended, so that Parse finds the node as it does for 'estorajed health'. For any other command it
// returns args unchanged and a nil command.
func parseView(args []string) ([]string, *viewCommand, error) {
	if len(args) == 0 || args[0] != "status" && args[0] != "explain" {
		return args, nil, nil
	}
	v := &viewCommand{}
	rest := slices.Clone(args[1:])
	if args[0] == "explain" { // the key may look like a flag, so extract it before the flags
		i := keyIndex(rest)
		if len(rest) == 0 || rest[i] == "" {
			return nil, nil, errors.New("explain needs a key: estorajed explain some/key")
		}
		if isHelp(rest[i]) {
			return []string{"-help"}, nil, nil
		}
		v.key = rest[i]
		rest = slices.Delete(rest, i, i+1)
	} else {
		v.watch = takeSwitch(&rest, "watch")
	}
	v.json = takeSwitch(&rest, "json")
	return append([]string{"health"}, rest...), v, nil
}

// takeSwitch removes a boolean flag from args, and reports whether it was present.
func takeSwitch(args *[]string, name string) bool {
	before := len(*args)
	*args = slices.DeleteFunc(*args, func(arg string) bool { return arg == "-"+name || arg == "--"+name })
	return len(*args) < before
}

// keyIndex returns the index of the KEY argument of 'estorajed explain'. The key is the first positional argument. A
// key that starts with a dash looks like a flag, so there may be no positional argument. keyIndex then picks the last
// argument.
func keyIndex(args []string) int {
	if i := positionalIndex(args); i >= 0 {
		return i
	}
	return max(0, len(args)-1)
}

// positionalIndex returns the index of the first positional argument, or -1 if there is none.
func positionalIndex(args []string) int {
	for i := 0; i < len(args); i++ {
		name, isFlag := strings.CutPrefix(args[i], "-")
		// A dash followed by a digit is a negative number, because no flag name starts with a digit.
		if !isFlag || name != "" && '0' <= name[0] && name[0] <= '9' {
			return i
		}
		name, _, hasValue := config.CutFlag(strings.TrimPrefix(name, "-"))
		if f, err := config.LookupFlag(name); err == nil && f.Placeholder != "" && !hasValue {
			i++
		}
	}
	return -1
}

// run prints the command's output and returns the exit code. With -watch, it keeps printing until ctx ends.
func (v *viewCommand) run(ctx context.Context, c config.Config, stdout, stderr io.Writer) int {
	client, err := newClient(c)
	address := ""
	if err == nil {
		address, err = targetAddress(c)
	}
	if err == nil && v.key != "" {
		err = v.explain(ctx, client, address, stdout)
	} else if err == nil {
		err = v.status(ctx, client, address, stdout)
	}
	if err != nil && ctx.Err() == nil {
		fmt.Fprintf(stderr, "estorajed: %s\n", printable(err.Error()))
		return exitFailure
	}
	return exitSuccess
}

func writeJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	e.SetEscapeHTML(false)
	return e.Encode(v)
}

// isTerminal reports whether w is most likely a terminal.
func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}
