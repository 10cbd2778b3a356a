package main

import (
	"fmt"
	"os"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/terminal"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// show is the progress line: overwritten on a terminal, one line every five seconds otherwise.
type show struct {
	total    int64
	begin    time.Time
	last     time.Time
	terminal bool
	drawn    bool
}

func newShow(total int64) *show {
	return &show{total: total, begin: time.Now(), terminal: terminal.Is(os.Stdout)}
}

func (s *show) update(sent, acked, received int64) {
	every := 5 * time.Second
	if s.terminal {
		every = 200 * time.Millisecond
	}
	if time.Since(s.last) < every {
		return
	}
	s.last = time.Now()
	line := fmt.Sprintf("%5.1f s  %3d %%  sent %s  acked %s  received %s", time.Since(s.begin).Seconds(), received*100/max(s.total, 1),
		display.Thousands(sent), display.Thousands(acked), display.Thousands(received))
	if s.terminal {
		fmt.Printf("\r\x1b[K%s", line)
		s.drawn = true
		return
	}
	fmt.Println(line)
}

// event prints a line that progress updates do not overwrite.
func (s *show) event(format string, args ...any) {
	s.end()
	fmt.Printf("%5.1f s  %s\n", time.Since(s.begin).Seconds(), fmt.Sprintf(format, args...))
}

func (s *show) end() {
	if s.drawn {
		terminal.EraseLine(os.Stdout)
		s.drawn = false
	}
}
