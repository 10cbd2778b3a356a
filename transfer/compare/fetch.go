package compare

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	fetchBytes    = 1 << 20
	maxFetchBytes = 64 << 20
)

var errNoPartition = errors.New("the response lacks the partition")

// RemoteLog is a partition as its leader serves it to consumers.
type RemoteLog struct {
	cluster   *Cluster
	topic     string
	partition int32
}

// Log returns one of the cluster's partitions.
func (c *Cluster) Log(topic string, partition int32) RemoteLog { return RemoteLog{c, topic, partition} }

// upToVersion limits the version of a request.
type upToVersion struct {
	kmsg.Request
	version int16
}

func (r upToVersion) MaxVersion() int16 { return r.version }

// Bounds implements Log.
func (l RemoteLog) Bounds(ctx context.Context) (b Bounds, err error) {
	const earliest, latest = -2, -1
	if b.Start, err = l.listOffset(ctx, earliest); err == nil {
		b.End, err = l.listOffset(ctx, latest)
	}
	if b.Floor = b.Start; err != nil {
		err = fmt.Errorf("%s: %w", l.cluster.name, err)
	}
	return b, err
}

func (l RemoteLog) listOffset(ctx context.Context, timestamp int64) (offset int64, err error) {
	err = l.cluster.atLeader(ctx, l.topic, l.partition, func(leader kmsg.Requestor) error {
		req := kmsg.NewPtrListOffsetsRequest()
		req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: l.topic,
			Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: l.partition, CurrentLeaderEpoch: -1, Timestamp: timestamp, MaxNumOffsets: 1}}}}
		resp, err := leader.Request(ctx, upToVersion{req, 5})
		if err != nil {
			return err
		}
		topics := resp.(*kmsg.ListOffsetsResponse).Topics
		if len(topics) != 1 || len(topics[0].Partitions) != 1 {
			return errNoPartition
		}
		p := topics[0].Partitions[0]
		if offset = p.Offset; len(p.OldStyleOffsets) > 0 {
			offset = p.OldStyleOffsets[0]
		}
		if p.ErrorCode == 0 && offset < 0 {
			return kerr.OffsetNotAvailable
		}
		return kerr.ErrorForCode(p.ErrorCode)
	})
	return offset, err
}

// Size returns the bytes that the leader stores.
func (l RemoteLog) Size(ctx context.Context) (size int64, err error) {
	err = l.cluster.atLeader(ctx, l.topic, l.partition, func(leader kmsg.Requestor) error {
		req := &kmsg.DescribeLogDirsRequest{Topics: []kmsg.DescribeLogDirsRequestTopic{{Topic: l.topic, Partitions: []int32{l.partition}}}}
		resp, err := req.RequestWith(ctx, leader)
		if err != nil {
			return err
		}
		for _, dir := range resp.Dirs {
			for _, t := range dir.Topics {
				for _, p := range t.Partitions {
					size = max(size, p.Size)
				}
			}
		}
		return kerr.ErrorForCode(resp.ErrorCode)
	})
	return size, err
}

// Read implements Log.
func (l RemoteLog) Read(ctx context.Context, from, to int64) iter.Seq2[*Record, error] {
	return func(yield func(*Record, error) bool) {
		if err := l.read(ctx, from, to, func(r *Record) bool { return yield(r, nil) }); err != nil {
			yield(nil, fmt.Errorf("%s: %w", l.cluster.name, err))
		}
	}
}

// read fetches with read_committed up to the last stable offset, for the broker's list of aborted
// transactions, and with read_uncommitted from there.
func (l RemoteLog) read(ctx context.Context, offset, to int64, yield func(*Record) bool) error {
	for size, stable := int32(fetchBytes), true; offset < to; {
		p, err := l.fetch(ctx, offset, size, stable)
		if err != nil {
			return err
		}
		aborted, before, data := newAbortIndex(p.AbortedTransactions), offset, p.RecordBatches
		for ; len(data) >= EntryPrefix && EntrySize(data) <= int64(len(data)); data = data[EntrySize(data):] {
			records, next, err := Decode(data[:EntrySize(data)])
			if err != nil {
				return fmt.Errorf("the batch at offset %d is corrupt: %w", offset, err)
			}
			for i := range records {
				r := &records[i]
				if r.Outcome = aborted.outcome(r, stable); r.Offset >= to || r.Offset >= offset && !yield(r) {
					return nil
				}
			}
			offset = max(offset, next)
		}
		switch {
		// A fetch that made no progress had a truncated entry, or reached the last stable offset, or found no
		// more records.
		case offset > before:
		case len(data) > 0 && size < maxFetchBytes: // before Kafka 0.10.1, a larger message is truncated
			size *= 2
		case len(data) > 0:
			return fmt.Errorf("the message at offset %d exceeds %d bytes", offset, size)
		case stable:
			stable = false
		default: // compaction has removed the rest, or the comparison reports it as missing
			return nil
		}
	}
	return nil
}

func (l RemoteLog) fetch(ctx context.Context, offset int64, size int32, stable bool) (p *kmsg.FetchResponseTopicPartition, err error) {
	err = l.cluster.atLeader(ctx, l.topic, l.partition, func(leader kmsg.Requestor) error {
		req, wanted := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
		wanted.Partition, wanted.FetchOffset, wanted.PartitionMaxBytes = l.partition, offset, size
		req.Topics = []kmsg.FetchRequestTopic{{Topic: l.topic, Partitions: []kmsg.FetchRequestTopicPartition{wanted}}}
		req.ReplicaID, req.SessionEpoch, req.MaxBytes, req.MinBytes, req.MaxWaitMillis = -1, -1, size, 1, 100
		if stable {
			req.IsolationLevel = 1
		}
		for {
			// Later versions need topic IDs, or may redirect to a follower.
			reply, err := leader.Request(ctx, upToVersion{req, 10})
			if err != nil {
				return err
			}
			resp := reply.(*kmsg.FetchResponse)
			if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
				if resp.ThrottleMillis > 0 { // the client waits before its next request
					continue
				}
				return errors.Join(kerr.ErrorForCode(resp.ErrorCode), errNoPartition)
			}
			p = &resp.Topics[0].Partitions[0]
			if empty := p.ErrorCode == 0 && len(p.RecordBatches) == 0; empty && resp.ThrottleMillis > 0 {
				continue
			} else if empty && p.HighWatermark <= offset { // of a new leader
				return kerr.OffsetNotAvailable
			}
			return kerr.ErrorForCode(p.ErrorCode)
		}
	})
	return p, err
}

// abortIndex holds the sorted first offsets of the aborted transactions in a response, by producer.
type abortIndex map[int64][]int64

func newAbortIndex(list []kmsg.FetchResponseTopicPartitionAbortedTransaction) abortIndex {
	index := abortIndex{}
	for _, t := range list {
		index[t.ProducerID] = append(index[t.ProducerID], t.FirstOffset)
	}
	for _, offsets := range index {
		slices.Sort(offsets)
	}
	return index
}

// outcome classifies the next record of the response, as a consumer does.
func (a abortIndex) outcome(r *Record, stable bool) Outcome {
	begun := func(first int64) bool { return first <= r.Offset }
	switch {
	case r.AbortMarker():
		a[r.Producer] = slices.DeleteFunc(a[r.Producer], begun)
	case r.Control || !r.Transactional:
	case !stable:
		return Undecided
	case len(a[r.Producer]) > 0 && begun(a[r.Producer][0]):
		return Aborted
	}
	return Committed
}
