package remote

import (
	"context"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
)

// OffsetForTime implements tier.Remote.
func (r *Reader) OffsetForTime(ctx context.Context, l tier.RemoteLog, ts int64) (match tier.RemoteRecord, found bool, _ error) {
	for ref, err := range r.blockRefs(ctx, l, func(s format.Span) bool { return s.MaxTimestamp >= ts }) {
		if err == nil {
			err = r.scan(ctx, l, ref, ts, func(rec tier.RemoteRecord) bool {
				match, found = rec, true
				return false
			})
		}
		if found || err != nil {
			return match, found, err
		}
	}
	return match, false, nil
}

// OffsetOfMaxTimestamp implements tier.Remote.
func (r *Reader) OffsetOfMaxTimestamp(ctx context.Context, l tier.RemoteLog) (tier.RemoteRecord, bool, error) {
	largest := record.NoTimestamp
	// A summary is exact for a span inside l, so only those at l's two ends have to be opened.
	mustOpen := func(s format.Span) bool {
		if l.Start <= s.Base && s.End <= l.End {
			largest = max(largest, s.MaxTimestamp)
		}
		return s.MaxTimestamp > largest
	}
	for ref, err := range r.blockRefs(ctx, l, mustOpen) {
		if err == nil {
			err = r.scan(ctx, l, ref, largest, func(rec tier.RemoteRecord) bool {
				largest = max(largest, rec.Timestamp)
				return true
			})
		}
		if err != nil {
			return tier.RemoteRecord{}, false, err
		}
	}
	if largest == record.NoTimestamp {
		return tier.RemoteRecord{}, false, nil
	}
	return r.OffsetForTime(ctx, l, largest)
}

// scan calls visit for a block's records within l whose timestamp is at least ts, until it returns
// false. It may visit a record twice.
func (r *Reader) scan(ctx context.Context, l tier.RemoteLog, ref format.Block, ts int64, visit func(tier.RemoteRecord) bool) error {
	b, err := r.blocks.wait(ctx, ref)
	if err != nil {
		return err
	}
	defer b.Release()
	return log.ToRead.WithCodecs(func(codecs *record.Codecs) error {
		for rest := b.Batches; len(rest) > 0; {
			batch, after, err := record.Next(rest)
			if err != nil {
				return err
			}
			rest = after
			if batch.MaxTimestamp() < ts || batch.LastOffset() < l.Start {
				continue
			}
			records, err := codecs.Records(batch)
			var rec record.Record
			for more := err == nil; more; {
				more, err = records.Next(&rec)
				matches := more && rec.Timestamp >= ts && l.Start <= rec.Offset && rec.Offset < l.End
				if matches && !visit(tier.RemoteRecord{Offset: rec.Offset, Timestamp: rec.Timestamp, LeaderEpoch: batch.LeaderEpoch()}) {
					return nil
				}
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// FirstUntimed implements tier.Remote.
func (r *Reader) FirstUntimed(ctx context.Context, l tier.RemoteLog, ms int64) (first id.Offset, found bool, _ error) {
	for ref, err := range r.blockRefs(ctx, l, func(s format.Span) bool { return s.Untimed && s.ModTime >= ms }) {
		if err == nil {
			first, found, err = r.firstUntimedIn(ctx, l, ref)
		}
		if found || err != nil {
			return first, found, err
		}
	}
	return 0, false, nil
}

// firstUntimedIn searches one block. Its summary is not enough, because that also counts batches without records.
func (r *Reader) firstUntimedIn(ctx context.Context, l tier.RemoteLog, ref format.Block) (_ id.Offset, found bool, _ error) {
	b, err := r.blocks.wait(ctx, ref)
	if err != nil {
		return 0, false, err
	}
	defer b.Release()
	for rest := b.Batches; len(rest) > 0; {
		batch, after, err := record.Next(rest)
		if err != nil {
			return 0, false, err
		}
		rest = after
		if batch.HasUntimedRecords() && batch.LastOffset() >= l.Start {
			first := max(batch.BaseOffset(), l.Start)
			return first, first < l.End, nil
		}
	}
	return 0, false, nil
}
