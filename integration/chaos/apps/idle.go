package apps

import (
	"slices"
	"time"
)

// This file finds the periods in which an application had work and did none, for the report's timeline. It reads them
// from the application's account, which matches the records of its topic with their mentions in its output, or else
// from its group's commits. The baseline, the start of the run without faults, shows how long a normal silence is.

// drainTime is how long after a signal the last output of a process may still arrive.
const drainTime = time.Second

// Idle is a period in which no instance of an application showed any work, although it had some to do.
type Idle struct {
	From, Until time.Time
	// Evident is when the silence ceased to be an ordinary gap between two records or commits. A fault that
	// began earlier may have caused it.
	Evident time.Time
}

// Covers reports whether the application was evidently idle at a time.
func (p Idle) Covers(at time.Time) bool { return !at.Before(p.Evident) && at.Before(p.Until) }

// workHistory is what the run has seen of an application's work.
type workHistory struct {
	signs         []time.Time   // of its mentions or commits, in ascending order
	usualGap      time.Duration // between two signs; 0 if only the baseline shows it
	producer      bool          // it always has work to do
	waits         []wait        // of a consumer's records
	interruptions []time.Time
	readyAt       time.Time // the end of the baseline
	stoppedAt     time.Time
}

// wait is the period from the send of a record to its processing.
type wait struct{ sent, done time.Time }

// workHistoryOf uses an application's output if that has times, and otherwise its commits.
func (r *Run) workHistoryOf(a *app, sum account) workHistory {
	h := workHistory{producer: a.target != nil, interruptions: a.interruptions(), readyAt: r.readyAt, stoppedAt: a.stoppedAt}
	doneAt := func(in topicRecord) time.Time { return sum.done[in.Place].at }
	if outputHasTimes := a.Results == "" && a.whyUnchecked == ""; outputHasTimes {
		var reports []commit
		for _, out := range sum.mentions {
			reports = append(reports, commit{at: out.at})
			h.signs = append(h.signs, out.at)
		}
		h.usualGap = medianInterval(reports)
	} else if a.feed != nil {
		g := r.groupOf(a)
		doneAt = g.committedAt
		for _, commits := range g.commits {
			h.usualGap = max(h.usualGap, medianInterval(commits))
			for _, c := range commits {
				h.signs = append(h.signs, c.at)
			}
		}
	}
	slices.SortFunc(h.signs, time.Time.Compare)
	for _, in := range sum.records {
		h.waits = append(h.waits, wait{in.sent, doneAt(in)})
	}
	for _, in := range sum.behind {
		h.waits = append(h.waits, wait{in.sent, a.stoppedAt})
	}
	return h
}

// idlePeriods returns the silences that were much longer than those of an application at work.
func (h workHistory) idlePeriods() (periods []Idle) {
	usual := h.usualGap
	silences := h.silences()
	for _, s := range silences {
		if s.Until.Before(h.readyAt) {
			usual = max(usual, s.Until.Sub(s.From))
		}
	}
	tolerated := max(minPause, pauseFactor*usual)
	for _, s := range silences {
		if s.Until.Sub(s.From) <= tolerated {
			continue
		}
		s.Evident = s.From.Add(tolerated)
		// After a kill, a stop or a freeze, the silence is evident at once.
		for _, at := range h.interruptions {
			if at.After(s.From.Add(-drainTime)) && at.Before(s.Evident) {
				s.Evident = at
			}
		}
		periods = append(periods, s)
	}
	return periods
}

// silences returns the gaps between the signs of work, each from the time at which there was work to do. It leaves
// out those that are too short to raise the tolerance.
func (h workHistory) silences() (found []Idle) {
	for i, last := range h.signs {
		next := h.stoppedAt
		if i+1 < len(h.signs) {
			next = h.signs[i+1]
		}
		if pauseFactor*next.Sub(last) > minPause {
			found = append(found, Idle{From: h.dueBetween(last, next), Until: next})
		}
	}
	return found
}

// dueBetween returns when the application first had work to do between two signs, or next if it had none.
func (h workHistory) dueBetween(last, next time.Time) time.Time {
	if h.producer {
		return last
	}
	due := next
	for _, w := range h.waits {
		switch {
		case w.sent.After(last) && w.sent.Before(due):
			due = w.sent
		case !w.sent.After(last) && w.done.After(last):
			return last
		}
	}
	return due
}
