package main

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
)

// A view is one of the read-only commands 'estorajed status' and 'estorajed explain'. The user selects the node to
// query by passing the flags that the node runs with.
type view struct {
	key   string // the key to explain; "" selects the status view
	json  bool
	watch bool
}

const (
	viewTimeout = 5 * time.Second // timeout for one request
	watchPeriod = 2 * time.Second
)

// parseView separates the arguments of status or explain from the flags that select the node. It returns those flags
// with "health" prepended, so that Parse treats them as flags of the health command. For any other command it returns
// args unchanged and a nil view.
func parseView(args []string) ([]string, *view, error) {
	if len(args) == 0 || args[0] != "status" && args[0] != "explain" {
		return args, nil, nil
	}
	v := &view{}
	rest := slices.Clone(args[1:])
	if args[0] == "explain" { // the key may look like a flag, so extract it before the flags
		at := keyIndex(rest)
		if len(rest) == 0 || rest[at] == "" {
			return nil, nil, errors.New("explain needs a key: estorajed explain some/key")
		}
		if isHelp(rest[at]) {
			return []string{"-help"}, nil, nil
		}
		v.key = rest[at]
		rest = slices.Delete(rest, at, at+1)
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

// keyIndex returns the index of the KEY argument of 'estorajed explain'. The key is the first positional argument. If
// there is none, the key is the last argument.
func keyIndex(args []string) int {
	if at := positionalIndex(args); at >= 0 {
		return at
	}
	return max(0, len(args)-1)
}

// positionalIndex returns the index of the first positional argument, or -1 if there is none.
func positionalIndex(args []string) int {
	for at := 0; at < len(args); at++ {
		name, flagged := strings.CutPrefix(args[at], "-")
		// A dash followed by a digit is a negative number, because no flag name starts with a digit.
		if !flagged || name != "" && '0' <= name[0] && name[0] <= '9' {
			return at
		}
		name, _, joined := cutFlag(strings.TrimPrefix(name, "-"))
		if f, err := flagNamed(name); err == nil && f.hint != "" && !joined {
			at++
		}
	}
	return -1
}

// print prints the view and returns the exit code. With -watch, it keeps printing until ctx ends.
func (v *view) print(ctx context.Context, c Config, stdout, stderr io.Writer) int {
	client, err := c.client()
	address := ""
	if err == nil {
		address, err = c.targetAddress()
	}
	if err == nil && v.key != "" {
		err = v.explain(ctx, client, address, stdout)
	} else if err == nil {
		err = v.status(ctx, client, address, stdout)
	}
	if err != nil && ctx.Err() == nil {
		fmt.Fprintf(stderr, "estorajed: %s\n", printable(err.Error()))
		return failed
	}
	return exitSuccess
}

func writeJSON(w io.Writer, what any) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	e.SetEscapeHTML(false)
	return e.Encode(what)
}

// isTerminal reports whether w is most likely a terminal.
func isTerminal(w io.Writer) bool {
	f, is := w.(*os.File)
	if !is {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}
