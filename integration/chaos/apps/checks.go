package apps

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/audit"
	"github.com/barnabas-mq/barnabas/integration/rig/plan"
)

// This file turns what the run has recorded into the checks of each application. A consumer has a feed, and a
// producer has a target. The account matches that topic's records with the application's output, and the review
// decides which of its losses are certain. The test plan's `allow` and `forbid` change which checks must pass.

// Result is the outcome of a Run.
type Result struct {
	Acked      int           // input records of the topics that retain all
	Lost       []check.Fault // those that the cluster lost
	Checks     []audit.Check
	Summaries  map[string]string // by name, a clause such as "lost 3 of 90 records and repeated 0"
	Readings   []string          // sentences that say how the run read the printed lines
	Unbuffered []string          // the applications whose output buffering the run turned off
	Idle       map[string][]Idle // by name
	Measures   []audit.Measure

	Losses      []Loss
	Disruptions map[string][]time.Time // by name; see gateway.Journal.Disruptions
}

// checkNames has an entry for each of plan.AppChecks.
var checkNames = map[string]string{
	"lost":       "Loses no record",
	"repeated":   "Repeats no record",
	"reordered":  "Processes each partition in order",
	"behind":     "Catches up after the faults",
	"crashes":    "Does not exit by itself",
	"pauses":     "Commits without pauses",
	"rebalances": "Keeps its assignment",
	"rewinds":    "Committed offsets never go back",
	"jumps":      "Committed offsets never jump",
	"zombies":    "Stops reading a partition that it has lost",
	"check":      "Passes its own check",
}

// forbidden lists the checks that fail a run by default. At-least-once processing permits the others.
var forbidden = []string{"lost", "behind", "crashes"}

// NotRun returns the checks of an application without results.
func NotRun(a plan.App, why string) (checks []audit.Check) {
	for _, id := range plan.AppChecks {
		checks = append(checks, audit.Check{ID: a.Name + "/" + id, Name: checkNames[id], Verdict: audit.NotRun, Note: why})
	}
	return checks
}

// requires reports whether a check must pass for the run to pass.
func (a *app) requires(id string) bool {
	inapplicable := (id == "crashes" && a.External) || (id == "behind" && a.feed == nil && a.whyUnchecked != "")
	isOwn := id == "check" && a.Check != ""
	isRequired := isOwn || slices.Contains(forbidden, id)
	byDefault := isRequired && !inapplicable && !slices.Contains(a.Allow, id)
	return byDefault || slices.Contains(a.Forbid, id)
}

// sheet holds the checks of one application, in the order of plan.AppChecks.
type sheet struct {
	*app
	account account
	review  review
	checks  []audit.Check
}

func (s *sheet) check(id string) *audit.Check { return &s.checks[slices.Index(plan.AppChecks, id)] }

func (s *sheet) ran(id string) bool { return s.check(id).Note == "" }

func (s *sheet) count(id string) int { return len(s.check(id).Findings) }

// set records that a check has run. Its findings fail the run only if the check is required.
func (s *sheet) set(id string, findings []audit.Finding) {
	c := s.check(id)
	c.Findings, c.Note = findings, ""
	switch {
	case len(findings) == 0:
		c.Verdict = audit.Passed
	case s.requires(id):
		c.Verdict = audit.Failed
	default:
		c.Verdict = audit.Noted
	}
}

// skip records that checks could not run, and discards their findings. A required one is then inconclusive.
func (s *sheet) skip(why string, ids ...string) {
	for _, id := range ids {
		c := s.check(id)
		c.Findings, c.Note = nil, why
		c.Verdict = audit.NotRun
		if s.requires(id) {
			c.Verdict = audit.Inconclusive
		}
		if slices.Contains(s.Forbid, id) && id != "lost" {
			c.Note += ". Correct that, or remove the check from `forbid`"
		}
	}
}

// evaluate runs the checks of an application. All begin as skipped, and a later set or skip replaces an earlier
// one.
func (r *Run) evaluate(a *app) *sheet {
	s := &sheet{app: a, checks: NotRun(a.App, "")}
	s.skip("it consumes no topic", plan.AppChecks...)
	if a.External {
		s.skip("it was started elsewhere", "crashes")
	} else {
		s.set("crashes", a.crashes())
	}
	s.evaluateOwnCheck()
	if a.ledger != nil {
		s.account = r.account(a)
	}
	if r.isObservable(a) {
		s.evaluateProgress()
	} else {
		s.skip("neither its output nor its commits show its progress; see the check `lost`", "behind")
	}
	if a.feed != nil {
		r.evaluateGroup(s)
	}
	if a.whyUnchecked != "" {
		s.skip(a.whyUnchecked, "lost")
		s.skip("its records cannot be accounted for", "repeated", "reordered")
		return s
	}
	s.review = r.review(a, s.account)
	s.set("lost", s.review.lost)
	if len(s.review.lost) == 0 && len(s.review.doubts) > 0 && a.requires("lost") {
		s.skip(s.review.note(), "lost")
	}
	s.set("repeated", s.account.repeated)
	switch {
	case a.target != nil && !a.target.RetainsAll():
		s.skip("its topic may delete records. Remove the topic's settings for compaction and retention", "lost")
	case a.target != nil:
	case a.Results != "":
		s.skip("a list of results has no order", "reordered")
	default:
		s.set("reordered", s.account.reordered)
	}
	return s
}

