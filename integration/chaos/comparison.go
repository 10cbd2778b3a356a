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

	"github.com/barnabas-mq/barnabas/integration/internal/audit"
)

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
	System   string          `json:"system"`
	Verdict  audit.Verdict   `json:"verdict"`
	Summary  string          `json:"summary"`
	Report   string          `json:"report"`   // the path of its page, relative to that of the comparison
	Measures []audit.Measure `json:"measures"` // nil unless it got the plan's faults
}

func (r systemRun) measure(name string) (audit.Measure, bool) {
	i := slices.IndexFunc(r.Measures, func(m audit.Measure) bool { return m.Name == name })
	if i < 0 {
		return audit.Measure{}, false
	}
	return r.Measures[i], true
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
	add := func(b backend, suffix string) systemRun {
		r := run(b)
		r.System += suffix
		c.Runs = append(c.Runs, r)
		if b == own {
			c.Verdict = worst(c.Verdict, r.Verdict)
		}
		return r
	}
	first := add(own, "")
	clauses := []string{fmt.Sprintf("the verdict of %s is %q", first.System, first.Verdict)}
	for _, b := range others {
		other := add(b, "")
		if b.kafka {
			continue
		}
		worse, complete := first.worseThan(other)
		if worse != nil {
			second := add(own, ", again")
			if second.Verdict != first.Verdict {
				clauses = append(clauses, fmt.Sprintf("that of its second run is %q", second.Verdict))
			}
			again, completeAgain := second.worseThan(add(b, ", again"))
			worse = slices.DeleteFunc(worse, func(name string) bool { return !slices.Contains(again, name) })
			complete = complete && completeAgain
		}
		switch {
		case len(worse) > 0:
			c.Verdict = audit.Failed
			c.Worse = append(c.Worse, worse...)
			clauses = append(clauses, fmt.Sprintf("it is clearly worse than %s in two runs (%s)", other.System, strings.Join(worse, ", ")))
		case !complete:
			c.Verdict = worst(c.Verdict, audit.Inconclusive)
			clauses = append(clauses, "it could not be compared with "+other.System+", for the reasons in their reports")
		default:
			clauses = append(clauses, "it is not clearly worse than "+other.System)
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
		fmt.Printf("\n-- %s\n", b.title())
		r := playOn(ctx, b, j, again, filepath.Join(results, name))
		run := systemRun{System: r.Build, Verdict: r.Verdict, Summary: r.Summary, Report: filepath.Join(filepath.Base(results), name)}
		if gotAllFaults := len(r.Skipped) == len(j.skipped) && len(r.Events) >= len(j.Events); gotAllFaults {
			run.Measures = r.Measures
		}
		return run
	})
	c.Again, c.Skipped = again, j.skipped
	fmt.Printf("\n%s\n%s: %s\nReport: %s\nTo reproduce: %s\n", c.table(), strings.ToUpper(string(c.Verdict)), c.Summary, file, again)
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
		heading.Cells = append(heading.Cells, run.System)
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
