//go:build release

package operations

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// browserLimit is the timeout for browser startup and page loads on a busy machine.
const browserLimit = 2 * time.Minute

// browser drives headless Chromium. Any error on its JavaScript console fails the test.
type browser struct {
	t       *testing.T
	ctx     context.Context
	mu      sync.Mutex
	faults  []string
	ignored string
}

func newBrowser(t *testing.T, more ...chromedp.ExecAllocatorOption) *browser {
	t.Helper()
	options := append(slices.Clone(chromedp.DefaultExecAllocatorOptions[:]), chromedp.ExecPath(testtool.Need(t, testtool.Chromium)), chromedp.UserDataDir(testtool.Folder(t)),
		chromedp.DisableGPU, chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update", true), chromedp.StartTimeout(browserLimit))
	if os.Geteuid() == 0 {
		options = append(options, chromedp.NoSandbox)
	}
	ctx, end := chromedp.NewExecAllocator(context.Background(), append(options, more...)...)
	b := &browser{t: t}
	var stop context.CancelFunc
	b.ctx, stop = chromedp.NewContext(ctx)
	messages := chromedp.Console(b.ctx) // starts the browser
	var reader sync.WaitGroup
	reader.Go(func() {
		for m, err := range messages {
			if err != nil {
				return
			}
			b.mu.Lock()
			if (m.Type == chromedp.ConsoleError || m.IsException()) && (b.ignored == "" || !strings.Contains(m.Text, b.ignored)) {
				b.faults = append(b.faults, m.Text+" "+m.URL)
			}
			b.mu.Unlock()
		}
	})
	t.Cleanup(func() {
		stop()
		end()
		reader.Wait()
		for _, f := range b.faults {
			t.Error("on the browser's console:", f)
		}
	})
	b.setViewport(1280, 900, false)
	return b
}

// ignoreErrors ignores future console errors that contain text.
func (b *browser) ignoreErrors(text string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.ignored = text
}

// inBrowser runs an action and fails the test on error. what labels the failure.
func inBrowser[T any](b *browser, what string, a chromedp.Action[T]) T {
	b.t.Helper()
	got, err := tryInBrowser(b, a)
	if err != nil {
		b.t.Fatalf("%s: %v", what, err)
	}
	return got
}

func tryInBrowser[T any](b *browser, a chromedp.Action[T]) (T, error) {
	ctx, cancel := context.WithTimeout(b.ctx, browserLimit)
	defer cancel()
	return chromedp.Run(ctx, a)
}

// setViewport sets the window size and color scheme.
func (b *browser) setViewport(width, height int64, dark bool) {
	b.t.Helper()
	scheme := map[bool]string{true: "dark", false: "light"}[dark]
	inBrowser(b, "window", chromedp.EmulateViewport(width, height))
	inBrowser(b, "colours", chromedp.Func(func(ctx context.Context, _ *chromedp.Target) error {
		_, err := chromedp.Call(ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}})
		return err
	}))
}

func (b *browser) open(url string) {
	b.t.Helper()
	inBrowser(b, "open "+url, chromedp.Navigate(url))
}

func (b *browser) click(selector string) {
	b.t.Helper()
	inBrowser(b, "click on "+selector, chromedp.Click(chromedp.CSS(selector), chromedp.NodeVisible))
}

// press goes to a link or button with the keyboard, and presses Enter.
func (b *browser) press(selector string) {
	b.t.Helper()
	inBrowser(b, "press "+selector, chromedp.SendKeys(chromedp.CSS(selector), "\r", chromedp.NodeVisible))
}

// write replaces the content of an input by typing.
func (b *browser) write(name, text string) {
	b.t.Helper()
	inBrowser(b, "clear "+name, chromedp.SetValue(chromedp.CSS("[name="+name+"]"), "", chromedp.NodeVisible))
	inBrowser(b, "write into "+name, chromedp.SendKeys(chromedp.CSS("[name="+name+"]"), text, chromedp.NodeVisible))
}

// shows waits, without reloading, until an element that matches selector contains all texts.
func (b *browser) shows(selector string, texts ...string) {
	b.t.Helper()
	testtool.Eventually(b.t, browserLimit, func() error { return b.has(selector, texts...) })
}

// has returns an error unless an element that matches selector contains all texts.
func (b *browser) has(selector string, texts ...string) error {
	b.t.Helper()
	all, err := tryInBrowser(b, chromedp.Evaluate[[]string](fmt.Sprintf(`[...document.querySelectorAll(%q)].map(e => e.innerText.replace(/\s+/g, " "))`, selector)))
	if err != nil { // for example, during navigation
		return fmt.Errorf("read %s: %w", selector, err)
	}
	for _, text := range all {
		if !slices.ContainsFunc(texts, func(want string) bool { return !strings.Contains(text, want) }) {
			return nil
		}
	}
	return fmt.Errorf("no %s has %q: %q", selector, texts, all)
}

// accessibilityProblems is a script that finds unlabeled controls, a missing or repeated h1, and
// horizontal overflow.
const accessibilityProblems = `[
	...[...document.querySelectorAll("a, button, summary, thead th, input:not([type=hidden]), select, textarea")]
		.filter(e => !(e.ariaLabel || (e.matches("input, select, textarea") ? e.labels[0] : e)?.textContent.trim())).map(e => "no name: " + e.outerHTML),
	...document.querySelectorAll("h1").length == 1 ? [] : ["not one h1"],
	...[...document.querySelectorAll("header nav, .brokers .scroll")].filter(e => e.scrollWidth > e.clientWidth).map(e => "cut: " + e.ariaLabel),
	...document.documentElement.scrollWidth <= innerWidth ? [] : ["wider than the screen"]]`

// auditAndCapture checks layout and accessibility. If $BARNABAS_PICTURES is set, it saves wide,
// narrow, light and dark screenshots there.
func (b *browser) auditAndCapture(name string) {
	b.t.Helper()
	const navigationRows = `new Set([...document.querySelectorAll("header nav a")].map(a => a.offsetTop)).size`
	if rows := inBrowser(b, "measure the navigation", chromedp.Evaluate[int](navigationRows)); rows != 1 {
		b.t.Errorf("%s: the navigation has %d rows at 1280 pixels", name, rows)
	}
	b.setViewport(390, 900, false)
	defer b.setViewport(1280, 900, false)
	for _, found := range inBrowser(b, "check accessibility", chromedp.Evaluate[[]string](accessibilityProblems)) {
		b.t.Errorf("%s: %s", name, found)
	}
	dir := os.Getenv("BARNABAS_PICTURES")
	if dir == "" {
		return
	}
	for _, width := range []int64{1280, 390} {
		for _, dark := range []bool{false, true} {
			b.setViewport(width, 900, dark)
			png := inBrowser(b, "picture", chromedp.FullScreenshot(100))
			if err := os.WriteFile(filepath.Join(dir, fmt.Sprintf("%s-%d-%v.png", name, width, map[bool]string{true: "dark", false: "light"}[dark])), png, 0o644); err != nil {
				b.t.Fatal(err)
			}
		}
	}
}
