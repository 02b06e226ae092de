package cli

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/rules"
)

// events prints the cluster's timeline.
func events(ctx context.Context, in *invocation) error {
	since := in.args.Last("since")
	if len(in.args.Own["since"]) > 0 {
		at, err := parseMoment("since", since, time.Now())
		if err != nil {
			return err
		}
		if _, err := rules.ParseDuration(since); err != nil { // a span is left to the node, whose clock has dated the events
			since = at.UTC().Format(time.RFC3339)
		}
	}
	t, err := findTarget(in)
	if err != nil {
		return err
	}
	return in.show(ctx, func() (any, func(io.Writer) error, error) {
		timeline, err := t.node.Events(ctx, since)
		if err != nil && t.turn(ctx) {
			timeline, err = t.node.Events(ctx, since)
		}
		return timeline, func(w io.Writer) error { return writeEvents(w, timeline) }, needsUpgrade(err)
	})
}

// writeEvents prints a line for each event, under a heading for each day. Times are local.
func writeEvents(w io.Writer, t apitypes.Timeline) error {
	var text strings.Builder
	width, day := 0, ""
	for _, e := range t.Events {
		width = max(width, utf8.RuneCountInString(printable(e.Node)))
	}
	for _, e := range t.Events {
		if next := e.Time.Local().Format("Monday, 2006-01-02 (MST)"); next != day {
			day = next
			fmt.Fprintf(&text, "\n%s\n", day)
		}
		fmt.Fprintf(&text, "%s  %-*s  %s\n", e.Time.Local().Format(time.TimeOnly), width, printable(e.Node), printable(e.Text))
	}
	if len(t.Events) == 0 {
		fmt.Fprintf(&text, "No events since %s.\n", t.Since.Local().Format("2006-01-02 15:04:05 MST"))
	}
	if len(t.Missing) > 0 {
		fmt.Fprintf(&text, "\nNo answer from %s (down, cut off or older than 0.7). What no other node has seen is missing.\n", printable(health.And(t.Missing)))
	}
	_, err := io.WriteString(w, strings.TrimPrefix(text.String(), "\n"))
	return err
}
