package main

import (
	"context"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/plan"
)

// ongoingFault returns a fault that began at the given Unix second and still lasts.
func ongoingFault(kind string, node int, from int64) *fault {
	return &fault{Kind: kind, kind: kinds[kind], node: node, leaves: kinds[kind].leaves, began: time.Unix(from, 0)}
}

// endedFault returns a fault that lasted between two Unix seconds.
func endedFault(kind string, node int, from, to int64) *fault {
	f := ongoingFault(kind, node, from)
	f.ended = time.Unix(to, 0)
	return f
}

// onDisk limits a fault to one log directory, counted from 1.
func onDisk(dir int, f *fault) *fault {
	f.Dir = dir
	return f
}

// checkedRun returns a run without a cluster, whose nodes 1 to 3 are voters.
func checkedRun(t *testing.T, faults ...*fault) *run {
	r := &run{t: t, report: func(outcome) {}, members: []int{1, 2, 3}, active: faults, past: faults}
	r.oracle = &oracle{voters: r.members}
	r.monitor = newMonitor(r)
	r.ctx, r.cancel = context.WithCancel(t.Context())
	r.checking.Store(new(t.Context()))
	return r
}

// hasPassed reports whether no check has found a violation, which would cancel the run.
func hasPassed(r *run) bool { return r.ctx.Err() == nil }

func TestWhichHungDisksMayStrandFollowers(t *testing.T) {
	for name, c := range map[string]struct {
		past []*fault
		next string
		want bool
	}{
		"a flapping link":      {[]*fault{endedFault("reject", 1, 93, 96), ongoingFault("reject", 1, 97)}, "hung", true},
		"a short fault":        {[]*fault{ongoingFault("reject", 1, 96)}, "hung", false},
		"a pause in the fault": {[]*fault{endedFault("reject", 1, 90, 95), ongoingFault("reject", 1, 98)}, "hung", false},
		"a repaired link":      {[]*fault{endedFault("cut", 1, 80, 98)}, "hung", false},
		"another node's link":  {[]*fault{ongoingFault("cut", 2, 80)}, "hung", false},
		"a link that works":    {[]*fault{ongoingFault("delay", 1, 80)}, "hung", false},
		"no fault of a link":   {[]*fault{ongoingFault("restart", 1, 80)}, "hung", false},
		"no hung disk":         {[]*fault{ongoingFault("cut", 1, 80)}, "kill", false},
	} {
		if got := ongoingFault(c.next, 1, 100).hangsBehindFailingLink(c.past); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestWhichFaultsExcuseAnExitOrAnUncleanStop(t *testing.T) {
	for name, c := range map[string]struct {
		fault      *fault
		exit, stop bool
	}{
		"its first disk is full":  {ongoingFault("full", 1, 0), true, true},
		"its second disk is full": {onDisk(2, ongoingFault("full", 1, 0)), false, true},
		"another node's is full":  {ongoingFault("full", 2, 0), false, false},
		"its disk hangs":          {ongoingFault("hung", 1, 0), false, true},
		"its disk is slow":        {ongoingFault("slow", 1, 0), false, false},
		"it is isolated":          {ongoingFault("cut", 1, 0), false, false},
	} {
		exit, stop := c.fault.mayCauseExit(1), c.fault.mayFailShutdown(1)
		if exit != c.exit || stop != c.stop {
			t.Errorf("%s: an exit is excused: %v, an unclean stop: %v", name, exit, stop)
		}
	}
}

func TestWhichFaultsLeaveASharedStall(t *testing.T) {
	for name, c := range map[string]struct {
		kind, disk  string
		node        int // of the disk
		all, leaves bool
	}{
		"a stop":                     {"restart", "hung", 1, true, true},
		"an isolation":               {"cut", "hung", 1, true, true},
		"a delay":                    {"delay", "hung", 1, true, false},
		"only its own disk hangs":    {"restart", "hung", 1, false, false},
		"its own disk has recovered": {"restart", "hung", 2, true, false},
		"all disks are full":         {"restart", "full", 1, true, false},
	} {
		disk := ongoingFault(c.disk, c.node, 0)
		disk.All = c.all
		got := ongoingFault(c.kind, 1, 1).leavesSharedStall([]*fault{disk})
		if got != c.leaves {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestWhichDirectoriesAFaultImpairs(t *testing.T) {
	bridge := ongoingFault("bridge", 2, 0)
	bridge.Peer = 3
	for name, c := range map[string]struct {
		fault *fault
		want  condition // of the second directory of node 1
	}{
		"all disks hang":          {ongoingFault("hung", 1, 0), stopped},
		"that disk hangs":         {onDisk(2, ongoingFault("hung", 1, 0)), stopped},
		"the first disk hangs":    {onDisk(1, ongoingFault("hung", 1, 0)), suspect},
		"a third disk hangs":      {onDisk(3, ongoingFault("hung", 1, 0)), working},
		"a bridge between others": {bridge, working},
	} {
		got := checkedRun(t, c.fault).conditionLocked(1, 2)
		if got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestOnlyAStartOnAStalledDiskGetsMoreTime(t *testing.T) {
	for name, c := range map[string]struct {
		fault  *fault
		beside string
		node   int
		want   time.Duration
	}{
		"a start":                   {endedFault("restart", 1, 10, 20), "stall", 1, startupSyncs * time.Second},
		"a stop":                    {ongoingFault("restart", 1, 10), "stall", 1, 0},
		"the end of another fault":  {endedFault("cut", 1, 10, 20), "stall", 1, 0},
		"another node's disk":       {endedFault("restart", 1, 10, 20), "stall", 2, 0},
		"a delay of the connection": {endedFault("restart", 1, 10, 20), "delay", 1, 0},
	} {
		other := ongoingFault(c.beside, c.node, 5)
		other.Delay = plan.Duration(time.Second)
		if got := c.fault.slowStart([]*fault{other}); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
