package main

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/chaos/apps"
	"github.com/barnabas-mq/barnabas/integration/rig/audit"
	"github.com/barnabas-mq/barnabas/integration/rig/plan"
)

var timeZero = time.Unix(1000, 0)

func seconds(n int) time.Duration { return time.Duration(n) * time.Second }

func fault(kind, lane string, from, until int) injection {
	return injection{Kind: kind, Lanes: []string{lane}, From: seconds(from), Until: seconds(until)}
}

func lostBetween(from, until int) audit.Finding {
	since := timeZero.Add(seconds(from))
	return audit.Finding{At: since, Until: timeZero.Add(seconds(until)), Evidence: &audit.Evidence{Since: since}}
}

// reportedAt returns the loss of a record that the application reported as sent.
func reportedAt(second int) audit.Finding {
	return audit.Finding{At: timeZero.Add(seconds(second)), Evidence: &audit.Evidence{Reported: true}}
}

func TestFaultIsBlamedOnlyWithEvidence(t *testing.T) {
	// billing/1 lost records from 10 s to 14 s. The partition may have changed its owner.
	skipped := func(handover int) audit.Finding {
		f := lostBetween(10, 14)
		f.Evidence.Instances = []string{"billing/1"}
		if handover > 0 {
			f.Evidence.Handover = timeZero.Add(seconds(handover))
		}
		return f
	}
	missed := fault("fail-commit", "billing/1", 9, 12)
	missed.Missed = "it sent no commit"
	frozen := fault("freeze", "node 2", 9, 12)
	besidePoison := skipped(0)
	besidePoison.Evidence.BesideExtra = true
	for _, c := range []struct {
		fault       injection
		finding     audit.Finding
		disruptedAt int
		want        string
	}{
		{frozen, skipped(11), 10, " in a rebalance at 11 s"},
		{frozen, skipped(0), 10, ""},
		{frozen, reportedAt(10), 10, " after node 2 was frozen at 9 s"},
		{frozen, reportedAt(10), 8, ""},
		{frozen, reportedAt(10), 30, ""},
		{frozen, reportedAt(30), 10, ""},
		{fault("kill-app", "billing/1", 11, 12), skipped(13), 0, " after billing/1 was killed at 11 s"},
		{fault("kill-app", "billing/1", 12, 13), skipped(11), 0, " in a rebalance at 11 s"},
		{fault("kill-app", "billing/2", 11, 12), skipped(0), 0, ""},
		{fault("restart-app", "billing/2", 5, 6), skipped(11), 0, " after billing/2 was shut down at 5 s"},
		{fault("restart-app", "billing/2", 0, 0), skipped(11), 0, " in a rebalance at 11 s"},
		{fault("delay-app", "billing/2", 9, 12), skipped(11), 0, " in a rebalance at 11 s"},
		{fault("fail-commit", "billing/1", 9, 12), skipped(0), 0, " after billing/1 had its commits failing at 9 s"},
		{fault("fail-commit", "billing/1", 5, 9), skipped(0), 0, ""},
		{missed, skipped(0), 0, ""},
		{fault("poison", "billing/1", 2, 2), besidePoison, 0, " after billing/1 was sent poison records at 2 s"},
		{fault("poison", "billing/1", 20, 20), besidePoison, 0, ""},
		{fault("poison", "billing/1", 11, 11), skipped(0), 0, ""},
	} {
		r := report{Start: timeZero, Events: []injection{c.fault}, disruptions: map[string][]time.Time{"billing": {timeZero.Add(seconds(c.disruptedAt))}},
			Checks: []audit.Check{{ID: "billing/lost", Count: 1, Findings: []audit.Finding{c.finding}}}}
		r.placeLosses()
		if got := r.afterCause(r.Checks[0]); got != c.want {
			t.Errorf("%+v and %+v: got %q, want %q", c.fault, c.finding.Evidence, got, c.want)
		}
	}
	for want, f := range map[string]audit.Finding{"poison records at 9 s": besidePoison, "commits failing at 10 s": skipped(0)} {
		r := report{Start: timeZero, Events: []injection{fault("poison", "billing/1", 9, 9), fault("fail-commit", "billing/1", 10, 12),
			fault("poison", "other/1", 10, 10), fault("poison", "billing/1", 30, 30)}}
		if got := r.afterCause(audit.Check{ID: "billing/behind", Count: 1, Findings: []audit.Finding{f}}); !strings.HasSuffix(got, want) {
			t.Errorf("a stall%s, want %s", got, want)
		}
	}
	exit := audit.Check{ID: "billing/crashes", Count: 1, Findings: []audit.Finding{lostBetween(11, 11)}}
	for _, unrelated := range []injection{frozen, missed, fault("kill-app", "billing/1", 0, 0)} {
		if got := (report{Start: timeZero, Events: []injection{unrelated}}).afterCause(exit); got != "" {
			t.Errorf("an exit%s", got)
		}
	}
}

