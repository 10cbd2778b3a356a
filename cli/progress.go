package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/mattn/go-isatty"
)

// every calls fn on another goroutine once per interval. stop cancels fn's context and waits for
// the goroutine to end.
func every(interval time.Duration, fn func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var done sync.WaitGroup
	done.Go(func() {
		tick := time.NewTicker(interval)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
				fn(ctx)
			}
		}
	})
	return func() { cancel(); done.Wait() }
}

// showProgress redraws a status line once an operation has run for two seconds, if w is a terminal.
// draw runs on another goroutine until the caller removes the line with hide.
func showProgress(w io.Writer, draw func(elapsed time.Duration) string) (hide func()) {
	if !isTerminal(w) {
		return func() {}
	}
	begin, shown := time.Now(), false
	stop := every(200*time.Millisecond, func(context.Context) {
		if elapsed := time.Since(begin); elapsed > 2*time.Second {
			fmt.Fprintf(w, "\r\x1b[K%s", draw(elapsed))
			shown = true
		}
	})
	return func() {
		stop()
		if shown {
			fmt.Fprint(w, "\r\x1b[K")
		}
	}
}

func isTerminal(w any) bool {
	f, ok := w.(*os.File)
	return ok && isatty.IsTerminal(f.Fd())
}

// bar renders a progress bar for a fraction between 0 and 1.
func bar(share float64) string {
	const width = 30
	n := min(max(int(share*width), 0), width)
	return "[" + strings.Repeat("=", n) + strings.Repeat(" ", width-n) + "]"
}
