package cli

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"
)

// statusLine shows the progress of a long operation between other messages. It is redrawn on a
// terminal, and logged periodically elsewhere.
type statusLine struct {
	w io.Writer

	mu    sync.Mutex
	text  string
	drawn bool // the cursor is at the end of the line
}

// start shows the line until stop is called.
func (s *statusLine) start() (stop func()) {
	terminal, interval := isTerminal(s.w), 5*time.Second
	if terminal {
		interval = 500 * time.Millisecond
	}
	began := time.Now()
	halt := every(interval, func(context.Context) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.text == "" {
			return
		}
		s.erase()
		fmt.Fprintf(s.w, "%s (%v)", s.text, time.Since(began).Round(time.Second))
		if s.drawn = terminal; !terminal {
			fmt.Fprintln(s.w)
		}
	})
	return func() { halt(); s.set("") }
}

// set replaces the text. "" hides the line at once.
func (s *statusLine) set(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.text = text; text == "" {
		s.erase()
	}
}

// println writes a message that stays.
func (s *statusLine) println(message string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.erase()
	fmt.Fprintln(s.w, message)
}

func (s *statusLine) erase() {
	if s.drawn {
		fmt.Fprint(s.w, "\r\x1b[K")
		s.drawn = false
	}
}
