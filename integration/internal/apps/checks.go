package apps

import (
	"fmt"
	"slices"

	"github.com/barnabas-mq/barnabas/cli/verify"
	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/internal/audit"
	"github.com/barnabas-mq/barnabas/integration/internal/plan"
)

// Result is the outcome of a Run.
type Result struct {
	Acked     int           // input records of the topics that retain all
	Lost      []check.Fault // those that the cluster lost
	Checks    []audit.Check
	Summaries []string // a clause for each application, such as "billing lost 3 of 90 records"
}

// checkNames has an entry for each of plan.AppChecks.
var checkNames = map[string]string{
	"lost":       "Processes every record",
	"repeated":   "Processes no record twice",
	"reordered":  "Processes each partition in order",
	"behind":     "Catches up after the faults",
	"crashes":    "Does not crash",
	"pauses":     "Commits without pauses",
	"rebalances": "Keeps its assignment",
	"rewinds":    "Committed offsets never go back",
	"jumps":      "Committed offsets never jump",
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

// sheet holds the checks of one application, in the order of plan.AppChecks.
type sheet struct {
	plan.App
	checks []audit.Check
}

func (s sheet) set(id string, findings []audit.Finding) {
	c := &s.checks[slices.Index(plan.AppChecks, id)]
	c.Findings, c.Note = findings, ""
	switch {
	case len(findings) == 0:
		c.Verdict = audit.Passed
	case slices.Contains(s.Forbid, id) || slices.Contains(forbidden, id) && !slices.Contains(s.Allow, id):
		c.Verdict = audit.Failed
	default:
		c.Verdict = audit.Noted
	}
}

func (s sheet) skip(why string, ids ...string) {
	for _, id := range ids {
		s.checks[slices.Index(plan.AppChecks, id)].Note = why
	}
}

func (r *Run) evaluate(a *app) (_ []audit.Check, summary string) {
	s := sheet{a.App, NotRun(a.App, "it consumes no topic")}
	if a.External {
		s.skip("it was started elsewhere", "crashes")
	} else {
		s.set("crashes", a.crashes())
	}
	if a.feed == nil {
		return s.checks, "consumed no topic"
	}
	sum, g := r.account(a), r.groupOf(a)
	s.set("behind", sum.behind)
	if len(g.commits) == 0 {
		s.skip("no offset commit was seen", "pauses", "rewinds", "jumps")
	} else {
		rewinds, jumps := irregularCommits(g.commits, a.feed.ends)
		s.set("rewinds", rewinds)
		s.set("jumps", jumps)
		s.set("pauses", pauses(g.commits, a.feed.records(), a.stoppedAt))
	}
	if len(g.assignments) == 0 {
		s.skip("no group member was seen", "rebalances")
	} else {
		s.set("rebalances", slices.DeleteFunc(slices.Clone(g.assignments[1:]), func(f audit.Finding) bool {
			return f.At.Before(r.readyAt) || f.At.After(a.stoppedAt)
		}))
	}
	if sum.processed == 0 && !a.promisesOutput() {
		s.skip("its output names no input record", "lost", "repeated", "reordered")
		summary = "showed no records, so its losses are unknown"
	} else {
		s.set("lost", sum.lost)
		s.set("repeated", sum.repeated)
		s.set("reordered", sum.reordered)
		summary = fmt.Sprintf("lost %s of %s records, repeated %s and reordered %s", verify.Comma(len(sum.lost)),
			verify.Comma(len(a.feed.records())-sum.early), verify.Comma(len(sum.repeated)), verify.Comma(len(sum.reordered)))
		if sum.early > 0 {
			summary += fmt.Sprintf(" (it began after %s earlier records)", verify.Comma(sum.early))
		}
	}
	if len(sum.behind) > 0 {
		summary += fmt.Sprintf(", and never reached the last %s records", verify.Comma(len(sum.behind)))
	}
	return s.checks, summary
}
