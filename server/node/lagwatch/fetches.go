package lagwatch

import (
	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// A partition's fetches are summarized once for each sender, and a side combines the summaries of its own senders. No
// side visits the fetches, so the cost is linear even if all groups have the same client ID and address.

// fetchRange summarizes some fetches of a partition. The zero value covers none.
type fetchRange struct {
	fetched           bool
	begin             id.Offset // the lowest lag.Fetch.Lowest
	slowest, furthest id.Offset // the range of lag.Fetch.Reached
}

// with combines two summaries, which may have fetches in common.
func (a fetchRange) with(b fetchRange) fetchRange {
	switch {
	case !a.fetched:
		return b
	case !b.fetched:
		return a
	}
	return fetchRange{true, min(a.begin, b.begin), min(a.slowest, b.slowest), max(a.furthest, b.furthest)}
}

// rangesIn summarizes the fetches of a partition for each sender.
func (m *moment) rangesIn(tp id.TopicPartition) map[sender]fetchRange {
	bySender, known := m.ranges[tp]
	if known {
		return bySender
	}
	bySender = map[sender]fetchRange{}
	for _, f := range m.fetches()[tp] {
		one := fetchRange{true, f.lowest, f.reached, f.reached}
		for _, s := range m.owners.sendersOf(f.client) {
			bySender[s] = bySender[s].with(one)
		}
	}
	if m.ranges == nil {
		m.ranges = map[id.TopicPartition]map[sender]fetchRange{}
	}
	m.ranges[tp] = bySender
	return bySender
}

// ownRange summarizes the fetches of a partition that can be a side's.
func (m *moment) ownRange(side *groupcoord.LagSide, p *groupcoord.LagPartition) (own fetchRange) {
	bySender := m.rangesIn(p.TopicPartition)
	if len(bySender) == 0 { // finding the side's senders may visit all groups
		return own
	}
	for s := range m.owners.ownSenders(side, p) {
		own = own.with(bySender[s])
	}
	return own
}

// activity summarizes the fetches of one partition by some senders.
type activity struct {
	fetched bool      // at least once, on a connection that is still open
	moved   bool      // to an offset that the client did not have in the previous sample
	movedTo id.Offset // the highest such offset
	atEnd   bool      // nothing is left to fetch from this broker
}

func (a activity) or(b activity) activity {
	return activity{
		fetched: a.fetched || b.fetched,
		moved:   a.moved || b.moved,
		movedTo: max(a.movedTo, b.movedTo),
		atEnd:   a.atEnd || b.atEnd,
	}
}

// ledPartition is a partition that this broker leads, in one sample.
type ledPartition struct {
	log      logRange
	bySender map[sender]activity // nil until it is needed
}

// ledPartitions reads the logs and summarizes the fetches of one sample, on first use.
type ledPartitions struct {
	sample            *sample
	fetches, previous map[id.TopicPartition][]fetch       // of this sample and the one before it
	known             map[id.TopicPartition]*ledPartition // nil values: not led here
}

// get returns nil for a partition that this broker does not lead.
func (l *ledPartitions) get(tp id.TopicPartition) *ledPartition {
	p, known := l.known[tp]
	if known {
		return p
	}
	log, leads := l.sample.ledLog(tp)
	if leads {
		p = &ledPartition{log: log}
	}
	l.known[tp] = p
	return p
}

// activityOf sums up the senders' fetches of a partition that this broker leads.
func (l *ledPartitions) activityOf(tp id.TopicPartition, senders []sender) (sum activity) {
	p := l.get(tp)
	if p.bySender == nil {
		p.bySender = l.summarize(tp, p.log)
	}
	for _, s := range senders {
		sum = sum.or(p.bySender[s])
	}
	return sum
}

func (l *ledPartitions) summarize(tp id.TopicPartition, log logRange) map[sender]activity {
	repeated := make(map[fetch]bool, len(l.previous[tp]))
	for _, f := range l.previous[tp] {
		repeated[fetch{client: f.client, reached: f.reached}] = true
	}
	bySender := make(map[sender]activity, 2*len(l.fetches[tp]))
	for _, f := range l.fetches[tp] {
		a := activity{fetched: true, moved: !repeated[fetch{client: f.client, reached: f.reached}], atEnd: log.needsNoFetch(f.reached)}
		if a.moved {
			a.movedTo = f.reached
		}
		for _, s := range l.sample.owners.sendersOf(f.client) {
			bySender[s] = bySender[s].or(a)
		}
	}
	return bySender
}

// needsNoFetch reports whether a client at an offset has read everything, or reads from another replica.
func (l logRange) needsNoFetch(offset id.Offset) bool {
	isAtEnd := l.lastStable <= offset && offset <= l.highWatermark
	return offset < 0 || isAtEnd
}
