package lagwatch

import (
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A fetch does not name its group. This file finds the member that owns each partition, and the senders whose fetches
// can be that member's. A sender is a class of clients that is recognized by client ID, by address or by both.

// Owner is the member to which a partition is assigned, or which has claimed it in ZooKeeper, as brokers name it to
// each other.
type Owner struct {
	Group  string `json:"group"`
	Member string `json:"member"`           // "": none is known
	Stream string `json:"stream,omitempty"` // distinguishes the threads of a ZooKeeper-based member
}

// reader describes who should read a partition for a group.
type reader struct {
	Owner
	senders []sender // of the fetches that can be its own
	unowned bool     // it is known that no member holds the partition
	stopped bool     // the owner has not finished its rebalance
	polls   bool     // the owner is a Kafka-protocol member, which may fetch and commit only between two batches
}

// readers holds the readers of one group's partitions.
type readers struct {
	owned map[id.TopicPartition]*reader
	rest  *reader // of all other partitions
}

func (r readers) of(tp id.TopicPartition) *reader {
	if owner, ok := r.owned[tp]; ok {
		return owner
	}
	return r.rest
}

// readersOf visits each assignment and each claim of a group once.
// A claim is the ephemeral znode with which a ZooKeeper-based consumer owns a partition. A partition without
// a known owner may be fetched by any member, and is unowned only if every member's assignment is complete.
func (a *attribution) readersOf(g *state.Group) readers {
	v := a.view
	// A fetch can be a member's if it has that member's client ID and address (kafkaMember), or the group's name
	// as its client ID, which is the default of a JVM consumer (namedAfterGroup).
	named := newSender(namedAfterGroup, g.Name, "")
	r := readers{
		owned: map[id.TopicPartition]*reader{},
		rest:  &reader{Group: g.Name, senders: []sender{named}, unowned: true},
	}
	if len(g.Members) == 0 || !v.SidesSeparate(g.Name) {
		r.addClaims(v, g.Name)
	}
	for _, m := range g.Members {
		member := newSender(kafkaMember, m.Client, m.Host)
		owner := &reader{Group: g.Name, Member: m.ID, senders: []sender{named, member}, polls: true}
		held, complete := heldBy(v, g, m)
		for _, tp := range held {
			r.owned[tp] = owner
		}
		r.rest.unowned = r.rest.unowned && complete
		membership, _ := a.membershipOf(member)
		if !slices.Contains(r.rest.senders, membership) {
			r.rest.senders = append(r.rest.senders, membership)
		}
	}
	return r
}

// addClaims adds the partitions of ZooKeeper-based consumers. They register no client ID, so any
// unidentified fetch from their address can be theirs.
func (r readers) addClaims(v *state.View, group string) {
	row, _ := v.ZooKeeperGroup(group)
	for member, topics := range v.Claimed(group) {
		registration, _ := v.Znode(state.GroupDir(group) + "/ids/" + member)
		for topic, partitions := range topics {
			for _, n := range partitions {
				owner := &reader{Group: group, Member: member, stopped: row.MemberViewOf(member).Unfinished()}
				claim, ok := v.Znode(state.GroupDir(group) + "/owners/" + topic + "/" + strconv.Itoa(int(n)))
				if ok {
					owner.Stream = state.Clip(strings.TrimPrefix(string(claim.Data), member))
				} else { // pykafka names its claims differently, and has no streams
					claim = registration
				}
				owner.senders = []sender{newSender(namedAfterGroup, group, ""), newSender(unidentified, "", hostOf(v, claim))}
				r.owned[id.TopicPartition{Topic: topic, Partition: n}] = owner
			}
		}
	}
}

// hostOf returns the address of an ephemeral znode's session, or "". z may be nil.
func hostOf(v *state.View, z *state.Znode) string {
	if z == nil {
		return ""
	}
	if session, ok := v.Session(z.Stat.Session()); ok {
		return session.Host
	}
	return ""
}

// heldBy returns the partitions of a Kafka-protocol member. Unless complete is set, it may have others.
func heldBy(v *state.View, g *state.Group, m *state.Member) (held []id.TopicPartition, complete bool) {
	switch {
	case m.Consumer != nil:
		for _, assigned := range slices.Concat(m.Consumer.Assigned, m.Consumer.Revoking) {
			if t, ok := v.TopicByID(assigned.TopicID); ok {
				held = appendPartitions(held, t.Name, assigned.Partitions...)
			}
		}
		return held, true
	case m.Streams != nil:
		return inputsOf(g.Streams.Topology, slices.Concat(m.Streams.Assigned.Active, m.Streams.Revoking.Active)), false
	case g.ProtocolType != "consumer":
		return nil, true
	case len(m.Assignment) == 0:
		return nil, g.State == state.GroupStable
	}
	var assignment kmsg.ConsumerMemberAssignment
	nullUserData := []byte{0xff, 0xff, 0xff, 0xff} // some clients omit the last field
	err := assignment.ReadFrom(slices.Concat(m.Assignment, nullUserData))
	if err != nil {
		return nil, false
	}
	for _, t := range assignment.Topics {
		held = appendPartitions(held, t.Topic, t.Partitions...)
	}
	return held, g.State == state.GroupStable
}

// inputsOf returns the partitions that the tasks of a streams group read.
func inputsOf(topology *state.Topology, tasks state.TaskSet) (inputs []id.TopicPartition) {
	if topology == nil {
		return nil
	}
	for _, task := range tasks {
		i, found := slices.BinarySearchFunc(topology.Subtopologies, task.Subtopology, func(s state.Subtopology, name string) int {
			return strings.Compare(s.ID, name)
		})
		if !found {
			continue
		}
		for _, topic := range topology.Subtopologies[i].Sources {
			inputs = appendPartitions(inputs, topic, task.Partition)
		}
		for _, topic := range topology.Subtopologies[i].Repartitions {
			inputs = appendPartitions(inputs, topic.Name, task.Partition)
		}
	}
	return inputs
}

func appendPartitions(to []id.TopicPartition, topic string, partitions ...int32) []id.TopicPartition {
	for _, n := range partitions {
		to = append(to, id.TopicPartition{Topic: topic, Partition: n})
	}
	return to
}
