package state

import "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"

// ShareMember is the subscription and assignment of a share group member (KIP-932). Its epoch is
// the group's.
type ShareMember struct {
	Topics   []string // subscribed, ascending
	Rack     string
	Assigned PartitionSet // others may have them too
}

func shareMemberRow(m *statepb.ShareMember) *ShareMember {
	if m == nil {
		return nil
	}
	return &ShareMember{Topics: m.Topics, Rack: m.Rack, Assigned: partsRow(m.Assigned)}
}
