package raftmeta

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/clock"
	"github.com/barnabas-mq/barnabas/internal/id"
)

// Heartbeats are small, so they keep a leader in office on a link that loses its entries. Such a
// leader withdraws, and Raft's own timers replace it. A leader that waits for slow disks or for a
// long transfer stays, because its successor would have to wait too. Safety depends on none of this.

const (
	// methodProgress asks a voter for its followerProgress.
	methodProgress = "raft.progress"

	progressInterval = time.Second
	// starvedChecks is the number of consecutive intervals without progress that end a leadership.
	starvedChecks = 4
	// minTransferBytes per interval distinguishes arriving entries from heartbeats.
	minTransferBytes = 16 << 10
	// stepDownTimeouts is how many heartbeat timeouts the former leader stays withdrawn. Its log is
	// the longest, so it would win the election that it has caused.
	stepDownTimeouts = 12
)

// followerProgress shows whether a follower is working on the leader's entries.
type followerProgress struct {
	LastIndex uint64 `json:"lastIndex"`
	Received  uint64 `json:"received"` // bytes of Raft requests since the node started
	Blocked   bool   `json:"blocked"`  // by its disk or its state machine
}

// idleSince reports whether the follower could have stored entries, but received none.
func (p followerProgress) idleSince(before followerProgress) bool {
	return !p.Blocked && p.LastIndex == before.LastIndex && p.Received-before.Received < minTransferBytes
}

func (n *Node) handleProgress(context.Context, id.DirectoryID, []byte) ([]byte, error) {
	if !n.opened.Load() {
		return nil, ErrNotStarted
	}
	r := n.inst.Load().r
	// The transport responds to heartbeats, but only Raft's main loop records them.
	mainLoopBusy := time.Since(r.LastContact()) > n.cfg.HeartbeatTimeout
	return json.Marshal(followerProgress{LastIndex: r.LastIndex(), Received: n.network.Received(), Blocked: mainLoopBusy || n.stores.Full()})
}

// commitStall is a period in which a leader has uncommitted entries and its commit index stands.
type commitStall struct {
	term, commit uint64
	followers    map[id.DirectoryID]followerProgress // the latest response of each
	starved      int                                 // consecutive checks that found a majority idle
}

// watchProgress makes this node step down when its entries do not reach the voters.
func (n *Node) watchProgress() {
	var stall commitStall
	beat := clock.NewBeat(n.cfg.Clock, progressInterval)
	defer beat.Stop()
	for ; ; beat.Next() {
		select {
		case <-beat.C:
		case <-n.stopped:
			return
		}
		r := n.inst.Load().r
		term, commit := n.leaderTerm(), r.CommitIndex()
		switch {
		case term == 0 || commit >= r.LastIndex(): // LastIndex excludes what the leader's own disk is still writing
			stall = commitStall{}
		case term != stall.term || commit != stall.commit:
			stall = commitStall{term: term, commit: commit, followers: map[id.DirectoryID]followerProgress{}}
		case !n.majorityIsIdle(stall.followers):
			stall.starved = 0
		default:
			if stall.starved++; stall.starved >= starvedChecks && r.CommitIndex() == commit {
				n.stepDown(stall)
				stall = commitStall{}
			}
		}
	}
}

// majorityIsIdle reports whether enough voters to elect another leader acknowledge heartbeats but
// receive no entries. It updates latest. A voter that does not respond to the query counts as idle,
// because one lost packet blocks all calls on its connection.
func (n *Node) majorityIsIdle(latest map[id.DirectoryID]followerProgress) bool {
	ctx, cancel := context.WithTimeout(n.ctx, progressInterval*3/4)
	defer cancel()
	i := n.inst.Load()
	voters, idle := votersOf(i.r), 0
	var mu sync.Mutex
	var calls sync.WaitGroup
	for _, voter := range voters {
		if voter == n.cfg.ID || !i.transport.AcknowledgesHeartbeats(voter) {
			continue
		}
		calls.Go(func() {
			var now followerProgress
			response, err := n.cfg.Peers.Call(ctx, voter, methodProgress, nil)
			mu.Lock()
			defer mu.Unlock()
			if err != nil || json.Unmarshal(response, &now) != nil {
				idle++
				return
			}
			before, known := latest[voter]
			if !known {
				before = now
			}
			if latest[voter] = now; now.idleSince(before) {
				idle++
			}
		})
	}
	calls.Wait()
	return idle > len(voters)/2
}

// stepDown withdraws this node for long enough that the others elect a leader.
func (n *Node) stepDown(stall commitStall) {
	n.steppedDown.Store(true)
	defer n.steppedDown.Store(false)
	n.cfg.Logger.Error("stepping down as Raft leader: the voters receive its heartbeats but not its entries; check this node's network for packet loss or an MTU mismatch",
		"term", stall.term, "commit_index", stall.commit)
	clock.Sleep(n.ctx, stepDownTimeouts*n.cfg.HeartbeatTimeout)
}

// SteppedDown reports whether this node is withdrawn because, as leader, it could not deliver its
// entries. That lasts for several election timeouts.
func (n *Node) SteppedDown() bool { return n.steppedDown.Load() }

func (n *Node) isWithdrawn() bool { return n.withdrawn.Load() || n.steppedDown.Load() }

// SlowAppend reports whether the last write to the metadata log was unusually slow.
func (n *Node) SlowAppend() bool { return n.opened.Load() && n.stores.Log.Slow() }
