package cli

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"time"

	"github.com/estorajed/estorajed/internal/cli/archive"
	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/apitypes"
)

// ls prints the keys and folders that begin with a prefix, as they arrive.
func ls(ctx context.Context, in *invocation) error {
	q := client.ListQuery{Delimiter: "/"}
	if len(in.words) > 0 {
		q.Prefix = in.words[0]
	}
	if in.args.On("r") {
		q.Delimiter = ""
	}
	t, err := findTarget(in)
	if err != nil {
		return err
	}
	pool := t.pool(ctx)
	defer pool.Close()
	out, long, terminal := bufio.NewWriter(in.stdout), in.args.On("l"), isTerminal(in.stdout)
	matched := false
	notes, err := pool.List(ctx, q, func(e apitypes.ListEntry) error {
		matched = true
		if long {
			out.WriteString(details(e))
		}
		if _, err := out.WriteString(showKey(e.Key) + "\n"); err != nil || !terminal {
			return err
		}
		return out.Flush()
	})
	if !matched {
		in.advise(q.Prefix)
		if line := (guess{invocation: in}).list(withoutHost(q.Prefix)); err == nil && line != in.line("ls", q.Prefix) {
			in.note("no key begins with " + showKey(q.Prefix) + "; " + youMeant + line)
		}
	}
	return endList(ctx, out, notes, err)
}

// endList flushes the output of a command that has printed a list, and returns the command's result.
func endList(ctx context.Context, out *bufio.Writer, notes client.ListNotes, err error) error {
	switch err = cmp.Or(err, out.Flush()); {
	case errors.Is(out.Flush(), syscall.EPIPE): // a reader such as head has seen enough
		return nil
	case err != nil && ctx.Err() != nil:
		return errors.New("interrupted")
	case err == nil && notes.MayLackKeys:
		return errors.New("warning: " + archive.ListWarning)
	}
	return err
}

// details returns the columns of ls -l: size, time, deadline and type. Their widths are fixed, because the list is streamed.
func details(e apitypes.ListEntry) string {
	size, mediaType := "-", cmp.Or(e.Type, "-")
	if e.Size != nil {
		size = fmt.Sprint(*e.Size)
	}
	switch {
	case e.Folder:
		mediaType = "(folder)"
	case e.Damaged:
		mediaType = "(damaged)"
	}
	return fmt.Sprintf("%10s  %-20s  %-20s  %-24s  ", size, showTime(e.Time), showTime(e.Expires), strings.ReplaceAll(printable(mediaType), " ", ""))
}

// showTime returns a node's time in UTC and to the second, or "-" if there is none.
func showTime(text string) string {
	t, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return "-"
	}
	return t.UTC().Format(time.RFC3339)
}
