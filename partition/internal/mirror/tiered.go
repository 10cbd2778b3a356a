package mirror

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/internal/archive/tier"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/internal/fetcher"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/replication"
)

// A topic that was tiered before a failback keeps its remote records, so a rewind covers both tiers.

const remotePoll = 250 * time.Millisecond

// bothTiers is sink.reader, extended to the records that were evicted to object storage.
func (s *sink) bothTiers(ctx context.Context, l *log.Log, maxBytes int) reader {
	local, row := s.reader(l, maxBytes), s.replica.Tier()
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

// beforeUncommitted lowers a rewind's target below the tiered transactions that span it and that the
// source has not committed. Remote blocks record their outcome here, which may have been a commit.
func (s *sink) beforeUncommitted(ctx context.Context, source *kafkaSource, keep id.Offset) (id.Offset, error) {
	row := s.replica.Tier()
	if row == nil || min(keep, row.End) <= row.Start {
		return keep, nil
	}
	res, _, err := source.exchange(ctx, &fetcher.Request{Changed: []replication.Position{{Key: s.Key(), Offset: keep - 1, MaxBytes: 1}}}, readCommitted)
	if err != nil {
		return 0, err
	}
	if len(res.Topics) != 1 || len(res.Topics[0].Partitions) != 1 {
		return 0, kerr.ThrottlingQuotaExceeded
	}
	p, first := res.Topics[0].Partitions[0], keep
	if p.LastStableOffset >= 0 {
		first = min(first, id.Offset(p.LastStableOffset))
	}
	for _, t := range p.AbortedTransactions {
		first = min(first, id.Offset(t.FirstOffset))
	}
	switch {
	case p.ErrorCode != 0 || first >= row.End:
		return keep, kerr.ErrorForCode(p.ErrorCode)
	case first < id.Offset(p.LogStartOffset): // nothing that the source has would be kept
		return 0, nil
	}
	return first, nil
}
