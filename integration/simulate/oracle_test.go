package main

import (
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/vfs"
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
			if now = now.Add(5 * time.Second); !strings.HasSuffix(step, "!") {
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

// Node 1 acknowledges a record at second 100.
func TestWhenAcksOneMayLose(t *testing.T) {
	for name, c := range map[string]struct {
		faults  []*fault
		excused bool
	}{
		"no fault":                          {nil, false},
		"a power cut soon after":            {[]*fault{during("power", 1, 102, 110)}, true},
		"a power cut much later":            {[]*fault{during("power", 1, 110, 120)}, false},
		"a power cut of another node":       {[]*fault{during("power", 2, 101, 110)}, false},
		"just isolated":                     {[]*fault{during("cut", 1, 99, 150)}, true},
		"isolated beyond its lease":         {[]*fault{during("cut", 1, 96, 150)}, false},
		"just reconnected":                  {[]*fault{during("cut", 1, 94, 99)}, true},
		"restarted a while ago":             {[]*fault{during("power", 1, 90, 94)}, false},
		"its own disk had just been full":   {[]*fault{during("full", 1, 90, 94)}, true},
		"isolated for long":                 {[]*fault{during("cut", 1, 70, 150)}, false},
		"a link has long dropped records":   {[]*fault{during("mtu", 1, 70, 150)}, false},
		"and then its leader fails":         {[]*fault{during("mtu", 1, 70, 150), during("kill", 1, 120, 130)}, true},
		"resumed just before":               {[]*fault{during("freeze", 1, 70, 100)}, false},
		"resumed from a short freeze":       {[]*fault{during("freeze", 1, 95, 100)}, false},
		"frozen before the response":        {[]*fault{during("freeze", 1, 99, 100)}, true},
		"resumed long ago":                  {[]*fault{during("freeze", 1, 50, 80)}, false},
		"a clean stop":                      {[]*fault{during("restart", 1, 100, 110)}, false},
		"a clean stop beside a failure":     {[]*fault{during("hung", 2, 90, 130), during("restart", 1, 100, 110)}, true},
		"a follower could not copy it":      {[]*fault{during("kill", 2, 90, 130), during("power", 1, 125, 140)}, true},
		"its disk had just been full":       {[]*fault{during("full", 2, 99, 101), during("power", 1, 110, 140)}, true},
		"its disk was full long before":     {[]*fault{during("full", 2, 99, 101), during("power", 1, 117, 140)}, false},
		"a follower only had latency":       {[]*fault{during("delay", 2, 90, 130), during("power", 1, 125, 140)}, false},
		"a follower failed too late":        {[]*fault{during("kill", 2, 110, 130), during("power", 1, 125, 140)}, false},
		"a second follower returned first":  {[]*fault{during("kill", 2, 90, 130), during("kill", 3, 95, 101), during("power", 1, 125, 140)}, true},
		"a clean stop long after a failure": {[]*fault{during("hung", 2, 10, 20), during("restart", 1, 100, 110)}, false},
		"a slow disk beside a failure":      {[]*fault{during("hung", 2, 90, 130), during("slow", 1, 100, 110)}, false},
		"a disk that still hangs":           {[]*fault{since("hung", 1, 90)}, true},
		"the follower had time later":       {[]*fault{during("kill", 2, 90, 110), during("power", 1, 125, 140)}, false},
	} {
		if got := mayLose(ack{broker: 1, sent: time.Unix(99, 0), at: time.Unix(100, 0)}, 0, c.faults) != none; got != c.excused {
			t.Errorf("%s: excused %v", name, got)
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
	active := []*fault{{event: event{Kind: "mtu"}, node: 1}, {event: event{Kind: "mute"}, node: 2}}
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
