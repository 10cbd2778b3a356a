package groupcoord

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file decides which partitions count for a group's lag, and joins the group's offsets in the metadata
// with what the partition leaders report. lag.Position.Lag defines the lag of each. It only reads, on any node.
//
// A partition counts if the group has committed an offset in it, or subscribes to its topic. Without running
// members, that means the topics in which former members have committed, if the leader knows where they began.
// The other partitions of a topic with a committed offset are optional (lag.Position.Optional): a consumer that
// assigns partitions itself may not read them.

// SideKind says which consumers of a group a LagSide describes.
type SideKind string

// A group has one SharedSide, unless its legacy.sides is separate.
const (
	SharedSide    SideKind = "shared"
	KafkaSide     SideKind = "kafka"
	ZooKeeperSide SideKind = "zookeeper"
)

// LagSide is a group whose sides are shared, or one of its separate sides. Each has a lag of its own.
type LagSide struct {
	Group       *state.Group
	Kind        SideKind
	Live        bool           // it has running members
	Partitions  []LagPartition // those of a topic are adjacent and ascending
	HidesTopics bool           // Restrict has removed some
}

// LagPartition is a side's position in one partition.
type LagPartition struct {
	id.TopicPartition
	lag.Position
	Commit *state.Offset // nil without a commit, and in a share group
	Gone   bool          // the offset has outlived its partition
	// Stopped marks a partition without a commit that former members have read. See lag.Position.OfStopped.
	Stopped bool
}

// Lag is lag.Position.Lag. A partition that is gone has none.
func (p *LagPartition) Lag() lag.Total {
	if p.Gone {
		return lag.Total{}
	}
	return p.Position.Lag()
}

// LagKey identifies a side's position in a partition.
type LagKey struct {
	Group     string
	ZooKeeper bool // it is a separate ZooKeeper side
	id.TopicPartition
}

// Key returns the key of one of the side's partitions.
func (s *LagSide) Key(tp id.TopicPartition) LagKey {
	return LagKey{s.Group.Name, s.Kind == ZooKeeperSide, tp}
}

// Total returns the side's lag.
func (s *LagSide) Total() lag.Total {
	t := lag.Total{HidesTopics: s.HidesTopics}
	for i := range s.Partitions {
		t.Add(s.Partitions[i].Lag())
	}
	return t
}

// RecentCommit is how long after a commit a group without members counts as running.
const RecentCommit = 10 * time.Minute

// IsRunning reports whether the side has members, or has committed within RecentCommit.
func (s *LagSide) IsRunning(v *state.View) bool {
	return s.Live || slices.ContainsFunc(s.Partitions, func(p LagPartition) bool {
		return p.Commit != nil && v.OffsetAgeMs(p.Commit) < RecentCommit.Milliseconds()
	})
}

// Restrict removes the topics that a caller may not see.
func (s *LagSide) Restrict(visible func(topic string) bool) {
	var kept []LagPartition
	for topic, partitions := range s.EachTopic {
		if visible(topic) {
			kept = append(kept, partitions...)
		}
	}
	s.Partitions, s.HidesTopics = kept, len(kept) < len(s.Partitions)
}

// EachTopic yields the side's partitions of one topic at a time.
func (s *LagSide) EachTopic(yield func(topic string, partitions []LagPartition) bool) {
	eachTopic(s.Partitions, yield)
}

func eachTopic(rest []LagPartition, yield func(string, []LagPartition) bool) {
	for len(rest) > 0 {
		n := 1
		for n < len(rest) && rest[n].Topic == rest[0].Topic {
			n++
		}
		if !yield(rest[0].Topic, rest[:n]) {
			return
		}
		rest = rest[n:]
	}
}

// MeasureLag returns the sides of a group that are in use, and at least one if the group exists. A separate ZooKeeper
// side comes last. If logs is nil, no partition is measured.
func MeasureLag(v *state.View, group string, logs *LagLogs) []LagSide {
	g, exists := v.Group(group)
	if !exists {
		return nil
	}
	return (&LagWalker{View: v, Logs: logs, WithOptional: true}).Sides(g)
}

// LagWalker measures many groups without allocating for each.
type LagWalker struct {
	View         *state.View
	Logs         *LagLogs // may be nil
	WithOptional bool     // include the partitions that are lag.Position.Optional

	sides          []LagSide
	commits, found []LagPartition
	subscribed     TopicSet
	partitions     map[string]int32 // of the topics looked up so far
}

