package apps

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/chaos/gateway"
	"github.com/barnabas-mq/barnabas/integration/rig/audit"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// This file relates a consumer's lost records to the commits and handovers of its group, and finds rewinds and
// zombies in the same history. That has two sources. Each instance (process) connects through a gateway, a proxy that
// records its commits, and its claims and releases of partitions. The observer polls the cluster for committed
// offsets. A record is extra if a fault has added it, as a duplicate or as poison that may be unparsable.

// groupHistory is what the run has seen of the group of one consumer.
type groupHistory struct {
	app     string
	commits map[partition][]gateway.Commit
	changes map[partition][]gateway.Change
	sampled map[partition][]commit // by the observer, which also sees the commits that pass no gateway
	extra   map[check.Place]bool   // the duplicate and poison records
}

func (r *Run) groupHistory(a *app) groupHistory {
	g := r.groupOf(a)
	h := groupHistory{app: a.Name, sampled: g.commits, commits: map[partition][]gateway.Commit{}, changes: map[partition][]gateway.Change{}}
	h.extra = a.feed.extraPlaces()
	for _, p := range a.feed.partitions {
		key := gateway.Partition{Group: g.name, Topic: p.topic, Number: p.number}
		h.commits[p], h.changes[p] = r.journal.Commits(key), r.journal.Changes(key)
	}
	return h
}

// Loss is a range of records that a consumer lost, and that the same commit covered.
type Loss struct {
	App       string    `json:"app"`
	Topic     string    `json:"topic"`
	Partition int32     `json:"partition"`
	First     int64     `json:"firstOffset"`
	Last      int64     `json:"lastOffset"`
	Count     int       `json:"count"`
	Commit    *Covering `json:"commit,omitempty"` // nil if none covered them
}

// Covering is the first commit of an offset beyond a lost record.
type Covering struct {
	At       time.Time `json:"time"`
	Offset   int64     `json:"offset"`
	Instance string    `json:"instance,omitempty"` // empty if the commit passed no gateway
	Member   string    `json:"member,omitempty"`
	Owned    *bool     `json:"owned,omitempty"` // nil if the group assigned the partition to no instance
	Owner    string    `json:"owner,omitempty"` // the instance that had the partition
}

// Describe returns two sentences about the loss, with its time counted from start.
func (l Loss) Describe(start time.Time) string {
	offsets := fmt.Sprintf("offsets %d to %d", l.First, l.Last)
	if l.First == l.Last {
		offsets = fmt.Sprint("offset ", l.First)
	}
	text := fmt.Sprintf("%s lost %s of %v, at %s. ", l.App, display.Count(l.Count, "record"), partition{l.Topic, l.Partition}, offsets)
	c := l.Commit
	if c == nil {
		return text + "No commit covered them."
	}
	who := cmp.Or(c.Instance, "A client that the run did not start")
	if c.Member != "" {
		who += fmt.Sprintf(" (member %.200s)", c.Member)
	}
	text += fmt.Sprintf("%s committed offset %d at %.1f s (%s)", who, c.Offset, c.At.Sub(start).Seconds(), c.At.Format("15:04:05.000"))
	switch {
	case c.Owned == nil:
		return text + "."
	case *c.Owned:
		return text + ", while it owned the partition."
	case c.Owner == "" || c.Owner == c.Instance:
		return text + ", when it no longer owned the partition."
	}
	return text + ", when " + c.Owner + " owned the partition."
}

// covering returns nil if no commit has passed the record.
func (h groupHistory) covering(in topicRecord) *Covering {
	for _, c := range h.commits[in.partition()] {
		if c.Outcome == gateway.Rejected || c.Offset <= in.Offset {
			continue
		}
		found := &Covering{At: c.Sent, Offset: c.Offset, Instance: c.Instance, Member: c.Member, Owner: c.Owner}
		if c.Ownership != gateway.Unassigned {
			found.Owned = new(c.Ownership == gateway.Owned)
		}
		return found
	}
	for _, c := range h.sampled[in.partition()] {
		if c.offset > in.Offset {
			return &Covering{At: c.at, Offset: c.offset}
		}
	}
	return nil
}

// explain completes the evidence of a consumer's losses, and groups them into ranges. inputs are all its records.
func (h groupHistory) explain(v *review, inputs []topicRecord) {
	previous, last := map[check.Place]int64{}, map[partition]int64{} // the offset of the input before each
	for _, in := range inputs {
		previous[in.Place], last[in.partition()] = last[in.partition()], in.Offset
	}
	open := map[partition]int{} // the index of each partition's latest range
	adjacent := besideExtra(v.skipped, h.extra)
	for i, in := range v.skipped {
		c := h.covering(in)
		v.lost[i].Evidence.BesideExtra = adjacent[in.Place]
		h.addEvidence(v.lost[i].Evidence, in, c, v.window)
		j, exists := open[in.partition()]
		if !exists || v.ranges[j].Last != previous[in.Place] || !sameCommit(v.ranges[j].Commit, c) {
			j = len(v.ranges)
			open[in.partition()] = j
			v.ranges = append(v.ranges, Loss{App: h.app, Topic: in.Topic, Partition: in.Partition, First: in.Offset, Commit: c})
		}
		v.ranges[j].Last = in.Offset
		v.ranges[j].Count++
	}
}

