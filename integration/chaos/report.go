package main

import (
	"bytes"
	"cmp"
	_ "embed"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"html/template"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/integration/chaos/apps"
	"github.com/barnabas-mq/barnabas/integration/rig/audit"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// This file assembles the report of a finished run, and writes it as text, HTML, JSON and JUnit XML. Its input is the
// checks (checks.go), the watcher's timeline of faults and samples (watch.go), and the applications' results.
// headline.go words the summary, and causes.go relates losses to faults. The exported methods serve the template
// report.html.

// version is the commit. make sets it.
var version = "a build of this tree"

//go:embed report.html
var pageText string

var page = template.Must(template.New("report").Funcs(template.FuncMap{
	"seconds": func(d time.Duration) string { return fmt.Sprintf("%.1f", d.Seconds()) },
	"comma":   display.Thousands[int],
	"count":   display.Count,
	"prose":   prose,
}).Parse(pageText))

// report is the result of a run: the content of report.json, and the data of the HTML template.
type report struct {
	Verdict    audit.Verdict   `json:"verdict"`
	Failed     bool            `json:"failed"`
	Summary    string          `json:"summary"`  // the headline
	Programs   []program       `json:"programs"` // those that failed first
	Again      string          `json:"reproduce"`
	Build      string          `json:"build"`
	Start      time.Time       `json:"start"` // time 0 of the plan
	Statistics []string        `json:"statistics"`
	Skipped    []string        `json:"skipped"`           // the parts of the plan that did not run, and why
	Untried    []string        `json:"untried,omitempty"` // the faults that a random plan could have drawn, and of which none counts
	Events     []injection     `json:"faults"`
	Idle       []idlePeriod    `json:"idle,omitempty"`
	Checks     []audit.Check   `json:"checks"`
	Losses     []apps.Loss     `json:"losses,omitempty"`
	Measures   []audit.Measure `json:"measures,omitempty"`
	Kept       string          `json:"kept,omitempty"` // the folder with all logs and data, after a failure

	Results string   `json:"-"` // see chaos.results
	Lanes   []string `json:"-"` // the nodes and instances
	Samples []sample `json:"-"`
	Logs    string   `json:"-"` // the ends of the nodes' logs, after a failure
	System  string   `json:"-"` // the name of the system under test
	Caveats string   `json:"-"` // the end of Summary, which says what a passed run did not test

	causes      map[string][]cause     // by the ID of a check of losses, the largest first
	disruptions map[string][]time.Time // see apps.Result
}

// report describes a finished run.
func (c *chaos) report() report {
	r := report{Checks: c.checks(), Skipped: c.skipped, Results: c.results, Logs: c.t.epilogue, Start: time.Now(), Build: c.cluster.title()}
	r.System, r.Losses, r.disruptions = c.cluster.name(), c.appResult.Losses, c.appResult.Disruptions
	r.Failed = slices.ContainsFunc(r.Checks, hasFailed)
	for _, check := range r.Checks {
		r.Verdict = worst(r.Verdict, check.Verdict)
	}
	if w := c.watcher; w != nil {
		r.Start, r.Events, r.Samples = w.begun, w.events, w.samples
		r.Skipped = append(r.Skipped, w.skipped...)
	}
	for _, a := range c.Apps {
		r.noteIdle(a.Name, c.appResult.Idle[a.Name])
	}
	r.Untried = untried(c.choices, r.counted())
	r.placeLosses()
	for _, a := range c.Apps {
		r.Programs = append(r.Programs, r.application(a.Name, c.appResult.Summaries[a.Name]))
	}
	r.Programs = append(r.Programs, c.clusterResult(r))
	r.Summary = headline(r.Verdict, r.Programs, c.history.acks > 0)
	if r.Verdict == audit.Passed {
		r.Caveats = r.missedBrokerFaults(c.Apps) + r.missedAppFaults() + r.neverKilled(c.Apps)
		r.Summary += r.Caveats
	}
	slices.SortStableFunc(r.Programs, func(a, b program) int { return byUrgency(a.Verdict, b.Verdict) })
	for n := range c.Machines() {
		r.Lanes = append(r.Lanes, fmt.Sprint("node ", n+1))
	}
	for _, a := range c.Apps {
		for i := range a.Instances {
			r.Lanes = append(r.Lanes, fmt.Sprint(a.Name, "/", i+1))
		}
	}
	if v := c.verdict; v.Acked > 0 {
		v.Faults, v.Left = nil, ""
		r.Statistics = strings.Split(v.String(), "\n")[1:] // the summary replaces its first line
	}
	if slices.ContainsFunc(r.Samples, func(s sample) bool { return s.Stall > time.Second }) {
		r.Statistics = append(r.Statistics, r.longestWait())
	}
	if x := c.injector; x != nil && x.realDisks != nil {
		r.Statistics = append(r.Statistics, fmt.Sprintf("Power cuts on %s: %d. Write errors: %d.", x.fileSystem, x.realDisks.cuts, x.realDisks.writeErrors))
	}
	r.Statistics = append(r.Statistics, c.appResult.Readings...)
	if names := c.appResult.Unbuffered; names != nil {
		r.Statistics = append(r.Statistics,
			strings.Join(names, ", ")+" ran with unbuffered output (PYTHONUNBUFFERED=1, stdbuf -oL). Set `buffered: true` if that output is the product.")
	}
	r.Measures = slices.Concat(c.appResult.Measures, c.clientMeasures(r), c.measures)
	if r.Verdict != audit.Passed && c.cluster.Cluster != nil {
		r.Kept = c.cluster.Dir
	}
	return r
}

// longestWait relates the longest wait for an acknowledgement to the faults of that time.
func (r report) longestWait() string {
	worst := slices.MaxFunc(r.Samples, func(a, b sample) int { return cmp.Compare(a.Stall, b.Stall) })
	from := max(0, worst.At-worst.Stall)
	text := fmt.Sprintf("A producer waited longest from about %.0f s to %.0f s", from.Seconds(), worst.At.Seconds())
	joint := ", during"
	for _, e := range r.Events {
		if e.From < worst.At && e.Until > from {
			text += fmt.Sprintf("%s %q (%s)", joint, labels[e.Kind], strings.Join(e.Lanes, ", "))
			joint = ","
		}
	}
	return text + "."
}

// Since returns a time's position on the timeline.
func (r report) Since(at time.Time) time.Duration { return max(0, at.Sub(r.Start)) }

// Example returns the first finding of a check, or why it did not run.
func (r report) Example(c audit.Check) string {
	if c.Count == 0 {
		return c.Note
	}
	return fmt.Sprintf("at %.1f s: %s", r.Since(c.Findings[0].At).Seconds(), audit.Printable(c.Findings[0].What))
}

// maxLossesInText bounds the ranges of lost records that the terminal shows.
const maxLossesInText = 5

// LossSentences describes the first ranges of lost records, each with the commit that covered it.
func (r report) LossSentences(limit int) (sentences []string) {
	for _, loss := range r.Losses[:min(limit, len(r.Losses))] {
		sentences = append(sentences, loss.Describe(r.Start))
	}
	if more := len(r.Losses) - limit; more > 0 {
		sentences = append(sentences, "report.json lists "+display.Count(more, "more range")+" of lost records.")
	}
	return sentences
}

// Applicable returns the checks that ran, or had to.
func (r report) Applicable() []audit.Check {
	return slices.DeleteFunc(slices.Clone(r.Checks), func(c audit.Check) bool { return c.Verdict == audit.NotRun })
}

// Notable returns the checks that ran or had to, and did not simply pass.
func (r report) Notable() []audit.Check {
	return slices.DeleteFunc(r.Applicable(), func(c audit.Check) bool { return c.Verdict == audit.Passed })
}

// Passed returns the checks that found nothing.
func (r report) Passed() []audit.Check {
	return slices.DeleteFunc(r.Applicable(), func(c audit.Check) bool { return c.Verdict != audit.Passed })
}

// NotRun returns the other checks.
func (r report) NotRun() []audit.Check {
	return slices.DeleteFunc(slices.Clone(r.Checks), func(c audit.Check) bool { return c.Verdict != audit.NotRun })
}

// NotTried is the sentence that names Untried.
func (r report) NotTried() string {
	return "Not tried: " + strings.Join(r.Untried, ", ") + ". A longer TIME includes them."
}

// text is the verdict for the terminal.
func (r report) text(file string) string {
	var b strings.Builder
	verdict := strings.ToUpper(string(r.Verdict))
	fmt.Fprintf(&b, "\n%s: %s\n\n", verdict, r.Summary)
	headlineHasAll := r.Verdict == audit.Passed && len(r.Programs) <= 2
	if !headlineHasAll {
		for _, p := range r.Programs {
			fmt.Fprintf(&b, "%-12s %s %s\n", p.Verdict, p.Name, p.Summary)
		}
		b.WriteString("\n")
	}
	for _, c := range r.Applicable() {
		switch {
		case c.Count > 0:
			example := strings.ReplaceAll(r.Example(c), "\n", "\n         | ")
			fmt.Fprintf(&b, "%-8s %s %s: %s\n%9s%s\n", c.Verdict, c.ID, c.Name, display.Thousands(c.Count), "", example)
		case c.Note != "":
			fmt.Fprintf(&b, "%-8s %s %s\n%9s%s\n", c.Verdict, c.ID, c.Name, "", c.Note)
		default:
			fmt.Fprintf(&b, "%-8s %s %s\n", c.Verdict, c.ID, c.Name)
		}
	}
	if n := len(r.NotRun()); n > 0 {
		fmt.Fprintf(&b, "%-8s %d other checks; the report says what each needs\n", audit.NotRun, n)
	}
	if sentences := r.LossSentences(maxLossesInText); sentences != nil {
		fmt.Fprintf(&b, "\n%s\n", audit.Printable(strings.Join(sentences, "\n")))
	}
	fmt.Fprintf(&b, "\n%s\n", strings.Join(r.Statistics, "\n"))
	for _, what := range r.Skipped {
		fmt.Fprintln(&b, "Skipped:", what)
	}
	for _, sentence := range r.NotCounted() {
		fmt.Fprintln(&b, sentence)
	}
	if len(r.Untried) > 0 {
		fmt.Fprintln(&b, r.NotTried())
	}
	if r.Kept != "" {
		fmt.Fprintf(&b, "The logs and data of the nodes are kept in %s\n", r.Kept)
	}
	fmt.Fprintf(&b, "%s. Faults injected: %d. Report: %s. Plan, history and output: %s\nTo reproduce: %s", verdict, len(r.Events), file, r.Results, r.Again)
	return b.String()
}

// write saves the report in all formats. A failed run keeps a copy, because the next run overwrites these.
func (r report) write(file string) error {
	var html bytes.Buffer
	asJSON, jsonErr := json.MarshalIndent(r, "", " ")
	asXML, xmlErr := r.junit()
	if err := errors.Join(page.Execute(&html, r), jsonErr, xmlErr); err != nil {
		return err
	}
	err := errors.Join(os.WriteFile(file, html.Bytes(), 0o644),
		os.WriteFile(filepath.Join(r.Results, "report.json"), asJSON, 0o644),
		os.WriteFile(filepath.Join(r.Results, "junit.xml"), asXML, 0o644))
	if err != nil || r.Kept == "" {
		return err
	}
	return errors.Join(os.WriteFile(filepath.Join(r.Kept, filepath.Base(file)), html.Bytes(), 0o644),
		os.CopyFS(filepath.Join(r.Kept, "results"), os.DirFS(r.Results)))
}

// junit returns a test suite with a case for each check.
func (r report) junit() ([]byte, error) {
	type reason struct {
		Message string `xml:"message,attr"`
	}
	type testCase struct {
		Class   string  `xml:"classname,attr"`
		Name    string  `xml:"name,attr"`
		Failure *reason `xml:"failure"`
		Error   *reason `xml:"error"`
		Skipped *reason `xml:"skipped"`
		Output  string  `xml:"system-out,omitempty"`
	}
	suite := struct {
		XMLName  xml.Name   `xml:"testsuite"`
		Name     string     `xml:"name,attr"`
		Tests    int        `xml:"tests,attr"`
		Failures int        `xml:"failures,attr"`
		Errors   int        `xml:"errors,attr"`
		Skipped  int        `xml:"skipped,attr"`
		Seconds  float64    `xml:"time,attr"`
		Cases    []testCase `xml:"testcase"`
	}{Name: "chaos", Tests: len(r.Checks), Seconds: r.Length().Round(time.Millisecond).Seconds()}
	for _, c := range r.Checks {
		tc, found := testCase{Class: "chaos", Name: c.ID + " " + c.Name}, fmt.Sprintf("%d found, the first %s", c.Count, r.Example(c))
		switch c.Verdict {
		case audit.Failed:
			tc.Failure = &reason{found}
			suite.Failures++
		case audit.Inconclusive:
			tc.Error = &reason{c.Note}
			suite.Errors++
		case audit.NotRun:
			tc.Skipped = &reason{c.Note}
			suite.Skipped++
		case audit.Noted:
			tc.Output = found
		}
		suite.Cases = append(suite.Cases, tc)
	}
	text, err := xml.MarshalIndent(suite, "", " ")
	return append([]byte(xml.Header), text...), err
}
