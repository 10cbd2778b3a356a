package main

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

const progressInterval = 30 * time.Second

// showProgress prints a progress line at each interval, until the returned function is called.
func (r *report) showProgress() (stop func()) {
	begun, ticker, done := time.Now(), time.NewTicker(progressInterval), make(chan struct{})
	go func() {
		for {
			select {
			case <-ticker.C:
				r.printProgress(time.Since(begun))
			case <-done:
				return
			}
		}
	}()
	return func() { ticker.Stop(); done <- struct{}{} }
}

func (r *report) printProgress(elapsed time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var running []string
	for k, lines := range r.output {
		if !strings.HasPrefix(lines[len(lines)-1], "=== PAUSE") && !strings.Contains(k.test, "/") {
			running = append(running, k.test)
		}
	}
	slices.Sort(running)
	activity := "compiling"
	if len(running) > 0 {
		activity = "running " + strings.Join(running[:min(len(running), 4)], ", ")
	}
	fmt.Fprintf(r.out, "[%v] %d passed, %d failed; %s\n", elapsed.Round(time.Second), r.passed, r.failed, activity)
}
