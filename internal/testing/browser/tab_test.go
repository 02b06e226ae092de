//go:build system

package browser

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"

	"github.com/estorajed/estorajed/internal/testing/poll"
)

var shotsDir = flag.String("shots", "", "a folder for screenshots of each view and state: light, dark and on a phone")

const (
	patience                    = 2 * time.Minute
	desktopWidth, desktopHeight = 1360, 860
	phoneWidth, phoneHeight     = 375, 740
)

// A tab is a browser with one tab. Its methods wait for the page, and end the test if they wait in vain.
type tab struct {
	t   *testing.T
	ctx context.Context
}

func newTab(t *testing.T) *tab {
	t.Helper()
	path, err := exec.LookPath("chromium-headless-shell")
	if err != nil {
		t.Fatalf("%v: install Debian's package chromium-headless-shell", err)
	}
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(path), chromedp.NoSandbox, chromedp.DisableGPU, chromedp.Flag("font-render-hinting", "none"))
	ctx, stopBrowser := chromedp.NewExecAllocator(context.WithoutCancel(t.Context()), options...)
	t.Cleanup(stopBrowser)
	ctx, closeTab := chromedp.NewContext(ctx)
	t.Cleanup(closeTab)
	if err := chromedp.Do(ctx, chromedp.EmulateViewport(desktopWidth, desktopHeight)); err != nil {
		t.Fatal(err)
	}
	return &tab{t, ctx}
}

// openPage opens the built-in page at the given URL. From then on, exceptions and violated policies fail the test.
func openPage(t *testing.T, url string) *tab {
	t.Helper()
	p := newTab(t)
	ctx, stop := context.WithCancel(p.ctx)
	messages := chromedp.Console(ctx)
	var reader sync.WaitGroup
	reader.Go(func() {
		for m, err := range messages {
			if err != nil {
				return
			}
			if m.IsException() || m.Source == "security" {
				t.Errorf("the console says: %v (%s:%d)", m, m.URL, m.Line)
			}
		}
	})
	t.Cleanup(func() {
		stop()
		reader.Wait()
	})
	p.do(chromedp.Navigate(url))
	return p
}

func (p *tab) do(steps ...chromedp.Action[chromedp.Void]) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, patience)
	defer cancel()
	if err := chromedp.Do(ctx, steps...); err != nil {
		p.t.Fatal(err)
	}
}

func call[P, R any](p *tab, command cdp.Command[P, R], params P) {
	p.t.Helper()
	if _, err := chromedp.Call(p.ctx, command, params); err != nil {
		p.t.Fatal(err)
	}
}

// evaluate runs a script. Each %s in it stands for one argument, as a literal.
func evaluate[T any](p *tab, script string, args ...any) (T, error) {
	literals := make([]any, len(args))
	for i, arg := range args {
		literals[i], _ = json.Marshal(arg)
	}
	ctx, cancel := context.WithTimeout(p.ctx, patience)
	defer cancel()
	return chromedp.Run(ctx, chromedp.Evaluate[T](fmt.Sprintf(script, literals...), chromedp.EvalAwaitPromise))
}

// awaitValue runs a script until its result is neither null nor an error.
func awaitValue[T any](p *tab, script string, args ...any) (result T) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, patience)
	defer cancel()
	err := poll.Await(ctx, func() (err error) {
		result, err = evaluate[T](p, script, args...)
		return err
	})
	if err != nil {
		text, _ := evaluate[string](p, `document.body.innerText`)
		p.t.Fatalf("%s with %q: %v; the page shows:\n%.4000s", script, args, err, text)
	}
	return result
}

// until waits for a condition in JavaScript.
func (p *tab) until(condition string, args ...any) {
	p.t.Helper()
	awaitValue[bool](p, "Boolean("+condition+") || null", args...)
}

// find is a script for the first visible element that matches a selector and has a text, or a label with that text.
const find = `[...document.querySelectorAll(%s)].find((e) => e.checkVisibility() && !e.disabled && (e.textContent + e.ariaLabel).includes(%s))`

