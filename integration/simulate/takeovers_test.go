package main

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A reassignment adds node 5 to a partition on nodes 1 and 2.
func TestOnlyATakeoverFromFaultyReplicasMayLoseEarlierEpisodes(t *testing.T) {
	for name, c := range map[string]struct {
		leader       id.BrokerID
		unclean      bool
		down         string
		losesEarlier bool
	}{
		"the added replica is elected uncleanly":   {5, true, "12", true},
		"the added replica is elected cleanly":     {5, false, "12", false},
		"an original replica is elected uncleanly": {2, true, "12", false},
		"an original replica works":                {5, true, "1", false},
	} {
		t.Run(name, func(t *testing.T) {
			moved := &partition{minISR: 1, unclean: true, assigned: []int{5, 6, 1, 2}}
			o, now := writing(moved, 1)
			moved.moving = true
			o.update(now, down(c.down+"6"), 1)
			p := &probe{}
			r := &run{oracle: o, probes: []*probe{p}, began: time.Unix(0, 0), recoveredAt: now}
			r.monitor = newMonitor(r)
			r.monitor.noteTakeoverLocked(p.partitionID, &state.Partition{
				Replicas: []id.BrokerID{5, 1, 2}, Adding: []id.BrokerID{5}, Leader: c.leader, Unclean: c.unclean,
			})
			r.noteUncleanElectionsLocked()
			r.noteUncleanElectionsLocked() // the next episode, which has no takeover
			if len(p.lossy) != 2 {
				t.Fatalf("the periods at risk are %v, want one for each episode", p.lossy)
			}
			if got := p.lossy[0].from.Equal(r.began); got != c.losesEarlier {
				t.Errorf("earlier episodes are at risk: %v, want %v", got, c.losesEarlier)
			}
			if !p.lossy[1].from.Equal(r.recoveredAt) {
				t.Error("the takeover also excuses a loss in the next episode")
			}
		})
	}
}
