package transport

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/recovery"
)

const (
	// earlyCommitVoters is the number of voters of which the leader and either follower are a majority.
	earlyCommitVoters = 3
	// maxHeadStart is by how much a follower's round trip may be shorter than another member's. Half of it
	// passes while the follower syncs and responds to its client.
	maxHeadStart = time.Millisecond
)

// earlyCommit is an entry that voters may commit as soon as both they and the leader have stored it.
type earlyCommit struct {
	entry   recovery.EntryID
	waiting []raft.ServerID // the voters that may
}

// AllowEarlyCommit lets voters for which waits is true commit e once they and this leader have stored
// it. It reports whether any voter may. The caller is about to store e, and has applied all earlier
// entries, so the latest configuration is committed and is the one that decides e.
//
// Both other voters must be replicating. Reads wait for e from now on (see EarlyCommitted), and
// should not depend on the disk of a single follower.
func (t *Transport) AllowEarlyCommit(e recovery.EntryID, waits func(id.DirectoryID) bool) bool {
	var followers []raft.ServerID
	var longest time.Duration // of the round trips to all members
	leaderVotes := false
	for _, s := range servers(t.raft) {
		longest = max(longest, t.roundTrips.to(s.ID))
		switch {
		case s.Suffrage != raft.Voter:
		case s.ID == t.opts.ID:
			leaderVotes = true
		case t.pipelineTo(s.ID) == nil:
			return false
		default:
			followers = append(followers, s.ID)
		}
	}
	//plant:early-commit-of-five condition !leaderVotes
	if !leaderVotes || 1+len(followers) != earlyCommitVoters {
		return false
	}
	waiting := slices.DeleteFunc(followers, func(f raft.ServerID) bool {
		// It would acknowledge a write that a more distant member has not received, so that a read there misses it.
		isNearer := t.roundTrips.to(f)+maxHeadStart < longest
		return isNearer || !waits(id.DirectoryID(f))
	})
	t.allowed.Store(&earlyCommit{entry: e, waiting: waiting})
	return len(waiting) > 0
}

// EarlyCommitted returns the last entry that a follower may have applied before this node. The entry
// need not be committed yet, and is lost if no follower stores it.
func (t *Transport) EarlyCommitted() recovery.EntryID {
	if e := t.offered.Load(); e != nil {
		return *e
	}
	return recovery.EntryID{}
}

// offerEarlyCommit takes a request that Raft has issued, so the leader has stored its entries. If the
// follower may commit the last one early, it returns the notification that says so, and otherwise nil.
func (t *Transport) offerEarlyCommit(follower raft.ServerID, q *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	c := t.allowed.Load()
	if c == nil || len(q.Entries) == 0 {
		return nil
	}
	endsWithEntry := c.entry == recovery.EntryID{Index: endOf(q), Term: q.Term}
	if !endsWithEntry || !slices.Contains(c.waiting, follower) {
		return nil
	}
	t.offered.Store(&c.entry)
	return t.commitNotification(c.entry)
}
