package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"syscall"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/apitypes"
)

// watchPrefix prints the keys that begin with a prefix, and then their changes, until it is interrupted.
func watchPrefix(ctx context.Context, in *invocation) error {
	prefix := ""
	if len(in.words) > 0 {
		prefix = in.words[0]
	}
	t, err := findTarget(in)
	if err != nil {
		return err
	}
	pool := t.pool(ctx)
	defer pool.Close()
	show := showEvent
	if in.args.On("json") {
		show = showEventAsJSON
	}
	begun := false
	err = pool.Watch(ctx, prefix, func(e client.Event) error {
		if !begun && e.Key == "" { // no key came before 'synced'
			in.advise(prefix)
		}
		begun = true
		return show(in.stdout, e)
	})
	if !begun {
		in.advise(prefix)
	}
	if ctx.Err() != nil || errors.Is(err, syscall.EPIPE) { // Ctrl-C, or a reader such as head has seen enough
		return nil
	}
	return err
}

func showEvent(w io.Writer, e client.Event) error {
	line := e.Name
	if e.Key != "" {
		line += " " + showKey(e.Key)
	}
	_, err := fmt.Fprintln(w, line)
	return err
}

func showEventAsJSON(w io.Writer, e client.Event) error {
	line := struct {
		Event string `json:"event"`
		*apitypes.ListEntry
	}{Event: e.Name}
	if e.Key != "" {
		line.ListEntry = &e.ListEntry
	}
	encoder := json.NewEncoder(w)
	encoder.SetEscapeHTML(false)
	return encoder.Encode(line)
}
