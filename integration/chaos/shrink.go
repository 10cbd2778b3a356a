package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/audit"
	"github.com/barnabas-mq/barnabas/integration/rig/plan"
	"github.com/barnabas-mq/barnabas/internal/base/textfile"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

const (
	defaultShrinkTime = 15 * time.Minute
	// shrinkRuns is how often the whole plan may pass before its failure counts as unrepeatable, and how often the
	// smallest plan runs.
	shrinkRuns = 3
)

// trial is the result of one run with some of a plan's events.
type trial struct {
	valid  bool     // the events form a plan, and its run was not interrupted
	failed []string // the IDs of the failed checks
	report string
}

// shrinker finds a small subset of a plan's events with which the same check fails.
type shrinker struct {
	run func(context.Context, []plan.Event) trial

	check    string // the one that failed first; empty until a run has failed
	events   []plan.Event
	report   string // of the last failed run with these events
	failures int    // of the runs with these events
	runs     int
	complete bool // the search has tried to leave out each of these events
}

// shrink searches until search ends, and then measures the failure rate of the result until ctx ends.
func (s *shrinker) shrink(ctx, search context.Context) {
	for s.failures == 0 && s.runs < shrinkRuns && ctx.Err() == nil {
		s.rerun(ctx)
	}
	if s.failures == 0 {
		return
	}
	attempts := s.runs // a failure that needed several runs gets as many with fewer events
	for size := (len(s.events) + 1) / 2; size > 0; size /= 2 {
		for i := 0; i < len(s.events) && search.Err() == nil; {
			rest := slices.Concat(s.events[:i], s.events[min(i+size, len(s.events)):])
			adopted := s.adopt(search, rest, attempts)
			if !adopted {
				i += size
			}
		}
	}
	s.complete = search.Err() == nil
	for s.runs < shrinkRuns && ctx.Err() == nil {
		s.rerun(ctx)
	}
}

// rerun runs the smallest plan so far once more.
func (s *shrinker) rerun(ctx context.Context) {
	t := s.run(ctx, s.events)
	if !t.valid {
		return
	}
	s.runs++
	if s.check == "" && len(t.failed) > 0 {
		s.check = t.failed[0]
	}
	if slices.Contains(t.failed, s.check) {
		s.failures++
		s.report = t.report
	}
}

// adopt makes the events the smallest plan so far, if one of their runs fails.
func (s *shrinker) adopt(ctx context.Context, events []plan.Event, attempts int) bool {
	for runs := 1; runs <= attempts; runs++ {
		t := s.run(ctx, events)
		if !t.valid {
			return false
		}
		if slices.Contains(t.failed, s.check) {
			s.events, s.report, s.failures, s.runs = events, t.report, 1, runs
			return true
		}
	}
	return false
}

// outcome is the sentence that ends a search among some number of events.
func (s *shrinker) outcome(original int) string {
	switch {
	case s.runs == 0:
		return "No run was completed. Raise TIME."
	case s.failures == 0:
		return fmt.Sprintf("The failure did not repeat in %s of the whole plan. It may depend on timing: add `repeat: 5` to the plan.",
			display.Count(s.runs, "run"))
	}
	text := fmt.Sprintf("With %d of the %s, %s failed in %d of %s.",
		len(s.events), display.Count(original, "event"), s.check, s.failures, display.Count(s.runs, "run"))
	if !s.complete {
		text += " The search was cut short, so a smaller plan may fail too."
	}
	return text
}

// playShrink reruns the plan of the -shrink flag with fewer events, and saves the smallest that still fails. It
// passes if it has saved one.
func playShrink(ctx context.Context) audit.Verdict {
	text, err := textfile.Read(*toShrink)
	if err != nil {
		usageError("SHRINK needs the file of a plan, such as chaos-results/plan.yaml: %v", err)
	}
	whole, err := selected.parse(text, filepath.Dir(*toShrink), flagOverrides())
	if err == nil {
		_, err = selected.refit(whole)
	}
	if err != nil {
		usageError("%s:\n%v", *toShrink, err)
	}
	limit := defaultShrinkTime
	if isSet("time") {
		limit = *total
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	search, endSearch := context.WithTimeout(ctx, limit*3/4)
	defer endSearch()
	dir := resultsOf(strings.TrimSuffix(*pageFile, ".html") + "-shrink")
	removeResults(dir)
	fmt.Printf("shrinking a plan of %s for up to %v\n", display.Count(len(whole.Events), "event"), limit)
	s := &shrinker{events: whole.Events, run: trialsOf(whole, dir)}
	s.shrink(ctx, search)
	outcome := s.outcome(len(whole.Events))
	if s.failures == 0 {
		fmt.Printf("\nINCONCLUSIVE: %s No plan was saved.\n", outcome)
		return audit.Inconclusive
	}
	smallest, file := whole, filepath.Join(dir, "smallest.yaml")
	smallest.Events = s.events
	saved, err := smallest.YAML()
	if err == nil {
		err = os.WriteFile(file, append([]byte("# "+outcome+"\n"), saved...), 0o644)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "chaos: cannot save the smallest plan:", err)
		return audit.Failed
	}
	fmt.Printf("\n%s\n", outcome)
	for _, e := range s.events {
		fmt.Printf("    %v\n", e)
	}
	fmt.Printf("Report: %s\nTo reproduce: %s\n", s.report, onSavedPlan("SCENARIO", file))
	return audit.Passed
}

// trialsOf returns a function that runs a plan with other events, and keeps the results in dir.
func trialsOf(p plan.Plan, dir string) func(context.Context, []plan.Event) trial {
	runs := 0
	return func(ctx context.Context, events []plan.Event) trial {
		p.Events = events
		j, err := selected.refit(p)
		if err != nil || ctx.Err() != nil { // an event may need one that was left out
			return trial{}
		}
		runs++
		t := trial{report: filepath.Join(dir, fmt.Sprint("run-", runs, ".html"))}
		again := onSavedPlan("SCENARIO", filepath.Join(resultsOf(t.report), "plan.yaml"))
		r := playOn(ctx, selected, j, again, t.report, io.Discard)
		fmt.Printf("run %d, with %s: %s: %s\n", runs, display.Count(len(events), "event"), r.Verdict, r.Summary)
		for _, c := range r.Checks {
			if hasFailed(c) {
				t.failed = append(t.failed, c.ID)
			}
		}
		t.valid = ctx.Err() == nil // otherwise it may have left out faults
		return t
	}
}

// refit validates a plan that has been changed, and fits it to the backend.
func (b backend) refit(p plan.Plan) (*job, error) {
	text, err := p.YAML()
	if err == nil {
		p, err = b.parse(string(text), ".", flagOverrides())
	}
	if err != nil {
		return nil, err
	}
	return b.fit(p)
}
