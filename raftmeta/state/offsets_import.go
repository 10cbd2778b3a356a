package state

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// This file writes positions that no client has committed here. A restore takes them from a backup (import...),
// and an Importer gives an offset's znode the Stat that it had in ZooKeeper (adoptOffsetStat).

// importOffset restarts the offset's retention period. keepStat preserves its zxids, by which a
// mirror distinguishes the commits before and after it began.
func (s *offsetsOwner) importOffset(group, topic string, o Offset, keepStat bool) {
	o.Since, o.CommittedMs = uint64(s.index), s.meta.ClockMs
	s.putOffset(group, topic, new(o), s.zxid())
	if keepStat {
		s.keepImportedStat(group, topic, o)
	}
}

// keepImportedStat replaces the row that was stored for o, if any, with o itself.
func (s *offsetsOwner) keepImportedStat(group, topic string, o Offset) {
	if s.separate(group) {
		o = o.kafkaSide()
	}
	if _, stored := s.read.offset(group, topic, o.Partition); stored {
		key := offsetsKey(group, topic, o.Partition)
		old, _ := s.offsets.get(key)
		chunk := &offsets{rows: slices.Clone(old.rows)}
		i, _ := chunk.find(o.Partition)
		o.znodeDeleted = chunk.rows[i].znodeDeleted
		chunk.rows[i] = &o
		s.offsets.put(key, chunk)
	}
}

// importShare restores a share group's progress in a new state epoch. If the restored log is partial, or ends
// before the group's start offset, the delivery states are dropped.
func (s *offsetsOwner) importShare(group string, t *statepb.RestoredTopic, p SharePartition) {
	if int(p.Partition) >= len(t.Partitions) {
		return // a former share group kept the row from a larger topic with the same ID
	}
	p.Topic, p.Began, p.LeaderEpoch = id.TopicID(t.TopicId), uint64(s.index), -1
	if restored := t.Partitions[p.Partition]; restored.Partial || p.Start > id.Offset(restored.End) {
		p.Start, p.Records, p.Done = min(p.Start, id.Offset(restored.End)), nil, 0 // Records may reach beyond the end
	}
	s.shares.put(sharePartitionKey(group, p.Topic, p.Partition), &p)
}

// adoptOffsetStat sets the Stat of an offset's znode in place. Only an Importer may call it, because
// no View has its rows yet.
func (s *offsetsOwner) adoptOffsetStat(p Path, stat Stat) {
	o, _ := s.read.offset(p.Group, p.Topic, p.Partition)
	o.Czxid, o.Mzxid = stat.Czxid, stat.Mzxid
	o.Ctime, o.Mtime = stat.Ctime, stat.Mtime
	o.Version = stat.Version
}
