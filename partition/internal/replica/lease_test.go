package replica

import (
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func TestLeaderAssumesASuccessorOnlyAfterAContinuousLossOfItsLease(t *testing.T) {
	type result struct {
		replaced bool
		acksZero error
	}
	loseFor := func(x *fixture, d time.Duration) {
		x.leased = false
		x.lead.checkLease(x.clock.boot)
		x.clock.boot += d
	}
	isolated := func(answer bool, d time.Duration) func(*fixture) {
		return func(x *fixture) {
			x.env.Isolated = func() bool { return answer }
			x.env.IsolatedAfter = time.Second
			loseFor(x, d)
		}
	}
	observe := func(x *fixture) result { return result{x.Replaced(), x.produceOne(0)} }
	replaced := result{true, errcode.ErrNotLeader}
	runScenariosFrom(t, newLeader, observe, []scenario[result]{
		{"it holds the lease", nothing, result{}},
		{"just before the limit", func(x *fixture) { loseFor(x, x.env.ReplacedAfter-1) }, result{}},
		{"at the limit", (*fixture).isolate, replaced},
		{"the lease returned in between", func(x *fixture) {
			x.isolate()
			x.leased = true
			x.lead.checkLease(x.clock.boot)
			loseFor(x, time.Second)
		}, result{}},
		{"other nodes lack their leases too", isolated(false, MinAckWait), result{}},
		{"no other node does", isolated(true, MinAckWait), replaced},
		{"writes are still admitted for the minimum wait", isolated(true, MinAckWait-1), result{replaced: true}},
		{"it follows by now", func(x *fixture) {
			x.followIn(2)
			x.isolate()
		}, result{false, errcode.ErrNotLeader}},
	})
}

func TestErrorOfAWaitingWriteShowsWhetherItMayBeResent(t *testing.T) {
	follow := func(x *fixture) { x.followIn(2) }
	replace := func(x *fixture) {
		x.isolate()
		x.lead.checkLease(x.clock.boot)
	}
	for _, c := range []struct {
		name string
		acks int16
		age  time.Duration
		then func(*fixture)
		want error
	}{
		{"acks=1, and the tenure ends with the lease held", 1, 0, follow, errcode.ErrNotLeader},
		{"acks=all, and the leader is replaced", -1, MinAckWait, replace, errcode.ErrNotLeader},
		{"acks=1, and the leader is replaced", 1, MinAckWait, replace, errcode.ErrRequestTimedOut},
		{"acks=1 still waits while its retry would be appended", 1, MinAckWait, func(x *fixture) {
			x.env.ReplacedAfter = MinAckWait - 1
			replace(x)
		}, errHeld},
		{"acks=all does not", -1, MinAckWait, func(x *fixture) {
			x.env.ReplacedAfter = MinAckWait - 1
			replace(x)
		}, errcode.ErrNotLeader},
		{"a more recent write still waits", -1, MinAckWait - 1, replace, errHeld},
		{"acks=all, and the lease is held", -1, MinAckWait, func(x *fixture) {
			x.lead.checkLease(x.clock.boot)
		}, errHeld},
		{"acks=all, and the topic is deleted while the leader is isolated", -1, 0, func(x *fixture) {
			x.isolate()
			x.Meta.updateRow(deletedRow)
			x.set.Close(x.Replica, (*log.Log).Close)
		}, errcode.ErrUnknownTopicOrPartition},
	} {
		synctest.Test(t, func(t *testing.T) {
			x := newLeader(t)
			x.set.BeginShutdown() // so that acks=1 waits too
			a, err := x.produce(c.acks, x.batches(0, 0, 1))
			x.must(err)
			time.Sleep(c.age)
			c.then(x)
			if got := outcome(a, nil); got != c.want {
				t.Errorf("%s: got %v, want %v", c.name, got, c.want)
			}
		})
	}
}

// echoedFetch is a follower's fetch that acknowledges a response sent now.
func (x *fixture) echoedFetch(b id.BrokerID) *FollowerFetch {
	f := x.fetchFrom(b)
	f.Stamp = x.clock.boot
	f.Stamped = true
	return f
}

func TestFollowersRenewTheLeaseOnlyTogether(t *testing.T) {
	type result struct{ serves, holds bool }
	echo := func(x *fixture, offset id.Offset, from ...id.BrokerID) {
		for _, b := range from {
			pos := x.positionAt(4)
			pos.Offset = offset
			x.must(x.RecordFetch(new(Subscription), x.echoedFetch(b), pos, x.clock.boot))
		}
	}
	after := func(d time.Duration) func(*fixture) {
		return func(x *fixture) {
			echo(x, 4, 2, 3)
			x.clock.boot += d
		}
	}
	observe := func(x *fixture) result {
		x.leased = false
		_, err := x.lead.mayServe(x.clock.boot)
		return result{err == nil, x.lead.holdsLease(x.clock.boot)}
	}
	held := result{true, true}
	runScenariosFrom(t, newLeaderWithRecords, observe, []scenario[result]{
		{"both have fetched", after(lease.Duration - 1), held},
		{"too long ago", after(lease.Duration), result{}},
		{"only one has", func(x *fixture) { echo(x, 4, 2) }, result{}},
		{"their logs diverge", func(x *fixture) { echo(x, 9, 2, 3) }, held},
		{"a leader that compares logs serves nothing", func(x *fixture) {
			x.compareIn(6, 9)
			x.lead.followers.lease.Fetched(x.fetchFrom(2).From, x.clock.boot, true, x.clock.boot)
			x.lead.followers.lease.Fetched(x.fetchFrom(3).From, x.clock.boot, true, x.clock.boot)
		}, result{holds: true}},
	})
}

// lastFetch reports that the replica has extended the lease of broker 2 at a Boot time.
type lastFetch struct {
	noFetchers
	at time.Duration
}

func (f lastFetch) Unfollow(*Replica) map[id.BrokerID]time.Duration {
	return map[id.BrokerID]time.Duration{2: f.at}
}

func TestNewLeaderWaitsExactlyForItsPredecessorsLease(t *testing.T) {
	setup := func(t *testing.T) *fixture {
		x := newFollower(t)
		x.clock.boot += time.Minute
		x.fenceBroker(3, false)
		x.changeRow(func(p *state.Partition) { p.GraceNeeded = true })
		return x
	}
	fencedAfterFetch := func(ago time.Duration) func(*fixture) {
		return func(x *fixture) {
			x.fenceBroker(2, false)
			x.host.Fetchers = lastFetch{at: x.clock.boot - ago}
		}
	}
	observe := func(x *fixture) time.Duration {
		x.update(ledBy(1, 6, 1, 2, 3))
		wait, err := x.lead.mayServe(x.clock.boot)
		if (err == nil) != (wait == 0) {
			x.t.Errorf("got %v with a wait of %v", err, wait)
		}
		return wait
	}
	runScenariosFrom(t, setup, observe, []scenario[time.Duration]{
		{"it is live", nothing, lease.TakeOver},
		{"it is fenced, and this replica has just fetched from it", fencedAfterFetch(0), lease.TakeOver},
		{"that lease is about to expire", fencedAfterFetch(lease.TakeOver - 1), 1},
		{"it has expired", fencedAfterFetch(lease.TakeOver), 0},
		{"the fetch preceded a directory move", func(x *fixture) {
			x.fenceBroker(2, false)
			moved := newReplica(x.shared, x.ID, x.TopicID, x.Row(), x.Config(), x.Dir)
			moved.lead.followed.Sent(2, x.clock.boot)
			x.Inherit(moved, x.Row())
		}, lease.TakeOver},
	})
}

func TestTickWakesAnIdleFollowerWhoseHeartbeatIsOverdue(t *testing.T) {
	var sub *Subscription
	setup := func(t *testing.T) *fixture {
		x := newLeader(t)
		sub = x.idle(2)
		x.set.Beat(sub.Heartbeat, x.echoedFetch(2), x.clock.boot)
		return x
	}
	pass := func(d time.Duration, leased bool) func(*fixture) {
		return func(x *fixture) {
			x.elapse(d)
			x.leased = leased
		}
	}
	observe := func(x *fixture) (woken bool) {
		x.set.Tick(x.clock.boot, []*Heartbeat{sub.Heartbeat})
		return !sub.isIdle()
	}
	runScenariosFrom(t, setup, observe, []scenario[bool]{
		{"at the lag limit", pass(testLagMax, true), false},
		{"beyond it", pass(testLagMax+1, true), true},
		{"its fetch still extends the lease", pass(lease.Duration-1, false), false},
		{"it no longer does", pass(lease.Duration, false), true},
	})
}

func TestNewLeaderDoesNotWaitForBrokersThatHaveShutDown(t *testing.T) {
	x := newFollower(t)
	x.fenceBroker(2, true)
	x.changeRow(func(p *state.Partition) { p.GraceNeeded = true })
	x.update(ledBy(1, 6, 1, 3))
	if got := x.set.WaitsFor(); !slices.Equal(got, []id.BrokerID{3}) {
		t.Errorf("it waits for %v, want only broker 3", got)
	}
}
