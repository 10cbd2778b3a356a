package main

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/audit"
	"github.com/barnabas-mq/barnabas/integration/rig/plan"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// The report relates findings to faults by their times. This affects no verdict.

const (
	// inFlightTime is how long before a fault a program may have taken on the records that the fault loses.
	inFlightTime = 10 * time.Second
	// aftermath is how long after its end a fault is still taken for the cause of a loss.
	aftermath = 5 * time.Second
)

// noCause takes the place of an event's index when no event explains a loss.
const noCause = -1

func isLoss(c audit.Check) bool { return c.ID == "C1" || strings.HasSuffix(c.ID, "/lost") }

// affects reports whether an event is a fault of a node or of the application.
func (e event) affects(app string) bool {
	return kinds[e.Kind].Scope != plan.Application || strings.HasPrefix(e.Lanes[0], app+"/")
}

// losesData reports whether a broker may lose acknowledged records through the event.
func (e event) losesData() bool {
	k := kinds[e.Kind]
	endsNode := k.Uses == plan.Process && k.Scope != plan.Application && e.Kind != "freeze"
	return endsNode || k.Destructive || k.realDisk
}

// causeOfLoss returns the index of the fault that explains a loss of an application, or of the cluster if app
// is "". A fault in the period of the loss comes first, and among those one that ends the application.
func (r report) causeOfLoss(app string, f audit.Finding) int {
	from, until := f.At.Sub(r.Start), cmp.Or(f.Until, f.At).Sub(r.Start)
	if app == "" { // the finding has the time of the acknowledgement
		return slices.IndexFunc(r.Events, func(e event) bool { return e.losesData() && e.Until >= from })
	}
	rank := func(e event) int {
		switch k := kinds[e.Kind]; {
		case k.restartsApp:
			return 0
		case k.Scope == plan.Application:
			return 1
		}
		return 2
	}
	distance := func(e event) time.Duration { return max(0, e.From-until, from-e.Until) }
	isLikelier := func(e, than event) bool {
		return cmp.Or(cmp.Compare(distance(e), distance(than)), rank(e)-rank(than)) < 0
	}
	best := noCause
	for i, e := range r.Events {
		if !e.affects(app) || e.From > until+inFlightTime || e.Until < from-aftermath {
			continue
		}
		if best == noCause || isLikelier(e, r.Events[best]) {
			best = i
		}
	}
	return best
}

// placeLosses changes the time of each loss so that it lies within the fault that explains it, and fills
// r.causes.
func (r *report) placeLosses() {
	r.causes = map[string][]cause{}
	for i, c := range r.Checks {
		if !isLoss(c) {
			continue
		}
		placed := slices.Clone(c.Findings)
		byEvent := map[int]*cause{}
		for j, f := range placed {
			index := r.causeOfLoss(appOf(c), f)
			if index != noCause {
				e := r.Events[index]
				placed[j].At = r.Start.Add(min(max(f.At.Sub(r.Start), e.From), e.Until))
			}
			if byEvent[index] == nil {
				byEvent[index] = &cause{event: index, first: placed[j]}
			}
			byEvent[index].count++
		}
		slices.SortStableFunc(placed, func(a, b audit.Finding) int { return a.At.Compare(b.At) })
		r.Checks[i].Findings = placed
		for _, found := range byEvent {
			r.causes[c.ID] = append(r.causes[c.ID], *found)
		}
		slices.SortFunc(r.causes[c.ID], func(a, b cause) int { return cmp.Or(b.count-a.count, a.event-b.event) })
	}
}

// cause holds the losses of one check that one event explains.
type cause struct {
	event int // an index of report.Events, or noCause
	count int
	first audit.Finding
}

// afterCause continues the outcome of a check with the fault that most of its losses followed. For a stall or
// an exit, that is the last fault before it.
func (r report) afterCause(c audit.Check) string {
	if causes := r.causes[c.ID]; causes != nil && causes[0].event != noCause {
		after := " after " + r.Events[causes[0].event].clause()
		if len(causes) > 1 {
			return fmt.Sprintf(", %s of them%s", display.Thousands(causes[0].count), after)
		}
		return after
	}
	isStall := strings.HasSuffix(c.ID, "/behind")
	if c.Count == 0 || !(isStall || strings.HasSuffix(c.ID, "/crashes")) {
		return ""
	}
	at := c.Findings[0].At.Sub(r.Start)
	if isStall { // its time is that of the last sign of progress
		at += time.Second
	}
	for _, e := range slices.Backward(r.Events) {
		if e.affects(appOf(c)) && e.From <= at {
			return " after " + e.clause()
		}
	}
	return ""
}

var parenthesis = regexp.MustCompile(` \(.*\)`)

// clause describes an event as in "node 2 was killed at 12 s".
func (e event) clause() string {
	k := kinds[e.Kind]
	who := strings.Join(e.Lanes, " and ")
	if k.Scope == plan.AllNodes {
		who = "all nodes"
	}
	verb := "was"
	if len(e.Lanes) > 1 {
		verb = "were"
	}
	what, isCondition := strings.CutPrefix(parenthesis.ReplaceAllString(k.What, ""), "with ")
	if isCondition {
		verb = "had"
	}
	return fmt.Sprintf("%s %s %s at %.0f s", who, verb, what, e.From.Seconds())
}
