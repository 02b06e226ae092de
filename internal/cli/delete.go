package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/estorajed/estorajed/internal/rules"
)

// deletePrefix deletes the keys that begin with a prefix, after it has said how many they are.
func deletePrefix(ctx context.Context, in *invocation) error {
	j, err := newJob(in)
	if err != nil {
		return err
	}
	which := fmt.Sprintf("with the prefix %q", j.Prefix)
	switch all := in.args.On("all"); {
	case all && j.Prefix != "":
		return usagef("-all deletes every key, so leave out either -all or -prefix")
	case all:
		which = "in the whole cluster"
	case j.Prefix == "": // most likely a script's variable is not set
		return usagef("delete needs a prefix that is not empty: write -prefix tmp/, or -all to delete every key")
	}
	confirmed := false
	err = j.run(ctx, in, func(ctx context.Context) error {
		j.meter.mute(true)
		return j.Delete(ctx, func(keys, bytes int64) error {
			if err := confirmDelete(ctx, in, fmt.Sprintf("%s (%s) %s", countOf(keys, "key"), rules.FormatBytes(bytes), which)); err != nil {
				return err
			}
			confirmed = true
			j.meter.restart()
			return nil
		})
	})
	if err != nil && confirmed {
		return fmt.Errorf("stopped after deleting %d of %s: %w", j.Progress.Keys.Load(), countOf(j.Progress.Total.Load(), "key"), err)
	} else if err != nil {
		return err
	}
	if !confirmed {
		return j.finish("no keys "+which+"; nothing was deleted", "problem")
	}
	line := "deleted " + j.meter.totals()
	if gone := j.Progress.Skipped.Load(); gone > 0 {
		line += fmt.Sprintf("; %d had been deleted in the meantime", gone)
	}
	return j.finish(line, "problem")
}

func confirmDelete(ctx context.Context, in *invocation, keys string) error {
	if in.args.On("yes") {
		return nil
	}
	if !isTerminal(in.stdin) || !isTerminal(in.stderr) {
		return fmt.Errorf("this would delete %s; nothing was deleted: add -yes to do it", keys)
	}
	fmt.Fprintf(in.stderr, "Delete %s? This cannot be undone. [y/N] ", keys)
	if answer := readAnswer(ctx, in.stdin); answer != "y" && answer != "yes" {
		return errors.New("nothing was deleted")
	}
	return nil
}

// readAnswer returns a line in lower case, or "" after Ctrl-C.
func readAnswer(ctx context.Context, terminal io.Reader) string {
	answer := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(terminal).ReadString('\n')
		answer <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case line := <-answer:
		return line
	case <-ctx.Done():
		return ""
	}
}
