package main

import (
	"bytes"
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"html/template"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/barnabas-mq/barnabas/integration/rig/audit"
)

// This file runs one plan on this build and on its rivals, which AGAINST names: Apache Kafka or other builds of
// barnabas. Each system is a backend. The result is a table of measures, such as lost records or the longest wait,
// with a column for each run.

//go:embed comparison.html
var comparisonText string

var comparisonPage = template.Must(page.New("comparison").Parse(comparisonText))

// comparison is the result of one plan on several systems: the content of comparison.json, and the data
// of the HTML template.
type comparison struct {
	Verdict audit.Verdict `json:"verdict"`
	Summary string        `json:"summary"`
	Again   string        `json:"reproduce"`
	Skipped []string      `json:"skipped"`
	Runs    []systemRun   `json:"runs"`  // the first is of this build
	Worse   []string      `json:"worse"` // the names of the measures in which it is clearly worse than another barnabas
}

// systemRun is a column of a comparison.
type systemRun struct {
	Name     string          `json:"name"`   // such as "barnabas" or "barnabas 0.6.0"
	System   string          `json:"system"` // its build
	Verdict  audit.Verdict   `json:"verdict"`
	Summary  string          `json:"summary"`
	Report   string          `json:"report"`   // the path of its page, relative to that of the comparison
	Measures []audit.Measure `json:"measures"` // nil unless it got the plan's faults

	reason string // why it was inconclusive
}

func (r systemRun) measure(name string) (audit.Measure, bool) {
	i := slices.IndexFunc(r.Measures, func(m audit.Measure) bool { return m.Name == name })
	if i < 0 {
		return audit.Measure{}, false
	}
	return r.Measures[i], true
}

// clause says how the run ended.
func (r systemRun) clause() string {
	what := strings.TrimSuffix(r.Summary, ".")
	switch r.Verdict {
	case audit.Passed:
		return "no check failed on " + r.Name
	case audit.Failed:
		return "on " + r.Name + ", " + what
	case audit.Inconclusive:
		return "the run on " + r.Name + " was inconclusive, because " + what
	}
	return "the run on " + r.Name + " did not take place"
}

// Reasons says why runs were inconclusive, and gives the remedies.
func (c comparison) Reasons() (all []string) {
	for _, r := range c.Runs {
		if r.reason != "" {
			all = append(all, "On "+r.Name+", "+r.reason+".")
		}
	}
	return all
}

// worseThan returns the measures in which r is clearly worse, and whether other has all of r's measures.
func (r systemRun) worseThan(other systemRun) (names []string, complete bool) {
	complete = r.Measures != nil
	for _, own := range r.Measures {
		theirs, measured := other.measure(own.Name)
		complete = complete && measured
		if measured && own.ClearlyWorse(theirs) {
			names = append(names, own.Name)
		}
	}
	return names, complete
}

// compare calls run for each system. Kafka is only shown. A difference from another barnabas counts if a
// second run of both repeats it, because the moment of a fault alone can cause one.
func compare(own backend, others []backend, run func(backend) systemRun) (c comparison) {
	add := func(b backend, repeated bool) systemRun {
		r := run(b)
		r.Name = b.name()
		if repeated {
			r.Name += " (repeated)"
			r.System += ", again"
		}
		c.Runs = append(c.Runs, r)
		if b == own {
			c.Verdict = worst(c.Verdict, r.Verdict)
		}
		return r
	}
	first := add(own, false)
	clauses := []string{first.clause()}
	for _, b := range others {
		other := add(b, false)
		if b.kafka || other.Verdict != audit.Passed {
			clauses = append(clauses, other.clause())
		}
		if b.kafka {
			continue
		}
		worse, complete := first.worseThan(other)
		if worse != nil {
			second := add(own, true)
			if second.Verdict != first.Verdict {
				clauses = append(clauses, second.clause())
			}
			otherSecond := add(b, true)
			if otherSecond.Verdict != other.Verdict {
				clauses = append(clauses, otherSecond.clause())
			}
			again, completeAgain := second.worseThan(otherSecond)
			worse = slices.DeleteFunc(worse, func(name string) bool { return !slices.Contains(again, name) })
			complete = complete && completeAgain
		}
		switch {
		case len(worse) > 0:
			c.Verdict = audit.Failed
			c.Worse = append(c.Worse, worse...)
			clauses = append(clauses, fmt.Sprintf("this build is clearly worse than %s in two runs (%s)",
				other.Name, strings.Join(worse, ", ")))
		case !complete:
			c.Verdict = worst(c.Verdict, audit.Inconclusive)
			clauses = append(clauses, "this build could not be compared with "+other.Name)
		default:
			clauses = append(clauses, "this build is not clearly worse than "+other.Name)
		}
	}
	c.Summary = strings.Join(clauses, "; ") + "."
	return c
}

