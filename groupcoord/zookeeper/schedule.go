package zookeeper

import (
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// schedule decides when a group has its next evaluation, and when it may propose.
//
// Invariant: at most one proposal is in flight, so each is decided on the outcome of the previous one.
type schedule struct {
	scope

	next        time.Duration  // when the next evaluation is due, or core.Never
	rechecksAll bool           // the next evaluation rechecks all parked requests and member views, due or not
	atRest      bool           // the last evaluation left no timer, parked request or rebalance
	proposal    core.RequestID // proposal in flight; 0: none
	retryAt     time.Duration  // end of the back-off after a failed proposal
}

// beginEvaluation forgets the timer. Each component that still needs one calls wake during the evaluation.
func (sc *schedule) beginEvaluation() { sc.next = core.Never }

// endEvaluation sets the timer for the next evaluation.
func (sc *schedule) endEvaluation() {
	sc.rechecksAll = false
	if sc.next <= sc.Now { // blocked on a proposal or on Kafka-protocol members
		sc.next = sc.Now + core.RetryAfter
	}
	if sc.next != core.Never {
		sc.At(sc.next)
	}
}

func (sc *schedule) recheckAll() { sc.rechecksAll = true }

func (sc *schedule) setAtRest(atRest bool) { sc.atRest = atRest }

// wake schedules the group's next evaluation no later than at.
func (sc *schedule) wake(at time.Duration) { sc.next = min(sc.next, at) }

// reached reports whether a time has come. If not, the group gets an evaluation then.
func (sc *schedule) reached(at time.Duration) bool {
	if at > sc.Now {
		sc.wake(at)
	}
	return at <= sc.Now
}

// mayPropose reports whether the group has no proposal in flight and is not backing off after a failed one.
// During a back-off, the group gets an evaluation at its end.
func (sc *schedule) mayPropose() bool { return sc.reached(sc.retryAt) && sc.proposal == 0 }

// propose proposes one of the coordinator's own commands for the group, as opposed to a client's that it passes on.
// The caller has checked mayPropose.
func (sc *schedule) propose(cmd *statepb.Command) {
	sc.proposal = sc.Propose(cmd)
	sc.inFlight.beginOwnProposal(sc.proposal, sc.name)
}

// tooLargePause is the back-off after a command that was too large for the log.
const tooLargePause = 10 * time.Second

// staleMemberViewPause is the back-off after Apply has rejected member views because a member claimed or released.
const staleMemberViewPause = 10 * time.Millisecond

// proposalSettled takes the result of a proposal, and backs off if it failed.
func (sc *schedule) proposalSettled(r core.RequestID, res *statepb.Result, hasMemberViews bool) {
	if sc.proposal == r {
		sc.proposal = 0
	}
	switch res.Code {
	case statepb.Code_STALE_TERM: // outcome unknown: decide again from the metadata
		sc.retryAt = sc.Now + core.RetryAfter
	case statepb.Code_STALE:
		if hasMemberViews {
			sc.retryAt = sc.Now + staleMemberViewPause
		}
	case statepb.Code_TOO_LARGE:
		sc.retryAt = sc.Now + tooLargePause
		sc.Do(core.Action{Note: core.NewNote("update of ZooKeeper-based group rejected; will retry",
			"group", sc.name, "reason", res.Text)})
	}
}
