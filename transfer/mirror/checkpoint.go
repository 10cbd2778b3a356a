package mirror

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/mirrorapi"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// This file decides whether the copy contains a candidate, and stores the latest such candidate as the
// checkpoint. For each partition, a candidate has the source's log start offset (Start), an offset below
// which no open transaction began (Stable), and the log end (End). While it is the checkpoint, the copy
// deletes nothing from Start on, and does not compact beyond Stable.
//
// The leader of each local partition reports a mirrorapi.Partition:
//   - Start and End are the copy's first retained offset and its high watermark.
//   - Below CompactedTo, compaction may have dropped records in favour of later ones.
//   - Unverified means that the copy may have missed tombstones or transaction markers.
//   - Transactional means that transactions have written to the partition.

const (
	// checkpointBytesPerSecond limits what a large mirror writes to the metadata log.
	checkpointBytesPerSecond = 128 << 10
	// checkpointRefresh is the age at which an unchanged checkpoint is stored again.
	checkpointRefresh = time.Minute
	// A checkpoint holds back deletion and compaction, so one that does not advance although the
	// source responds is reported after outdatedWarning and dropped after outdatedLimit.
	outdatedWarning = time.Minute
	outdatedLimit   = time.Hour
)

// copyState is the state of some mirrored partitions.
type copyState struct {
	view       *state.View
	partitions []mirrorapi.Partition
}

func (c *Config) copyState(ctx context.Context, m *state.Mirror, topics []*state.Topic) *copyState {
	partitions := c.partitions(ctx, m, topics)
	return &copyState{c.View(), partitions}
}

// bounds returns a partition's offsets in a checkpoint, or nil if it is not covered.
func (s *copyState) bounds(c *statepb.MirrorCheckpoint, p mirrorapi.Partition) *statepb.CheckpointPartition {
	if t, ok := s.view.Topic(p.Topic); ok {
		return t.InCheckpoint(c, p.Partition)
	}
	return nil
}

// replaced reports whether a resync has removed, or is about to remove, records of a checkpoint (Service.resume).
func (s *copyState) replaced(c *statepb.MirrorCheckpoint, p mirrorapi.Partition) bool {
	row, ok := s.view.Partition(p.Topic, p.Partition)
	// Rewind is the partition's last rewind that set records aside, from Rewind.From on. It matters only if
	// it came after the source was read and reached below the checkpoint's end.
	return !ok || row.RewindPending || row.Rewind != nil && row.Rewind.WallMs > c.TimeMs && int64(row.Rewind.From) < s.bounds(c, p).GetEnd()
}

// lacks reports whether a partition cannot be restored to its state in a candidate.
func (s *copyState) lacks(c *statepb.MirrorCheckpoint, p mirrorapi.Partition) bool {
	switch b := s.bounds(c, p); {
	case b == nil || b.End == 0:
		return false
	// The copy is too short for the candidate, or lacks the records that replaced compacted ones, or its
	// records may differ from those that the source had.
	case p.End < b.End, p.End < p.CompactedTo, p.State == faultDiverged, p.Unverified, s.replaced(c, p):
		return true
	default: // records that a rollback removes must not have replaced earlier ones
		return p.Transactional && p.CompactedTo > b.Stable
	}
}

// contains reports whether the copy has all of a candidate, including what its groups read next.
func (s *copyState) contains(c *statepb.MirrorCheckpoint) bool {
	type span struct{ from, to int64 }
	deleted := map[id.TopicPartition]span{} // at the source since, and missing here
	for _, p := range s.partitions {
		if s.lacks(c, p) {
			return false
		}
		if b := s.bounds(c, p); b != nil && b.Start < p.Start {
			deleted[keyOf(p)] = span{b.Start, p.Start}
		}
	}
	for _, g := range c.Groups {
		for _, o := range g.Items {
			if d := deleted[id.TopicPartition{Topic: o.Topic, Partition: o.Partition}]; d.from <= o.Offset && o.Offset < d.to {
				return false
			}
		}
	}
	return true
}

// behind names the partitions that keep the copy from containing a candidate, which may be nil.
func (s *copyState) behind(c *statepb.MirrorCheckpoint) (names []string) {
	for _, p := range s.partitions {
		if s.lacks(c, p) {
			names = append(names, p.Name())
		}
	}
	return names
}

