package state

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// importGroups imports groups without members, and their positions. topics is keyed by the name in
// src. No position exceeds the restored log, or the group would skip the next records.
func (s *State) importGroups(src *View, topics map[string]*statepb.RestoredTopic, cluster bool) {
	src.Groups(func(old *Group) bool {
		own, exists := s.groups.get(old.Name)
		if exists && own.Share != old.Share && (own.ByKafka() || !cluster) {
			return true // the name now belongs to another kind of group
		}
		if old.ByKafka() && (!exists || cluster && !own.ByKafka()) {
			g := old.withoutMembers()
			g.Version, g.Generation = uint64(s.index), g.Generation+leap
			s.putGroupRow(g)
			s.changed(Change{Kind: GroupChanged, Group: g.Name})
		}
		src.Offsets(old.Name, func(topic string, o *Offset) bool {
			if t := topics[topic]; t != nil {
				s.importOffset(old.Name, t.Name, o.limitedTo(t), cluster)
			} else if cluster && !InternalTopic(topic) && !src.purging(topic) { // offset znodes need no topic
				s.importOffset(old.Name, topic, *o, cluster)
			}
			return true
		})
		src.SharePartitions(old.Name, func(p *SharePartition) bool {
			if t, ok := src.TopicByID(p.Topic); ok && topics[t.Name] != nil {
				s.importShare(old.Name, topics[t.Name], *p)
			}
			return true
		})
		return true
	})
}

func (g *Group) withoutMembers() *Group {
	empty := &Group{Name: g.Name, Generation: g.Generation, ProtocolType: g.ProtocolType, Consumer: g.Consumer, Streams: g.Streams, Share: g.Share}
	if g.Coordinated() {
		empty.Protocol = g.Protocol
	}
	return empty
}

func (o *Offset) limitedTo(t *statepb.RestoredTopic) Offset {
	next := *o
	if int(o.Partition) < len(t.Partitions) {
		if end := id.Offset(t.Partitions[o.Partition].End); o.Offset > end {
			next.Offset, next.LoweredFrom, next.LeaderEpoch, next.spelling = end, o.Offset, -1, ""
		}
	}
	return next
}

// importOffset restarts the offset's retention period. keepStat preserves its zxids, by which a
// mirror distinguishes the commits before and after it began.
func (s *State) importOffset(group, topic string, o Offset, keepStat bool) {
	o.Since, o.CommittedMs = uint64(s.index), s.meta.ClockMs
	s.putOffset(group, topic, new(o), s.zxid())
	if keepStat {
		key := offsetsKey(group, topic, o.Partition)
		old, _ := s.offsets.get(key)
		chunk := &offsets{rows: slices.Clone(old.rows)}
		i, _ := chunk.find(o.Partition)
		chunk.rows[i] = &o
		s.offsets.put(key, chunk)
	}
}

func (s *State) importShare(group string, t *statepb.RestoredTopic, p SharePartition) {
	p.Topic, p.Began, p.LeaderEpoch = id.TopicID(t.TopicId), uint64(s.index), -1
	if restored := t.Partitions[p.Partition]; restored.Partial || p.Start > id.Offset(restored.End) {
		p.Start, p.Records, p.Done = min(p.Start, id.Offset(restored.End)), nil, 0 // Records may reach beyond the end
	}
	s.shares.put(sharePartitionKey(group, p.Topic, p.Partition), &p)
}
