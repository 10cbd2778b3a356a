package replica

import (
	"errors"
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/archive/tier"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// Cut implements tier.Source.Cut for one replica. The barrier must have been applied.
func (r *Replica) Cut(barrier id.Index) (*tier.Cut, error) {
	v, tiered := r.env.View(), r.Offloads()
	if err := r.checkKeptMarkers(v); err != nil {
		return nil, fmt.Errorf("%w: %w", tier.ErrNotReady, err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	err := r.leadsLocked(-1)
	if err == nil {
		_, err = r.visibleLocked(r.s.hw)
	}
	l, lead, end := r.s.log, &r.s.lead, r.s.hw
	if err == nil && !lead.mirrored {
		end, err = r.endAtLocked(v, barrier)
	}
	if errors.Is(err, errcode.ErrOffsetOutOfRange) {
		return nil, fmt.Errorf("%w: %w", tier.ErrNewBarrier, err)
	} else if err != nil {
		return nil, fmt.Errorf("%w: %w", tier.ErrNotReady, err)
	}
	start := max(l.LogStart(), lead.start) // followers may have deleted that much already
	if start > end {
		return nil, fmt.Errorf("%w: %s has since deleted its records up to offset %d", tier.ErrNewBarrier, r, start)
	}
	stable := max(start, min(end, l.FirstUnstable(r.s.hw), lead.commits.firstDecidedAfter(barrier)))
	if lead.producerScan == nil {
		lead.producerScan = new(log.ProducerScan)
	}
	return &tier.Cut{
		LeaderEpoch: r.s.epoch, Start: start, Sealed: max(start, min(l.BaseOf(stable), stable)), Stable: stable, End: end,
		Cleaned: max(l.CleanedTo(), l.DeletesFrom()), Tiered: tiered, Log: &cutLog{r, l, r.s.epoch, lead.producerScan},
		Pressure: &r.env.Pressure,
	}, nil
}

// cutLog is a tier.Log.
type cutLog struct {
	r         *Replica
	log       *log.Log
	epoch     id.LeaderEpoch
	producers *log.ProducerScan
}

func (c *cutLog) Read(from, upTo id.Offset, maxBytes int, buf []byte) (tier.Batches, error) {
	e, err := c.log.ReadExcerpt(log.Fetch{Offset: from, UpTo: upTo, MaxBytes: maxBytes, MinOneBatch: true, Buffer: func(size int) []byte {
		if size > cap(buf) {
			return make([]byte, size)
		}
		return buf[:size]
	}})
	if err := c.confirm(upTo, err); err != nil {
		return tier.Batches{}, err
	}
	out := tier.Batches{Data: e.Batches, End: upTo, ModTime: e.ModTime}
	if len(e.Batches) > 0 {
		out.End = log.LastOffset(e.Batches) + 1
	}
	for _, a := range e.Aborted {
		out.Aborted = append(out.Aborted, tier.RemoteAbort(a))
	}
	return out, nil
}

func (c *cutLog) Producers(at id.Offset) ([]byte, error) {
	state, err := c.log.ProducersAt(at, c.producers)
	return state, c.confirm(at, err)
}

// confirm checks, after a read below upTo, that the log was not truncated, and translates readErr.
func (c *cutLog) confirm(upTo id.Offset, readErr error) error {
	switch _, err := c.r.LeaderLog(c.epoch); {
	case err != nil:
		return fmt.Errorf("%w: %w", tier.ErrNewBarrier, err)
	case c.log.LogEnd() < upTo:
		return fmt.Errorf("%w: a mirror has rewound %s", tier.ErrNewBarrier, c.r)
	case errors.Is(readErr, log.ErrOffsetOutOfRange):
		return fmt.Errorf("%w: %s: %w", tier.ErrDeleted, c.r, readErr)
	}
	return c.r.CheckError("read for a backup", c.log, readErr)
}

func (c *cutLog) Segments() (all []tier.LocalSegment) {
	for _, s := range c.log.SegmentRanges() {
		all = append(all, tier.LocalSegment(s))
	}
	return all
}

func (c *cutLog) EpochAt(offset id.Offset) id.LeaderEpoch { return c.log.EpochAt(offset) }

func (c *cutLog) Compaction() (replacedBy, deletesFrom id.Offset) {
	return c.log.ReplacedBy(), c.log.DeletesFrom()
}