func TestReportShowsTheCommitsAndTheFaultsWithoutEffect(t *testing.T) {
	c := &chaos{completed: []string{"C1"}}
	missed := fault("fail-commit", "billing/1", 3, 4)
	missed.Missed = "it sent no commit"
	c.watcher = &watcher{begun: timeZero, events: []injection{missed}}
	c.appResult.Losses = slices.Repeat([]apps.Loss{{App: "billing", Topic: "t", Count: 1, Commit: &apps.Covering{Instance: "billing/1", Member: "<m>"}}}, 7)
	r := c.report()
	expectInPage(t, r, "billing/1 (member &lt;m&gt;) committed", "withstood 0 faults", "(not counted)")
	for _, want := range []string{"(member <m>)", "report.json lists 2 more ranges", "1 fault had no effect (fail-commit).",
		"Not counted: fail-commit on billing/1 at 3 s, because it sent no commit."} {
		if text := r.text("-"); !strings.Contains(text, want) {
			t.Errorf("%s\nlacks %q", text, want)
		}
	}
}

func TestLossIsPlacedAtTheFaultThatExplainsIt(t *testing.T) {
	events := []injection{
		fault("freeze", "node 1", 10, 20), fault("kill-app", "other/1", 21, 22),
		fault("restart-app", "billing/1", 23, 25),
		fault("kill", "node 2", 50, 55),
	}
	for name, c := range map[string]struct {
		id      string
		finding audit.Finding
		want    int
	}{
		"written in a freeze, lost in a restart": {"billing/lost", lostBetween(11, 26), 23},
		"dropped in the freeze":                  {"billing/lost", lostBetween(12, 14), 12},
		"in flight before the restart":           {"billing/lost", lostBetween(22, 26), 23},
		"acknowledged just before a kill":        {"billing/lost", reportedAt(49), 50},
		"long before any fault":                  {"billing/lost", lostBetween(35, 36), 35},
		"long after any fault":                   {"billing/lost", lostBetween(70, 71), 70},
		"lost by the cluster":                    {"C1", audit.Finding{At: timeZero.Add(seconds(11))}, 50},
		"no loss":                                {"billing/repeated", lostBetween(11, 26), 11},
	} {
		r := report{Start: timeZero, Events: events,
			Checks: []audit.Check{{ID: c.id, Count: 1, Findings: []audit.Finding{c.finding}}}}
		r.Samples = []sample{{At: seconds(100)}}
		r.disruptions = map[string][]time.Time{"billing": {timeZero.Add(seconds(50))}}
		r.placeLosses()
		if got := r.Since(r.Checks[0].Findings[0].At); got != seconds(c.want) || r.Marks()[0].X != r.x(got) {
			t.Errorf("%s: at %v, and drawn at %v", name, got, r.Marks()[0].X)
		}
	}
}

// reportOf returns the report of a run on a healthy cluster, in which billing/1 was killed.
func reportOf(checks ...audit.Check) report {
	c := &chaos{completed: []string{"C1"}}
	c.history.acks = 90
	c.watcher = &watcher{begun: timeZero, events: []injection{fault("kill-app", "billing/1", 3, 4)}}
	c.appResult = apps.Result{Checks: checks, Summaries: map[string]string{}}
	for _, check := range checks {
		c.Apps = append(c.Apps, plan.App{Name: appOf(check), Topic: plan.None, Instances: 1})
		c.appResult.Summaries[appOf(check)] = "lost 0 of 90 records"
	}
	return c.report()
}

