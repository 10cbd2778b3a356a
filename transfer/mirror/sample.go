package mirror

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/mirrorapi"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/source"
)

// This file reads a consistent state of the source cluster: group offsets, and log ends that include whatever those
// groups have produced for the input that they committed. The result is a candidate for the mirror's checkpoint, the
// state to which a failover rolls the copy back. r.remote is the source as this round has found it.

const (
	// Kafka writes the markers of one transaction within about markerSpread.
	markerSpread  = 15 * time.Millisecond
	quietAttempts = 5
)

var errNewPartitions = errors.New("partitions are being created at the source")

// sample is one reading of the source. It becomes a checkpoint once the copy contains it. It is exact if its offsets
// and log ends are those of one Raft index, which only a barnabas source can supply. In Kafka's, offsets may appear
// before their transaction's markers.
type sample struct {
	sourceOffsets
	// began precedes every read. starts, stable and ends are the source's log start offsets, last stable
	// offsets and log ends.
	began                time.Time
	starts, stable, ends source.Watermarks
	// outputs are the high watermarks right after the offsets were read; nil for an exact sample. The
	// offsets are safe to use once all transactions below these have their markers.
	outputs    source.Watermarks
	checkpoint *statepb.MirrorCheckpoint // nil with err
}

// sample reads the source's offsets, and then log ends that include the output for those offsets.
// partitions is a recent state of the copy.
func (r *round) sample(ctx context.Context, topics []*state.Topic, partitions []mirrorapi.Partition) *sample {
	s, v, names := &sample{began: time.Now()}, r.View(), r.atSource(topics)
	if len(names) == 0 {
		s.sourceOffsets = r.readOffsets(ctx, topics)
		return s
	}
	var err error
	if s.starts, err = r.remote.Starts(ctx, names); err == nil {
		s.stable, err = r.remote.StableEnds(ctx, names)
	}
	s.sourceOffsets = r.readOffsets(ctx, topics)
	if s.err = cmp.Or(s.err, err); s.err != nil {
		return s
	}
	// Only a barnabas source supplies an index. It cannot give the ends at that index for a topic that is
	// itself a copy (ErrCopy), so those are estimated as for Kafka.
	if s.index > 0 {
		s.ends, s.err = r.remote.EndsAt(ctx, names, s.index)
	}
	if s.index == 0 || errors.Is(s.err, source.ErrCopy) {
		s.err = r.estimateEnds(ctx, s, names, partitions)
	}
	if s.err == nil {
		s.err = r.checkNoNewPartitions(ctx)
	}
	if s.err == nil {
		s.checkpoint = r.checkpointOf(s, topics, v.ZXID())
	}
	return s
}

// estimateEnds reads the ends of a source that does not reveal which markers belong together. It
// prefers a moment at which no transaction is ending.
func (r *round) estimateEnds(ctx context.Context, s *sample, names []string, partitions []mirrorapi.Partition) (err error) {
	if s.outputs, err = r.remote.AllEnds(ctx, names); err != nil {
		return err
	}
	stable, err := r.remote.StableEnds(ctx, names)
	for attempt := 1; err == nil; attempt++ {
		s.stable = stable
		if s.ends, err = r.remote.AllEnds(ctx, names); err != nil || attempt == quietAttempts {
			break
		}
		// If an open transaction ends within markerSpread, the ends may include only some of its markers, so
		// they are read again.
		open := func(p mirrorapi.Partition) bool { return p.Transactional && s.stable[keyOf(p)] < s.ends[keyOf(p)] }
		if !slices.ContainsFunc(partitions, open) {
			break
		}
		clock.Sleep(ctx, markerSpread)
		stable, err = r.remote.StableEnds(ctx, names)
		if !slices.ContainsFunc(partitions, func(p mirrorapi.Partition) bool { return open(p) && stable[keyOf(p)] != s.stable[keyOf(p)] }) {
			break
		}
	}
	return err
}

func keyOf(p mirrorapi.Partition) id.TopicPartition {
	return id.TopicPartition{Topic: p.Topic, Partition: p.Partition}
}

// checkNoNewPartitions fails if partitions that the round does not know may hold part of a sample's
// transactions.
func (r *round) checkNoNewPartitions(ctx context.Context) error {
	now, err := r.remote.Refresh(ctx)
	if err != nil {
		return err
	}
	for name, t := range now.Topics {
		if old := r.remote.Topics[name]; r.topics.matches(name) && (old == nil || old.ID != t.ID || len(old.Leaders) != len(t.Leaders)) {
			return errNewPartitions
		}
	}
	return nil
}

// checkpointOf turns a sample into a candidate. zxid is this cluster's, from before the sample; a failover
// uses it to find the offsets that were stored later. OtherTopics gets the source's topics that the candidate
// does not cover.
func (r *round) checkpointOf(s *sample, topics []*state.Topic, zxid id.ZXID) *statepb.MirrorCheckpoint {
	c := &statepb.MirrorCheckpoint{TimeMs: s.began.UnixMilli(), Zxid: int64(zxid), Exact: s.outputs == nil}
	v := r.View()
	others := maps.Clone(r.remote.Topics)
	for _, t := range topics {
		original := r.original(t)
		// A copy whose original was deleted or recreated is listed as not covered.
		if others[t.Name] = nil; original == nil {
			continue
		}
		delete(others, t.Name)
		entry := &statepb.CheckpointTopic{Name: t.Name, TopicId: t.ID[:], LimitsCopied: r.copiesLimits(t)}
		for n := range original.Leaders {
			tp := id.TopicPartition{Topic: t.Name, Partition: int32(n)}
			entry.Partitions = append(entry.Partitions, &statepb.CheckpointPartition{Start: s.starts[tp], Stable: s.stable[tp], End: s.ends[tp]})
		}
		c.Topics = append(c.Topics, entry)
	}
	c.OtherTopics = slices.Sorted(maps.Keys(others))
	for _, name := range slices.Sorted(maps.Keys(s.groups)) {
		if utf8.ValidString(name) { // storeOffsets reports the others
			c.Groups = append(c.Groups, offsetCommands(v, r.mirror.Name, name, s.groups[name])...)
		}
	}
	return c
}
