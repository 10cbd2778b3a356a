package certs

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/node/datadir"
	"github.com/barnabas-mq/barnabas/server/node/peers"
)

// standing returns the membership status of d, which is known to have been a member at Raft index
// since. since is 0 for a node that used a join token and has yet to register.
// since comes from the certificate of d. Only a view that has reached it can show that d has left.
func standing(v *state.View, d id.DirectoryID, since id.Index) peer.Standing {
	_, known := v.BrokerByDirectory(d)
	switch {
	case peers.IsMember(v, d):
		return peer.Member
	case since == 0 || v.Index() < since:
		return peer.Unknown
	case known:
		return peer.Unregistered
	}
	return peer.Removed
}

// A restarted node has no current metadata until there is a Raft leader. Meanwhile it would trust a
// removed node, even as that leader, so it records removals on disk. The record is a deny list: an
// allow list would miss members that joined while the node was down.

// membershipRecord is the persisted list of current and former members.
type membershipRecord struct {
	Members []id.DirectoryID
	Left    map[id.DirectoryID]formerMember
}

type formerMember struct {
	Seen     id.Index // Raft index at which it was seen to have left
	Standing peer.Standing
}

// after returns a copy of the record, updated from v.
func (l membershipRecord) after(v *state.View) membershipRecord {
	next := membershipRecord{Left: maps.Clone(l.Left)}
	if next.Left == nil {
		next.Left = map[id.DirectoryID]formerMember{}
	}
	v.Brokers(func(b *state.Broker) bool {
		if b.Liveness != state.Unregistered {
			next.Members = append(next.Members, b.Directory)
			delete(next.Left, b.Directory)
		} else if _, noted := next.Left[b.Directory]; !noted {
			next.Left[b.Directory] = formerMember{v.Index(), peer.Unregistered}
		}
		return true
	})
	for _, d := range l.Members {
		if _, known := v.BrokerByDirectory(d); !known {
			next.Left[d] = formerMember{v.Index(), peer.Removed}
		}
	}
	return next
}

// corrects returns the recorded status of d, and whether that overrides v because d left after both
// v and the index since.
func (l membershipRecord) corrects(v *state.View, d id.DirectoryID, since id.Index) (peer.Standing, bool) {
	left, noted := l.Left[d]
	return left.Standing, noted && since > 0 && since <= left.Seen && v.Index() < left.Seen
}

// saveMembership persists the membership if it has changed.
func (cm *Manager) saveMembership(noted *membershipRecord) error {
	select {
	case <-cm.Life.Registered: // the view has caught up
	default:
		return nil
	}
	next := noted.after(cm.Raft.View())
	if slices.Equal(next.Members, noted.Members) && maps.Equal(next.Left, noted.Left) {
		return nil
	}
	text, err := json.Marshal(next)
	if err == nil {
		err = vfs.WriteFileAtomic(cm.Dir.FS, cm.Dir.MembershipFile(), datadir.WithChecksum(append(text, '\n')))
	}
	if err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	*noted = next
	return nil
}

// loadMembership reads what saveMembership wrote. It ignores a corrupt file, which could make this
// node reject the Raft leader.
func loadMembership(d *datadir.Dir) (l membershipRecord) {
	text, err := vfs.ReadFile(d.FS, d.MembershipFile())
	if err != nil || !datadir.ChecksumValid(text) || json.NewDecoder(bytes.NewReader(text)).Decode(&l) != nil {
		return membershipRecord{}
	}
	return l
}

// Standing returns a peer's membership status. It implements peer.Config.Standing.
func (cm *Manager) Standing(d id.DirectoryID, since id.Index) peer.Standing {
	v := cm.Raft.View()
	select {
	case <-cm.Life.Registered: // the view has caught up
	default:
		if s, left := cm.savedMembership.corrects(v, d, since); left {
			return s
		}
	}
	s := standing(v, d, since)
	if s == peer.Unknown && since > 0 && // this node is behind
		(slices.ContainsFunc(cm.Raft.Members(), func(m raftmeta.Member) bool { return m.ID == d }) ||
			slices.ContainsFunc(cm.Config.Voters, func(v config.Voter) bool { return v.Directory == d })) {
		return peer.Member
	}
	return s
}
