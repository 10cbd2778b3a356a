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

// The report relates a finding to a fault only if that fault reached the application, and met the instance or moved
// the partition in question. This affects no verdict.
//
// An injection is the record of one fault, and its Lanes name the nodes or instances that it hit, such as "billing/2".
// The evidence of a loss says whether the application itself reported on the record (Reported), when the partition
// changed its owner (Handover), and whether the loss adjoins a duplicate or poison record (BesideExtra). C1 is the
// cluster's check of lost records, and "NAME/lost" an application's.

const (
	// inFlightTime is how long before a fault a program may have taken on the records that the fault loses.
	inFlightTime = 10 * time.Second
	// aftermath is how long after its end a fault is still taken for the cause of a loss.
	aftermath = 5 * time.Second
	// rejoinTime is how long after the end of a fault a group may still rebalance because of it.
	rejoinTime = 10 * time.Second
)

// noCause takes the place of an event's index when no event explains a loss.
const noCause = -1

func isLoss(c audit.Check) bool { return c.ID == "C1" || strings.HasSuffix(c.ID, "/lost") }

// affects reports whether an event is a fault of a node or of the application.
func (e injection) affects(app string) bool {
	return isBrokerFault(e.Kind) || slices.ContainsFunc(e.Lanes, func(lane string) bool { return strings.HasPrefix(lane, app+"/") })
}

// losesData reports whether a broker may lose acknowledged records through the event.
func (e injection) losesData() bool {
	k := kinds[e.Kind]
	endsNode := k.Uses == plan.Process && k.Scope != plan.Application && e.Kind != "freeze"
	return endsNode || k.Destructive || k.realDisk
}

// disrupted reports whether an application's connections show that it noticed a fault of a broker.
func (r report) disrupted(app string, e injection) bool {
	return slices.ContainsFunc(r.disruptions[app], func(at time.Time) bool {
		return at.Sub(r.Start) >= e.From && at.Sub(r.Start) <= e.Until+aftermath
	})
}

// reached reports whether a fault demonstrably affected an application.
func (r report) reached(app string, e injection) bool {
	if isBrokerFault(e.Kind) {
		return r.disrupted(app, e)
	}
	return e.Missed == "" && e.affects(app)
}

// explains reports whether the evidence for an application's loss points to a fault that reached it.
func (r report) explains(e injection, f audit.Finding) bool {
	evidence := f.Evidence
	from, until := f.At.Sub(r.Start), cmp.Or(f.Until, f.At).Sub(r.Start)
	hadRecord := func(lane string) bool { return slices.Contains(evidence.Instances, lane) }
	hitHolder := len(evidence.Instances) == 0 || slices.ContainsFunc(e.Lanes, hadRecord)
	if evidence.Reported {
		isNear := e.From <= until+inFlightTime && e.Until >= from-aftermath
		concernsIt := isBrokerFault(e.Kind) || hitHolder
		return isNear && concernsIt
	}
	if isBrokerFault(e.Kind) { // the cluster has kept the record, and the application reported no trouble with it
		return false
	}
	if kinds[e.Kind].Input { // a consumer may reach its records much later
		return evidence.BesideExtra && e.From <= until
	}
	if !evidence.Handover.IsZero() {
		until = evidence.Handover.Sub(r.Start)
		movedPartition := kinds[e.Kind].movesApp && e.From <= until && until <= e.Until+rejoinTime
		if movedPartition {
			return true
		}
	}
	return hitHolder && e.From <= until && e.Until >= evidence.Since.Sub(r.Start)
}

// causeOfLoss returns the index of the fault that explains a loss of an application, or of the cluster if app
// is "". A fault in the period of the loss comes first, and among those one that ends the application.
func (r report) causeOfLoss(app string, f audit.Finding) int {
	from, until := f.At.Sub(r.Start), cmp.Or(f.Until, f.At).Sub(r.Start)
	if app == "" { // the finding has the time of the acknowledgement
		return slices.IndexFunc(r.Events, func(e injection) bool { return e.losesData() && e.Until >= from })
	}
	if f.Evidence == nil {
		return noCause
	}
	rank := func(e injection) int {
		switch k := kinds[e.Kind]; {
		case k.restartsApp:
			return 0
		case k.Scope == plan.Application:
			return 1
		}
		return 2
	}
	distance := func(e injection) time.Duration { return max(0, e.From-until, from-e.Until) }
	isLikelier := func(e, than injection) bool {
		return cmp.Or(cmp.Compare(distance(e), distance(than)), rank(e)-rank(than)) < 0
	}
	best := noCause
	for i, e := range r.Events {
		if !r.explains(e, f) || !r.reached(app, e) {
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

// afterCause continues the outcome of a check with the fault that most of its losses followed, or else with
// the rebalance. For a stall, an exit or a zombie, it names the last fault that had reached the application shortly
// before, unless the stall began at a poison record.
func (r report) afterCause(c audit.Check) string {
	if causes := r.causes[c.ID]; causes != nil && causes[0].event != noCause {
		after := " after " + r.Events[causes[0].event].clause()
		if len(causes) > 1 {
			return fmt.Sprintf(", %s of them%s", display.Thousands(causes[0].count), after)
		}
		return after
	}
	if causes := r.causes[c.ID]; causes != nil {
		evidence := causes[0].first.Evidence
		if evidence == nil || evidence.Handover.IsZero() {
			return ""
		}
		return fmt.Sprintf(" in a rebalance at %.0f s", r.Since(evidence.Handover).Seconds())
	}
	_, name, _ := strings.Cut(c.ID, "/")
	if c.Count == 0 || !slices.Contains([]string{"behind", "crashes", "zombies"}, name) {
		return ""
	}
	at := c.Findings[0].At.Sub(r.Start)
	if name == "behind" { // its time is that of the last sign of progress
		at += time.Second
	}
	stuckAtExtra := slices.ContainsFunc(c.Findings, func(f audit.Finding) bool { return f.Evidence != nil && f.Evidence.BesideExtra })
	for _, e := range slices.Backward(r.Events) {
		if stuckAtExtra && kinds[e.Kind].Input && e.From <= at && e.affects(appOf(c)) {
			return " after " + e.clause()
		}
	}
	for _, e := range slices.Backward(r.Events) {
		if e.From <= at && at <= e.Until+rejoinTime && r.reached(appOf(c), e) {
			return " after " + e.clause()
		}
	}
	return ""
}

var parenthesis = regexp.MustCompile(` \(.*\)`)

// clause describes an event as in "node 2 was killed at 12 s".
func (e injection) clause() string {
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
