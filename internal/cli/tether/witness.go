package tether

import (
	"bufio"
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

const maxWitnesses = 100 // for one command; a shell that keeps dying is given up

// shellSetting matches the variables that change what a shell does: its time limit, options, files and functions.
var shellSetting = regexp.MustCompile(`^(TMOUT|SHELLOPTS|ENV|BASH[^=]*|IFS|PATH)=|^[^=]*=\(\) \{`)

// startWitness keeps a process in the caller's group that reports its signals. The channel is closed once there is no
// witness, as on a system without a shell.
//
// The witness is a shell, so that killall and pidof do not take it for this program. It has the command's words and
// environment, so that a search by those, as with pkill -f, finds both or neither.
func startWitness(shell string, words, environ []string) (_ <-chan int, stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	seen := make(chan int)
	go func() {
		defer close(seen)
		runWitness(ctx, shell, words, slices.DeleteFunc(append([]string{}, environ...), shellSetting.MatchString), seen)
		for n := 1; n < maxWitnesses && ctx.Err() == nil; n++ {
			runWitness(ctx, shell, words, []string{}, seen) // the environment may have killed the first
		}
	}()
	<-seen // the traps are set
	return seen, func() {
		cancel()
		for range seen {
		}
	}
}

// runWitness returns when the shell has ended. It reports 0 once the shell is ready, and then each signal's number.
func runWitness(ctx context.Context, shell string, words, environ []string, seen chan<- int) {
	var script strings.Builder
	for _, s := range passedOn {
		fmt.Fprintf(&script, "trap 'echo %d; again=1' %[1]d; ", s)
	}
	script.WriteString(`echo 0; while again=; read line || [ "$again" ]; do :; done`) // a signal may interrupt read
	cmd := exec.CommandContext(ctx, shell)
	cmd.Args, cmd.Env = append([]string{"sh", "-c", script.String(), "witness"}, words...), environ
	in, inErr := cmd.StdinPipe() // its end also ends the witness, should the caller be killed
	out, outErr := cmd.StdoutPipe()
	if inErr != nil || outErr != nil || cmd.Start() != nil {
		return
	}
	go func() { // if a signal comes just before read, the shell runs the trap only after the next line
		for range time.Tick(tick) {
			if _, err := fmt.Fprintln(in); err != nil {
				return
			}
		}
	}()
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if number, err := strconv.Atoi(lines.Text()); err == nil {
			seen <- number
		}
	}
	_ = cmd.Wait() // it is replaced however it has ended
}
