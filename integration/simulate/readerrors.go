package main

import (
	"bytes"
	"regexp"
	"time"
)

// A read error may pass. A repair moves the leadership and truncates the log, so it must wait
// for a second read (docs/dev/design/damaged-disks.md). Haste loses a record only if a write is in flight at that
// moment, so it is checked directly.

// rereadAfter is the manual's 10 s, less the delay with which a node logs a failed read.
const rereadAfter = 8 * time.Second

var (
	readFailed = []byte(`msg="disk read failed`)
	// unreadableIsCorrupt matches a replica's verdict on an unreadable block, and the operation that has found it.
	unreadableIsCorrupt = regexp.MustCompile(`msg="log corruption detected.* operation="([^"]*)".* is unreadable`)
)

// awaitReread lets a node finish with an unreadable block, which no health check reports before its second read.
func (r *run) awaitReread(episode []event) {
	if (history{Events: episode}).has("unreadable") {
		r.sleep(reopenTime)
	}
}

// checkReadError takes each line of a node's log.
func (m *monitor) checkReadError(node int, line []byte) {
	isFailure, verdict := bytes.Contains(line, readFailed), unreadableIsCorrupt.FindSubmatch(line)
	if !isFailure && verdict == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.failedReads[node].IsZero() {
		m.failedReads[node] = time.Now()
	}
	lasted := time.Since(m.failedReads[node])
	if verdict != nil && lasted < rereadAfter && !cannotWait(string(verdict[1])) {
		m.run.violate("hasty repair", "node %d takes a read error for corruption after %v: %s", node, lasted, line)
	}
}

// cannotWait reports whether an operation follows or prepares a truncation that is due anyway.
func cannotWait(operation string) bool {
	return operation == "rebuild the producer state" || operation == "verify records before the corruption"
}
