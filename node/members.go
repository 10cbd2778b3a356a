package node

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/barnabas-mq/barnabas/cluster"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// standing returns the membership status of d, which is known to have been a member at Raft index
// since. since is 0 for a node that used a join token and has yet to register.
func standing(v *state.View, d id.DirectoryID, since id.Index) cluster.Standing {
	_, known := v.BrokerByDirectory(d)
	switch {
	case isMember(v, d):
		return cluster.Member
	case since == 0 || v.Index() < since:
		return cluster.Unknown
	case known:
		return cluster.Unregistered
	}
	return cluster.Removed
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
	Standing cluster.Standing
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
			next.Left[b.Directory] = formerMember{v.Index(), cluster.Unregistered}
		}
		return true
	})
	for _, d := range l.Members {
		if _, known := v.BrokerByDirectory(d); !known {
			next.Left[d] = formerMember{v.Index(), cluster.Removed}
		}
	}
	return next
}

// corrects returns the recorded status of d, and whether that overrides v because d left after both
// v and the index since.
func (l membershipRecord) corrects(v *state.View, d id.DirectoryID, since id.Index) (cluster.Standing, bool) {
	left, noted := l.Left[d]
	return left.Standing, noted && since > 0 && since <= left.Seen && v.Index() < left.Seen
}

// saveMembership persists the membership if it has changed.
func (n *node) saveMembership(noted *membershipRecord) error {
	select {
	case <-n.registered: // the view has caught up
	default:
		return nil
	}
	next := noted.after(n.raft.View())
	if slices.Equal(next.Members, noted.Members) && maps.Equal(next.Left, noted.Left) {
		return nil
	}
	text, err := json.Marshal(next)
	if err == nil {
		err = vfs.WriteFileAtomic(n.dir.fs, n.dir.leaversFile(), withChecksum(append(text, '\n')))
	}
	if err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	*noted = next
	return nil
}

func (d *dataDir) leaversFile() string { return filepath.Join(d.path, "leavers") }

// loadMembership reads what saveMembership wrote. It ignores a corrupt file, which could make this
// node reject the Raft leader.
func (d *dataDir) loadMembership() (l membershipRecord) {
	text, err := vfs.ReadFile(d.fs, d.leaversFile())
	if err != nil || !checksumValid(text) || json.NewDecoder(bytes.NewReader(text)).Decode(&l) != nil {
		return membershipRecord{}
	}
	return l
}
