package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/chaos/apps"
	"github.com/barnabas-mq/barnabas/integration/rig/audit"
	"github.com/barnabas-mq/barnabas/integration/rig/plan"
)

// idleRun returns the report of a passed run in which billing was killed at 6 s, and was idle from then until 62 s.
func idleRun(choices []string, events ...injection) report {
	c := &chaos{completed: []string{"C1"}}
	c.choices = choices
	c.Apps = []plan.App{{Name: "billing", Instances: 1}}
	c.watcher = &watcher{begun: timeZero, events: append(events, fault(killApp, "billing/1", 6, 7)), samples: []sample{{At: seconds(100)}}}
	inBaseline := apps.Idle{From: timeZero.Add(seconds(-9)), Evident: timeZero.Add(seconds(-6)), Until: timeZero.Add(seconds(-1))}
	afterKill := apps.Idle{From: timeZero.Add(seconds(5)), Evident: timeZero.Add(seconds(6)), Until: timeZero.Add(seconds(62))}
	c.appResult = apps.Result{Checks: []audit.Check{{ID: "billing/lost", Verdict: audit.Passed}},
		Summaries: map[string]string{"billing": "lost 0"}, Idle: map[string][]apps.Idle{"billing": {inBaseline, afterKill}}}
	return c.report()
}

func TestBrokerFaultCountsOnlyIfTheApplicationWasWorking(t *testing.T) {
	before, during, after := fault("kill", "node 1", 5, 9), fault("freeze", "node 2", 20, 25), fault("restart", "node 3", 62, 64)
	for name, c := range map[string]struct {
		choices []string
		events  []injection
		caveat  string
		untried []string
	}{
		"working":       {[]string{"kill", "restart"}, []injection{before, after}, "", nil},
		"idle":          {[]string{"freeze"}, []injection{during}, " Every broker fault began while billing was idle.", []string{"freeze"}},
		"both":          {nil, []injection{before, during}, " 1 of 2 broker faults began while billing was idle.", nil},
		"none fitted":   {[]string{"kill"}, nil, " The run injected no broker fault.", []string{"kill"}},
		"one fitted":    {[]string{"kill", "cut"}, []injection{before}, "", []string{"cut"}},
		"none intended": {[]string{killApp, "freeze-app"}, nil, "", []string{"freeze-app"}},
	} {
		r := idleRun(c.choices, c.events...)
		if r.Verdict != audit.Passed || r.Summary != "billing lost 0."+c.caveat || !slices.Equal(r.Untried, c.untried) {
			t.Errorf("%s: %s: %s Not tried: %v", name, r.Verdict, r.Summary, r.Untried)
		}
	}
}

func TestPassWithoutApplicationsHasNoCaveat(t *testing.T) {
	r := report{Untried: []string{"kill"}}
	caveat := r.missedBrokerFaults(nil)
	if caveat != "" {
		t.Error(caveat)
	}
}

func TestTimelineShowsWhenTheApplicationWasIdle(t *testing.T) {
	r := idleRun(nil, fault("freeze", "node 2", 20, 25))
	const notCounted = "Not counted: node 2 was frozen at 20 s, while billing was idle."
	expectInPage(t, r, notCounted, `class="idle" x="50" width="570"`, ">idle for 57 s<", "billing and barnabas withstood 1 fault</h1>")
	if len(r.Idle) != 1 || !strings.Contains(r.text("-"), notCounted) {
		t.Error(r.Idle, r.text("-"))
	}
}
