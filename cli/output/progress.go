package output

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/terminal"
)

// ShowProgress redraws a status line once an operation has run for two seconds, if w is a terminal.
// draw runs on another goroutine until the caller removes the line with hide.
func ShowProgress(w io.Writer, draw func(elapsed time.Duration) string) (hide func()) {
	if !IsTerminal(w) {
		return func() {}
	}
	begin, shown := time.Now(), false
	stop := clock.Every(200*time.Millisecond, func(context.Context) {
		if elapsed := time.Since(begin); elapsed > 2*time.Second {
			line := draw(elapsed)
			terminal.EraseLine(w)
			fmt.Fprint(w, line)
			shown = true
		}
	})
	return func() {
		stop()
		if shown {
			terminal.EraseLine(w)
		}
	}
}

// IsTerminal reports whether a stream is a terminal.
func IsTerminal(w any) bool { return terminal.Is(w) }

// Bar renders a progress bar for a fraction between 0 and 1.
func Bar(share float64) string {
	const width = 30
	n := min(max(int(share*width), 0), width)
	return "[" + strings.Repeat("=", n) + strings.Repeat(" ", width-n) + "]"
}
