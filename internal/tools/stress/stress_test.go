package main

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestMain(m *testing.M) {
	if os.Getenv(burstsEnv) != "" {
		takeCores()
		return
	}
	m.Run()
}

const committed = `package p
import "testing"
const (
	deadline = 1
	size = 2
)
func wait() int { return deadline }
func TestWaits(*testing.T) { wait() }
func TestSize(*testing.T) {
	_ = size
}
`

// enterRepository makes a module with one committed test file the working directory.
func enterRepository(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	write(t, "go.mod", "module example\ngo 1.24\n")
	write(t, "p/a_test.go", committed)
	for _, line := range []string{"init", "add .", "-c user.name=a -c user.email=a@example.org commit -m a"} {
		if _, err := git(strings.Fields(line)...); err != nil {
			t.Fatal(err)
		}
	}
}

func write(t *testing.T, file, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestNewAndChangedTestsAreFound(t *testing.T) {
	enterRepository(t)
	for _, tc := range []struct{ name, old, new, untracked, tests, leftOut string }{
		{name: "a changed body", old: "_ = size", new: "_ = size + 1", tests: "TestSize"},
		{name: "a constant behind a helper", old: "deadline = 1", new: "deadline = 5", tests: "TestWaits"},
		{name: "a comment changes nothing", old: "_ = size", new: "// why\n\n_ = size"},
		{name: "a move changes nothing", old: "func wait() int { return deadline }", untracked: "package p; func wait() int { return deadline }"},
		{name: "a new file", untracked: "package p; func TestNew() {}; func FuzzNew() {}; func TestMain() {}", tests: "TestNew FuzzNew"},
		{name: "a system test is named", untracked: "package p; func TestSystemNew() {}", leftOut: "TestSystemNew"},
		{name: "a test with a build tag is named", untracked: "//go:build system\n\npackage p; func TestNew() {}", leftOut: "TestNew"},
	} {
		write(t, "p/a_test.go", strings.Replace(committed, tc.old, tc.new, 1))
		write(t, "p/b_test.go", cmp.Or(tc.untracked, "package p"))
		got, err := findChanges("HEAD")
		if err != nil || len(got) != 1 || strings.Join(got[0].tests, " ") != tc.tests || strings.Join(got[0].leftOut, " ") != tc.leftOut {
			t.Errorf("%s: %+v, %v; want %q without %q", tc.name, got, err, tc.tests, tc.leftOut)
		}
	}
	if _, err := findChanges("absent"); err == nil {
		t.Error("an unknown commit is accepted")
	}
}

// The bursts would disturb other tests, so this one runs alone.
func TestTimedRepeatsEndWithTheBudgetOrAFailure(t *testing.T) {
	enterRepository(t)
	write(t, "p/b_test.go", `package p
		import ("os"; "testing")
		func TestFlaky(t *testing.T) {
			runs, _ := os.ReadFile("runs")
			os.WriteFile("runs", append(runs, '.'), 0o600)
			if len(runs) == 4 { t.Fail() }
		}`)
	for _, tc := range []struct {
		limit budget
		runs  int
		fails bool
	}{
		{budget{4, time.Hour}, 4, false},
		{budget{30, 0}, runsMin, false},
		{budget{30, time.Hour}, 5, true},
	} {
		write(t, "p/runs", "")
		err := stress(t.Context(), "HEAD", tc.limit)
		if runs, _ := os.ReadFile("p/runs"); len(runs) != tc.runs || (err != nil) != tc.fails || err != nil && !strings.Contains(err.Error(), "TestFlaky") {
			t.Errorf("%+v: %d runs, and the error %v", tc, len(runs), err)
		}
	}
}

func TestQuickTestsGetTheirOwnBatch(t *testing.T) {
	b := &batch{tests: []string{"TestA", "TestB", "TestC"}}
	quick := b.splitOffQuick([]byte("--- PASS: TestA (12.00s)\n--- PASS: TestB (0.90s)\n--- PASS: TestC (0.00s)\n    --- PASS: TestC/parallel (3.00s)\n"))
	if len(quick) != 1 || !slices.Equal(quick[0].tests, []string{"TestB"}) || !slices.Equal(b.tests, []string{"TestA", "TestC"}) {
		t.Errorf("%q stay, and %+v are split off", b.tests, quick)
	}
}
