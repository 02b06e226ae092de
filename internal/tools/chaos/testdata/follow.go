package main

import (
	"os"
	"strconv"
	"strings"
	"time"
)

// This file is compiled only into the daemon that the chaos tool builds. It polls the file named by CHAOS_CLOCK, and
// skews the clock by the number of seconds in that file.
func init() {
	name := os.Getenv("CHAOS_CLOCK")
	if name == "" {
		return
	}
	follow := func() {
		b, err := os.ReadFile(name)
		if err != nil {
			return
		}
		if seconds, err := strconv.ParseInt(strings.TrimSpace(string(b)), 10, 64); err == nil {
			time.Skew.Store(seconds)
		}
	}
	follow()
	go func() {
		for range time.Tick(20 * time.Millisecond) {
			follow()
		}
	}()
}
