package output

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/terminal"
)

// StatusLine shows the progress of a long operation between other messages. It is redrawn on a
// terminal, and logged periodically elsewhere.
type StatusLine struct {
	w io.Writer

	mu    sync.Mutex
	text  string
	drawn bool // the cursor is at the end of the line
}

// NewStatusLine returns a status line that writes to w.
func NewStatusLine(w io.Writer) *StatusLine { return &StatusLine{w: w} }

// Start shows the line until stop is called.
func (s *StatusLine) Start() (stop func()) {
	redrawn, interval := IsTerminal(s.w), 5*time.Second
	if redrawn {
		interval = 500 * time.Millisecond
	}
	began := time.Now()
	halt := clock.Every(interval, func(context.Context) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.text == "" {
			return
		}
		s.erase()
		fmt.Fprintf(s.w, "%s (%v)", s.text, time.Since(began).Round(time.Second))
		if s.drawn = redrawn; !redrawn {
			fmt.Fprintln(s.w)
		}
	})
	return func() { halt(); s.Set("") }
}

// Set replaces the text. "" hides the line at once.
func (s *StatusLine) Set(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.text = text; text == "" {
		s.erase()
	}
}

// Println writes a message that stays.
func (s *StatusLine) Println(message string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.erase()
	fmt.Fprintln(s.w, message)
}

func (s *StatusLine) erase() {
	if s.drawn {
		terminal.EraseLine(s.w)
		s.drawn = false
	}
}