// Sides is MeasureLag. Its result is valid until the next call.
func (w *LagWalker) Sides(g *state.Group) []LagSide {
	w.sides, w.found = w.sides[:0], w.found[:0]
	separate := w.View.SidesSeparate(g.Name) && !g.Share
	if !separate {
		w.sides = append(w.sides, w.side(g, SharedSide))
		return w.sides
	}
	kafka, zooKeeper := w.side(g, KafkaSide), w.side(g, ZooKeeperSide)
	if kafka.isUsed() {
		w.sides = append(w.sides, kafka)
	}
	if zooKeeper.isUsed() || !kafka.isUsed() {
		w.sides = append(w.sides, zooKeeper)
	}
	return w.sides
}

// Rows returns a group's positions for kafkaext.LagTag. The Optional partitions of a topic share one row, which has the ranges
// of the logs unless the topic is in sentRanges. Rows adds those topics. w.Logs must be set.
func (w *LagWalker) Rows(g *state.Group, sentRanges TopicSet) []lag.Row {
	rows := []lag.Row{}
	for _, s := range w.Sides(g) {
		zooKeeper := s.Kind == ZooKeeperSide
		for topic, partitions := range s.EachTopic {
			var listed int32
			for _, p := range partitions {
				if p.Optional {
					continue
				}
				rows = append(rows, lag.Row{TopicPartition: p.TopicPartition, Position: p.Position, ZooKeeper: zooKeeper, Gone: p.Gone})
				if !p.Gone {
					listed++
				}
			}
			all := w.partitionsOf(topic)
			if listed == all || g.Share {
				continue
			}
			rest := lag.Row{Topic: topic, ZooKeeper: zooKeeper, Rest: true}
			if !sentRanges[topic] {
				rest.Ranges, sentRanges[topic] = w.Logs.rangesOf(topic, all), true
			}
			rows = append(rows, rest)
		}
	}
	return rows
}

func (s *LagSide) isUsed() bool { return s.Live || len(s.Partitions) > 0 }

func (w *LagWalker) side(g *state.Group, kind SideKind) LagSide {
	s := LagSide{Group: g, Kind: kind}
	w.findSubscriptions(&s)
	w.findCommits(&s)
	first := len(w.found)
	knowsSubscriptions := len(w.subscribed) > 0
	eachTopic(w.commits, func(topic string, commits []LagPartition) bool {
		subscribes := w.subscribed[topic]
		delete(w.subscribed, topic)
		for i := range commits {
			commits[i].Unsubscribed = knowsSubscriptions && !subscribes
		}
		w.addTopic(&s, topic, commits, subscribes)
		return true
	})
	if len(w.subscribed) > 0 { // these have no commit
		for _, topic := range slices.Sorted(maps.Keys(w.subscribed)) {
			w.addTopic(&s, topic, nil, true)
		}
		slices.SortStableFunc(w.found[first:], byTopic)
	}
	s.Partitions = slices.Clip(w.found[first:])
	w.Logs.fill(&s)
	return s
}

func byTopic(a, b LagPartition) int { return cmp.Compare(a.Topic, b.Topic) }

// findSubscriptions sets w.subscribed and s.Live.
func (w *LagWalker) findSubscriptions(s *LagSide) {
	if w.subscribed == nil {
		w.subscribed = TopicSet{}
	}
	clear(w.subscribed)
	hasConsumers := s.Kind == SharedSide && w.View.HasConsumers(s.Group.Name)
	if s.Kind == ZooKeeperSide {
		w.View.SeparateMembers(s.Group.Name, func(string, *state.Znode) bool { hasConsumers = true; return false })
	}
	hasKafkaMembers := s.Kind != ZooKeeperSide && len(s.Group.Members) > 0
	s.Live = hasConsumers || hasKafkaMembers
	if hasConsumers {
		w.subscribed.AddOfConsumers(w.View, s.Group.Name)
	}
	if hasKafkaMembers {
		w.subscribed.AddOfKafkaMembers(w.View, s.Group)
		w.subscribed.addSources(s.Group)
	}
}

