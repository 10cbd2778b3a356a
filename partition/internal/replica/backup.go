package replica

import (
	"errors"
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/tier"
)

// Backup is a replica's part in backups: it lends its records to the uploader, and keeps compaction from
// getting ahead of the uploads (compactionhold.go).
//
// A recovery point has a cut, which is a range of the log, of every partition at one barrier, which is an index of
// the metadata log. A cut includes the markers of all transactions that were decided up to the barrier, and no later
// commit (commits.go), so a restore sees each transaction committed in all its partitions or in none.
//
// tier.ErrNotReady makes the caller try again with the same barrier, and tier.ErrNewBarrier with a later one.
type Backup struct {
	r    *Replica
	hold compactionHold // guarded by Replica.mu
}

// Cut implements tier.Source.Cut for one replica. The barrier must have been applied.
func (b *Backup) Cut(barrier id.Index) (*tier.Cut, error) {
	r := b.r
	v := r.env.View()
	tiered := r.Meta.Offloads()
	if err := r.Transactions.checkKeptMarkers(v); err != nil {
		return nil, fmt.Errorf("%w: %w", tier.ErrNotReady, err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	err := r.lead.leads(-1)
	if err == nil {
		// This fails unless the leader may expose its high watermark to consumers (lease.go).
		_, err = r.lead.visible(r.store.hw, r.env.Clock.Boot())
	}
	l := r.store.log
	end := r.store.hw
	if err == nil && !r.lead.tenure.mirrored { // a mirror's transactions are decided in another cluster
		// The cut ends at the high watermark, or before the first commit marker that was decided after the barrier.
		end, err = r.lead.endAt(v, barrier)
	}
	// The leader cannot locate the commits around this barrier, for example because it was elected afterwards.
	if errors.Is(err, errcode.ErrOffsetOutOfRange) {
		return nil, fmt.Errorf("%w: %w", tier.ErrNewBarrier, err)
	} else if err != nil {
		return nil, fmt.Errorf("%w: %w", tier.ErrNotReady, err)
	}
	start := r.logStart.announced(l.LogStart()) // followers may have deleted that much already
	if start > end {
		return nil, fmt.Errorf("%w: %s has since deleted its records up to offset %d", tier.ErrNewBarrier, r, start)
	}
	// A transaction that was committed after the barrier counts as open.
	stable := max(start, min(end, l.FirstUnstable(r.store.hw), r.lead.tenure.commits.firstDecidedAfter(barrier)))
	return &tier.Cut{
		LeaderEpoch: r.lead.epoch,
		Start:       start,
		Sealed:      max(start, min(l.BaseOf(stable), stable)),
		Stable:      stable,
		End:         end,
		Cleaned:     max(l.CleanedTo(), l.DeletesFrom()),
		Tiered:      tiered,
		Log:         &cutLog{r, l, r.lead.epoch, r.lead.producerScan()},
		Pressure:    &r.env.Pressure,
	}, nil
}

// producerScan returns the scan that the cuts of this tenure share.
func (ld *leadership) producerScan() *log.ProducerScan {
	if ld.tenure.producerScan == nil {
		ld.tenure.producerScan = new(log.ProducerScan)
	}
	return ld.tenure.producerScan
}

// cutLog is a tier.Log. It reads without the replica's locks, so Read and Producers confirm afterwards that the
// replica still leads in the cut's epoch.
type cutLog struct {
	r         *Replica
	log       *log.Log
	epoch     id.LeaderEpoch
	producers *log.ProducerScan
}

func (c *cutLog) Read(from, upTo id.Offset, maxBytes int, buf []byte) (tier.Batches, error) {
	buffer := func(size int) []byte {
		if size > cap(buf) {
			return make([]byte, size)
		}
		return buf[:size]
	}
	fetch := log.Fetch{Offset: from, UpTo: upTo, MaxBytes: maxBytes, MinOneBatch: true, Buffer: buffer}
	e, err := c.log.ReadExcerpt(fetch)
	err = c.confirm(upTo, err)
	if err != nil {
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
	state, err := c.log.Producers().EncodeAt(at, c.producers)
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
	return c.r.Faults.Check("read for a backup", c.log, readErr)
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
