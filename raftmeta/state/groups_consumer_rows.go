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

func (m *ConsumerMember) encode(e *enc) {
	e.i64(1, int64(m.Epoch))
	e.i64(2, int64(m.Previous))
	e.u64(3, uint64(m.State))
	for _, t := range m.Topics {
		e.put(4, []byte(t))
	}
	e.str(5, m.Regex)
	e.str(6, m.Assignor)
	e.str(7, m.Rack)
	for _, t := range m.Assigned {
		e.sub(8, t.encode)
	}
	for _, t := range m.Revoking {
		e.sub(9, t.encode)
	}
	for _, t := range m.Target {
		e.sub(10, t.encode)
	}
}

func (m *ConsumerMember) decode(d *dec) {
	parts := func(to *PartitionSet) {
		var t TopicPartitions
		d.sub(t.decode)
		*to = append(*to, t)
	}
	for d.next() {
		switch d.num {
		case 1:
			m.Epoch = d.i32()
		case 2:
			m.Previous = d.i32()
		case 3:
			m.State = MemberState(d.u64())
		case 4:
			m.Topics = append(m.Topics, d.str())
		case 5:
			m.Regex = d.str()
		case 6:
			m.Assignor = d.str()
		case 7:
			m.Rack = d.str()
		case 8:
			parts(&m.Assigned)
		case 9:
			parts(&m.Revoking)
		case 10:
			parts(&m.Target)
		default:
			d.unknown()
		}
	}
}

func (t *TopicPartitions) encode(e *enc) {
	e.bytes(1, t.TopicID[:])
	ints(e, 2, t.Partitions)
	ints(e, 3, t.Epochs)
}

func (t *TopicPartitions) decode(d *dec) {
	for d.next() {
		switch d.num {
		case 1:
			copy(t.TopicID[:], d.raw())
		case 2:
			t.Partitions = decInts[int32](d)
		case 3:
			t.Epochs = decInts[int32](d)
		default:
			d.unknown()
		}
	}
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
