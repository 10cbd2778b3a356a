package main

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A fence of broker 1 in epoch 7 commits.
func TestALateFenceExcusesOnlyLossesAroundItsCommit(t *testing.T) {
	for name, c := range map[string]struct {
		proposedEpoch   id.BrokerEpoch
		broker          int
		proposed, acked time.Duration // before the commit
		excused         bool
	}{
		"just before the commit":       {7, 1, time.Minute, time.Second, true},
		"just after the commit":        {7, 1, time.Minute, -time.Second, true},
		"long before the commit":       {7, 1, time.Minute, 3 * time.Second, false},
		"another broker":               {7, 2, time.Minute, time.Second, false},
		"a prompt commit":              {7, 1, 10 * time.Millisecond, -50 * time.Millisecond, false},
		"during a slow commit":         {7, 1, time.Second, 500 * time.Millisecond, true},
		"a proposal for another epoch": {6, 1, time.Minute, time.Second, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := newMonitor(&run{})
			m.fenceProposals[c.proposedEpoch] = fenceProposal{at: time.Now().Add(-c.proposed)}
			m.noteLateFenceLocked(&state.Broker{ID: 1, Epoch: 7})
			excused := m.wasFencedLate(ack{broker: c.broker, at: time.Now().Add(-c.acked)})
			if excused != c.excused {
				t.Errorf("%s: excused %v", name, excused)
			}
		})
	}
}
