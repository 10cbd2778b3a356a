package lagwatch

import (
	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/server/node/stall"
)

// A partition's fetches are summarized once for each sender, and a side combines the summaries of its own senders. No
// side visits the fetches, so the cost is linear even if all groups have the same client ID and address.

// progress summarizes some fetches of a partition. The zero value covers none.
type progress struct {
	fetched           bool
	begin             id.Offset // the lowest lag.Fetch.Lowest
	slowest, furthest id.Offset // the range of lag.Fetch.Reached
}

// with combines two summaries, which may have fetches in common.
func (a progress) with(b progress) progress {
	switch {
	case !a.fetched:
		return b
	case !b.fetched:
		return a
	}
	return progress{true, min(a.begin, b.begin), min(a.slowest, b.slowest), max(a.furthest, b.furthest)}
}

// progressIn returns the progress of each sender that fetches a partition.
func (m *moment) progressIn(tp id.TopicPartition) map[stall.Sender]progress {
	bySender, known := m.progress[tp]
	if known {
		return bySender
	}
	bySender = map[stall.Sender]progress{}
	for _, f := range m.fetches()[tp] {
		one := progress{true, f.Lowest, f.Reached, f.Reached}
		for _, s := range m.owners.SendersOf(f.ClientID, f.Host) {
			bySender[s] = bySender[s].with(one)
		}
	}
	if m.progress == nil {
		m.progress = map[id.TopicPartition]map[stall.Sender]progress{}
	}
	m.progress[tp] = bySender
	return bySender
}

// ownProgress summarizes the fetches of a partition that can be a side's.
func (m *moment) ownProgress(side *groupcoord.LagSide, p *groupcoord.LagPartition) (own progress) {
	bySender := m.progressIn(p.TopicPartition)
	if len(bySender) == 0 { // finding the side's senders may visit all groups
		return own
	}
	for s := range m.owners.OwnSenders(side, p) {
		own = own.with(bySender[s])
	}
	return own
}
