package kafka

import (
	"errors"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
	"github.com/barnabas-mq/barnabas/partition"
)

// A consumer that retention has overtaken gets OFFSET_OUT_OF_RANGE, and continues where auto.offset.reset says.
// Its commits may never show that, so each such jump is reported to Deps.OffsetReset. A connection without
// that error does none of this work.

// refusedFetch is the first of a connection's consecutive fetches of a partition that were out of range.
type refusedFetch struct {
	offset     id.Offset
	wasReading bool // see lag.Reset
}

// maxRefused limits fetchPositions.refused, whose entries can outlive their topics.
const maxRefused = 10_000

// noteError remembers a fetch that was out of range. f.mu is held.
func (f *fetchPositions) noteError(tp id.TopicPartition, offset id.Offset, err error) {
	_, noted := f.refused[tp]
	if noted || len(f.refused) >= maxRefused || !errors.Is(err, partition.ErrOffsetOutOfRange) {
		return
	}
	if f.refused == nil {
		f.refused = map[id.TopicPartition]refusedFetch{}
	}
	last, known := f.offsets[tp]
	f.refused[tp] = refusedFetch{offset, known && offset >= last.requested}
}

// completeResets returns the refused partitions that a fetch has read again, at a later offset. f.mu is held.
func (f *fetchPositions) completeResets(items []partition.FetchItem, results []partition.FetchResult) (resets []lag.Reset) {
	for i := range results {
		tp := id.TopicPartition{Topic: items[i].Topic, Partition: items[i].Partition}
		refused, wasRefused := f.refused[tp]
		if !wasRefused || results[i].Err != nil {
			continue
		}
		delete(f.refused, tp)
		if items[i].Offset > refused.offset {
			delete(f.offsets, tp) // the connection begins to read here
			resets = append(resets, lag.Reset{TopicPartition: tp, From: refused.offset, To: items[i].Offset, WasReading: refused.wasReading})
		}
	}
	return resets
}

func (h *partitionHandlers) reportResets(c *call, resets []lag.Reset) {
	if h.deps.OffsetReset == nil {
		return
	}
	for _, r := range resets {
		r.ClientID, r.Host = c.clientID, c.host
		h.deps.OffsetReset(r)
	}
}
