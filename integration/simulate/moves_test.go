package main

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func TestVotesMoveOnlyToSpreadOverRacks(t *testing.T) {
	for name, c := range map[string]struct {
		racks  int
		voters []int
		moves  bool
	}{
		"no racks":                       {0, []int{1, 2, 4}, false},
		"one voter in each of three":     {3, []int{1, 2, 3}, false},
		"a rack without a voter":         {3, []int{1, 2, 4}, true},
		"two racks, as even as possible": {2, []int{1, 2, 3}, false},
		"all voters in one of two":       {2, []int{1, 3, 5}, true},
	} {
		o := &oracle{nodes: []int{1, 2, 3, 4, 5}, voters: c.voters}
		if got := o.racksMayMoveVotes(config{Racks: c.racks}); got != c.moves {
			t.Errorf("%s: %v", name, got)
		}
	}
}

// The partition moves from nodes 1 and 2 to nodes 2 and 6.
func TestAMoveExcusesOnlyUntilItHasSettled(t *testing.T) {
	p := &partition{minISR: 2}
	o, now := writing(p, 1)
	p.assign(&state.Partition{Replicas: []id.BrokerID{2, 1}})
	if p.moving {
		t.Error("another order of the same replicas counts as a move")
	}
	p.assign(&state.Partition{Replicas: []id.BrokerID{2, 6}})
	o.update(now, down("1"), 1)
	if p.unavailable != unknownPlacement {
		t.Errorf("during the move: %q", exemptions[p.unavailable].name)
	}
	o.settle(p, []*replica{{node: 2, dir: 1}})
	if !p.moving {
		t.Error("it has settled without a directory on node 6")
	}
	o.settle(p, []*replica{{node: 2, dir: 1}, {node: 6, dir: 1}})
	o.update(now, down("1"), 1)
	if p.unavailable != none {
		t.Errorf("after the move: %q", exemptions[p.unavailable].name)
	}
}

// The partition moves from nodes 1 and 2 to nodes 2 and 6, and needs one replica.
func TestAMoveExcusesOnlyFaultsOfItsOwnNodes(t *testing.T) {
	for name, c := range map[string]struct {
		earlier, now string
		want         exemption
	}{
		"one of its nodes":                   {"", "1", none},
		"an old and a new replica":           {"6", "1", unknownPlacement},
		"one of its nodes, after another":    {"3", "1", none},
		"another node, after two of its own": {"16", "3", none},
	} {
		p := &partition{minISR: 1}
		o, now := writing(p, 1)
		p.assign(&state.Partition{Replicas: []id.BrokerID{2, 6}})
		o.update(now, down(c.earlier), 1)
		o.update(now.Add(time.Second), down(c.now), 1)
		if p.unavailable != c.want {
			t.Errorf("%s: %q", name, exemptions[p.unavailable].name)
		}
	}
}

func TestAMovingPartitionGetsGraceOnlyForItsOwnNodes(t *testing.T) {
	for name, c := range map[string]struct {
		assigned []id.BrokerID
		want     exemption
	}{"it moves to the faulty node": {[]id.BrokerID{1, 2, 6}, adapting}, "it moves elsewhere": {[]id.BrokerID{2, 3}, none}} {
		p := &partition{minISR: 1}
		o, now := writing(p, 1)
		p.assign(&state.Partition{Replicas: c.assigned})
		o.disturb(now, disturbance{reaches: (&fault{node: 6}).reaches, bound: crashBound})
		if got := p.exemption(now); got != c.want {
			t.Errorf("%s: %q", name, exemptions[got].name)
		}
	}
}

func TestWhenAMoveHasEnded(t *testing.T) {
	both := []id.BrokerID{1, 2}
	for name, c := range map[string]struct {
		moving  bool
		row     *state.Partition
		movers  int
		arrived bool
	}{
		"all replicas are in sync":   {true, &state.Partition{Replicas: both, ISR: both}, 0, true},
		"it was not moving":          {false, &state.Partition{Replicas: both, ISR: both}, 0, false},
		"a request is outstanding":   {true, &state.Partition{Replicas: both, ISR: both}, 1, false},
		"a replica lags":             {true, &state.Partition{Replicas: both, ISR: both[:1]}, 0, false},
		"a replica has yet to leave": {true, &state.Partition{Replicas: both, ISR: both, Removing: both[:1]}, 0, false},
	} {
		got := (&partition{moving: c.moving}).hasArrived(c.row, c.movers)
		if got != c.arrived {
			t.Errorf("%s: %v", name, got)
		}
	}
}
