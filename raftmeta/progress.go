package raftmeta

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/clock"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/stepaside"
)

// Heartbeats are small, so they keep a leader in office on a link that loses its entries. Such a
// leader withdraws, and Raft's own timers replace it. A leader that waits for slow disks or for a
// long transfer stays, because its successor would have to wait too. Safety depends on none of this.

const (
	// methodProgress asks a voter for its followerProgress.
	methodProgress = "raft.progress"

	progressInterval = time.Second
	// starvedChecks is the number of intervals without progress that end a leadership.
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
	starved      int                                 // checks that found a majority idle, since the last that ruled it out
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
		case term == 0:
			stall = commitStall{}
		case commit >= r.LastIndex(): // LastIndex excludes what the leader's own disk is still writing
			stall = commitStall{}
			n.keepProbesConnected()
		case term != stall.term || commit != stall.commit:
			stall = commitStall{term: term, commit: commit, followers: map[id.DirectoryID]followerProgress{}}
			n.keepProbesConnected()
		default:
			switch n.findIdleVoters(stall.followers) {
			case stepaside.Stay:
				stall.starved = 0
			case stepaside.Go:
				if stall.starved++; stall.starved >= starvedChecks && r.CommitIndex() == commit {
					n.stepDown(stall)
					stall = commitStall{}
				}
			}
		}
	}
}

// prober is implemented by Peers that can keep small calls apart from those that a bad link blocks.
type prober interface {
	CallProbe(ctx context.Context, to id.DirectoryID, method string, payload []byte) ([]byte, error)
}

// askVoters asks the other voters for their progress, and decides whether enough of them could take
// over. classify is called serially, with each response.
func (n *Node) askVoters(classify func(id.DirectoryID, followerProgress) stepaside.Condition) stepaside.Verdict {
	ctx, cancel := context.WithTimeout(n.ctx, progressInterval*3/4)
	defer cancel()
	call := n.cfg.Peers.Call
	if p, ok := n.cfg.Peers.(prober); ok {
		call = p.CallProbe
	}
	voters := votersOf(n.inst.Load().r)
	situation := stepaside.Situation{Fault: stepaside.BadLink, Action: stepaside.Withdraw, Voters: len(voters)}
	var mu sync.Mutex
	var calls sync.WaitGroup
	for _, voter := range voters {
		if voter == n.cfg.ID {
			continue
		}
		calls.Go(func() {
			var progress followerProgress
			response, err := call(ctx, voter, methodProgress, nil)
			mu.Lock()
			defer mu.Unlock()
			condition := stepaside.Unknown
			if err == nil && json.Unmarshal(response, &progress) == nil {
				condition = classify(voter, progress)
			}
			situation.Others.Add(condition)
		})
	}
	calls.Wait()
	return stepaside.Decide(situation)
}

// responds counts every voter that responds as working.
func responds(id.DirectoryID, followerProgress) stepaside.Condition { return stepaside.Working }

// keepProbesConnected queries the voters while nothing is wrong. A TLS handshake needs large packets, so
// the connections could not be opened once the link drops those.
func (n *Node) keepProbesConnected() {
	if _, ok := n.cfg.Peers.(prober); ok {
		n.askVoters(responds)
	}
}

// findIdleVoters decides whether enough voters to elect another leader acknowledge heartbeats but
// receive no entries. It updates latest.
func (n *Node) findIdleVoters(latest map[id.DirectoryID]followerProgress) stepaside.Verdict {
	return n.askVoters(func(voter id.DirectoryID, now followerProgress) stepaside.Condition {
		before, known := latest[voter]
		if !known {
			before = now
		}
		if latest[voter] = now; now.idleSince(before) && n.inst.Load().transport.AcknowledgesHeartbeats(voter) {
			return stepaside.Working
		}
		return stepaside.Impaired
	})
}

// stepDown withdraws this node for long enough that the others elect a leader, unless they lose
// their majority meanwhile.
func (n *Node) stepDown(stall commitStall) {
	n.steppedDown.Store(true)
	defer n.steppedDown.Store(false)
	n.cfg.Logger.Error("stepping down as Raft leader: the voters receive its heartbeats but not its entries; check this node's network for packet loss or an MTU mismatch",
		"term", stall.term, "commit_index", stall.commit)
	ctx, cancel := context.WithTimeout(n.ctx, stepDownTimeouts*n.cfg.HeartbeatTimeout)
	defer cancel()
	// A voter without a leader reports itself as blocked, so any response counts.
	for clock.Sleep(ctx, progressInterval) {
		if n.askVoters(responds) != stepaside.Go {
			n.cfg.Logger.Warn("returning to service because the other voters have no majority without this node")
			return
		}
	}
}

// SteppedDown reports whether this node is withdrawn because, as leader, it could not deliver its
// entries. That lasts for several election timeouts at most.
func (n *Node) SteppedDown() bool { return n.steppedDown.Load() }

func (n *Node) isWithdrawn() bool { return n.withdrawn.Load() || n.steppedDown.Load() }

// SlowAppend reports whether the last write to the metadata log was unusually slow.
func (n *Node) SlowAppend() bool { return n.opened.Load() && n.stores.Log.Slow() }
