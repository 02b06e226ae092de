package main

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"time"
)

const (
	burstsEnv = "STRESS_BURSTS" // set in the process that takes the cores

	burstMax = 40 * time.Millisecond
	pauseMax = 80 * time.Millisecond
	// Only root gets a higher priority than the tests. For other users, the number of threads must crowd the tests out.
	threadsPerCore = 4
)

// besideBursts runs work while a copy of this program takes the cores. The copy ends when its input closes, so it
// cannot outlive us.
func besideBursts(work func() error) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	bursts := exec.Command(self)
	if os.Geteuid() == 0 {
		bursts = exec.Command("nice", "-n", "-20", self)
	}
	bursts.Env, bursts.Stderr = append(os.Environ(), burstsEnv+"=1"), os.Stderr
	input, err := bursts.StdinPipe()
	if err != nil {
		return err
	}
	if err := bursts.Start(); err != nil {
		return fmt.Errorf("start the bursts: %w", err)
	}
	began := time.Now()
	workErr := work()
	input.Close()
	if err := bursts.Wait(); err != nil {
		return errors.Join(workErr, fmt.Errorf("the bursts ended early: %w", err))
	}
	taken := bursts.ProcessState.UserTime() + bursts.ProcessState.SystemTime()
	fmt.Printf("the bursts took %.0f %% of the cores' time\n", 100*taken.Seconds()/time.Since(began).Seconds()/float64(runtime.NumCPU()))
	return workErr
}

// takeCores alternates bursts and pauses of random length, until standard input closes. Some bursts leave a core free.
func takeCores() {
	threads := threadsPerCore * runtime.NumCPU()
	runtime.GOMAXPROCS(threads + 1)
	go func() {
		for {
			var burst sync.WaitGroup
			end := time.Now().Add(rand.N(burstMax))
			for range 1 + rand.N(threads) {
				burst.Go(func() {
					for time.Now().Before(end) {
					}
				})
			}
			burst.Wait()
			time.Sleep(rand.N(pauseMax))
		}
	}()
	_, _ = io.Copy(io.Discard, os.Stdin) // an error ends the bursts, too
}
