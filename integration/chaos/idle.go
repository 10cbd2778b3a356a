package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/integration/chaos/apps"
	"github.com/barnabas-mq/barnabas/integration/rig/plan"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// A broker fault that begins while an application is idle does not test that application, so the report does not
// count it. Nor does it count a fault of an application that found nothing to affect. This affects no verdict.
//
// This file marks those faults among the report's Events, each an injection (watch.go), and words what they left
// untested.

// idlePeriod is a time in which an application had work to do, and did none.
type idlePeriod struct {
	App   string        `json:"app"`
	From  time.Duration `json:"fromNanos"` // since the start
	Until time.Duration `json:"untilNanos"`
}

func isBrokerFault(kind string) bool { return kinds[kind].Scope != plan.Application }

// noteIdle adds the idle periods of an application, and marks the broker faults that began in them.
func (r *report) noteIdle(app string, periods []apps.Idle) {
	for _, p := range periods {
		if p.Until.After(r.Start) {
			r.Idle = append(r.Idle, idlePeriod{app, r.Since(p.From), r.Since(p.Until)})
		}
		for i, e := range r.Events {
			if isBrokerFault(e.Kind) && p.Covers(r.Start.Add(e.From)) {
				r.Events[i].IdleApps = append(e.IdleApps, app)
			}
		}
	}
}

// Counts reports whether the fault tested the applications.
func (e injection) Counts() bool { return e.IdleApps == nil && e.Missed == "" }

// counted returns the faults that count.
func (r report) counted() []injection {
	return slices.DeleteFunc(slices.Clone(r.Events), func(e injection) bool { return !e.Counts() })
}

// NotCounted returns a sentence for each of the other faults.
func (r report) NotCounted() (sentences []string) {
	for _, e := range r.Events {
		if e.IdleApps != nil {
			sentences = append(sentences, fmt.Sprintf("Not counted: %s, while %s.", e.clause(), wereIdle(e.IdleApps)))
		}
		if e.Missed != "" {
			sentences = append(sentences, fmt.Sprintf("Not counted: %s on %s at %.0f s, because %s.",
				e.Kind, strings.Join(e.Lanes, " and "), e.From.Seconds(), e.Missed))
		}
	}
	return sentences
}

// missedAppFaults returns the sentence that follows the headline if faults of the applications affected nothing.
func (r report) missedAppFaults() string {
	var missed []string
	for _, e := range r.Events {
		if e.Missed != "" {
			missed = append(missed, e.Kind)
		}
	}
	if missed == nil {
		return ""
	}
	return fmt.Sprintf(" %s had no effect (%s).", display.Count(len(missed), "fault"), strings.Join(slices.Compact(slices.Sorted(slices.Values(missed))), ", "))
}

func wereIdle(names []string) string {
	switch {
	case len(names) == 1:
		return names[0] + " was idle"
	case len(names) > maxClauses:
		return display.Count(len(names), "application") + " were idle"
	}
	return strings.Join(names, " and ") + " were idle"
}

// missedBrokerFaults returns the sentence that follows the headline if broker faults were meant to test the
// applications, and some or all of them did not.
func (r report) missedBrokerFaults(all []plan.App) string {
	injected, missed := 0, 0
	var idle []string
	for _, e := range r.Events {
		if isBrokerFault(e.Kind) {
			injected++
		}
		if e.IdleApps != nil {
			missed++
			idle = append(idle, e.IdleApps...)
		}
	}
	switch noneFitted := injected == 0 && slices.ContainsFunc(r.Untried, isBrokerFault); {
	case noneFitted && len(all) > 0:
		return " The run injected no broker fault."
	case missed == 0:
		return ""
	}
	slices.Sort(idle)
	which := "Every broker fault"
	if missed < injected {
		which = fmt.Sprintf("%d of %d broker faults", missed, injected)
	}
	return fmt.Sprintf(" %s began while %s.", which, wereIdle(slices.Compact(idle)))
}