func (p *tab) sees(selector, text string) {
	p.t.Helper()
	p.until(find, selector, text)
}

func (p *tab) lacks(selector, text string) {
	p.t.Helper()
	p.until("!"+find, selector, text)
}

func (p *tab) text(selector, part string) string {
	p.t.Helper()
	return awaitValue[string](p, find+".textContent", selector, part)
}

// click activates an element that nothing covers. It does not aim the mouse, because a refresh may move the element.
func (p *tab) click(selector, text string) {
	p.t.Helper()
	p.until(`((e) => {
		e.scrollIntoView({block: "nearest"});
		const box = e.getBoundingClientRect();
		if (!e.contains(document.elementFromPoint(box.x + box.width / 2, box.y + box.height / 2))) return false;
		e.focus();
		e.click();
		return true;
	})(`+find+`)`, selector, text)
}

// fill replaces the text of a field. It is one step, so that a refresh cannot take the focus away in between.
func (p *tab) fill(selector, text string) {
	p.t.Helper()
	p.until(`((e) => (e.focus(), e.select(), document.activeElement === e && document.execCommand("insertText", false, %s)))(document.querySelector(%s))`, text, selector)
}

// goTo changes the part of the address after the #.
func (p *tab) goTo(fragment string) {
	p.t.Helper()
	p.until(`location.hash = %s`, fragment)
}

// drop drags files or folders from the desktop onto an element.
func (p *tab) drop(selector string, files ...string) {
	p.t.Helper()
	at := awaitValue[[2]float64](p, `((box) => [box.x + 20, box.y + 20])(document.querySelector(%s).getBoundingClientRect())`, selector)
	data := &input.DragData{Items: []*input.DragDataItem{}, Files: files, DragOperationsMask: 1}
	for _, kind := range []input.DispatchDragEventType{input.DispatchDragEventTypeDragEnter, input.DispatchDragEventTypeDragOver, input.DispatchDragEventTypeDrop} {
		call(p, input.DispatchDragEvent, input.DispatchDragEventParams{Type: kind, X: at[0], Y: at[1], Data: data})
	}
}

// unnamedControls is a script for the controls and pictures that a screen reader could not name.
const unnamedControls = `[...document.querySelectorAll("a, button, input, textarea, progress, img, svg[role]")]
	.filter((e) => e.checkVisibility() && !e.textContent.trim() && !e.ariaLabel && !e.labels?.length && !e.hasAttribute("alt")).map((e) => e.outerHTML)`

// look checks the present state on a desktop and on a phone. With -shots, it also takes pictures.
func (p *tab) look(state string) {
	p.t.Helper()
	for _, screen := range []struct {
		name, scheme  string
		width, height int64
	}{{"phone", "light", phoneWidth, phoneHeight}, {"dark", "dark", desktopWidth, desktopHeight}, {"light", "light", desktopWidth, desktopHeight}} {
		p.do(chromedp.EmulateViewport(screen.width, screen.height))
		call(p, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: screen.scheme}}})
		if width := awaitValue[int64](p, `document.documentElement.scrollWidth`); width > screen.width {
			p.t.Errorf("%s, %s: the page is %d pixels wide, on a screen of %d", state, screen.name, width, screen.width)
		}
		p.until(`(parseInt(getComputedStyle(document.body).backgroundColor.slice(4)) < 128) === %s`, screen.scheme == "dark")
		if unnamed := awaitValue[[]string](p, unnamedControls); len(unnamed) > 0 {
			p.t.Errorf("%s, %s: these have no name:\n%s", state, screen.name, strings.Join(unnamed, "\n"))
		}
		if *shotsDir != "" {
			p.screenshot(filepath.Join(*shotsDir, state+"-"+screen.name+".png"))
		}
	}
}

func (p *tab) screenshot(file string) {
	p.t.Helper()
	picture, err := chromedp.Run(p.ctx, chromedp.FullScreenshot(100))
	check(p.t, err)
	check(p.t, os.MkdirAll(filepath.Dir(file), 0o755))
	check(p.t, os.WriteFile(file, picture, 0o644))
}
