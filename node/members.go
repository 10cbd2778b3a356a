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

// standing is what the metadata says of a directory that was registered after the entry since; 0: it has come by a join token, and is about to register.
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

// A node that has just started has no metadata until there is a Raft leader. Meanwhile it would believe whoever was removed before, also as that leader. So it notes on
// its disk who was. It does not go by who was a member: that may have changed since.

// leavers are what a node notes.
type membershipRecord struct {
	Members []id.DirectoryID
	Left    map[id.DirectoryID]formerMember
}

type formerMember struct {
	Seen     id.Index // the entry after which it was no member
	Standing cluster.Standing
}

// after are the leavers when the metadata is as in the view.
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

// corrects says what a view that is older than the notes cannot.
func (l membershipRecord) corrects(v *state.View, d id.DirectoryID, since id.Index) (cluster.Standing, bool) {
	left, noted := l.Left[d]
	return left.Standing, noted && since > 0 && since <= left.Seen && v.Index() < left.Seen
}

// noteLeavers writes down who has left, if that has changed.
func (n *node) saveMembership(noted *membershipRecord) error {
	select {
	case <-n.registered: // the view has all from before the start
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

// leavers reads what noteLeavers wrote. A file that is damaged says nothing: by a wrong one this node might refuse the Raft leader.
func (d *dataDir) loadMembership() (l membershipRecord) {
	text, err := vfs.ReadFile(d.fs, d.leaversFile())
	if err != nil || !checksumValid(text) || json.NewDecoder(bytes.NewReader(text)).Decode(&l) != nil {
		return membershipRecord{}
	}
	return l
}
