package state

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// ConsumerMember is the subscription and assignment of a consumer group member (KIP-848). Classic
// members of such a group have one too.
type ConsumerMember struct {
	Epoch    int32 // StaticLeft: a static member that will come back
	Previous int32 // previous epoch, in case the response with Epoch was lost
	State    MemberState
	Topics   []string // subscribed, ascending
	Regex    string   // RE2, of whole names
	Assignor string   // preferred; "": any
	Rack     string

	// Assigned is the current assignment, and Revoking awaits the member's acknowledgement of
	// revocation. The member holds both. Target is the target assignment.
	Assigned, Revoking, Target PartitionSet
}

// StaticLeft is the epoch of a static member that has left temporarily.
const StaticLeft = -2

// MemberState is a member's progress in reconciling with its target assignment.
type MemberState uint8

// States as in Kafka's MemberState.
const (
	MemberStable     MemberState = iota // it has all of its target, or a newer target has come since
	MemberUnrevoked                     // it must give up partitions first
	MemberUnreleased                    // others still hold partitions of its target
)

// Classic reports whether a member speaks JoinGroup.
func (m *Member) Classic() bool { return m.Consumer == nil || len(m.Protocols) > 0 }

// Held reports whether a member may still be reading a partition.
func (m *ConsumerMember) Held(t id.TopicID, partition int32) bool {
	p := TopicIDPartition{t, partition}
	return m.Assigned.Has(p) || m.Revoking.Has(p)
}

func consumerRow(c *statepb.ConsumerMember) *ConsumerMember {
	if c == nil {
		return nil
	}
	return &ConsumerMember{
		Epoch:    c.Epoch,
		Previous: c.Previous,
		State:    MemberState(c.State),
		Topics:   c.Topics,
		Regex:    c.Regex,
		Assignor: c.Assignor,
		Rack:     c.Rack,
		Assigned: partsRow(c.Assigned),
		Revoking: partsRow(c.Revoking),
		Target:   partsRow(c.Target),
	}
}

func partsRow(ps []*statepb.TopicPartitions) PartitionSet {
	var out PartitionSet
	for _, p := range ps {
		t := TopicPartitions{Partitions: p.Partitions, Epochs: p.Epochs}
		copy(t.TopicID[:], p.TopicId)
		out = append(out, t)
	}
	return out
}
