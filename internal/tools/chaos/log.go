package main

import (
	"encoding/json"
	"io"
	"os"
	"slices"
	"strings"
)

// forbiddenWords are words that no log may contain, whatever happens.
var forbiddenWords = []string{"panic:", "DATA RACE", "fatal error:", "runtime error", "goroutine 1 ["}

// newLogLines returns what a node has logged since the last call.
func (m *member) newLogLines() (string, error) {
	f, err := os.Open(m.LogPath)
	if err != nil {
		return "", err
	}
	defer f.Close()
	b, err := io.ReadAll(io.NewSectionReader(f, m.logOffset, 1<<40))
	b = b[:strings.LastIndexByte(string(b), '\n')+1]
	m.logOffset += int64(len(b))
	return string(b), err
}

// unexpectedLines returns the log lines that make the run fail: lines with a forbidden word, and lines at level
// "error". An "error" line is tolerated if errorsAllowed is set, or if the line names a file or folder that this tool
// damaged.
func unexpectedLines(log string, errorsAllowed bool, wasDamaged func(name string) bool) (lines []string) {
	for line := range strings.Lines(log) {
		line = strings.TrimSpace(line)
		var entry struct {
			Level  string `json:"@level"`
			File   string `json:"file"`
			Folder string `json:"folder"`
		}
		_ = json.Unmarshal([]byte(line), &entry) // a line that is not JSON has no level
		forbidden := slices.ContainsFunc(forbiddenWords, func(word string) bool { return strings.Contains(line, word) })
		if forbidden || entry.Level == "error" && !errorsAllowed && !wasDamaged(entry.File) && !wasDamaged(entry.Folder) {
			lines = append(lines, line)
		}
	}
	return lines
}
