package replica

import (
	"context"
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// proposal describes the pending ISR change.
type proposal struct {
	isr                                             string
	leasesExpired, leaderEstablished, clearEligible bool
}

func (x *fixture) pendingProposal() proposal {
	c := x.lead.isr.pending
	if c == nil {
		return proposal{}
	}
	return proposal{fmt.Sprint(c.isr), c.leasesExpired, c.leaderEstablished, c.clearEligible}
}

func TestLeaderProposesOnlyWhatIsSafe(t *testing.T) {
	// Each leader is elected with the offsets up to 4, and a high watermark of 0.
	elect := func(x *fixture, change func(*state.Partition)) {
		x.changeRow(change)
		x.update(ledBy(1, 6, 1, 2, 3))
	}
	fetch := func(x *fixture, offset id.Offset, from ...id.BrokerID) {
		for _, b := range from {
			x.fetchedBy(b, x.positionAt(offset))
		}
	}
	lagBroker3 := func(x *fixture) {
		for range 2 * testLagMax / time.Second {
			x.clock.boot += time.Second
			x.lag.check(x.clock.boot)
		}
		x.lead.followers.progress[2].Idle(x.lag.at(x.clock.boot))
		x.lead.considerISR(x.clock.boot)
	}
	grace := func(p *state.Partition) { p.GraceNeeded = true }
	unsure := func(p *state.Partition) { p.Unsure = true }
	unchanged := func(*state.Partition) {}
	runScenariosFrom(t, newFollower, (*fixture).pendingProposal, []scenario[proposal]{
		{"an earlier lease may last", func(x *fixture) {
			elect(x, grace)
			fetch(x, 4, 2)
		}, proposal{}},
		{"every earlier leader follows", func(x *fixture) {
			elect(x, grace)
			fetch(x, 3, 2, 3)
			fetch(x, 4, 2, 3)
		}, proposal{isr: "[1 2 3]", leasesExpired: true, clearEligible: true}},
		{"the ISR lacks an unsure leader's records", func(x *fixture) {
			elect(x, unsure)
			fetch(x, 3, 2, 3)
		}, proposal{}},
		{"the ISR has them", func(x *fixture) {
			elect(x, unsure)
			fetch(x, 4, 2, 3)
		}, proposal{isr: "[1 2 3]", leaderEstablished: true, clearEligible: true}},
		{"an unsure leader has not finished its comparison", func(x *fixture) {
			elect(x, unsure)
			lagBroker3(x)
		}, proposal{}},
		{"a leader that lost records has not", func(x *fixture) {
			x.compareIn(6, 9)
			lagBroker3(x)
		}, proposal{}},
		{"a member lags", func(x *fixture) {
			elect(x, unchanged)
			lagBroker3(x)
		}, proposal{isr: "[1 2]", clearEligible: true}},
		{"the row has changed meanwhile", func(x *fixture) {
			elect(x, unchanged)
			x.changeRow(unchanged)
			lagBroker3(x)
		}, proposal{}},
		{"below min.insync.replicas, a member with all committed records stays eligible", func(x *fixture) {
			x.configure(func(conf *TopicConfig) { conf.MinISR = 3 })
			x.leadIn(6)
			lagBroker3(x)
		}, proposal{isr: "[1 2]"}},
		{"an eligible replica lacks the inherited records", func(x *fixture) {
			x.changeRow(func(p *state.Partition) { p.Eligible = []id.BrokerID{2} })
			x.update(ledBy(1, 6, 1))
		}, proposal{isr: "[1]", clearEligible: true}},
		{"a leader that compares logs takes nobody's eligibility", func(x *fixture) {
			x.integrity.distrust()
			x.changeRow(func(p *state.Partition) { p.Eligible = []id.BrokerID{3} })
			x.configure(func(conf *TopicConfig) { conf.MinISR = 3 })
			x.update(ledBy(1, 6, 1, 2))
		}, proposal{}},
	})
}

func TestOlderRowDoesNotBringAnISRBack(t *testing.T) {
	x := newLeader(t)
	older := x.changeRow(ledBy(1, 1, 1))
	x.update(ledBy(1, 1, 1, 2, 3))
	x.Update(x.state.View(), older, x.Config(), false)
	if got := x.lead.isr.members; len(got) != 3 {
		t.Errorf("got the ISR %v, want all three", got)
	}
}

func TestHighWatermarkWaitsForTheComparison(t *testing.T) {
	x := newFollower(t)
	x.configure(func(conf *TopicConfig) { conf.MinISR = 1 })
	x.integrity.opened(9)
	x.update(ledBy(1, 6, 1))
	if x.store.hw != 0 {
		t.Errorf("got the high watermark %d, want 0", x.store.hw)
	}
}

// elapse advances the clock in steps that count as follower lag.
func (x *fixture) elapse(d time.Duration) {
	for d > 0 {
		step := min(d, time.Second)
		x.clock.boot += step
		x.lag.check(x.clock.boot)
		d -= step
	}
}

func TestFetchCausesTheISRChangeThatItAllows(t *testing.T) {
	leaves := func(x *fixture, b id.BrokerID, offset id.Offset, fit bool) {
		pos := x.positionAt(offset)
		pos.Leave = true
		pos.Fit = fit
		x.fetchedBy(b, pos)
	}
	runScenariosFrom(t, newLeaderWithRecords, (*fixture).pendingProposal, []scenario[proposal]{
		{"none", nothing, proposal{}},
		{"a follower has caught up", func(x *fixture) {
			x.update(ledBy(1, 6, 1, 2))
			x.write(6, 6)
			x.fetchedBy(2, x.positionAt(6))
			x.fetchedBy(3, x.positionAt(5))
			x.fetchedBy(3, x.positionAt(6))
		}, proposal{isr: "[1 2 3]", clearEligible: true}},
		{"a member has lost records", func(x *fixture) {
			leaves(x, 3, 4, false)
		}, proposal{isr: "[1 2]", clearEligible: true}},
		{"a member that cannot write stays while it has the only copy of the inherited records", func(x *fixture) {
			x.write(5, 6)
			x.update(ledBy(1, 6, 1, 2, 3))
			leaves(x, 3, 6, true)
			x.fetchedBy(2, x.positionAt(5))
		}, proposal{}},
		{"it leaves once another member has them", func(x *fixture) {
			x.write(5, 6)
			x.update(ledBy(1, 6, 1, 2, 3))
			leaves(x, 3, 6, true)
			x.fetchedBy(2, x.positionAt(6))
		}, proposal{isr: "[1 2]", clearEligible: true}},
		{"the last earlier leader follows", func(x *fixture) {
			x.leased = false
			x.changeRow(func(p *state.Partition) { p.GraceNeeded = true })
			x.leadIn(6)
			x.leased = true
			x.fetchedBy(2, x.positionAt(4))
		}, proposal{isr: "[1 2 3]", leasesExpired: true, clearEligible: true}},
		{"an ordinary comparison does not wait for a member that lags", func(x *fixture) {
			x.compareIn(6, 0)
			x.elapse(testLagMax + 1)
			x.set.Tick(x.clock.boot, nil)
		}, proposal{isr: "[1]"}},
		{"a comparison that has not ended leaves the row unclean", func(x *fixture) {
			x.changeRow(func(p *state.Partition) { p.Unclean = true })
			x.update(ledBy(1, 6, 1))
		}, proposal{}},
		{"a follower proposes nothing", func(x *fixture) {
			x.changeRow(func(p *state.Partition) { p.Unsure = true })
			x.followIn(6)
			x.set.Tick(x.clock.boot, nil)
		}, proposal{}},
	})
}

func TestISRChangeIsRetriedOnlyWhileItsOutcomeIsUnknown(t *testing.T) {
	type result struct {
		proposals      int
		again, pending bool
		members        string
	}
	var change *isrChange
	setup := func(t *testing.T) *fixture {
		x := newLeaderWithRecords(t)
		x.reportDamaged(3, 4)
		change = x.lead.isr.pending
		x.answerProposals(&statepb.Result{}, nil)
		return x
	}
	observe := func(x *fixture) result {
		again := x.proposer.proposeOnce(x.t.Context(), 5, change)
		return result{len(x.proposed), again, x.lead.isr.pending != nil, fmt.Sprint(x.lead.isr.members)}
	}
	runScenariosFrom(t, setup, observe, []scenario[result]{
		{"it is accepted", func(x *fixture) { x.changeRow(ledBy(1, 5, 1, 2)) }, result{1, false, false, "[1 2]"}},
		{"it is rejected", func(x *fixture) {
			x.answerProposals(&statepb.Result{Code: statepb.Code_STALE}, nil)
		}, result{1, false, false, "[1 2 3]"}},
		{"its outcome is unknown", func(x *fixture) {
			x.answerProposals(nil, errPeer)
		}, result{1, true, true, "[1 2 3]"}},
		{"a newer row has made it void", func(x *fixture) {
			x.update(ledBy(1, 5, 1, 2))
		}, result{0, false, false, "[1 2]"}},
		{"the row of the next leader epoch is not adopted", func(x *fixture) {
			x.changeRow(ledBy(2, 6, 2))
		}, result{1, false, false, "[1 2 3]"}},
	})
}

func TestISRChangeIsConditionalOnWhatTheLeaderKnows(t *testing.T) {
	for _, flags := range []isrChange{{leasesExpired: true}, {leaderEstablished: true}, {clearEligible: true}} {
		x := newLeaderWithRecords(t)
		flags.isr = []id.BrokerID{1, 3}
		flags.epochs = []id.BrokerEpoch{11, 13}
		x.answerProposals(&statepb.Result{}, nil)
		x.proposer.proposeOnce(t.Context(), 5, x.lead.isr.begin(flags))
		want := &statepb.AlterPartition{
			TopicId: testTopic[:], Broker: 1, BrokerEpoch: uint64(x.env.BrokerEpoch(1)),
			LeaderEpoch: 5, PartitionEpoch: int32(x.Row().Epoch), Isr: []int32{1, 3}, IsrEpochs: []uint64{11, 13},
			Waited: flags.leasesExpired, Begun: flags.leaderEstablished, Alone: flags.clearEligible,
		}
		if got := x.proposed[0].GetAlterPartition(); !proto.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	}
}

func TestOnlyANewerRowVoidsAPendingISRChange(t *testing.T) {
	s := isrState{rowEpoch: 3}
	void := s.begin(isrChange{})
	s.assign(&state.Partition{Epoch: 3})
	if s.pending != void {
		t.Error("the row that the change is based on has made it void")
	}
	s.assign(&state.Partition{Epoch: 4})
	if s.pending != nil {
		t.Error("a newer row has left the change pending")
	}
	next := s.begin(isrChange{})
	s.settle(void, 0)
	if s.pending != next {
		t.Error("the result of a void change has settled the next one")
	}
}

func TestHighWatermarkWaitsForEveryReplicaThatMayBeElected(t *testing.T) {
	setup := func(t *testing.T) *fixture {
		x := newFollower(t)
		x.update(ledBy(1, 6, 1, 2))
		x.fetchedBy(2, x.positionAt(4))
		return x
	}
	observe := func(x *fixture) id.Offset {
		x.write(6, 6)
		x.fetchedBy(2, x.positionAt(6))
		return x.store.hw
	}
	catchUpWithoutJoining := func(x *fixture, ago time.Duration) {
		x.leased = false
		x.fetchedBy(3, x.positionAt(4))
		x.elapse(ago)
		x.fetchedBy(2, x.positionAt(4))
	}
	runScenariosFrom(t, setup, observe, []scenario[id.Offset]{
		{"broker 3 is outside the ISR", nothing, 6},
		{"it is eligible", func(x *fixture) {
			x.update(func(p *state.Partition) { p.Eligible = []id.BrokerID{3} })
		}, 4},
		{"its addition is pending", func(x *fixture) {
			x.fetchedBy(3, x.positionAt(4))
			x.fenceBroker(3, false)
		}, 4},
		{"it caught up recently", func(x *fixture) { catchUpWithoutJoining(x, testLagMax) }, 4},
		{"it has lagged since", func(x *fixture) { catchUpWithoutJoining(x, testLagMax+1) }, 6},
		{"a reassignment has added another member", func(x *fixture) {
			x.update(func(p *state.Partition) {
				p.Replicas = []id.BrokerID{1, 2, 3, 4}
				p.ISR = []id.BrokerID{1, 2, 4}
			})
		}, 4},
	})
}

func TestParkedFetchDoesNotCountAsLag(t *testing.T) {
	for epoch, want := range map[id.LeaderEpoch]string{5: "[1 2]", 4: "[1]"} {
		x := newLeaderWithRecords(t)
		parked := x.fetchFrom(2)
		x.elapse(testLagMax + 1)
		x.RecordWait(parked, epoch, x.clock.boot)
		x.set.Tick(x.clock.boot, nil)
		if got := x.pendingProposal().isr; got != want {
			t.Errorf("a fetch in leader epoch %d: proposed %s, want %s", epoch, got, want)
		}
	}
}

func TestHeartbeatKeepsOnlyAnIdleFollowerInTheISR(t *testing.T) {
	var sub *Subscription
	setup := func(t *testing.T) *fixture {
		x := newLeaderWithRecords(t)
		sub = x.idle(2)
		return x
	}
	beat := func(x *fixture) {
		x.elapse(testLagMax)
		x.set.Beat(sub.Heartbeat, x.fetchFrom(2), x.clock.boot)
	}
	observe := func(x *fixture) string {
		x.elapse(testLagMax)
		x.set.BrokersChanged(x.state.View())
		return x.pendingProposal().isr
	}
	runScenariosFrom(t, setup, observe, []scenario[string]{
		{"it is idle", beat, "[1 2]"},
		{"it was woken after the heartbeat", func(x *fixture) {
			beat(x)
			x.lead.followers.wake()
		}, "[1 2]"},
		{"its session has dropped the partition", func(x *fixture) {
			x.Unsubscribe(sub)
			beat(x)
		}, "[1]"},
		{"it has stated a divergent position", func(x *fixture) {
			x.must(x.RecordFetch(sub, x.fetchFrom(2), x.emptyLogAt(9), x.clock.boot))
			beat(x)
		}, "[1]"},
	})
}

func TestSoleMemberCommitsWhatItInherits(t *testing.T) {
	x := newFollower(t)
	x.update(ledBy(1, 6, 1))
	if x.store.hw != 4 {
		t.Errorf("got the high watermark %d, want 4", x.store.hw)
	}
}

func TestISRChangeIsProposedUntilItHasAResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newLeaderWithRecords(t)
		x.reportDamaged(3, 4)
		attempts := 0
		x.env.Propose = func(context.Context, *statepb.Command) (*statepb.Result, error) {
			attempts++
			if attempts < 3 {
				return nil, errPeer
			}
			return &statepb.Result{}, nil
		}
		x.startBackground()
		x.proposer.propose(5, x.lead.isr.pending)
		x.env.Wait()
		if attempts != 3 || x.lead.isr.pending != nil {
			t.Errorf("got %d attempts and the pending change %v, want 3 and none", attempts, x.lead.isr.pending)
		}
	})
}
