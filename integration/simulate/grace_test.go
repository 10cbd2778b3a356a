package main

import (
	"testing"
	"time"
)

func TestWriteEndsTheGraceUnlessTheFaultIsLatent(t *testing.T) {
	began := time.Unix(1000, 0)
	for name, tc := range map[string]struct {
		kind                string
		all, acksOne, ended bool
		want                exemption
	}{
		"all syncs hang, acks=1":     {kind: "hung-syncs", all: true, acksOne: true, want: latentFault},
		"all disks hang, acks=1":     {kind: "hung", all: true, acksOne: true, want: latentFault},
		"all disks are full, acks=1": {kind: "full", all: true, acksOne: true},
		"all syncs hang, acks=all":   {kind: "hung-syncs", all: true},
		"one node's syncs hang":      {kind: "hung-syncs", acksOne: true},
		"all writes hang":            {kind: "hung-writes", all: true, acksOne: true, want: latentFault},
		"the syncs resume":           {kind: "hung-syncs", all: true, acksOne: true, ended: true},
		"reads hang":                 {kind: "hung-reads", want: latentFault},
	} {
		f := &fault{kind: kinds[tc.kind], node: 1}
		f.Kind, f.All = tc.kind, tc.all
		if tc.ended {
			f.ended = began
		}
		p := &partition{replicas: []*replica{{node: 1, dir: 2}}, acksOne: tc.acksOne}
		o := &oracle{partitions: map[partitionID]*partition{{}: p}}
		o.disturb(began, disturbanceOf(f))
		p.wrote(1, began.Add(time.Second))
		if got := p.exemption(began.Add(partialBound - time.Second)); got != tc.want {
			t.Errorf("%s: exemption %d, want %d", name, got, tc.want)
		}
		if got := p.exemption(began.Add(partialBound)); got != none {
			t.Errorf("%s: exemption %d outlasts the bound", name, got)
		}
	}
}

func TestWhichWriteProvesThatItsLeaderIsComplete(t *testing.T) {
	for name, c := range map[string]struct {
		acksOne       bool
		impairedSince time.Time
		want          exemption
	}{
		"acks=all":               {want: none},
		"acks=1":                 {acksOne: true, want: staleReplicas},
		"the leader has a fault": {impairedSince: time.Unix(1, 0), want: staleReplicas},
	} {
		leader := &replica{node: 1, behind: staleReplicas, impairedSince: c.impairedSince}
		p := &partition{replicas: []*replica{leader}, acksOne: c.acksOne}
		p.wrote(1, time.Unix(2, 0))
		if leader.behind != c.want {
			t.Errorf("%s: %q", name, exemptions[leader.behind].name)
		}
	}
}

// Node 3 is a voter without a replica, and node 6 is no voter.
func TestWhichIndirectEventsGiveGrace(t *testing.T) {
	at := func(node, dir int) disturbance {
		return disturbance{reaches: (&fault{Dir: dir, node: node}).reaches, bound: partialBound}
	}
	reassignment := at(6, 0)
	reassignment.moves = true
	for name, c := range map[string]struct {
		prepare func(*partition)
		event   disturbance
	}{
		"a reassignment": {func(*partition) {}, reassignment},
		"a voter fails while a replica is behind": {func(p *partition) { p.replicas[1].behind = staleReplicas }, at(3, 0)},
		"a voter fails during a failover":         {func(p *partition) { p.grace.until = time.Unix(4, 0) }, at(3, 0)},
		"the second disk of a new replica fails": {func(p *partition) {
			p.moving = true
			p.assigned = []int{6}
		}, at(6, 2)},
	} {
		p := &partition{minISR: 1}
		o, now := writing(p, 1)
		c.prepare(p)
		o.disturb(now, c.event)
		if p.exemption(now.Add(partialBound-time.Second)) != adapting {
			t.Errorf("%s: %+v", name, p.grace)
		}
	}
}
