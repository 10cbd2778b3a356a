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
		"all syncs hang, acks=1":   {kind: "hung-syncs", all: true, acksOne: true, want: latentFault},
		"all syncs hang, acks=all": {kind: "hung-syncs", all: true},
		"one node's syncs hang":    {kind: "hung-syncs", acksOne: true},
		"all writes hang":          {kind: "hung-writes", all: true, acksOne: true},
		"the syncs resume":         {kind: "hung-syncs", all: true, acksOne: true, ended: true},
		"reads hang":               {kind: "hung-reads", want: latentFault},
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
