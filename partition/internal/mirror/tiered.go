package mirror

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/fetcher"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/partition/tier"
)

// A topic that was tiered before a failback keeps its remote records, so a rewind covers both tiers.
// Replica.Meta.Tier gives the offsets [Start, End) that are in object storage, or nil if there are none.
// They are stored in immutable blocks of batches, and may overlap the local log.

// remotePoll is how often a pending block is requested again if no wake-up arrives.
const remotePoll = 250 * time.Millisecond

// bothTiers is sink.reader, extended to the records that were evicted to object storage.
func (s *sink) bothTiers(ctx context.Context, l *log.Log, maxBytes int) reader {
	local, row := s.reader(l, maxBytes), s.replica.Meta.Tier()
	if row == nil {
		return local
	}
	return func(at id.Offset) (batches []byte, err error) {
		remote := tier.RemoteLog{Manifest: row.Manifest, Start: row.Start, End: min(row.End, l.LogStart())}
		for at < remote.End {
			if batches, at, err = s.readRemote(ctx, remote, at); err != nil {
				return nil, faultf(faultLocal, "cannot read the copy's tiered records: %v", err)
			} else if len(batches) > 0 {
				return batches, nil
			}
		}
		return local(at)
	}
}

// readRemote returns the batches of one block from an offset on, and the offset after them.
func (s *sink) readRemote(ctx context.Context, l tier.RemoteLog, at id.Offset) (batches []byte, next id.Offset, _ error) {
	block, err := s.awaitBlock(ctx, l, at)
	if err != nil {
		return nil, 0, err
	}
	defer block.Release()
	block.Consumed()
	for b := range each(from(block.Batches, at)) {
		if b.BaseOffset() < l.End {
			batches = append(batches, b...)
		}
	}
	return batches, min(block.End, l.End), nil
}

// awaitBlock waits for the download of the block that holds an offset. The caller must release it.
func (s *sink) awaitBlock(ctx context.Context, l tier.RemoteLog, at id.Offset) (*tier.RemoteBlock, error) {
	if s.env.Remote == nil {
		return nil, errors.New("set object.storage.url on this node and restart it")
	}
	for wake := make(chan struct{}, 1); ; {
		if block, err := s.env.Remote.Block(l, at, wake); !errors.Is(err, tier.ErrPending) {
			return block, err
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-wake:
		case <-time.After(remotePoll):
		}
	}
}

// beforeUncommitted returns the offset at which a rewind truncates, given that the copy and the source
// have the same batches below keep. The result is at most keep, and 0 means that nothing is kept.
//
// A transaction that spans keep may have committed here, but be aborted or still open at the source.
// In the local log, truncating its marker undoes the commit. A remote block, however, stores the
// outcome with the records, and would go on serving them as committed. The invariant is therefore
// that a transaction that spans keep retains tiered records only if the source has committed it.
func (s *sink) beforeUncommitted(ctx context.Context, source *kafkaSource, keep id.Offset) (id.Offset, error) {
	row := s.replica.Meta.Tier()
	if keepsTiered := row != nil && min(keep, row.End) > row.Start; !keepsTiered {
		return keep, nil
	}
	// A read_committed fetch of the last common batch reveals both kinds: the last stable offset is
	// the start of the oldest open transaction, and the aborted ones that overlap the batch are listed.
	res, _, err := source.exchange(ctx, &fetcher.Request{
		Changed: []replication.Position{{Key: s.Key(), Offset: keep - 1, MaxBytes: 1}},
	}, readCommitted)
	if err != nil {
		return 0, err
	}
	if len(res.Topics) != 1 || len(res.Topics[0].Partitions) != 1 {
		// Kafka responds without partitions to a fetch that exceeds a quota. That says nothing about
		// transactions, so the rewind must fail and be retried.
		return 0, kerr.ThrottlingQuotaExceeded
	}
	p := res.Topics[0].Partitions[0]
	if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
		return keep, err
	}
	first := keep                // the start of the oldest such transaction
	if p.LastStableOffset >= 0 { // -1 from a source without transactions
		first = min(first, id.Offset(p.LastStableOffset))
	}
	for _, t := range p.AbortedTransactions {
		first = min(first, id.Offset(t.FirstOffset))
	}
	switch {
	case first >= row.End: // all of them are in the local log only
		return keep, nil
	case first < id.Offset(p.LogStartOffset): // nothing that the source has would be kept
		return 0, nil
	}
	return first, nil
}
