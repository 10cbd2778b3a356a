package main

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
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

func TestLossNeedsAnUncleanElectionInItsEpisode(t *testing.T) {
	p := &probe{lossy: []period{{time.Unix(10, 0), time.Unix(20, 0)}}}
	for name, c := range map[string]struct {
		acked, elected int64
		excused        bool
	}{"both in it": {11, 15, true}, "an earlier record": {9, 15, false}, "a later election": {11, 25, false}} {
		if got := p.mayLoseUncleanly(time.Unix(c.acked, 0), []time.Time{time.Unix(c.elected, 0)}); got != c.excused {
			t.Errorf("%s: %v", name, got)
		}
	}
}

// The record is acknowledged at second 100.
func TestOnlyOverlappingMovesBesideADelayExcuseALoss(t *testing.T) {
	for name, c := range map[string]struct {
		firstMove, faultEnded int64
		kind                  string
		excused               bool
	}{
		"two moves and a delay": {98, 101, "delay", true},
		"one move is long past": {90, 101, "delay", false},
		"the delay is over":     {98, 90, "delay", false},
		"another fault":         {98, 101, "slow", false},
	} {
		f := &fault{kind: kinds[c.kind], began: time.Unix(80, 0), ended: time.Unix(c.faultEnded, 0)}
		moves := []time.Time{time.Unix(c.firstMove, 0), time.Unix(99, 0)}
		if got := overlapsReassignments(ack{at: time.Unix(100, 0)}, moves, []*fault{f}); got != c.excused {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestSingleFaultsHaveTheFiguresOfTheManual(t *testing.T) {
	for _, c := range []struct {
		adopted, kind string
		atController  bool
		want          time.Duration
	}{
		{"", "kill", false, 100 * time.Millisecond},
		{"3.9.1", "kill", true, 4100 * time.Millisecond},
		{"", "freeze", false, 2 * time.Second},
		{"0.8.2.2", "freeze", false, 6 * time.Second},
		{"1.1.1", "cut", true, 10 * time.Second},
		{"3.9.1", "power", false, 18 * time.Second},
		{"", "hung", false, 11 * time.Second},
		{"", "hung", true, 15 * time.Second},
	} {
		if got := (config{Adopted: c.adopted}).partitionFailover(&fault{kind: kinds[c.kind], atController: c.atController}); got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

func TestWhichFaultIsSingle(t *testing.T) {
	kill := &fault{kind: kinds["kill"]}
	dense := history{Config: config{Dense: true}}
	for name, c := range map[string]struct {
		run    *run
		single bool
	}{
		"the only one":          {&run{history: dense, past: []*fault{kill}}, true},
		"after another episode": {&run{history: dense, past: []*fault{kill, kill}, recoveredFrom: 1}, true},
		"one of two":            {&run{history: dense, past: []*fault{kill, kill}}, false},
		"beside an operation":   {&run{history: dense, past: []*fault{kill}, operated: true}, false},
		"in a long history":     {&run{past: []*fault{kill}}, false},
		"without a figure":      {&run{history: dense, past: []*fault{{kind: kinds["mtu"]}}}, false},
		"that has ended":        {&run{history: dense, past: []*fault{{kind: kinds["kill"], ended: time.Unix(1, 0)}}}, false},
	} {
		if got := c.run.singleFault() != nil; got != c.single {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestSecondHolderOfTheLockIsFound(t *testing.T) {
	var l lock
	for _, step := range []struct{ session, second, rival int64 }{{1, 10, 0}, {1, 11, 0}, {2, 14, 1}, {2, 15, 0}, {1, 16, 2}} {
		at := time.Unix(step.second, 0)
		if got := l.confirm(step.session, at, at); got != step.rival {
			t.Errorf("%+v: the rival is %d", step, got)
		}
	}
}
