package kafkalog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/parallel"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// Kafka's followers may have diverged from their last leader, and in old message formats no leader epoch
// shows where. This file finds the longest prefix of a replica that provably equals the leader's log.
//
// The leader's Summary has suffixes: digests from chosen offsets to its log end. A digest is a sum of batch
// hashes, so the difference of two suffixes is the digest of the range between them, which a follower can
// compute from its own log. What cannot be proven equal is truncated, and fetched again later.

// Alignment is the result of comparing a replica with the last leader.
type Alignment struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// End is the replica's log end offset in Kafka, and Kept its log end offset now. Kept is 0 if the
	// replica was emptied.
	End  id.Offset `json:"end"`
	Kept id.Offset `json:"kept"`
	// Complete reports whether the replica ends where the leader does.
	Complete bool `json:"complete"`
}

// Align truncates the replicas that Finish imported to the part that matches their last leader.
// They fetch the rest once the cluster runs. A zero Summary empties the replica, and partitions
// missing from leaders are left alone.
func Align(ctx context.Context, dirs []Dir, leaders map[id.TopicPartition]Summary) ([]Alignment, error) {
	var all []Alignment
	for _, dir := range dirs {
		t, err := openTarget(dir)
		if err != nil {
			return nil, err
		}
		results, err := t.alignAll(ctx, leaders)
		// Flush would write every linked replica's directory in place.
		err = errors.Join(err, t.fs.FlushEach(), t.fs.Close())
		if err != nil {
			return nil, err
		}
		all = append(all, results...)
	}
	return all, nil
}

func (t *target) alignAll(ctx context.Context, leaders map[id.TopicPartition]Summary) ([]Alignment, error) {
	replicas, err := ListReplicas(t.Target)
	if err != nil {
		return nil, err
	}
	partitions := slices.DeleteFunc(sortedPartitions(replicas), func(tp id.TopicPartition) bool {
		_, ok := leaders[tp]
		return !ok
	})
	results := make([]Alignment, len(partitions))
	return results, parallel.For(ctx, len(partitions), workers, func(_ context.Context, i int) (err error) {
		tp := partitions[i]
		results[i], err = t.align(tp, leaders[tp])
		if err != nil {
			return fmt.Errorf("compare %s with its last leader: %w", replicas[tp], err)
		}
		return nil
	})
}

func (t *target) align(tp id.TopicPartition, leader Summary) (result Alignment, err error) {
	state := t.state(tp)
	if state.Summary == nil {
		return result, errors.New("its import has not finished; run `barnabas migrate adopt` again")
	}
	own, parts := *state.Summary, state.parts()
	result = Alignment{Topic: tp.Topic, Partition: tp.Partition, End: own.End, Kept: matchingEnd(own, leader, t.digests(tp, parts))}
	// If the last part is not intact, an earlier call has truncated the log, and only the log knows its end.
	if dir := t.replicaDir(tp); result.Kept < own.End || !parts[len(parts)-1].intact(dir) {
		result.Kept, err = t.truncate(dir, result.Kept)
	}
	result.Complete = len(leader.Suffixes) > 0 && result.Kept == leader.End
	return result, err
}

// matchingEnd returns the offset up to which a replica is known to match the leader, or 0.
func matchingEnd(own, leader Summary, d *digests) id.Offset {
	if own.Identical(leader) {
		return own.End
	}
	if leader.CompactedTo == 0 && own.CompactedTo > leader.Start { // the replica's gaps may be lost segments
		return 0
	}
	// The replica can reproduce a suffix only between its log start or compaction point and its log end.
	suffixes := slices.DeleteFunc(slices.Clone(leader.Suffixes), func(m Suffix) bool { return m.Offset < own.comparableFrom() || m.Offset > own.End })
	matching := 0 // how many of the suffixes begin or end a range that is equal
	if len(suffixes) > 0 {
		// What cannot be read, because an earlier call truncated it, does not match.
		first, firstErr := d.from(suffixes[0].Offset)
		differs := func(i int) bool {
			sum, err := d.from(suffixes[i].Offset)
			unreadable := firstErr != nil || err != nil
			return unreadable || first-sum != suffixes[0].Digest-suffixes[i].Digest
		}
		matching = len(suffixes)
		if differs(matching - 1) {
			matching = sort.Search(matching, differs)
		}
	}
	switch {
	case matching == len(suffixes) && own.endsInEpochOf(leader):
		return own.End // the leader epoch proves the part after the last suffix begins
	case matching < 2:
		return 0 // it takes two suffixes to enclose a range
	}
	return suffixes[matching-1].Offset
}

// truncate returns the new log end offset.
func (t *target) truncate(dir string, end id.Offset) (id.Offset, error) {
	l, _, err := log.Open(t.fs, dir, log.Config{}, 0)
	if err != nil {
		return 0, err
	}
	if end == 0 {
		err = l.TruncateFullyAndStartAt(0, 0)
		return 0, errors.Join(err, l.Close())
	}
	end, err = l.TruncateTo(end)
	return end, errors.Join(err, l.Close())
}