// playComparison runs a plan on the selected system and its rivals in turn, and prints and saves the table.
func playComparison(ctx context.Context, j *job, again, file string) audit.Verdict {
	results := resultsOf(file)
	removeResults(results)
	runs := 0
	c := compare(selected, rivals, func(b backend) systemRun {
		if ctx.Err() != nil {
			return systemRun{System: b.title(), Verdict: audit.NotRun}
		}
		runs++
		name := fmt.Sprint("run-", runs, ".html")
		fmt.Printf("\n-- %s\n", b.name())
		r := playOn(ctx, b, j, again, filepath.Join(results, name), os.Stdout)
		run := systemRun{System: r.Build, Verdict: r.Verdict, Summary: r.Summary, Report: filepath.Join(filepath.Base(results), name)}
		if r.Verdict == audit.Inconclusive {
			run.reason = r.Checks[0].ID + " is inconclusive: " + audit.Printable(r.Checks[0].Note)
		}
		// Measures are comparable only if every planned fault was injected.
		if gotAllFaults := len(r.Skipped) == len(j.skipped) && len(r.Events) >= j.faults(); gotAllFaults {
			run.Measures = r.Measures
		}
		return run
	})
	c.Again, c.Skipped = again, j.skipped
	fmt.Printf("\n%s: %s\n", strings.ToUpper(string(c.Verdict)), c.Summary)
	for _, reason := range c.Reasons() {
		fmt.Println(reason)
	}
	fmt.Printf("\n%s\nReport: %s\nTo reproduce: %s\n", c.table(), file, again)
	err := c.write(file)
	if err != nil {
		fmt.Fprintln(os.Stderr, "chaos: cannot save the comparison:", err)
		return audit.Failed
	}
	return c.Verdict
}

// tableRow is one measure of all runs.
type tableRow struct {
	Name  string
	Cells []string
	Worse bool
}

// Rows returns a row for each measure that any run has.
func (c comparison) Rows() (rows []tableRow) {
	for column, run := range c.Runs {
		for _, m := range run.Measures {
			i := slices.IndexFunc(rows, func(r tableRow) bool { return r.Name == m.Name })
			if i < 0 {
				i = len(rows)
				rows = append(rows, tableRow{m.Name, slices.Repeat([]string{"-"}, len(c.Runs)), slices.Contains(c.Worse, m.Name)})
			}
			rows[i].Cells[column] = m.Text
		}
	}
	return rows
}

func (c comparison) table() string {
	heading, verdicts := tableRow{}, tableRow{Name: "verdict"}
	for _, run := range c.Runs {
		heading.Cells = append(heading.Cells, run.Name)
		verdicts.Cells = append(verdicts.Cells, string(run.Verdict))
	}
	var text strings.Builder
	out := tabwriter.NewWriter(&text, 0, 0, 3, ' ', 0)
	for _, row := range append([]tableRow{heading, verdicts}, c.Rows()...) {
		if row.Worse {
			row.Name += " (WORSE)"
		}
		fmt.Fprintf(out, "%s\t%s\n", row.Name, strings.Join(row.Cells, "\t"))
	}
	_ = out.Flush() // writes to memory
	return text.String()
}

func (c comparison) write(file string) error {
	var html bytes.Buffer
	asJSON, err := json.MarshalIndent(c, "", " ")
	err = errors.Join(err, comparisonPage.Execute(&html, c), os.MkdirAll(resultsOf(file), 0o755))
	if err != nil {
		return err
	}
	return errors.Join(os.WriteFile(file, html.Bytes(), 0o644), os.WriteFile(filepath.Join(resultsOf(file), "comparison.json"), asJSON, 0o644))
}
