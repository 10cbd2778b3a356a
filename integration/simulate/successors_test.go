package main

import (
	"testing"
	"time"
)

// A node acknowledges a record at second 100, and node 2 becomes the leader.
func TestOnlyAFaultySuccessorExcusesALoss(t *testing.T) {
	lagged := func(delay time.Duration) *fault {
		f := endedFault("lag-in", 2, 95, 99)
		f.Delay = duration(delay)
		return f
	}
	for name, c := range map[string]struct {
		fault   *fault
		leader  int
		passed  int64
		excused bool
	}{
		"the successor's disk hangs":     {endedFault("hung-syncs", 2, 95, 110), 1, 101, true},
		"its link drops records":         {endedFault("mtu", 2, 95, 110), 1, 107, true},
		"the leader learns late":         {endedFault("hung-syncs", 2, 95, 110), 1, 99, true},
		"it had time to copy the record": {endedFault("hung-syncs", 2, 106, 110), 1, 107, false},
		"it fails just afterwards":       {endedFault("kill", 2, 104, 110), 1, 101, true},
		"long before the record":         {endedFault("hung-syncs", 2, 95, 110), 1, 97, false},
		"after the fault":                {endedFault("hung-syncs", 2, 95, 100), 1, 101, false},
		"its packets are still delayed":  {lagged(3 * time.Second), 1, 101, true},
		"they have arrived":              {lagged(time.Second), 1, 101, false},
		"a third node is faulty":         {endedFault("hung-syncs", 3, 95, 110), 1, 101, false},
		"it has the record itself":       {endedFault("hung-syncs", 2, 95, 110), 2, 101, false},
		"its disk is only full":          {endedFault("full", 2, 95, 110), 1, 101, false},
		"the successor is only slow":     {endedFault("slow", 2, 95, 110), 1, 101, false},
	} {
		changes := []succession{{at: time.Unix(c.passed, 0), to: 2}}
		if got := passedToAFaultyBroker(ack{broker: c.leader, at: time.Unix(100, 0)}, changes, []*fault{c.fault}); got != c.excused {
			t.Errorf("%s: %v", name, got)
		}
	}
}

// Node 1 acknowledges a record at second 100. The leader changes at seconds 85, 95, 105 and 115.
func TestSuccessorIsTheNextOtherLeader(t *testing.T) {
	for name, c := range map[string]struct {
		leaders []int
		want    int
	}{
		"earlier and later leaders do not count": {[]int{3, 1, 2, 3}, 2},
		"the leader learns of it late":           {[]int{1, 2, 3}, 2},
		"the partition was offline":              {[]int{3, 1, -1, 2}, 2},
		"the leader returns first":               {[]int{1, -1, 1, 2}, 2},
		"the leader returns afterwards":          {[]int{1, 2, 1, 3}, 2},
		"there is none":                          {[]int{3, 1}, -1},
	} {
		var changes []succession
		for i, leader := range c.leaders {
			changes = append(changes, succession{time.Unix(int64(85+10*i), 0), leader})
		}
		got := successorOf(ack{broker: 1, at: time.Unix(100, 0)}, changes)
		if got != c.want {
			t.Errorf("%s: node %d", name, got)
		}
	}
}
