package raftmeta

import (
	"context"
	"encoding/json"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/stepaside"
)

// Heartbeats are small, so they keep a leader in office on a link that loses its entries. Such a
// leader withdraws, and Raft's own timers replace it. A leader that waits for slow disks or for a
// long transfer stays, because its successor would have to wait too. Safety depends on none of this.
//
// While its commit index is stuck, the leader asks the other voters for their progress once per progressInterval.
// A voter is idle if it acknowledges heartbeats and could store entries, but receives none. Package stepaside
// counts the responses: Working marks a voter that could take over, Go means that there are enough of them, and
// Stay that there are not. Any other verdict is inconclusive.

const (
	// methodProgress asks a member for its followerProgress. It ignores the payload.
	methodProgress = "raft.progress"

	progressInterval = time.Second
	// starvedChecks is the least number of intervals without progress that end a leadership.
	starvedChecks = 4
	// minTransferBytes per interval distinguishes arriving entries from heartbeats.
	minTransferBytes = 16 << 10
	// stepDownTimeouts is how many heartbeat timeouts the former leader stays withdrawn. Its log is
	// the longest, so it would win the election that it has caused.
	stepDownTimeouts = 12
)

// linkWatch makes a leader give up its office if its links are at fault. watchProgress detects entries that reach no
// majority, and watchMembers those that miss a single member (starvation.go). Each runs on its own goroutine and keeps
// its state to itself. The handlers answer the same checks of other leaders.
type linkWatch struct {
	n           *Node
	steppedDown atomic.Bool // set by stepDown, with the effect of Node.Withdraw
}

// followerProgress shows whether a follower is working on the leader's entries.
type followerProgress struct {
	LastIndex uint64 `json:"lastIndex"`
	Applied   uint64 `json:"applied"`
	Received  uint64 `json:"received"` // bytes of Raft requests since the node started
	Blocked   bool   `json:"blocked"`  // by its disk or its state machine
}

// idleSince reports whether the follower could have stored entries, but received none.
func (p followerProgress) idleSince(before followerProgress) bool {
	return !p.Blocked && p.unchangedSince(before)
}

func (p followerProgress) unchangedSince(before followerProgress) bool {
	return p.LastIndex == before.LastIndex && p.Received-before.Received < minTransferBytes
}

func (lw *linkWatch) handleProgress(context.Context, id.DirectoryID, []byte) ([]byte, error) {
	if !lw.n.opened.Load() {
		return nil, ErrNotStarted
	}
	r := lw.n.inst.Load().r
	// The transport responds to heartbeats, but only Raft's main loop records them.
	mainLoopBusy := time.Since(r.LastContact()) > lw.n.cfg.HeartbeatTimeout
	return json.Marshal(followerProgress{
		LastIndex: r.LastIndex(),
		Applied:   uint64(lw.n.View().Index()),
		Received:  lw.n.network.Received(),
		Blocked:   mainLoopBusy || lw.n.stores.Full(),
	})
}

// commitWait is a period in which a leader has uncommitted entries and its commit index does not advance.
type commitWait struct {
	term, commit uint64
	followers    map[id.DirectoryID]followerProgress // the latest response of each
	starved      int                                 // checks that found a majority idle, since the last that ruled it out
}

// watchProgress makes this node step down when its entries do not reach the voters.
func (lw *linkWatch) watchProgress() {
	var pending commitWait
	beat := clock.NewBeat(lw.n.cfg.Clock, progressInterval)
	defer beat.Stop()
	for ; ; beat.Next() {
		select {
		case <-beat.C:
		case <-lw.n.stopped:
			return
		}
		r := lw.n.inst.Load().r
		term, commit := lw.n.leaderTerm(), r.CommitIndex()
		switch {
		case term == 0:
			pending = commitWait{}
		case commit >= r.LastIndex(): // LastIndex excludes what the leader's own disk is still writing
			pending = commitWait{}
		case term != pending.term || commit != pending.commit:
			pending = commitWait{term: term, commit: commit, followers: map[id.DirectoryID]followerProgress{}}
		default:
			switch lw.findIdleVoters(pending.followers) {
			case stepaside.Stay:
				pending.starved = 0
			case stepaside.Go:
				pending.starved++
				// The queries took time, in which the entries may have been committed.
				if pending.starved >= lw.checksBeforeWithdrawal() && r.CommitIndex() == commit {
					lw.stepDown(term, commit, lw.majorityResponds)
					pending = commitWait{}
				}
			}
		}
	}
}

