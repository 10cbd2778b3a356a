package apps

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// The baseline is the phase without faults. Whatever is missing here is a matter of setup, so it makes a
// verdict inconclusive and never counts as a loss.
//
// This file waits until each application's output can be matched with the records of its topic; an account is that
// match. A consumer has a feed, and a producer has a target. A word in backticks is a key of the user's test plan.

const (
	// observedTime is how long an application's output is observed before it is evaluated.
	observedTime = 3 * time.Second
	// firstCommitLimit exceeds the longest default commit interval, the minute of the high-level consumer.
	firstCommitLimit = 75 * time.Second
	// outputLimit is how long output may follow the first commit, unless the plan sets a timeout.
	outputLimit = 30 * time.Second
)

const (
	showRecords = "Print each record, or set `id` if its form changes, `results` for a database or a file, or `output: " +
		"topic:NAME`. `allow: [lost]` runs without this check"
	staleResults = "its results named records before the run began, which would hide losses. " +
		"Set `reset` to a command that empties them, or store them in $RUN_DIR"
	explainGaps = "Set `filter` if it drops records on purpose, or `id` if it changes their form"
	showSends   = "Print each record when it is acknowledged, and set the topic's `id` to recognize it. " +
		"`lines` selects the lines that count, and `failures` those of failed sends"
)

// AwaitBaseline returns when each application is established, or is known to be unfit for the checks. It
// reports whether any is fit, so that faults are worth injecting.
func (r *Run) AwaitBaseline(ctx context.Context) (proceed bool) {
	fit := make([]bool, len(r.apps))
	var waiting sync.WaitGroup
	for i, a := range r.apps {
		waiting.Go(func() {
			a.whyUnchecked = r.baselineOf(ctx, a)
			fit[i] = !a.hasCrashed() && (a.whyUnchecked == "" || !a.requires("lost"))
			if a.whyUnchecked != "" {
				r.Say("the records of %s cannot be accounted for: %s", a.Name, a.whyUnchecked)
			}
		})
	}
	waiting.Wait()
	r.readyAt = time.Now()
	r.endBaseline()
	return len(r.apps) == 0 || slices.Contains(fit, true)
}

func (a *app) hasCrashed() bool { return a.requires("crashes") && len(a.crashes()) > 0 }

// await polls an application's account until it satisfies done, and returns the last one. Each poll runs its
// `results` command, if it has one.
func (r *Run) await(ctx context.Context, a *app, done func(account) bool) account {
	interval := pollInterval
	if a.Results != "" {
		interval = time.Second
	}
	for {
		_ = r.listResults(a) // a database may be locked or not yet exist; conclude reports a lasting error
		sum := r.account(a)
		if done(sum) || !clock.Sleep(ctx, interval) {
			return sum
		}
	}
}

// baselineOf returns why an application's records cannot be accounted for, or "". It waits first for the
// output to begin, then for a consumer's group to form and commit, and then for the gaps in the output to close.
func (r *Run) baselineOf(ctx context.Context, a *app) (problem string) {
	if a.ledger == nil {
		return "it has no topic. Set `produces: NAME` for a producer, or `allow: [lost]` to run without this check"
	}
	if a.whyUnclean != "" {
		return a.whyUnclean
	}
	within := func(limit time.Duration, done func(account) bool) account {
		begun := time.Now()
		return r.await(ctx, a, func(sum account) bool { return done(sum) || a.hasCrashed() || time.Since(begun) > limit })
	}
	r.Say("waiting up to %v for the first records of %s", a.timeout(), a.Name)
	sum := within(a.timeout(), func(sum account) bool { return sum.processed > 0 || r.isActive(a) })
	if a.showsOutput() && r.isActive(a) {
		limit := outputLimit
		if a.Timeout > 0 || a.target != nil { // the records in a topic may be another producer's
			limit = a.timeout()
		}
		sum = within(limit, func(sum account) bool { return sum.processed > 0 })
	}
	if sum.processed == 0 {
		return r.whyNoOutput(a, sum)
	}
	clock.Sleep(ctx, observedTime)
	if a.feed != nil {
		within(settleTime, func(sum account) bool { return r.hasFormed(a, sum) })
		if g := r.groupOf(a); g.name != "" {
			limit := min(firstCommitLimit, a.timeout())
			r.Say("waiting up to %v for the group %s to commit", limit, g.name)
			within(limit, func(sum account) bool { return hasCommitted(r.groupOf(a), sum) })
		}
		if problem := r.groupProblem(a); problem != "" {
			return problem
		}
	} else if a.Prints() && a.initial > 1 {
		within(settleTime, func(account) bool { return a.ledger.steadyInstances() >= a.initial })
	}
	// Parallel workers leave gaps for a moment, so only those count that remain.
	gaps := within(0, func(account) bool { return true }).missingIDs
	sum = within(settleTime, func(sum account) bool {
		current := slices.Sorted(slices.Values(sum.missingIDs))
		gaps = slices.DeleteFunc(gaps, func(id string) bool {
			_, remains := slices.BinarySearch(current, id)
			return !remains
		})
		return len(gaps) == 0
	})
	return a.outputProblem(sum, gaps)
}

