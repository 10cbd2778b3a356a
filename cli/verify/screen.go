package verify

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/internal/base/terminal"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// Screen displays a run's progress, in place on a terminal and otherwise as periodic lines.
type Screen struct {
	mu       sync.Mutex
	out      io.Writer
	terminal bool
	drawn    int // lines
	last     time.Time
	begun    time.Time
}

// NewScreen returns a screen whose clock begins now.
func NewScreen(out io.Writer) *Screen {
	return &Screen{out: out, terminal: terminal.Is(out), begun: time.Now()}
}

// Begin resets the elapsed time.
func (s *Screen) Begin() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.begun = time.Now()
}

const quietFor = 10 * time.Second // interval between status lines without a terminal

// Line wrapping is disabled while drawing, because clear assumes one row per line.
const noWrap, wrap = "\x1b[?7l", "\x1b[?7h"

// Draw replaces the status display. Without a terminal it prints only the first line, at most every
// quietFor.
func (s *Screen) Draw(lines ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.terminal {
		if time.Since(s.last) >= quietFor {
			s.last = time.Now()
			fmt.Fprintf(s.out, "%s  %s\n", s.clock(), lines[0])
		}
		return
	}
	s.clear()
	fmt.Fprint(terminal.Raw(s.out), noWrap)
	fmt.Fprintln(s.out, strings.Join(lines, "\n"))
	fmt.Fprint(terminal.Raw(s.out), wrap)
	s.drawn = len(lines)
}

// Say prints a permanent line with the elapsed time.
func (s *Screen) Say(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.clear()
	fmt.Fprintf(s.out, "%s  %s\n", s.clock(), fmt.Sprintf(format, args...))
}

// Clear erases the status display.
func (s *Screen) Clear() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.clear()
}

func (s *Screen) clock() string { return fmt.Sprintf("%6.1f s", time.Since(s.begun).Seconds()) }

func (s *Screen) clear() {
	if s.drawn > 0 {
		fmt.Fprintf(terminal.Raw(s.out), "\r\x1b[%dA\x1b[J", s.drawn) // the terminal may have echoed ^C
		s.drawn = 0
	}
}

// Line formats a status line, with rates since the snapshot before, whose age is ago.
func (n Numbers) Line(before Numbers, ago time.Duration) string {
	rate := func(now, then int) string {
		return display.Thousands(int(float64(now-then) / max(ago.Seconds(), 0.001)))
	}
	text := fmt.Sprintf("%s/s acknowledged, %s/s received, lag %s, longest wait %v",
		rate(n.Acked, before.Acked), rate(n.Received, before.Received),
		display.Thousands(n.Unread), n.Stall.Round(time.Millisecond))
	if n.Faults > 0 {
		text = fmt.Sprintf("FAILED (%d): %s", n.Faults, text) // a narrow terminal cuts off the end
	}
	return text
}

// shownFaults limits the faults of each rule that a verdict prints.
const shownFaults = 5

// writeFaults lists examples of every broken rule, beginning with lost records.
func writeFaults(w io.Writer, faults []check.Fault) {
	rules, byRule := []string{"lost"}, map[string][]check.Fault{"lost": nil}
	for _, f := range faults {
		if _, listed := byRule[f.Rule]; !listed {
			rules = append(rules, f.Rule)
		}
		byRule[f.Rule] = append(byRule[f.Rule], f)
	}
	for _, rule := range rules {
		all := byRule[rule]
		for _, f := range all[:min(len(all), shownFaults)] {
			fmt.Fprintf(w, "  %s\n", f)
		}
		if more := len(all) - shownFaults; more > 0 {
			fmt.Fprintf(w, "  %s: ... and %s more\n", rule, display.Thousands(more))
		}
	}
}

// String formats the verdict for display.
func (v Verdict) String() string {
	var b strings.Builder
	if len(v.Faults) == 0 {
		fmt.Fprintf(&b, "PASSED: all %s acknowledged records are there, once and in order, and %d groups have received each of them.\n",
			display.Thousands(v.Acked), v.Groups)
	} else {
		fmt.Fprintf(&b, "FAILED, with %s acknowledged records. Violations: %s\n", display.Thousands(v.Acked), display.Thousands(len(v.Faults)))
		writeFaults(&b, v.Faults)
	}
	if v.Unfinished {
		b.WriteString("Whether records were lost is not known: they could not be read at the end.")
	} else {
		fmt.Fprintf(&b, "%s transactions committed, %s aborted, %s with unknown outcome; %s offsets committed; "+
			"%s writes to znodes, %s events; %s topics created; %s partitions reassigned.\n",
			display.Thousands(v.Committed), display.Thousands(v.Aborted), display.Thousands(v.Unknown), display.Thousands(v.Commits), display.Thousands(v.ZnodeWrites),
			display.Thousands(v.Events), display.Thousands(v.TopicsMade), display.Thousands(v.Moves))
		fmt.Fprintf(&b, "The longest wait for an acknowledgement was %v; %s records failed, %s were redelivered.",
			v.Stall.Round(time.Millisecond), display.Thousands(v.Failed), display.Thousands(v.Redelivered))
		fmt.Fprintf(&b, " Of %s additional records with acks=1, %s were lost.", display.Thousands(v.AckedOne), display.Thousands(v.LostOne))
	}
	if len(v.Unjudged) > 0 {
		fmt.Fprintf(&b, "\nNot verified within the time limit: %s.", strings.Join(v.Unjudged, ", "))
	}
	if v.Left != "" {
		fmt.Fprintf(&b, "\nLeft on the cluster: %s.", v.Left)
	}
	return b.String()
}