func TestHeadlineNamesOnlyWhatDecidedTheVerdict(t *testing.T) {
	passed := func(name string) audit.Check { return audit.Check{ID: name + "/lost", Verdict: audit.Passed} }
	failed := func(id, outcome string, findings ...audit.Finding) audit.Check {
		return audit.Check{ID: id, Verdict: audit.Failed, Outcome: outcome, Findings: findings}
	}
	exited := func(name string) audit.Check { return failed(name+"/crashes", "exited", lostBetween(9, 9)) }
	unchecked := audit.Check{ID: "store/lost", Verdict: audit.Inconclusive, Outcome: "could not be checked for losses"}
	inKill, later := lostBetween(2, 5), lostBetween(50, 51)
	const cluster = "lost 0 of 90 records acknowledged with acks=all."
	for want, checks := range map[string][]audit.Check{
		"barnabas " + cluster:                                            nil,
		"shop lost 0 of 90 records; the cluster " + cluster:              {passed("shop")},
		"all 2 applications passed their checks; the cluster " + cluster: {passed("shop"), passed("store")},
		"store could not be checked for losses.":                         {passed("shop"), unchecked},
		"billing lost 1 after billing/1 was killed at 3 s.": {
			passed("shop"), unchecked, failed("billing/lost", "lost 1", inKill)},
		"billing lost 3, 2 of them after billing/1 was killed at 3 s.": {
			failed("billing/lost", "lost 3", inKill, inKill, later)},
		"billing exited after billing/1 was killed at 3 s.": {exited("billing")},
		"a exited; b exited; 2 more programs did not pass.": {exited("a"), exited("b"),
			exited("c"), exited("d")},
	} {
		r := reportOf(checks...)
		if r.Summary != want || r.Programs[0].Verdict != r.Verdict {
			t.Errorf("got %q, want %q; the first row is %+v", r.Summary, want, r.Programs[0])
		}
	}
}

func TestEveryFaultHasAPlainLabel(t *testing.T) {
	for name := range kinds {
		if hasLabel := labels[name] != ""; hasLabel == (name == waitKind) {
			t.Errorf("%s has the label %q", name, labels[name])
		}
	}
	late := fault("late", "node 1", 1, 9)
	late.others = []string{"node 2"}
	r := report{Events: []injection{late}, Lanes: []string{"node 1", "node 2"}}
	var html bytes.Buffer
	err := page.Execute(&html, r)
	text := html.String()
	if err != nil || !strings.Contains(text, ">power cut, late start<") || !strings.Contains(text, ">power cut<") {
		t.Errorf("%v\n%s", err, text)
	}
}

func TestPassNamesTheConsumersThatWereNeverKilled(t *testing.T) {
	r := report{Events: []injection{fault("kill-app", "billing/1", 3, 4), fault("restart-app", "store/1", 5, 6), fault("kill", "node 1", 7, 8)}}
	for want, programs := range map[string][]plan.App{
		"":                                     {{Name: "billing"}, {Name: "shop", Topic: plan.None}},
		" The run never killed store or mail.": {{Name: "billing"}, {Name: "store"}, {Name: "mail"}},
		" The run never killed 3 consumers.":   {{Name: "a"}, {Name: "b"}, {Name: "c"}},
	} {
		if got := r.neverKilled(programs); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestReportSaysWhatWasNotTried(t *testing.T) {
	c := &chaos{completed: []string{"C1"}}
	c.choices = []string{"kill", "kill", "kill-app", "freeze"}
	c.Apps = []plan.App{{Name: "billing", Instances: 1}}
	c.watcher = &watcher{begun: timeZero, events: []injection{fault("kill", "node 1", 3, 4)}}
	c.appResult = apps.Result{Checks: []audit.Check{{ID: "billing/lost", Verdict: audit.Passed}},
		Summaries: map[string]string{"billing": "lost 0"}}
	r := c.report()
	expectInPage(t, r, "<td>lost 0", "The run never killed billing.", "Not tried: freeze, kill-app.")
	text := r.text("-")
	if !strings.Contains(text, "billing lost 0. The run never killed billing.") || !strings.Contains(text, "Not tried: freeze, kill-app.") {
		t.Error(text)
	}
}

func expectInPage(t *testing.T, r report, wanted ...string) (text string) {
	t.Helper()
	var html bytes.Buffer
	err := page.Execute(&html, r)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range wanted {
		if !strings.Contains(html.String(), want) {
			t.Errorf("the page lacks %q:\n%s", want, &html)
		}
	}
	return html.String()
}

func TestPageFormatsNumbersAndKeys(t *testing.T) {
	repeated := audit.Check{ID: "billing/repeated", Verdict: audit.Noted, Findings: make([]audit.Finding, 3349)}
	repeated.Findings[0].What = "in the line \"<b> `x`\". `lines` selects <i>"
	r := reportOf(repeated)
	r.Samples = []sample{{}, {At: time.Second}}
	r.Samples[1].Unread = 12345
	r.Samples[1].Stall = 428700 * time.Microsecond
	text := expectInPage(t, r, ">3,349<", "maximum 12,345<", "maximum 429 ms<", "<code>cluster doctor</code>",
		"&#34;&lt;b&gt; `x`&#34;. <code>lines</code> selects &lt;i&gt;")
	if axes := strings.Count(text, `class="axis"`); axes != 1+len(r.Curves()) {
		t.Errorf("the timeline and the charts have %d axes", axes)
	}
}
