package main

import (
	"regexp"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/integration/chaos/apps"
	"github.com/barnabas-mq/barnabas/integration/rig/audit"
)

// runCheck is the ID of the row for failures that belong to no other check.
const runCheck = "run"

// clusterCheck defines a row of the report. A failure of this program selects its row by beginning
// with the ID, as in "C13: ", and a violation of the workload by its rule. The checks of an application have IDs
// such as "NAME/lost".
type clusterCheck struct {
	id, name string
	needs    string // what it needs in order to run; "" is only a complete run
	rules    []string
}

const (
	needsWorkload = "the built-in workload"
	needsZnodes   = needsWorkload + " and a ZooKeeper port"
)

var clusterChecks = []clusterCheck{
	{"C1", "Acknowledged records are kept", "input to a topic that retains all records", []string{"lost"}},
	{"C2", "Records are stored once and in order", needsWorkload, []string{"duplicate", "order of writes", "stranger"}},
	{"C3", "Groups receive exactly the stored records", needsWorkload, []string{"not received", "two values", "gone"}},
	{"C4", "Consumers neither skip nor go back", needsWorkload, []string{"order of reads"}},
	{"C5", "Transactions are atomic", needsWorkload, []string{"torn"}},
	{"C6", "Aborted transactions are invisible", needsWorkload, []string{"aborted"}},
	{"C7", "Offset commits are linearizable", needsWorkload, nil},
	{"C8", "A partition has one owner in a group", needsWorkload, []string{"two owners"}},
	{"C9", "Znode writes are linearizable", needsZnodes, []string{"no order of writes", "went back", "sequence went back", "torn multi"}},
	{"C10", "Watches fire before a change is visible", needsZnodes, []string{"event without a change", "change before its event", "event lost"}},
	{"C11", "Ephemeral znodes last as long as their sessions", needsZnodes, []string{"ephemeral lost", "ephemeral stays", "session ended early"}},
	{"C12", "Replicas and metadata are identical", "this build of barnabas", nil},
	{"C13", "Service resumes", "", []string{"stands still", "no reader", "unanswered"}},
	{"C14", "End offsets never decrease", needsWorkload, []string{"mark fell"}},
	{"C15", "Brokers do not crash or leak", "", nil},
	{"C16", "No broker withholds records", needsWorkload + " and this build without AGAINST", []string{"withheld"}},
	{"C17", "Health checks report outages", "this build of barnabas without AGAINST", nil},
	{"C18", "Each disk keeps what it acknowledged", "DISK and a power cut", nil},
	{"C19", "Faults have only their expected effects", "a strict plan with limits or such a fault", nil},
	{"C20", "Topic creations and deletions persist", needsWorkload, []string{"topic lost", "topic came back", "wrong partitions"}},
	{"C21", "`cluster doctor` accepts the recovered cluster", "AGAINST and barnabas", nil},
	{runCheck, "The run completes", "", nil},
}

// aboutOffsets distinguishes the linearizability of offsets (C7) from that of znodes (C9).
const aboutOffsets = "the offset of group "

var (
	labelled = regexp.MustCompile(`^(C\d+): `)
	crashed  = regexp.MustCompile(`^node \d+ (exited|ended|panicked|did not shut down)`) // as the harness reports it
)

func hasFailed(c audit.Check) bool { return c.Verdict == audit.Failed }

// findings returns all failures of the cluster and the run, by check.
func (c *chaos) findings() map[string][]audit.Finding {
	found := map[string][]audit.Finding{}
	for _, v := range c.history.violations(slices.Concat(c.verdict.Faults, c.appResult.Lost)) {
		id := runCheck
		if i := slices.IndexFunc(clusterChecks, func(row clusterCheck) bool { return slices.Contains(row.rules, v.Rule) }); i >= 0 {
			id = clusterChecks[i].id
		}
		if id == "C9" && strings.Contains(v.What, aboutOffsets) {
			id = "C7"
		}
		if id == runCheck || id == "C10" { // the text alone does not say what is wrong
			v.What = v.String()
		}
		found[id] = append(found[id], audit.Finding{At: v.at, What: v.What})
	}
	c.t.mu.Lock()
	defer c.t.mu.Unlock()
	for _, f := range c.t.faults {
		id := runCheck
		if m := labelled.FindStringSubmatch(f.What); m != nil {
			id, f.What = m[1], f.What[len(m[0]):]
		} else if crashed.MatchString(f.What) {
			id = "C15"
		}
		found[id] = append(found[id], f)
	}
	return found
}

// checks returns the rows of the report, with the failed ones first.
func (c *chaos) checks() []audit.Check {
	const endedEarly = "the run ended early"
	all, found := slices.Clone(c.appResult.Checks), c.findings()
	if all == nil {
		for _, a := range c.Apps {
			all = append(all, apps.NotRun(a, endedEarly)...)
		}
	}
	timedOut := map[string]bool{}
	for _, object := range c.verdict.Unjudged {
		timedOut["C7"] = timedOut["C7"] || strings.HasPrefix(object, aboutOffsets)
		timedOut["C9"] = timedOut["C9"] || !strings.HasPrefix(object, aboutOffsets)
	}
	for _, def := range clusterChecks {
		row := audit.Check{ID: def.id, Name: def.name, Verdict: audit.NotRun, Findings: found[def.id]}
		switch {
		case len(row.Findings) > 0:
			row.Verdict = audit.Failed
		case timedOut[def.id]:
			row.Verdict = audit.Inconclusive
			row.Note = "the checker exceeded its time limit. Use a shorter TIME or a less busy machine"
		case slices.Contains(c.completed, def.id):
			row.Verdict = audit.Passed
		case slices.Contains(c.completed, "C13"): // the inspection was reached
			row.Note = "needs " + def.needs
		default:
			row.Note = endedEarly
		}
		all = append(all, row)
	}
	for i, row := range all {
		all[i].Count = len(row.Findings)
		slices.SortStableFunc(row.Findings, func(a, b audit.Finding) int { return a.At.Compare(b.At) })
	}
	slices.SortStableFunc(all, func(a, b audit.Check) int { return byUrgency(a.Verdict, b.Verdict) })
	return all
}

func byUrgency(a, b audit.Verdict) int {
	order := []audit.Verdict{audit.Failed, audit.Inconclusive, audit.Noted, audit.Passed, audit.NotRun}
	return slices.Index(order, a) - slices.Index(order, b)
}

// lostByCluster counts the lost records that were acknowledged with acks=all.
func lostByCluster(checks []audit.Check) (lost int) {
	for _, row := range checks {
		for _, f := range row.Findings {
			if row.ID == "C1" && !strings.Contains(f.What, "acked to "+acksOneClient) {
				lost++
			}
		}
	}
	return lost
}

// worst returns the verdict of a whole from those of its parts: Failed, Inconclusive or Passed.
func worst(parts ...audit.Verdict) audit.Verdict {
	for _, v := range []audit.Verdict{audit.Failed, audit.Inconclusive} {
		if slices.Contains(parts, v) {
			return v
		}
	}
	return audit.Passed
}
