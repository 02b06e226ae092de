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

	"github.com/estorajed/estorajed/internal/api/apitypes"
	"github.com/estorajed/estorajed/internal/archive"
	"github.com/estorajed/estorajed/internal/client"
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
	notes, err := pool.List(ctx, q, func(e apitypes.ListEntry) error {
		if long {
			out.WriteString(details(e))
		}
		if _, err := out.WriteString(showKey(e.Key) + "\n"); err != nil || !terminal {
			return err
		}
		return out.Flush()
	})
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

// details returns the columns of ls -l: size, time and type. Their widths are fixed, because the list is streamed.
func details(e apitypes.ListEntry) string {
	size, written, mediaType := "-", "-", cmp.Or(e.Type, "-")
	if e.Size != nil {
		size = fmt.Sprint(*e.Size)
	}
	if t, err := time.Parse(time.RFC3339, e.Time); err == nil {
		written = t.UTC().Format(time.RFC3339)
	}
	switch {
	case e.Folder:
		mediaType = "(folder)"
	case e.Damaged:
		mediaType = "(damaged)"
	}
	return fmt.Sprintf("%10s  %-20s  %-24s  ", size, written, strings.ReplaceAll(printable(mediaType), " ", ""))
}