// checksBeforeWithdrawal returns how many checks must find a majority idle. A voter whose disk hangs seems
// idle for one heartbeat timeout (see handleProgress), so the checks must outlast that.
func (lw *linkWatch) checksBeforeWithdrawal() int {
	const margin = 2 // for the rounding, and for a disk that hangs just after the first check
	return max(starvedChecks, int(lw.n.cfg.HeartbeatTimeout/progressInterval)+margin)
}

// askProgress returns the progress of each member, or nil for one that does not respond.
func (lw *linkWatch) askProgress(members []id.DirectoryID) []*followerProgress {
	ctx, cancel := context.WithTimeout(lw.n.ctx, progressInterval*3/4)
	defer cancel()
	all := make([]*followerProgress, len(members))
	var calls sync.WaitGroup
	for i, member := range members {
		calls.Go(func() {
			var progress followerProgress
			response, err := lw.n.cfg.Peers.CallProbe(ctx, member, methodProgress, nil)
			if err == nil && json.Unmarshal(response, &progress) == nil {
				all[i] = &progress
			}
		})
	}
	calls.Wait()
	return all
}

// askVoters asks the other voters for their progress, and decides whether enough of them could take
// over. classify is called serially, with each response.
func (lw *linkWatch) askVoters(classify func(id.DirectoryID, followerProgress) stepaside.Condition) stepaside.Verdict {
	voters := votersOf(lw.n.inst.Load().r)
	situation := stepaside.Situation{Fault: stepaside.BadLink, Action: stepaside.Withdraw, Voters: len(voters)}
	others := without(voters, []id.DirectoryID{lw.n.cfg.ID})
	for i, progress := range lw.askProgress(others) {
		condition := stepaside.Unknown
		if progress != nil {
			condition = classify(others[i], *progress)
		}
		situation.Others.Add(condition)
	}
	return stepaside.Decide(situation)
}

// majorityResponds reports whether the other voters could elect a leader. A voter without a leader
// reports itself as blocked, so any response counts.
func (lw *linkWatch) majorityResponds() bool {
	return lw.askVoters(func(id.DirectoryID, followerProgress) stepaside.Condition { return stepaside.Working }) == stepaside.Go
}

// findIdleVoters decides whether enough voters to elect another leader acknowledge heartbeats but
// receive no entries. It updates latest.
func (lw *linkWatch) findIdleVoters(latest map[id.DirectoryID]followerProgress) stepaside.Verdict {
	return lw.askVoters(func(voter id.DirectoryID, now followerProgress) stepaside.Condition {
		before, known := latest[voter]
		if !known {
			before = now
		}
		latest[voter] = now
		if now.idleSince(before) && lw.n.inst.Load().transport.AcknowledgesHeartbeats(voter) {
			return stepaside.Working
		}
		return stepaside.Impaired
	})
}

// stepDown withdraws this node for long enough that the others elect a leader, and blocks for that time. It
// ends early once replaceable reports that they have no majority. term and commit are only logged.
func (lw *linkWatch) stepDown(term, commit uint64, replaceable func() bool) {
	if lw.steppedDown.Swap(true) {
		return
	}
	defer lw.steppedDown.Store(false)
	lw.n.cfg.Logger.Error("stepping down as Raft leader: the voters receive its heartbeats but not its entries; check this node's network for packet loss or an MTU mismatch",
		"term", term, "commit_index", commit)
	ctx, cancel := context.WithTimeout(lw.n.ctx, stepDownTimeouts*lw.n.cfg.HeartbeatTimeout)
	defer cancel()
	for clock.Sleep(ctx, progressInterval) {
		if !replaceable() {
			lw.n.cfg.Logger.Warn("returning to service because the other voters have no majority without this node")
			return
		}
	}
}
