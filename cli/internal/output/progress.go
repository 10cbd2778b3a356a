package output

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/mattn/go-isatty"

	"github.com/barnabas-mq/barnabas/cli/internal/periodic"
)

// ShowProgress redraws a status line once an operation has run for two seconds, if w is a terminal.
// draw runs on another goroutine until the caller removes the line with hide.
func ShowProgress(w io.Writer, draw func(elapsed time.Duration) string) (hide func()) {
	if !IsTerminal(w) {
		return func() {}
	}
	begin, shown := time.Now(), false
	stop := periodic.Every(200*time.Millisecond, func(context.Context) {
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

// IsTerminal reports whether a stream is a terminal.
func IsTerminal(w any) bool {
	f, ok := w.(*os.File)
	return ok && isatty.IsTerminal(f.Fd())
}

// Bar renders a progress bar for a fraction between 0 and 1.
func Bar(share float64) string {
	const width = 30
	n := min(max(int(share*width), 0), width)
	return "[" + strings.Repeat("=", n) + strings.Repeat(" ", width-n) + "]"
}
