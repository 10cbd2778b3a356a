package state

import (
	"encoding/binary"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// lowerOffsets keeps groups from skipping the records that will take the offsets of lost ones. A partition's
// leader proposes it with its log end, and every position beyond that moves back to it. A share partition gets
// a new state epoch (Began), so that writes based on the old row are refused.
func (s *offsetsOwner) lowerOffsets(c *statepb.LowerOffsets) *statepb.Result {
	t, p, r := s.topicsOwner.partitionByID(c.TopicId, c.Partition)
	if r != nil {
		return r
	}
	if int32(p.LeaderEpoch) != c.LeaderEpoch {
		return s.refuse(statepb.Code_STALE, "%s-%d is at leader epoch %d, not %d",
			t.Name, c.Partition, p.LeaderEpoch, c.LeaderEpoch)
	}
	end, zx := id.Offset(c.LogEnd), s.zxid()
	for _, row := range s.read.positionedGroups(t.Name, t.ID, s.meta) {
		g := row.Name
		if old, ok := s.read.offset(g, t.Name, c.Partition); ok && old.Offset > end {
			s.putOffset(g, t.Name, new(old.loweredTo(end, s.meta.Level)), zx)
		}
		s.lowerZooKeeperSide(g, t.Name, c.Partition, end, "", zx)
		key := sharePartitionKey(g, t.ID, c.Partition)
		old, ok := s.shares.get(key)
		if !ok {
			continue
		}
		lowered := &SharePartition{Topic: t.ID, Partition: c.Partition, Began: max(uint64(s.index), old.Began+1),
			LeaderEpoch: -1, Start: min(old.Start, end), Of: old.Of}
		var exceeds bool
		if s.oldLevelDiscardsDeliveries() {
			exceeds = old.MayExceed(end)
		} else {
			lowered.Records, lowered.Done, exceeds = old.below(end)
		}
		if exceeds {
			s.shares.put(key, lowered)
		}
	}
	return &statepb.Result{Zxid: int64(zx)}
}

// MayExceed reports whether the group has completed any offset after Start, or Start is beyond end.
// Below SeparateOffsetRecordsLevel, lowering such a row discards all of its Records.
func (p *SharePartition) MayExceed(end id.Offset) bool { return p.Start > end || p.Done > 0 }

// Exceeds reports whether the group has state for an offset at or beyond end.
func (p *SharePartition) Exceeds(end id.Offset) bool {
	_, _, exceeds := p.below(end)
	return exceeds
}

// below returns Records and Done without the offsets from end on, and whether there were any.
// Records is a sequence of runs, each a length and a state as uvarints (inflight.Saved). A malformed
// run is dropped with all that follow it.
func (p *SharePartition) below(end id.Offset) (records []byte, done int64, exceeds bool) {
	const stateDone = 1
	if p.Start > end {
		return nil, 0, true
	}
	left := uint64(end - p.Start)
	for rest := p.Records; len(rest) > 0; {
		length, n := binary.Uvarint(rest)
		if n <= 0 || left == 0 {
			return records, done, true
		}
		state, m := binary.Uvarint(rest[n:])
		if m <= 0 {
			return records, done, true
		}
		kept := min(length, left)
		records = binary.AppendUvarint(binary.AppendUvarint(records, kept), state)
		if state == stateDone {
			done += int64(kept)
		}
		rest = rest[n+m:]
		left -= kept
		exceeds = kept < length
	}
	return records, done, exceeds
}