// besideExtra returns the missing records that only other missing ones separate from a duplicate or a poison record.
func besideExtra(missing []topicRecord, extras map[check.Place]bool) map[check.Place]bool {
	unvisited, found := map[check.Place]bool{}, map[check.Place]bool{}
	for _, in := range missing {
		unvisited[in.Place] = true
	}
	for extra := range extras {
		for _, step := range []int64{-1, 1} {
			place := extra
			for place.Offset += step; unvisited[place]; place.Offset += step {
				unvisited[place], found[place] = false, true
			}
		}
	}
	return found
}

func sameCommit(a, b *Covering) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.At.Equal(b.At)
}

// addEvidence notes in e since when the record could have been lost, whether its partition changed hands in that
// period, and which instances owned the partition or committed past the record.
func (h groupHistory) addEvidence(e *audit.Evidence, in topicRecord, c *Covering, window lossWindow) {
	since, until := window(topicRecord{Place: in.Place}) // without its own time, the window begins at the previous record
	e.Since = cmp.Or(since, in.sent)
	changes := h.changes[in.partition()]
	// The run may see the previous record only after the handover that followed it.
	for _, from := range []time.Time{e.Since, e.Since.Add(-observationLag)} {
		i := sort.Search(len(changes), func(i int) bool { return !changes[i].At.Before(from) })
		if i < len(changes) && !changes[i].At.After(until) {
			e.Handover = changes[i].At
			break
		}
	}
	for _, change := range slices.Backward(changes) {
		if change.Claimed && change.At.Before(cmp.Or(e.Handover, until)) {
			e.Instances = append(e.Instances, change.Instance)
			break
		}
	}
	if c != nil && c.Instance != "" {
		e.Instances = append(e.Instances, c.Instance)
	}
}

// unsampledRewinds finds the commits that went back for too short a time for the observer to see. It leaves out those
// of former owners, which a broker may acknowledge and ignore.
func (h groupHistory) unsampledRewinds() (rewinds []audit.Finding) {
	for p, commits := range h.commits {
		sampled := map[int64]bool{} // the offsets to which the observer saw it go back
		for i, c := range h.sampled[p] {
			sampled[c.offset] = sampled[c.offset] || c.offset < h.sampled[p][max(i-1, 0)].offset
		}
		var before gateway.Commit
		for _, c := range commits {
			if c.Outcome != gateway.Accepted || c.Transactional || c.Ownership == gateway.NotOwned {
				continue
			}
			if c.Offset < before.Offset && before.Answered.Before(c.Sent) && !sampled[c.Offset] {
				rewinds = append(rewinds, finding(c.Sent, "%v went back from offset %d to %d, by a commit of %s", p, before.Offset, c.Offset, c.Instance))
			}
			before = c
		}
	}
	return rewinds
}

func (h groupHistory) hasClaims() bool {
	for _, changes := range h.changes {
		if len(changes) > 0 {
			return true
		}
	}
	return false
}

// zombieGrace is how long a member may go on fetching a partition that another has taken over. It learns of that
// from a heartbeat, and the longest default interval between two is 5 s.
const zombieGrace = 5 * time.Second

// takeover returns when another instance took a partition from one that has not had it back by a time. It returns
// zero if none did.
func (h groupHistory) takeover(p partition, instance string, by time.Time) (at time.Time) {
	for _, change := range slices.Backward(h.changes[p]) {
		switch {
		case !change.Claimed || change.At.After(by):
		case change.Instance == instance:
			return at
		default:
			at = change.At
		}
	}
	return time.Time{}
}

// zombies finds the records that an instance processed long after it had lost their partition. The grace period
// begins with its first record that was sent after the takeover, so that neither a cut nor a backlog uses it up.
func (h groupHistory) zombies(sum account) (found []audit.Finding) {
	byID := map[string][]topicRecord{}
	for _, in := range sum.records {
		byID[in.id] = append(byID[in.id], in)
	}
	type period struct {
		partition
		source   string
		takeover time.Time
	}
	begun := map[period]time.Time{}
	for _, out := range sum.mentions {
		if out.failed || len(byID[out.id]) != 1 {
			continue
		}
		in := byID[out.id][0]
		takeover := h.takeover(in.partition(), out.instance, out.at)
		if takeover.IsZero() || in.sent.Before(takeover) {
			continue
		}
		p := period{in.partition(), out.source, takeover}
		begun[p] = cmp.Or(begun[p], out.at)
		if in.sent.Sub(begun[p]) > zombieGrace {
			found = append(found, finding(out.at, "%s processed %.80q (%s) %.1f s after another instance had taken over the partition",
				out.instance, in.id, in.Place, out.at.Sub(takeover).Seconds()))
		}
	}
	return found
}
