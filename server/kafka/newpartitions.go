package kafka

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A client can learn of a partition before the broker that hosts it has applied its creation, or has
// opened its log. The errors for that are retriable, but many programs do not retry: Burrow, for
// example, exits. Requests therefore wait for new partitions.

const (
	newPartitionAge  = time.Minute      // a partition that is still not open by then has a fault
	newPartitionWait = 10 * time.Second // for all partitions of one request
)

// isOpening reports whether this broker has a replica of a new partition that is not readable yet.
func (b *broker) isOpening(topic string, n int32) bool {
	p, ok := b.deps.Views.View().Partition(topic, n)
	if !ok || b.deps.Date.Now().Sub(time.UnixMilli(p.Ctime)) >= newPartitionAge {
		return false
	}
	// During a failover, clients are better off with an error that sends them to another broker. Lag monitors
	// are not, and they create the offsets topic. The zxids differ once the partition state has changed.
	failingOver := p.Mzxid != p.Czxid || !b.holdsLease()
	if failingOver && topic != state.OffsetsTopic {
		return false
	}
	// These reads only probe whether the local replica is open.
	var err error
	if p.Leader == b.cfg.ID {
		_, err = b.deps.Partitions.ListOffset(topic, n, partition.TimestampLatest, -1, partition.ReadUncommitted)
	} else if slices.Contains(p.Replicas, b.cfg.ID) {
		_, err = b.deps.Partitions.Producers(topic, n)
	}
	return errors.Is(err, partition.ErrNotLeader) ||
		errors.Is(err, partition.ErrUnknownTopicOrPartition) ||
		errors.Is(err, partition.ErrOffsetNotAvailable)
}

// partitionWait is one request's wait for new partitions.
type partitionWait struct {
	*broker
	poller
	limit    time.Duration // for the whole request, from poller.begun
	caughtUp bool          // catchUp has been tried, which happens at most once per request
}

func (b *broker) beginPartitionWait(limit time.Duration) partitionWait {
	return partitionWait{broker: b, begun: time.Now(), pause: openPoll, limit: min(limit, newPartitionWait)}
}

// while polls until pending is false, or the request has waited for limit.
func (w *partitionWait) while(ctx context.Context, limit time.Duration, pending func() bool) {
	w.until(ctx, func() time.Duration {
		if pending() {
			return limit
		}
		return 0
	})
}

// awaitKnown waits until the local view is recent enough to say whether something exists. It polls
// first, which usually saves the round trip, and paces clients that keep asking for a deleted topic.
func (w *partitionWait) awaitKnown(ctx context.Context, unknown func() bool) {
	if w.caughtUp || w.limit <= 0 || !unknown() || !w.trailsController() {
		return
	}
	if w.while(ctx, unknownWait, unknown); unknown() {
		_ = w.catchUp(ctx, min(w.limit, readCatchUpWait))
		w.caughtUp = true
	}
}

func (b *broker) isUnknown(topic string, n int32) bool {
	_, ok := b.deps.Views.View().Partition(topic, n)
	return !ok
}

// awaitReadable waits for those of the partitions that are new.
func (w *partitionWait) awaitReadable(ctx context.Context, topic string, partitions ...int32) {
	for _, n := range partitions {
		w.awaitKnown(ctx, func() bool { return w.isUnknown(topic, n) })
		w.while(ctx, w.limit, func() bool { return w.isOpening(topic, n) })
	}
}

// awaitFetchable waits for up to the fetch's MaxWait, and deducts that time. It does not delay a
// fetch that has an established partition. Clients that use topic IDs retry an unknown one.
func (b *broker) awaitFetchable(ctx context.Context, fr *partition.FetchRequest) {
	for i := range fr.Items {
		item := &fr.Items[i]
		isNew := b.isUnknown(item.Topic, item.Partition) || b.isOpening(item.Topic, item.Partition)
		if !isNew || item.Topic == "" {
			return
		}
	}
	w := b.beginPartitionWait(fr.MaxWait)
	for i := range fr.Items {
		w.awaitReadable(ctx, fr.Items[i].Topic, fr.Items[i].Partition)
	}
	fr.MaxWait = max(fr.MaxWait-time.Since(w.begun), 0)
}

// awaitNewPartitions waits for the local replicas that an authorized request names. Produce, Fetch and
// ListOffsets wait in their own ways: see awaitOpen, awaitFetchable and listOffsets.
func (b *broker) awaitNewPartitions(ctx context.Context, req kmsg.Request) {
	w := b.beginPartitionWait(newPartitionWait)
	switch req := req.(type) {
	case *kmsg.OffsetForLeaderEpochRequest:
		for _, t := range req.Topics {
			for _, p := range t.Partitions {
				w.awaitReadable(ctx, t.Topic, p.Partition)
			}
		}
	case *kmsg.DeleteRecordsRequest:
		for _, t := range req.Topics {
			for _, p := range t.Partitions {
				w.awaitReadable(ctx, t.Topic, p.Partition)
			}
		}
	case *kmsg.DescribeProducersRequest:
		for _, t := range req.Topics {
			w.awaitReadable(ctx, t.Topic, t.Partitions...)
		}
	case *kmsg.DescribeLogDirsRequest:
		for _, t := range req.Topics {
			w.awaitReadable(ctx, t.Topic, t.Partitions...)
		}
	case *kmsg.AlterReplicaLogDirsRequest:
		for _, d := range req.Dirs {
			for _, t := range d.Topics {
				w.awaitReadable(ctx, t.Topic, t.Partitions...)
			}
		}
	}
}

// poller polls with exponential backoff. All calls to until measure time from begun.
type poller struct {
	begun time.Time
	pause time.Duration
}

// until calls waitLimit, which returns the current wait limit, until that is 0 or has elapsed, or ctx ends.
// It calls it at least once, so callers may do their work in it.
func (l *poller) until(ctx context.Context, waitLimit func() time.Duration) {
	for {
		wait := waitLimit()
		if wait == 0 || time.Since(l.begun) >= wait {
			return
		}
		endWait := waiting(ctx)
		select {
		case <-time.After(l.pause):
			endWait()
			l.pause = min(2*l.pause, openPollMax)
		case <-ctx.Done():
			return
		}
	}
}
