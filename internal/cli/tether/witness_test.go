package tether

import (
	"os"
	"os/exec"
	"slices"
	"syscall"
	"testing"
	"time"
)

func TestWitnessReportsWhateverTheEnvironment(t *testing.T) {
	for _, shell := range []string{"sh", "dash", "bash", "busybox"} {
		if _, err := exec.LookPath(shell); err != nil {
			continue
		}
		for _, variable := range []string{
			"TMOUT=0.000001", "SHELLOPTS=noexec", "SHELLOPTS=errexit:monitor:onecmd", "ENV=/dev/stdin", "BASH_ENV=/dev/stdin", "IFS=0125", "PATH=",
			"OPTIND=x", "POSIXLY_CORRECT=1", "BASH_FUNC_echo%%=() { printf '0\\n'; }", "BASH_FUNC_read%%=() { exit; }",
		} {
			t.Run(shell+" "+variable, func(t *testing.T) {
				seen, stop := startWitness(shell, nil, []string{variable})
				defer stop()
				// After SIGKILL, the next witness says that it is ready.
				for _, step := range [][2]syscall.Signal{{syscall.SIGTERM, syscall.SIGTERM}, {syscall.SIGKILL, 0}, {syscall.SIGUSR1, syscall.SIGUSR1}} {
					all := processes()
					_ = syscall.Kill(all[slices.IndexFunc(all, func(p process) bool { return p.parent == os.Getpid() })].pid, step[0])
					select {
					case got := <-seen:
						if got != int(step[1]) {
							t.Fatalf("after signal %d, the witness reports %d", step[0], got)
						}
					case <-time.After(10 * time.Second):
						t.Fatalf("the witness does not report signal %d", step[0])
					}
				}
			})
		}
	}
}

func TestWithoutAShellThereIsNoWitness(t *testing.T) {
	seen, stop := startWitness("/no/shell", nil, nil)
	defer stop()
	if _, open := <-seen; open {
		t.Error("there is a report")
	}
}