func (s *copyState) transactional() bool {
	return slices.ContainsFunc(s.partitions, func(p mirrorapi.Partition) bool { return p.Transactional })
}

func describeCheckpoint(c *statepb.MirrorCheckpoint) *mirrorapi.Checkpoint {
	if c == nil {
		return nil
	}
	return &mirrorapi.Checkpoint{Time: time.UnixMilli(c.TimeMs).UTC(), Exact: c.Exact}
}

// setCheckpoint returns the command that stores c as the mirror's Checkpoint, or removes that for nil. With
// failover it sets the mirror's Failover instead, which freezes c's topics and rolls them back.
func setCheckpoint(mirror string, c *statepb.MirrorCheckpoint, failover bool) *statepb.Command {
	return &statepb.Command{Body: &statepb.Command_SetMirrorCheckpoint{
		SetMirrorCheckpoint: &statepb.SetMirrorCheckpoint{Mirror: mirror, Checkpoint: c, Failover: failover}}}
}

// advance stores the latest candidate that the copy contains as the mirror's checkpoint.
func (w *worker) advance(ctx context.Context, copied *copyState) error {
	w.history.choosing.Lock()
	defer w.history.choosing.Unlock()
	m, ok := w.View().Mirror(w.name)
	// c is the newest candidate that the copy contains, or nil.
	c, _ := w.history.latest(copied)
	// A failover in progress keeps the checkpoint that it chose. storeAfter enforces
	// checkpointBytesPerSecond.
	if !ok || c == nil || c == w.reached || m.Failover != nil || m.Finished || time.Now().Before(w.storeAfter) {
		return nil
	}
	w.history.dropBefore(c)
	if old := m.Checkpoint; old == nil || c.TimeMs-old.TimeMs > checkpointRefresh.Milliseconds() || !sameState(old, c) {
		if err := w.commit(ctx, setCheckpoint(w.name, c, false)); err != nil {
			return err
		}
		w.storeAfter = time.Now().Add(time.Duration(proto.Size(c)) * time.Second / checkpointBytesPerSecond)
	}
	w.reached, w.advanced = c, time.Now()
	return nil
}

// sameState reports whether two checkpoints differ at most in when they were read.
func sameState(a, b *statepb.MirrorCheckpoint) bool {
	return proto.Equal(a, &statepb.MirrorCheckpoint{
		TimeMs:      a.TimeMs,
		Zxid:        a.Zxid,
		Exact:       b.Exact,
		Topics:      b.Topics,
		OtherTopics: b.OtherTopics,
		Groups:      b.Groups,
	})
}

// checkOutdated reports, and eventually drops, a checkpoint that does not advance.
func (w *worker) checkOutdated(ctx context.Context, r *round, s *sample, copied *copyState) {
	age := time.Since(w.advanced)
	if age < outdatedWarning || r.mirror.Failover != nil {
		return
	}
	if s.err != nil {
		r.problems.add("checkpoint", fmt.Sprintf("cannot read a consistent state of the source (%v): check its brokers", s.err))
	}
	if age > outdatedLimit && r.mirror.Checkpoint != nil {
		// The candidate goes too, or advance could store it again after the copy has deleted its records.
		w.history.dropBefore(&statepb.MirrorCheckpoint{TimeMs: cmp.Or(w.reached, r.mirror.Checkpoint).TimeMs + 1})
		r.problems.check("checkpoint", w.commit(ctx, setCheckpoint(w.name, nil, false)))
	}
	_, next := w.history.latest(copied)
	for _, name := range copied.behind(next) {
		r.notes.add(name, "holds back the checkpoint")
	}
}

// releaseDeleted lets topics that are about to be promoted follow the source's log start offsets,
// even if other topics hold the checkpoint back.
// It lists them in OtherTopics, the topics that a checkpoint does not cover.
func (r *round) releaseDeleted(ctx context.Context, retaining []mirrorapi.Partition) error {
	m, ok := r.View().Mirror(r.mirror.Name)
	if !ok || m.Checkpoint == nil {
		return nil
	}
	c := proto.CloneOf(m.Checkpoint)
	for _, p := range retaining {
		c.OtherTopics = append(c.OtherTopics, p.Topic)
	}
	slices.Sort(c.OtherTopics)
	c.OtherTopics = slices.Compact(c.OtherTopics)
	return r.write(ctx, setCheckpoint(m.Name, c, false))
}