// findCommits sets w.commits, in the order of LagSide.Partitions.
func (w *LagWalker) findCommits(s *LagSide) {
	v, group := w.View, s.Group.Name
	w.commits = w.commits[:0]
	add := func(topic string, o *state.Offset) {
		if o.Offset >= 0 {
			tp := id.TopicPartition{Topic: topic, Partition: o.Partition}
			w.commits = append(w.commits, LagPartition{TopicPartition: tp, Committed: o.Offset, Commit: o})
		}
	}
	switch {
	case s.Group.Share:
		v.Positions(group, func(p state.Position) {
			w.commits = append(w.commits, LagPartition{TopicPartition: p.TopicPartition, Committed: p.At, Done: p.Done})
		})
	case s.Kind != ZooKeeperSide:
		v.Offsets(group, func(topic string, o *state.Offset) bool { add(topic, o); return true })
	case s.Live && len(s.Group.Members) == 0: // consumers without offset znodes may commit to the Kafka side
		v.SeparateOffsets(group, add)
		v.Offsets(group, func(topic string, o *state.Offset) bool {
			_, hasZnode := v.ZooKeeperOffset(group, topic, o.Partition)
			if w.subscribed[topic] && !hasZnode {
				add(topic, o)
			}
			return true
		})
		slices.SortFunc(w.commits, func(a, b LagPartition) int { return cmp.Or(byTopic(a, b), cmp.Compare(a.Partition, b.Partition)) })
	default:
		v.SeparateOffsets(group, add)
	}
}

// LaterCommit returns the later of the offsets of a group's separate sides. ZooKeeper-based consumers may commit
// to either.
func LaterCommit(v *state.View, group, topic string, partition int32) (*state.Offset, bool) {
	inKafka, hasKafka := v.Offset(group, topic, partition)
	inZnode, hasZnode := v.ZooKeeperOffset(group, topic, partition)
	if !hasZnode {
		return inKafka, hasKafka
	}
	if hasKafka && inKafka.Mtime > inZnode.Mtime {
		return inKafka, true
	}
	return inZnode, true
}

// partitionsOf returns 0 for a topic that does not exist.
func (w *LagWalker) partitionsOf(topic string) int32 {
	n, known := w.partitions[topic]
	if known {
		return n
	}
	if t, exists := w.View.Topic(topic); exists {
		n = t.Partitions
	}
	if w.partitions == nil {
		w.partitions = map[string]int32{}
	}
	w.partitions[topic] = n
	return n
}

// addTopic appends a topic's commits to w.found, and its partitions without one.
func (w *LagWalker) addTopic(s *LagSide, topic string, commits []LagPartition, subscribes bool) {
	partitions := w.partitionsOf(topic)
	existing := len(commits)
	for existing > 0 && commits[existing-1].Partition >= partitions {
		existing--
		commits[existing].Gone = true
	}
	if existing == int(partitions) || s.Group.Share {
		w.found = append(w.found, commits...)
		return
	}
	optional := !subscribes && !w.wasSubscribed(s, topic, commits)
	if optional && !w.WithOptional {
		w.found = append(w.found, commits...)
		return
	}
	for n := range partitions {
		if len(commits) > 0 && commits[0].Partition == n {
			w.found, commits = append(w.found, commits[0]), commits[1:]
			continue
		}
		tp := id.TopicPartition{Topic: topic, Partition: n}
		w.found = append(w.found, LagPartition{TopicPartition: tp, Committed: -1, Optional: optional,
			Stopped: !subscribes && !optional})
	}
	w.found = append(w.found, commits...)
}

// wasSubscribed reports whether a side has stopped, and its commits in a topic are those of former members. Members
// share all partitions of a topic, unlike a consumer that assigns partitions itself.
func (w *LagWalker) wasSubscribed(s *LagSide, topic string, commits []LagPartition) bool {
	if s.Live {
		return false
	}
	_, wasClaimed := w.View.Znode(state.GroupDir(s.Group.Name) + "/owners/" + topic)
	if s.Kind == ZooKeeperSide { // the time at which it stopped is not recorded
		return wasClaimed
	}
	hadMembers := wasClaimed || s.Group.ProtocolType != ""
	committedSince := slices.ContainsFunc(commits, func(p LagPartition) bool { return p.Commit.CommittedMs > max(s.Group.EmptySinceMs, 0) })
	return hadMembers && !committedSince
}
