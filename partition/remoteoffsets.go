package partition

import (
	"context"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/tier"
)

// This file extends the offset lookups of offsets.go to object storage. Of a logSpan, the offsets [start,
// localStart) are remote, which means only there, and row is the tier row. Unlike a fetch, a lookup waits for
// the store, up to a timeout.

// earliestEpochWait is how long a lookup of the log start offset waits for its leader epoch. The
// epoch is optional, and the lookup has to work during an outage.
const earliestEpochWait = 500 * time.Millisecond

// lookUpRemote runs a lookup on the remote part of the log, with a timeout.
func (s *leaderRead) lookUpRemote(span logSpan, timeout time.Duration, lookup func(context.Context, tier.RemoteLog) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	l, err := span.remoteLog()
	if err == nil {
		err = lookup(ctx, l)
	}
	if err != nil {
		return remoteFailure(s.Replica, err)
	}
	return nil
}

func (s *leaderRead) remoteEpochs(span logSpan, timeout time.Duration) (epochs []tier.RemoteEpoch, err error) {
	err = s.lookUpRemote(span, timeout, func(ctx context.Context, l tier.RemoteLog) (err error) {
		epochs, err = span.remote.Epochs(ctx, l)
		return err
	})
	return epochs, err
}

// earliest returns the log start offset.
func (s *leaderRead) earliest() TimedOffset {
	span := s.span()
	if !span.hasRemote() {
		return s.localOffset(span.start)
	}
	out := TimedOffset{Offset: span.start, Timestamp: -1, LeaderEpoch: -1}
	if epochs, err := s.remoteEpochs(span, earliestEpochWait); err == nil && len(epochs) > 0 && epochs[0].Start <= span.start {
		out.LeaderEpoch = epochs[0].Epoch
	}
	return out
}

// uploadBoundary returns the last tiered offset (KIP-1005) or the first one that awaits its upload
// (KIP-1023). As in Kafka, there is none unless it is below end.
func (s *leaderRead) uploadBoundary(ts int64, end id.Offset) TimedOffset {
	span, out := s.span(), noOffset
	switch uploaded := span.row != nil && span.row.End > 0; {
	case uploaded && ts == TimestampLatestTiered:
		out.Offset, out.LeaderEpoch = span.row.End-1, span.row.LastEpoch
	case uploaded:
		out = s.localOffset(max(span.row.End, span.start))
	case ts == TimestampEarliestPending && s.m.env.View().Tiered(s.Replica.ID.Topic):
		out = s.localOffset(span.start)
	}
	if out.Offset >= end {
		return noOffset
	}
	return out
}

// remoteByTime returns the remote record that matches ts, if it takes precedence over the local
// match. Call it after the local lookup, so that records evicted meanwhile are not missed.
func (s *leaderRead) remoteByTime(ts int64, local TimedOffset) (TimedOffset, error) {
	span, atLeast := s.span(), ts
	if ts == TimestampMax {
		atLeast = max(local.Timestamp, 0)
	}
	if !span.hasRemote() || span.row.MaxTimestamp < atLeast {
		return local, nil
	}
	var match tier.RemoteRecord
	var found bool
	err := s.lookUpRemote(span, remoteWait, func(ctx context.Context, l tier.RemoteLog) (err error) {
		if ts == TimestampMax {
			match, found, err = span.remote.OffsetOfMaxTimestamp(ctx, l)
		} else {
			match, found, err = span.remote.OffsetForTime(ctx, l, ts)
		}
		return err
	})
	if !found || match.Timestamp < atLeast {
		return local, err
	}
	return TimedOffset(match), err
}

// remoteSegmentStarts returns the candidates of ListOffsets v0 below the local log, oldest first.
func (s *leaderRead) remoteSegmentStarts(span logSpan) (starts []segmentStart, err error) {
	err = s.lookUpRemote(span, remoteWait, func(ctx context.Context, l tier.RemoteLog) error {
		for seg, err := range span.remote.Segments(ctx, l) {
			if err != nil {
				return err
			}
			starts = append(starts, segmentStart{max(seg.Base, l.Start), seg.ModTime})
		}
		return nil
	})
	return starts, err
}

// remoteEpochEnd corrects the local log's result for an epoch that ended before the local start.
func (s *leaderRead) remoteEpochEnd(asked id.LeaderEpoch, local log.EpochEnd) (log.EpochEnd, error) {
	span := s.span()
	// The local result stands unless the epoch may have ended among the remote records.
	if !span.hasRemote() || local.End < 0 || local.End > span.localStart || asked >= span.row.LastEpoch {
		return local, nil
	}
	epochs, err := s.remoteEpochs(span, remoteWait)
	switch i := slices.IndexFunc(epochs, func(e tier.RemoteEpoch) bool { return e.Epoch > asked }); {
	case i < 0:
		return local, err
	case i == 0:
		return log.EpochEnd{Epoch: asked, End: max(epochs[0].Start, span.start)}, nil
	default:
		return log.EpochEnd{Epoch: epochs[i-1].Epoch, End: epochs[i].Start}, nil
	}
}
