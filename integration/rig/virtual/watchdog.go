package virtual

import (
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	tickInterval = 100 * time.Millisecond // of virtual time
	// spinLimit is the CPU time that one tick may cost. CPU time does not depend on other processes.
	spinLimit = 2 * time.Minute
	// blockLimit is the real time after which a bubble that uses no CPU is taken to wait for
	// something outside.
	blockLimit = 5 * time.Minute
)

// watchClock panics with the offending goroutines if virtual time stops. That happens when one of
// them spins, or waits for a real socket, process or channel. The bubble must run tick.
func watchClock() (tick func(ended <-chan struct{}), stop func()) {
	var ticks atomic.Int64
	done := make(chan struct{})
	go func() {
		last, since, used := ticks.Load(), time.Now(), cpuTime()
		for {
			select {
			case <-done:
				return
			case <-time.After(time.Second):
			}
			if now := ticks.Load(); now != last {
				last, since, used = now, time.Now(), cpuTime()
			}
			spent := cpuTime() - used
			if spins, blocked := spent > spinLimit, time.Since(since) > blockLimit && spent < time.Second; spins || blocked {
				panic("virtual time does not advance, because of these goroutines:\n" + stacks(holdsClock))
			}
		}
	}()
	tick = func(ended <-chan struct{}) {
		ticker := time.NewTicker(tickInterval)
		defer ticker.Stop()
		for {
			select {
			case <-ended:
				return
			case <-ticker.C:
				ticks.Add(1)
			}
		}
	}
	return tick, func() { close(done) }
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // the arguments are valid
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// holdsClock reports whether a stack is that of a goroutine that keeps virtual time from advancing: it is in
// the bubble, and not durably blocked.
func holdsClock(goroutine string) bool {
	head, _, _ := strings.Cut(goroutine, "\n")
	return strings.Contains(head, "synctest bubble") && !strings.Contains(head, "(durable)")
}

// stacks returns the stacks of the selected goroutines.
func stacks(selected func(goroutine string) bool) string {
	all := make([]byte, 64<<20)
	var text strings.Builder
	for g := range strings.SplitSeq(string(all[:runtime.Stack(all, true)]), "\n\n") {
		if selected(g) {
			text.WriteString(g + "\n\n")
		}
	}
	return text.String()
}
