package apps

import (
	"context"
	"slices"
	"strings"
	"time"
)

// This file waits for an application to make progress. Run.await polls its account, which matches the records of its
// topic with its output. A consumer, which has a feed, has reached a record once it has processed it or gone past it,
// and the other records are behind. A stall that is recorded here becomes a finding of the check `behind`.

// RequireProgress waits until an application has made progress since a time, and otherwise records a
// stall. It precedes each fault that restarts the application, because a restart would hide a hang.
func (r *Run) RequireProgress(ctx context.Context, name string, since time.Time, faultIsActive func() bool) {
	const until = "a fault restarted it"
	a := r.app(name)
	if a.ledger == nil || !r.isObservable(a) {
		return
	}
	progressed := r.requireProgress(ctx, a, since, until)
	if progressed {
		r.requireWorkers(ctx, a, until, faultIsActive)
	}
}

// isObservable reports whether the run can see an application's progress, in its output or its commits.
func (r *Run) isObservable(a *app) bool {
	return a.whyUnchecked == "" || a.feed != nil && r.isActive(a) && r.groupProblem(a) == ""
}

// requireProgress waits for the progress of the application as a whole, and records a stall after its timeout.
// until names what ends the wait, for the text of the finding.
func (r *Run) requireProgress(ctx context.Context, a *app, since time.Time, until string) (progressed bool) {
	before := r.await(ctx, a, func(account) bool { return true })
	var stalled []string
	deadline := time.Now().Add(a.timeout())
	r.await(ctx, a, func(now account) bool {
		previous := len(stalled)
		stalled = nil
		if a.feed != nil {
			stalled = stalledPartitions(before, now, since, time.Since(since) > min(settleTime, a.timeout()/2))
		} else if now.processed == before.processed && !now.last.sent.After(since) {
			stalled = []string{a.Produces}
		}
		if len(stalled) < previous { // a consumer may work through one partition's backlog at a time
			deadline = time.Now().Add(a.timeout())
		}
		return stalled == nil || time.Now().After(deadline)
	})
	if stalled == nil || ctx.Err() != nil {
		return stalled == nil
	}
	stall := finding(since, "%s made no progress in %.200s for %v, until %s", a.Name, strings.Join(stalled, ", "), a.timeout(), until)
	r.Say("%s", stall.What)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.stalls = append(a.stalls, stall)
	return false
}

// stalledPartitions returns those in which a consumer has neither advanced since the account before, nor
// reached a record that was sent after since. One without waiting records counts only until the input has
// settled, because just after a fault the feed itself has not resumed.
func stalledPartitions(before, now account, since time.Time, settled bool) (stalled []string) {
	for p, pos := range now.positions {
		earlier := before.positions[p]
		advanced := earlier == nil || pos.reached > earlier.reached || pos.newest.After(since)
		idle := settled && pos.waiting == 0
		if !advanced && !idle {
			stalled = append(stalled, p.String())
		}
	}
	slices.Sort(stalled)
	return stalled
}

// awaitCatchUp returns when a consumer has processed its input, or has stopped making progress.
func (r *Run) awaitCatchUp(a *app) (caughtUp bool) {
	if !r.isObservable(a) {
		return false
	}
	r.Say("waiting for %s to catch up, or to make no progress for %v", a.Name, a.timeout())
	var processed, reached int
	progressed := time.Now()
	last := r.await(r.ctx, a, func(now account) bool {
		if now.processed > processed || now.reached > reached {
			processed, reached = now.processed, max(reached, now.reached)
			progressed = time.Now()
		}
		complete := len(now.skipped) == 0 || a.whyUnchecked != "" || time.Since(progressed) > settleTime
		finished := len(now.behind) == 0 && complete
		return finished || time.Since(progressed) > a.timeout()
	})
	return len(last.behind) == 0
}
