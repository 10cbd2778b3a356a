package stall

import (
	"maps"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/lag"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file supplies package lag, which explains why a group lags, with a group's sides and their fetches.
// The Detector follows only one side of each group (sides.go), so only that side has a history.

// Side is a group whose sides are shared, or one of its separate sides, as package lag measures it.
type Side struct {
	ZooKeeper bool // it is a separate ZooKeeper side
	Sample    lag.Sample

	group   string
	checked bool // by the Detector
	readers readers
	index   *fetchIndex

	heldElsewhere map[sender]map[id.TopicPartition]bool // the partitions of a client ID's members; filled on demand
}

// SidesOf returns the sides of a group that are in use, without their logs. now is the date.
func SidesOf(v *state.View, group string, now time.Time) (sides []Side) {
	g, exists := v.Group(group)
	if !exists || g.Share {
		return nil
	}
	index := newFetchIndex(Sample{View: v}, nil)
	separate := v.SidesSeparate(group)
	hasSeparateMembers := false
	v.SeparateMembers(group, func(string, *state.Znode) bool { hasSeparateMembers = true; return false })
	// Without Kafka-protocol members, the Kafka side's offsets may be those of the ZooKeeper-based consumers.
	takesKafkaOffsets := hasSeparateMembers && len(g.Members) == 0

	if !takesKafkaOffsets {
		s := Side{group: group, checked: !checksZooKeeperSide(v, group), readers: readersOf(v, g, index), index: index}
		topics := topicSet{}
		s.Sample.Hosts = map[string]string{}
		for _, m := range g.Members {
			s.Sample.Hosts[state.Clip(m.ID)] = m.Host
		}
		if !separate {
			v.Members(group, s.addConsumer(v))
		}
		if len(s.Sample.Hosts) == 0 {
			v.Positions(group, func(p state.Position) { topics[p.Topic] = true })
		}
		s.addPartitions(v, g, topics, now, v.Offset)
		if !separate || len(s.Sample.Hosts)+len(s.Sample.Partitions) > 0 {
			sides = append(sides, s)
		}
	}
	if separate {
		s := Side{ZooKeeper: true, group: group, checked: takesKafkaOffsets, index: index}
		s.readers = readersOf(v, &state.Group{Name: group}, index)
		s.Sample.Hosts = map[string]string{}
		v.SeparateMembers(group, s.addConsumer(v))
		topics, committed := topicSet{}, v.ZooKeeperOffset
		for tp := range s.readers.owned {
			topics[tp.Topic] = true
		}
		if !hasSeparateMembers {
			v.SeparatePositions(group, func(p state.Position) { topics[p.Topic] = true })
		}
		if takesKafkaOffsets {
			committed = func(group, topic string, partition int32) (*state.Offset, bool) {
				return committedOffset(v, group, topic, partition)
			}
		}
		s.addPartitions(v, g, topics, now, committed)
		if len(s.Sample.Hosts)+len(s.Sample.Partitions) > 0 || sides == nil {
			sides = append(sides, s)
		}
	}
	return sides
}

func (s *Side) addConsumer(v *state.View) func(string, *state.Znode) bool {
	return func(memberID string, z *state.Znode) bool {
		s.Sample.Hosts[state.Clip(memberID)] = hostOf(v, z)
		return true
	}
}

type offsetLookup func(group, topic string, partition int32) (*state.Offset, bool)

// addPartitions adds the partitions of topics, and of the topics that the side's members subscribe to.
func (s *Side) addPartitions(v *state.View, g *state.Group, topics topicSet, now time.Time, committed offsetLookup) {
	if s.checked {
		for _, tp := range subscribedPartitions(v, g) {
			topics[tp.Topic] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(topics)) {
		t, exists := v.Topic(name)
		for n := int32(0); exists && n < t.Partitions; n++ {
			p := lag.Partition{TopicPartition: id.TopicPartition{Topic: name, Partition: n}, Committed: -1}
			p.Owner = state.Clip(s.readers.of(p.TopicPartition).Member)
			if o, ok := committed(s.group, name, n); ok && o.Offset >= 0 {
				p.Committed, p.CommitAge = o.Offset, max(now.Sub(time.UnixMilli(o.Mtime)), 0)
			}
			s.Sample.Partitions = append(s.Sample.Partitions, p)
		}
	}
}

// OwnFetches returns those fetches of a partition that can be the side's.
func (s *Side) OwnFetches(tp id.TopicPartition, fetches []lag.Fetch) (own []lag.Fetch) {
	senders := s.readers.of(tp).senders
	isOwn := func(from sender) bool { return slices.Contains(senders, from) }
	for _, f := range fetches {
		isSelfAssigned := len(s.Sample.Hosts) == 0 && s.isCommitters(tp, f)
		if isSelfAssigned || slices.ContainsFunc(s.index.sendersOf(Fetch{ClientID: f.ClientID, Host: f.Host}), isOwn) {
			own = append(own, f)
		}
	}
	return own
}

// isCommitters reports whether a fetch has the client ID and address of a partition's last commit. That is all that
// links a consumer without membership to its group. A member of another group that owns the partition takes precedence.
func (s *Side) isCommitters(tp id.TopicPartition, f lag.Fetch) bool {
	v := s.index.sample.View
	o, committed := committedOffset(v, s.group, tp.Topic, tp.Partition)
	if !committed || o.By != state.ClientKey(f.ClientID)+"@"+f.Host {
		return false
	}
	client := newSender(kafkaMember, f.ClientID, f.Host)
	if s.heldElsewhere[client] == nil {
		held := map[id.TopicPartition]bool{}
		for g := range v.Groups {
			for _, m := range g.Members {
				if m.Client != f.ClientID || m.Host != f.Host {
					continue
				}
				partitions, _ := heldBy(v, g, m)
				for _, tp := range partitions {
					held[tp] = true
				}
			}
		}
		if s.heldElsewhere == nil {
			s.heldElsewhere = map[sender]map[id.TopicPartition]bool{}
		}
		s.heldElsewhere[client] = held
	}
	return !s.heldElsewhere[client][tp]
}
