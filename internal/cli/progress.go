package cli

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/cli/archive"
	"github.com/estorajed/estorajed/internal/model/rules"
)

const (
	progressInterval = 250 * time.Millisecond
	progressWidth    = 79 // characters; a line that wraps could not be erased
	eraseLine        = "\r\x1b[K"
)

// A meter shows a job's progress on a terminal, in one line that it rewrites. Elsewhere it prints only whole lines.
type meter struct {
	out      io.Writer
	terminal bool
	oneValue bool // the job counts only the bytes of one transfer
	progress *archive.Progress

	mu    sync.Mutex
	began time.Time
	shown bool // the line of progress is on the screen
	muted bool
	// The expected end is computed from the work done since the total was last set.
	total, doneBefore int64
	totalAt           time.Time
}

// show rewrites the line until the returned function is called.
func (m *meter) show() (stop func()) {
	if !m.terminal {
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		for now := range sleep.Every(ctx, progressInterval) {
			m.draw(now)
		}
	})
	return func() {
		cancel()
		wg.Wait()
		m.mute(true)
	}
}

func (m *meter) draw(now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.muted && (!m.oneValue || m.progress.Total.Load() > 0) {
		fmt.Fprintf(m.out, "%s%.*s", eraseLine, progressWidth, m.line(now))
		m.shown = true
	}
}

func (m *meter) line(now time.Time) string {
	p, seconds := m.progress, now.Sub(m.began).Seconds()
	keys, bytes := p.Keys.Load()+p.Skipped.Load(), p.Bytes.Load()
	text := fmt.Sprintf("%s, %s; %.0f keys/s, %s/s", countOf(keys, "key"), rules.FormatBytes(bytes), float64(keys)/seconds, rules.FormatBytes(int64(float64(bytes)/seconds)))
	total := p.Total.Load()
	done := min(p.Done.Load(), total)
	if m.oneValue {
		text = rules.FormatBytes(done) + " of " + rules.FormatBytes(total)
	}
	if total != m.total || done < m.doneBefore {
		m.total, m.doneBefore, m.totalAt = total, done, now
	}
	if total > 0 {
		text += fmt.Sprintf("; %.0f%%", 100*float64(done)/float64(total))
	}
	if done > m.doneBefore {
		text += fmt.Sprintf(", %v left", roundSeconds(now.Sub(m.totalAt).Seconds()*float64(total-done)/float64(done-m.doneBefore)))
	}
	return text
}

// mute erases the line and keeps it away, or lets it come back.
func (m *meter) mute(muted bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.erase()
	m.muted = muted
}

// restart begins the measurement anew, after a wait for the user.
func (m *meter) restart() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.began, m.muted = time.Now(), false
}

// println prints a line to w, which may be the same terminal.
func (m *meter) println(w io.Writer, line string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.erase()
	fmt.Fprintln(w, line)
}

func (m *meter) erase() {
	if m.shown {
		io.WriteString(m.out, eraseLine)
		m.shown = false
	}
}

// totals returns what the job has done, such as "3 keys (1.5 KiB) in 2.1s".
func (m *meter) totals() string {
	return fmt.Sprintf("%s (%s) in %v", countOf(m.progress.Keys.Load(), "key"), rules.FormatBytes(m.progress.Bytes.Load()), time.Since(m.began).Round(10*time.Millisecond))
}
