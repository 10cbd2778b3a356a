package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/integration/rig/audit"
	"github.com/barnabas-mq/barnabas/integration/rig/plan"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// This file words the verdict of a run from its checks: a clause for each application and for the cluster, and the
// headline that joins them. Of the cluster's checks (checks.go), C1 finds acknowledged records that clients cannot
// read, and C18 those that a single disk has lost.

// maxClauses bounds the programs that a headline names. The table below it has all.
const maxClauses = 2

// program is the result of one application, or of the cluster.
type program struct {
	Name    string        `json:"name"`
	Verdict audit.Verdict `json:"verdict"`
	Summary string        `json:"summary"` // follows the name, as in "lost 0 of 90 records and repeated 2"

	problem string // follows the name, and says why it did not pass
}

// appOf returns the application to which a check belongs, or "" for the cluster.
func appOf(c audit.Check) string {
	name, _, isOfApp := strings.Cut(c.ID, "/")
	if !isOfApp {
		return ""
	}
	return name
}

// decisive returns the verdict of an application or the cluster, and the checks that keep it from passing.
func (r report) decisive(app string) (verdict audit.Verdict, checks []audit.Check) {
	verdict = audit.Passed
	for _, c := range r.Checks {
		if appOf(c) == app {
			verdict = worst(verdict, c.Verdict)
		}
	}
	for _, c := range r.Checks {
		if appOf(c) == app && c.Verdict == verdict && verdict != audit.Passed {
			checks = append(checks, c)
		}
	}
	return verdict, checks
}

// application returns the result of an application. summary is empty if the run ended early.
func (r report) application(name, summary string) program {
	if summary == "" {
		return program{Name: name, Verdict: audit.NotRun, Summary: "was not checked, because the run ended early"}
	}
	verdict, checks := r.decisive(name)
	var problems []string
	for _, c := range checks {
		problems = append(problems, c.Outcome+r.afterCause(c))
	}
	return program{Name: name, Verdict: verdict, Summary: summary, problem: strings.Join(problems, ", and ")}
}

// clusterResult returns the result of the system under test.
func (c *chaos) clusterResult(r report) program {
	p := program{Name: c.cluster.name()}
	verdict, checks := r.decisive("")
	p.Verdict = verdict
	lost := lostByCluster(r.Checks)
	keptRecords := !slices.ContainsFunc(checks, func(row audit.Check) bool { return row.ID == "C1" })
	p.Summary = fmt.Sprintf("lost %s of %s records acknowledged with acks=all",
		display.Thousands(lost), display.Thousands(c.history.acks))
	switch {
	case slices.ContainsFunc(checks, func(row audit.Check) bool { return row.ID == "C18" }):
		p.Summary = "lost acknowledged records on at least one disk"
	case lost == 0 && !slices.Contains(c.completed, "C1"):
		p.Summary = "was not checked for losses"
	case c.verdict.AckedOne > 0:
		p.Summary += fmt.Sprintf(", and %s of %s with acks=1",
			display.Thousands(c.verdict.LostOne), display.Thousands(c.verdict.AckedOne))
		if c.verdict.LostOne > 0 && keptRecords {
			p.Summary += ", which acks=1 allows"
		}
	}
	var problems, others []string
	for _, row := range checks {
		switch {
		case row.ID == "C1" || row.ID == "C18":
			problems = []string{p.Summary + r.afterCause(row)}
		case row.ID == runCheck:
			others = append(others, fmt.Sprintf("%q", row.Name))
		default:
			others = append(others, fmt.Sprintf("%q (%s)", row.Name, row.ID))
		}
	}
	if others != nil {
		verb := "failed"
		if verdict == audit.Inconclusive {
			verb = "could not be given"
		}
		clause := verb + " the check " + others[0]
		if len(others) > 1 {
			clause += " and " + display.Count(len(others)-1, "other")
		}
		problems = append(problems, clause)
		p.Summary += ", and " + clause
	}
	p.problem = strings.Join(problems, ", and ")
	return p
}

// headline names the programs that decided the verdict, and says what happened to them. The last program is
// the cluster, and hasInput says whether the run produced records to it.
func headline(verdict audit.Verdict, programs []program, hasInput bool) string {
	apps, cluster := programs[:len(programs)-1], programs[len(programs)-1]
	var clauses []string
	for _, p := range append([]program{cluster}, apps...) { // a failure of the cluster may explain the others
		if p.Verdict == verdict && verdict != audit.Passed {
			clauses = append(clauses, p.Name+" "+p.problem)
		}
	}
	switch more := len(clauses) - maxClauses; {
	case more > 0:
		clauses = append(clauses[:maxClauses], display.Count(more, "more program")+" did not pass")
	case clauses != nil:
	case len(apps) == 0:
		clauses = []string{cluster.Name + " " + cluster.Summary}
	default:
		clauses = []string{apps[0].Name + " " + apps[0].Summary}
		if len(apps) > 1 {
			clauses = []string{fmt.Sprintf("all %d applications passed their checks", len(apps))}
		}
		if hasInput {
			clauses = append(clauses, "the cluster "+cluster.Summary)
		}
	}
	return strings.Join(clauses, "; ") + "."
}

// Heading is the headline of the HTML report. After a pass, it leaves the counts to the table below it.
func (r report) Heading() string {
	if r.Verdict != audit.Passed {
		return r.Summary
	}
	who := r.System
	switch applications := len(r.Programs) - 1; {
	case applications == 1:
		who = r.Programs[0].Name + " and " + who
	case applications > 1:
		who = display.Count(applications, "application") + " and " + who
	}
	return who + " withstood " + display.Count(len(r.counted()), "fault")
}

// neverKilled returns the sentence that follows the headline if a consumer was never killed. Without a kill, a
// consumer that commits before it works loses nothing.
func (r report) neverKilled(apps []plan.App) string {
	var names []string
	for _, a := range apps {
		killsIt := func(e injection) bool { return e.Kind == killApp && e.affects(a.Name) }
		if a.Topic != plan.None && !slices.ContainsFunc(r.Events, killsIt) {
			names = append(names, a.Name)
		}
	}
	switch {
	case len(names) == 0:
		return ""
	case len(names) > maxClauses:
		return " The run never killed " + display.Count(len(names), "consumer") + "."
	}
	return " The run never killed " + strings.Join(names, " or ") + "."
}
