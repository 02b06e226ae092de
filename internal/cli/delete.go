package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/estorajed/estorajed/internal/model/rules"
)

// deletePrefix deletes the keys that begin with a prefix, after it has said how many they are.
func deletePrefix(ctx context.Context, in *invocation) error {
	j, err := newJob(in)
	if err != nil {
		return err
	}
	which, err := j.selection(in, "deletes")
	if err != nil {
		return err
	}
	confirmed := false
	err = j.run(ctx, in, func(ctx context.Context) error {
		j.meter.mute(true)
		return j.Delete(ctx, func(keys, bytes int64) error {
			j.matched = true
			if err := confirm(ctx, in, "delete", fmt.Sprintf("%s (%s) %s", countOf(keys, "key"), rules.FormatBytes(bytes), which), "Only keys under -keep can be restored. "); err != nil {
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

// selection checks -prefix and -all, and words which keys they select. does is what the command does to a key.
func (j *job) selection(in *invocation, does string) (string, error) {
	switch all := in.args.On("all"); {
	case all && j.Prefix != "":
		return "", usagef("-all %s every key, so leave out either -all or -prefix", does)
	case all:
		return "in the whole cluster", nil
	case j.Prefix == "": // most likely a script's variable is not set
		return "", usagef("%s needs a prefix that is not empty: write -prefix tmp/, or -all to %s every key", in.command.name, strings.TrimSuffix(does, "s"))
	}
	return fmt.Sprintf("with the prefix %q", j.Prefix), nil
}

// confirm returns nil if the user agrees. The verb is a regular one.
func confirm(ctx context.Context, in *invocation, verb, keys, warning string) error {
	if in.args.On("yes") {
		return nil
	}
	done := strings.TrimSuffix(verb, "e") + "ed"
	if !isTerminal(in.stdin) || !isTerminal(in.stderr) {
		return fmt.Errorf("this would %s %s; nothing was %s: add -yes to do it", verb, keys, done)
	}
	fmt.Fprintf(in.stderr, "%s %s? %s[y/N] ", strings.ToUpper(verb[:1])+verb[1:], keys, warning)
	if answer := readAnswer(ctx, in.stdin); answer != "y" && answer != "yes" {
		return errors.New("nothing was " + done)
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
