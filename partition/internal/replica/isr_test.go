package replica

import (
	"fmt"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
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
		x.fenceWith(change)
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
			x.fenceWith(unchanged)
			lagBroker3(x)
		}, proposal{}},
		{"below min.insync.replicas, a member with all committed records stays eligible", func(x *fixture) {
			x.configure(func(conf *TopicConfig) { conf.MinISR = 3 })
			x.leadIn(6)
			lagBroker3(x)
		}, proposal{isr: "[1 2]"}},
		{"an eligible replica lacks the inherited records", func(x *fixture) {
			x.fenceWith(func(p *state.Partition) { p.Eligible = []id.BrokerID{2} })
			x.update(ledBy(1, 6, 1))
		}, proposal{isr: "[1]", clearEligible: true}},
		{"a leader that compares logs takes nobody's eligibility", func(x *fixture) {
			x.repair.distrust()
			x.fenceWith(func(p *state.Partition) { p.Eligible = []id.BrokerID{3} })
			x.configure(func(conf *TopicConfig) { conf.MinISR = 3 })
			x.update(ledBy(1, 6, 1, 2))
		}, proposal{}},
	})
}

func TestOlderRowDoesNotBringAnISRBack(t *testing.T) {
	x := newLeader(t)
	older := x.fenceWith(ledBy(1, 1, 1))
	x.update(ledBy(1, 1, 1, 2, 3))
	x.Update(x.state.View(), older, x.Config(), false)
	if got := x.lead.isr.members; len(got) != 3 {
		t.Errorf("got the ISR %v, want all three", got)
	}
}

func TestHighWatermarkWaitsForTheComparison(t *testing.T) {
	x := newFollower(t)
	x.configure(func(conf *TopicConfig) { conf.MinISR = 1 })
	x.repair.opened(9)
	x.update(ledBy(1, 6, 1))
	if x.store.hw != 0 {
		t.Errorf("got the high watermark %d, want 0", x.store.hw)
	}
}
