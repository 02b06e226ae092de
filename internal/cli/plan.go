package cli

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/cli/client"
)

// Timing of -wait.
const (
	waitInterval     = 500 * time.Millisecond
	waitNoteInterval = 10 * time.Second // between two notes that say why the answer is still no
	waitSilenceLimit = time.Minute      // a node that was just restarted may not answer at once
)

// plan previews a change, or asks whether a node may be stopped.
func plan(ctx context.Context, in *invocation) error {
	what, args := in.words[0], in.words[1:]
	switch {
	case what == "weight" && len(args) < 2:
		return usagef("plan needs more arguments: estorajed plan weight NODE NUMBER")
	case what != "weight" && len(args) > 1:
		return usagef("too many arguments: write estorajed plan %s NODE", what)
	case what != "stop" && in.args.On("wait"):
		return usagef("-wait works only with 'plan stop'")
	}
	r := newChangeRequest([]string{"plan", what}, args)
	if in.args.On("wait") {
		return r.runUntilYes(ctx, in)
	}
	return r.run(ctx, in)
}

// runUntilYes repeats the request while a refusal may pass by itself, or while the node does not answer.
func (r changeRequest) runUntilYes(ctx context.Context, in *invocation) error {
	t, err := findTarget(in)
	if err != nil {
		return err
	}
	var notedAt time.Time
	for answeredAt := time.Now(); ; {
		message, err := r.send(ctx, t)
		switch status := client.StatusOf(err); {
		case err == nil:
			fmt.Fprintln(in.stdout, printable(message))
			return nil
		case status == http.StatusServiceUnavailable:
			answeredAt = time.Now()
		case status != 0 || isUntrusted(err) || time.Since(answeredAt) > waitSilenceLimit:
			return err
		}
		if time.Since(notedAt) >= waitNoteInterval {
			notedAt = time.Now()
			fmt.Fprintf(in.stderr, "waiting: %s\n", printable(withAdvice(err).Error()))
		}
		if sleep.For(ctx, waitInterval) != nil {
			return err
		}
		t.choose(ctx)
	}
}