// isActive reports whether the cluster shows that an application works.
func (r *Run) isActive(a *app) bool {
	if a.target != nil {
		return len(a.target.records()) > 0
	}
	return len(r.groupOf(a).committed) > 0
}

// hasFormed reports whether a consumer reads every partition, with all its instances.
func (r *Run) hasFormed(a *app, sum account) bool {
	for _, pos := range sum.positions {
		if !pos.processed {
			return false
		}
	}
	g := r.groupOf(a)
	return g.size >= a.initial && len(g.shares()) >= min(max(a.initial, 1), len(a.feed.partitions))
}

func hasCommitted(g group, sum account) bool {
	for p, pos := range sum.positions {
		if _, committed := g.committed[p]; pos.processed && !committed {
			return false
		}
	}
	return true
}

func (r *Run) whyNoOutput(a *app, sum account) string {
	failure := slices.IndexFunc(sum.mentions, func(out mention) bool { return out.failed })
	err := r.listResults(a)
	switch {
	case a.hasCrashed():
		return "it exited before the first fault. See its log in " + r.Dir
	case err != nil:
		return err.Error()
	case failure >= 0:
		return "without any fault, it reported no success: " + sum.mentions[failure].asFailure()
	case !r.isActive(a) && r.groupOf(a).name == "":
		return fmt.Sprintf("it showed no sign of using its topic within %v. Check its addresses, topic and group, and its log in %s", a.timeout(), r.Dir)
	case a.target != nil:
		return "its output names no record of its topic as sent. " + showSends
	}
	return "its output names no input record. " + showRecords
}

// groupProblem returns why the run cannot tell which group is the application's, or "".
func (r *Run) groupProblem(a *app) string {
	candidates, named := r.groupsOf(a)
	if named {
		return ""
	}
	if a.Group != "" {
		return fmt.Sprintf("no group %s consumes its topic. Correct `group`", a.Group)
	}
	hasRival := slices.ContainsFunc(r.apps, func(b *app) bool {
		_, named := r.groupsOf(b)
		return b != a && b.feed == a.feed && b.Group == "" && !named
	})
	if len(candidates) == 0 || len(candidates) == 1 && !hasRival {
		return ""
	}
	var names []string
	for _, g := range candidates {
		names = append(names, g.name)
	}
	slices.Sort(names)
	return "its group is ambiguous. Set `group` for each application; the topic has " + strings.Join(names, ", ")
}

func (a *app) outputProblem(sum account, gaps []string) string {
	switch {
	case len(gaps) > 0 && a.target != nil:
		return fmt.Sprintf("without any fault, its output names %s more often than its topic holds them: %s. %s",
			display.Count(len(gaps), "record"), strings.Join(quotes(sum, gaps[0]), ", and "), showSends)
	case len(gaps) > 0:
		return fmt.Sprintf("without any fault, its output lacks %s, such as %.80q%s. %s",
			display.Count(len(gaps), "record"), gaps[0], a.ledger.whyMissing(gaps[0]), explainGaps)
	case a.Prints() && a.Lines == "" && 2*sum.doubled > sum.processed:
		return fmt.Sprintf("it prints most records more than once, which would hide losses: %s. "+
			"Set `lines` to select the lines that it prints after the processing",
			strings.Join(quotes(sum, sum.doubledID), ", and "))
	}
	return ""
}

// quotes returns the first two lines that report a record's success.
func quotes(sum account, id string) (lines []string) {
	for _, out := range sum.mentions {
		if out.id == id && !out.failed && len(lines) < 2 {
			lines = append(lines, out.quote())
		}
	}
	return lines
}
