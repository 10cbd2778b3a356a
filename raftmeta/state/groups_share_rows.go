package state

import "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"

// ShareMember is the subscription and assignment of a share group member (KIP-932). Its epoch is
// the group's.
type ShareMember struct {
	Topics   []string // subscribed, ascending
	Rack     string
	Assigned PartitionSet // others may have them too
}

func (m *ShareMember) encode(e *enc) {
	textList(e, 1, m.Topics)
	e.str(2, m.Rack)
	for _, t := range m.Assigned {
		e.sub(3, t.encode)
	}
}

func (m *ShareMember) decode(d *dec) {
	for d.next() {
		switch d.num {
		case 1:
			m.Topics = append(m.Topics, d.str())
		case 2:
			m.Rack = d.str()
		case 3:
			var t TopicPartitions
			d.sub(t.decode)
			m.Assigned = append(m.Assigned, t)
		default:
			d.unknown()
		}
	}
}

func shareMemberRow(m *statepb.ShareMember) *ShareMember {
	if m == nil {
		return nil
	}
	return &ShareMember{Topics: m.Topics, Rack: m.Rack, Assigned: partsRow(m.Assigned)}
}