func (r *Run) review(a *app, sum account) review {
	v := newReviewer(a.ledger, sum, r.readyAt)
	if a.target != nil {
		return v.ofProducer()
	}
	processedAt := func(in topicRecord) time.Time { return sum.done[in.Place].at }
	if a.Results != "" { // a listing has no times
		processedAt = r.groupOf(a).committedAt
	}
	found := v.ofConsumer(lossWindows(sum, processedAt, a.stoppedAt))
	r.groupHistory(a).explain(&found, sum.records)
	return found
}

func (s *sheet) evaluateOwnCheck() {
	failure, hasRun := errors.AsType[checkFailure](s.ownCheck)
	switch {
	case s.Check == "":
		s.skip("it has no `check` command", "check")
	case s.ownCheck == nil:
		s.set("check", nil)
	case hasRun:
		s.set("check", []audit.Finding{finding(s.stoppedAt, "%v", failure)})
	default:
		s.skip(s.ownCheck.Error(), "check")
	}
}

func (s *sheet) evaluateProgress() {
	found := slices.Clone(s.stalls)
	var adjacent map[check.Place]bool
	if s.feed != nil {
		adjacent = besideExtra(s.account.behind, s.feed.extraPlaces())
	}
	for _, in := range s.account.behind {
		f := finding(in.at, "%.80q (%s) was neither processed nor committed%s", in.id, in.Place, s.ledger.whyMissing(in.id))
		f.Evidence = &audit.Evidence{BesideExtra: adjacent[in.Place]}
		found = append(found, f)
	}
	short := s.lacksWorkers()
	switch {
	case short == nil:
	case short.idleInstances() > 0 || !s.requires("behind"):
		found = append(found, short.Finding)
	// The group has fewer members, but every instance may still work. That alone is inconclusive.
	case len(found) == 0:
		s.skip(short.What+", or set `allow: [behind]` if it closes consumers on purpose", "behind")
		return
	}
	s.set("behind", found)
}

func (r *Run) evaluateGroup(s *sheet) {
	g, history := r.groupOf(s.app), r.groupHistory(s.app)
	switch {
	case !s.Prints():
		s.skip("only printed lines show which instance has processed a record", "zombies")
	case !history.hasClaims():
		s.skip("no instance was assigned a partition", "zombies")
	default:
		s.set("zombies", history.zombies(s.account))
	}
	if len(g.commits) == 0 {
		s.skip("no offset commit was seen", "pauses", "rewinds", "jumps")
	} else {
		rewinds, jumps := irregularCommits(g.commits, s.feed.ends)
		s.set("rewinds", append(rewinds, history.unsampledRewinds()...))
		s.set("jumps", jumps)
		s.set("pauses", pauses(g.commits, s.feed.records(), s.stoppedAt))
	}
	if len(g.assignments) == 0 {
		s.skip("no group member was seen", "rebalances")
	} else {
		s.set("rebalances", slices.DeleteFunc(slices.Clone(g.assignments[1:]), func(f audit.Finding) bool {
			return f.At.Before(r.readyAt) || f.At.After(s.stoppedAt)
		}))
	}
}

func (r *Result) add(s *sheet) {
	for _, id := range plan.AppChecks {
		s.check(id).Outcome = s.outcome(id)
	}
	first := len(r.Checks)
	r.Checks = append(r.Checks, s.checks...)
	lost := &r.Checks[first+slices.Index(plan.AppChecks, "lost")]
	if len(r.Lost) > 0 && lost.Verdict == audit.Failed {
		lost.Verdict = audit.Inconclusive
		lost.Note = "the cluster lost acknowledged records too, which may explain these"
	}
	if s.count("lost") > 0 {
		r.Losses = append(r.Losses, s.review.ranges...)
	}
	if r.Summaries == nil {
		r.Summaries = map[string]string{}
	}
	r.Summaries[s.Name] = s.summary()
	r.Readings = append(r.Readings, s.readings()...)
	r.Measures = append(r.Measures, s.measures()...)
	if s.unbuffered() {
		r.Unbuffered = append(r.Unbuffered, s.Name)
	}
}

// measures returns the figures by which systems are compared.
func (s *sheet) measures() (all []audit.Measure) {
	if s.target != nil && s.whyUnchecked == "" {
		all = append(all, audit.FailedSends.Of(s.Name, s.account.failedSends))
	}
	if s.ran("lost") {
		all = append(all, audit.LostRecords.Of(s.Name, s.count("lost")), audit.RepeatedRecords.Of(s.Name, s.count("repeated")))
	}
	if s.ran("reordered") { // the time of each output is known
		var longest time.Duration
		delayed := 0
		for _, pos := range s.account.positions {
			longest = max(longest, pos.longestWait)
			if pos.longestWait > audit.LongWait || pos.waiting > 0 {
				delayed++
			}
		}
		all = append(all, audit.LongestWait.OfTime(s.Name, longest), audit.DelayedPartitions.Of(s.Name, delayed))
	}
	if s.ran("rebalances") && len(s.shares) > 0 {
		shares := audit.Shares.Of(s.Name, s.shares[0])
		idle := make([]int, max(0, len(s.instances)-len(s.shares)))
		shares.Text = strings.Trim(fmt.Sprint(slices.Concat(s.shares, idle)), "[]")
		all = append(all, audit.Rebalances.Of(s.Name, s.count("rebalances")), shares)
	}
	return all
}
