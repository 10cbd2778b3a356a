package cli

import (
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/mattn/go-isatty"
)

// progress redraws a status line on a terminal once an operation has run for two seconds.
type progress struct {
	w     io.Writer
	draw  func(elapsed time.Duration) string
	stop  chan struct{}
	done  sync.WaitGroup
	shown bool
}

// newProgress starts drawing if w is a terminal. draw runs on another goroutine until close.
func newProgress(w io.Writer, draw func(elapsed time.Duration) string) *progress {
	p := &progress{w: w, draw: draw, stop: make(chan struct{})}
	if isTerminal(w) {
		p.done.Go(p.run)
	}
	return p
}

func (p *progress) run() {
	begin := time.Now()
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-p.stop:
			return
		case <-tick.C:
			if elapsed := time.Since(begin); elapsed > 2*time.Second {
				fmt.Fprintf(p.w, "\r\x1b[K%s", p.draw(elapsed))
				p.shown = true
			}
		}
	}
}

// close removes the line.
func (p *progress) close() {
	close(p.stop)
	p.done.Wait()
	if p.shown {
		fmt.Fprint(p.w, "\r\x1b[K")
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
