package main

import (
	"testing"
	"time"
)

// Node 1 acknowledges a record at second 100.
func TestWhenAcksOneMayLose(t *testing.T) {
	for name, c := range map[string]struct {
		faults  []*fault
		excused bool
	}{
		"no fault":                          {nil, false},
		"a power cut soon after":            {[]*fault{endedFault("power", 1, 102, 110)}, true},
		"a power cut much later":            {[]*fault{endedFault("power", 1, 110, 120)}, false},
		"a power cut of another node":       {[]*fault{endedFault("power", 2, 101, 110)}, false},
		"just isolated":                     {[]*fault{endedFault("cut", 1, 99, 150)}, true},
		"isolated beyond its lease":         {[]*fault{endedFault("cut", 1, 96, 150)}, false},
		"just reconnected":                  {[]*fault{endedFault("cut", 1, 94, 99)}, false},
		"its links have just recovered":     {[]*fault{endedFault("deaf", 1, 94, 98)}, true},
		"they did so a lease ago":           {[]*fault{endedFault("deaf", 1, 94, 96)}, false},
		"one of its links is cut":           {[]*fault{endedFault("bridge", 1, 99, 150)}, false},
		"its links only have latency":       {[]*fault{endedFault("delay", 1, 99, 150)}, false},
		"its reads hang":                    {[]*fault{endedFault("hung-reads", 1, 99, 150)}, true},
		"just restarted":                    {[]*fault{endedFault("power", 1, 90, 98)}, false},
		"its second disk is full":           {[]*fault{onDisk(2, endedFault("full", 1, 99, 150))}, false},
		"its disk has just failed a write":  {[]*fault{endedFault("broken", 1, 95, 96)}, true},
		"restarted a while ago":             {[]*fault{endedFault("power", 1, 90, 94)}, false},
		"its own disk had just been full":   {[]*fault{endedFault("full", 1, 90, 94)}, true},
		"isolated for long":                 {[]*fault{endedFault("cut", 1, 70, 150)}, false},
		"a link has long dropped records":   {[]*fault{endedFault("mtu", 1, 70, 150)}, false},
		"and then its leader fails":         {[]*fault{endedFault("mtu", 1, 70, 150), endedFault("kill", 1, 120, 130)}, true},
		"resumed just before":               {[]*fault{endedFault("freeze", 1, 70, 100)}, false},
		"resumed from a short freeze":       {[]*fault{endedFault("freeze", 1, 95, 100)}, false},
		"frozen before the response":        {[]*fault{endedFault("freeze", 1, 99, 100)}, true},
		"resumed long ago":                  {[]*fault{endedFault("freeze", 1, 50, 80)}, false},
		"a clean stop":                      {[]*fault{endedFault("restart", 1, 100, 110)}, false},
		"a clean stop beside a failure":     {[]*fault{endedFault("hung", 2, 90, 130), endedFault("restart", 1, 100, 110)}, true},
		"a follower could not copy it":      {[]*fault{endedFault("kill", 2, 90, 130), endedFault("power", 1, 125, 140)}, true},
		"its disk had just been full":       {[]*fault{endedFault("full", 2, 99, 101), endedFault("power", 1, 110, 140)}, true},
		"its disk was full long before":     {[]*fault{endedFault("full", 2, 99, 101), endedFault("power", 1, 117, 140)}, false},
		"a follower only had latency":       {[]*fault{endedFault("delay", 2, 90, 130), endedFault("power", 1, 125, 140)}, false},
		"a follower failed too late":        {[]*fault{endedFault("kill", 2, 110, 130), endedFault("power", 1, 125, 140)}, false},
		"a second follower returned first":  {[]*fault{endedFault("kill", 2, 90, 130), endedFault("kill", 3, 95, 101), endedFault("power", 1, 125, 140)}, true},
		"a clean stop long after a failure": {[]*fault{endedFault("hung", 2, 10, 20), endedFault("restart", 1, 100, 110)}, false},
		"a slow disk beside a failure":      {[]*fault{endedFault("hung", 2, 90, 130), endedFault("slow", 1, 100, 110)}, false},
		"a disk that still hangs":           {[]*fault{ongoingFault("hung", 1, 90)}, true},
		"the follower had time later":       {[]*fault{endedFault("kill", 2, 90, 110), endedFault("power", 1, 125, 140)}, false},
	} {
		if got := mayLose(ack{broker: 1, sent: time.Unix(99, 0), at: time.Unix(100, 0)}, 0, c.faults) != none; got != c.excused {
			t.Errorf("%s: excused %v", name, got)
		}
	}
}

// Node 1 acknowledges a record at second 100.
func TestABridgeExcusesALossOnlyIfItsOtherEndLeads(t *testing.T) {
	type scenario struct {
		fault, second    *fault
		successor        int
		controller       int
		controllerBegins int64
	}
	electedDuringBridge := func(s *scenario) {
		s.fault.began = time.Unix(50, 0)
		s.controllerBegins = 98
	}
	for name, c := range map[string]struct {
		change  func(*scenario)
		excused bool
	}{
		"the other end leads":                              {func(*scenario) {}, true},
		"and a third node can relay":                       {func(s *scenario) { s.second.Episode = 1 }, false},
		"a node that could fetch does":                     {func(s *scenario) { s.successor = 3 }, false},
		"the bridge is between others":                     {func(s *scenario) { s.fault.node = 3 }, false},
		"it begins too late":                               {func(s *scenario) { s.fault.began = time.Unix(106, 0) }, false},
		"it began long before":                             {func(s *scenario) { s.fault.began = time.Unix(50, 0) }, false},
		"but its other end has just become the controller": {electedDuringBridge, true},
		"a third node has": {func(s *scenario) {
			electedDuringBridge(s)
			s.controller = 3
		}, false},
		"the bridge was over by then": {func(s *scenario) {
			electedDuringBridge(s)
			s.fault.ended = time.Unix(90, 0)
		}, false},
	} {
		s := scenario{fault: endedFault("bridge", 1, 99, 110), second: endedFault("kill", 3, 90, 95), successor: 2, controller: 2}
		s.fault.Peer = 2
		c.change(&s)
		a := ack{broker: 1, sent: time.Unix(100, 0), at: time.Unix(100, 0)}
		changes := []succession{{at: time.Unix(101, 0), to: s.successor}}
		won := []election{{at: time.Unix(s.controllerBegins, 0), winner: s.controller}}
		got := passedAcrossABridge(a, 0, changes, won, []*fault{s.fault, s.second})
		if got != c.excused {
			t.Errorf("%s: %v", name, got)
		}
	}
}
