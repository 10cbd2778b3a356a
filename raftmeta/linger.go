package raftmeta

import "time"

// This file decides how long the combiner waits after an entry, so that more commands share the next one.

const (
	// An entry costs each node at least as much as ten commands, in system calls and wake-ups. So
	// after an entry of lingerMinCommands or more, the combiner waits for up to lingerMaxCommands,
	// for at most twice that entry's latency or maxLinger.
	lingerMinCommands = 16
	lingerMaxCommands = 64
	maxLinger         = 4 * time.Millisecond

	// slowEntry is the latency from which a wait for a few proposers takes no longer than the entry that it saves.
	slowEntry = maxLinger
	// maxGatherPause is the most slow entries between two attempts to gather their proposers.
	maxGatherPause = 256
)

// linger delays the next entry after one of count commands. There are two reasons to wait:
//   - After a large entry, until most of its proposers have queued another command. 64 closed-loop proposers then
//     share one entry instead of two or three, which lowers latency when CPU is scarce.
//   - After a slow entry, for a few proposers too (see gathering).
func (c *combiner) linger(stop <-chan struct{}, count int, took time.Duration) {
	c.mu.Lock()
	proposers := count + c.count
	c.mu.Unlock()
	limit := min(2*took, maxLinger)
	mayShareSlowEntry := took >= slowEntry && proposers > 1 && proposers < lingerMinCommands
	switch {
	case count >= lingerMinCommands:
		c.awaitCommands(stop, min(proposers*7/8, lingerMaxCommands), limit)
	case mayShareSlowEntry && c.gathering.mayWait():
		returned := c.awaitCommands(stop, proposers-proposers/8, limit)
		c.gathering.observe(returned)
	}
}

// awaitCommands waits until that many commands or a full entry are queued, and reports whether they are.
func (c *combiner) awaitCommands(stop <-chan struct{}, commands int, limit time.Duration) bool {
	c.mu.Lock()
	c.enough = commands
	select {
	case <-c.wake: // drop a stale signal
	default:
	}
	done := c.enoughLocked()
	c.mu.Unlock()
	if !done {
		timer := time.NewTimer(limit)
		defer timer.Stop()
		select {
		case <-c.wake:
			done = true
		case <-timer.C:
		case <-stop:
		}
	}
	c.mu.Lock()
	c.enough = 0
	c.mu.Unlock()
	return done
}

// gathering decides whether an entry waits for the few proposers of a slow one. Clients that each write in a loop, as
// old consumers commit their partitions, otherwise form two groups that take turns, so that each write waits for two
// entries. Other clients do not return in time, so each wait in vain doubles the number of entries without a wait.
// The combiner's goroutine owns it.
type gathering struct {
	pause int // the entries to skip after the next wait in vain
	skip  int // the entries that are still to be skipped
}

// mayWait counts an entry, and reports whether the next one may wait.
func (g *gathering) mayWait() bool {
	if g.skip == 0 {
		return true
	}
	g.skip--
	return false
}

// observe records whether the proposers returned during a wait.
func (g *gathering) observe(returned bool) {
	if returned {
		g.pause = g.pause * 3 / 4
		return
	}
	g.skip = g.pause
	g.pause = min(2*g.pause+1, maxGatherPause)
}
