package main

import (
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// Each step gives the conditions of nodes 1 to 5 (working, slow, bridged, ? for suspect, X for
// stopped) and lasts 20 s, or 5 s if it ends in "!". The replicas are on the first nodes, and the voters are the last three.
func TestOracle(t *testing.T) {
	for name, c := range map[string]struct {
		shape
		moved     bool
		steps     []string
		available bool
	}{
		"one replica down":                       {shapeOf(3, 2), false, []string{"X...."}, true},
		"below the minimum":                      {shapeOf(3, 2), false, []string{"X?..."}, false},
		"no quorum":                              {shapeOf(2, 1), false, []string{"...XX"}, false},
		"only a stale replica returns":           {shapeOf(2, 1), false, []string{"X....", "XX...", ".X..."}, false},
		"the last replica returns":               {shapeOf(2, 1), false, []string{"X....", "XX...", "X...."}, true},
		"the first failure was not yet detected": {shapeOf(2, 1), false, []string{"X....!", "XX...", "X...."}, false},
		"no quorum could detect the first":       {shapeOf(2, 1), false, []string{"X..XX", "X....!", "XX...", "X...."}, false},
		"it was detected before that loss":       {shapeOf(2, 1), false, []string{"X....", "X..XX", "X....!", "XX...", "X...."}, true},
		"it was detected after that loss":        {shapeOf(2, 1), false, []string{"X..XX", "X....", "XX...", "X...."}, true},
		"one returns of two that stop at once":   {shapeOf(2, 1), false, []string{"XX...", ".X..."}, true},
		"nothing commits below the minimum":      {shapeOf(3, 2), false, []string{"X....", "XX...", "XXX..", "..X.."}, true},
		"no time to catch up":                    {shapeOf(2, 1), false, []string{"X....", ".....", ".X..."}, false},
		"time to catch up":                       {shapeOf(2, 1), false, []string{"X....", ".....", ".....", ".....", ".....", ".....", ".....", ".X..."}, true},
		"a slow replica is the last but one":     {shapeOf(2, 1), false, []string{"s....", "sX..."}, true},
		"a slow replica may be left out":         {shapeOf(3, 1), false, []string{"s....", "sXX.."}, false},
		"a bridge costs one node":                {shapeOf(3, 2), false, []string{"bb..."}, true},
		"a bridge may cost either node":          {shapeOf(3, 2), false, []string{"bX.b."}, false},
		"a move does not involve node 4":         {shapeOf(2, 1), true, []string{"...X.", "X...."}, true},
		"a move involves node 5":                 {shapeOf(2, 1), true, []string{"....X", "X...."}, false},
		"one fault during a move":                {shapeOf(2, 1), true, []string{"X...."}, true},
	} {
		p := &partition{minISR: c.MinISR, moving: c.moved, assigned: []int{1, 2, 5}}
		for node := range c.Replicas {
			p.replicas = append(p.replicas, &replica{node: node + 1, dir: 1})
		}
		o := &oracle{nodes: []int{1, 2, 3, 4, 5}, voters: []int{3, 4, 5}, partitions: map[partitionID]*partition{{}: p}, everImpaired: map[int]bool{}}
		now := time.Unix(1, 0)
		for _, step := range append([]string{"....."}, c.steps...) {
			o.update(now, func(node, _ int) condition {
				return map[byte]condition{'s': slow, 'b': bridged, '?': suspect, 'X': stopped}[step[node-1]]
			}, 1)
			now = now.Add(5 * time.Second)
			if !strings.HasSuffix(step, "!") {
				now = now.Add(15 * time.Second)
			}
		}
		if got := !p.availableSince.IsZero(); got != c.available {
			t.Errorf("%s: available %v", name, got)
		}
	}
}

func TestStopDuringASharedStallCostsOnlyAMinimumOfOne(t *testing.T) {
	for s, want := range map[shape]bool{shapeOf(2, 1): true, shapeOf(3, 1): true, shapeOf(3, 2): false, shapeOf(1, 1): false} {
		p := &partition{minISR: s.MinISR}
		for node := range s.Replicas {
			p.replicas = append(p.replicas, &replica{node: node + 1})
		}
		(&oracle{partitions: map[partitionID]*partition{{}: p}}).stopsDuringSharedStall(1)
		for _, r := range p.replicas {
			if (r.behind == sharedStall) != (want && r.node == 1) {
				t.Errorf("%v: node %d is behind: %v", s, r.node, r.behind)
			}
		}
	}
}

func TestSyncCoversOnlyEarlierWritesToItsFile(t *testing.T) {
	s := newSyncTracker()
	observe := s.observer(7)
	write := func(file string) recordID {
		id := s.newID()
		observe(vfs.Op{Kind: vfs.OpWriteAt, Name: file, Data: append([]byte("header"), id.marker()...)})()
		return id
	}
	early, elsewhere := write("/d/a"), write("/d/b")
	synced := observe(vfs.Op{Kind: vfs.OpSync, Name: "/d/a"})
	late := write("/d/a")
	if len(s.holders(early)) != 0 {
		t.Error("a sync counts before it is complete")
	}
	synced()
	if len(s.holders(early)) != 1 || len(s.holders(elsewhere))+len(s.holders(late)) != 0 {
		t.Errorf("after a sync of one file: %v", s.synced)
	}
	observe(vfs.Op{Kind: vfs.OpSync, Name: "/d"})()
	if len(s.holders(elsewhere))+len(s.holders(late)) != 2 {
		t.Errorf("after a sync of the volume: %v", s.synced)
	}
}

func TestOnlyALeaderOnABadLinkMayRefuseWrites(t *testing.T) {
	active := []*fault{{Kind: "mtu", node: 1}, {Kind: "mute", node: 2}}
	for leader, want := range map[int]bool{0: false, 1: true, 2: false, 3: false} {
		if got := isStranded(leader, active); got != want {
			t.Errorf("node %d: excused %v", leader, got)
		}
	}
}

func TestALeaderWithoutFollowersLeavesThemBehindOnlyIfItAcknowledgesAlone(t *testing.T) {
	for name, c := range map[string]struct {
		partition
		want exemption
	}{
		"a minimum of one": {partition{minISR: 1}, strandedLeader},
		"a minimum of two": {partition{minISR: 2}, none},
		"acks=1":           {partition{minISR: 2, acksOne: true}, strandedLeader},
	} {
		o, _ := writing(&c.partition, 1)
		o.leadsWithoutFollowers(&c.partition, 1)
		leader, follower := c.replicas[0], c.replicas[1]
		if leader.behind != none || follower.behind != c.want {
			t.Errorf("%s: the leader is %+v, and the follower %+v", name, leader, follower)
		}
	}
}

func TestAnUncleanElectionIsPossibleAfterALossOfTheQuorum(t *testing.T) {
	p := &partition{minISR: 1, unclean: true}
	o, now := writing(p, 1)
	o.update(now, down("34"), 1)
	if !p.mayHaveLost {
		t.Errorf("%+v", p)
	}
}
