package main

import (
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/internal/virtual"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/nodetrace"
	nodeconfig "github.com/barnabas-mq/barnabas/node/config"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// fencing describes how node 3 fences broker 1 in epoch 7. The fence commits 10 s after its proposal.
type fencing struct {
	kind           string // of the only fault
	faulty         int
	began          time.Duration // from the proposal
	earlierEpisode bool

	reasons       []string // of successive proposals
	proposedEpoch id.BrokerEpoch
	runningEpoch  id.BrokerEpoch
	killed        bool

	stale int           // the broker that serves a stale read
	asked time.Duration // from the commit
}

func (c fencing) play(t *testing.T) (excused bool) {
	cause := &fault{event: event{Kind: c.kind}, node: c.faulty, began: time.Now().Add(c.began)}
	cause.ended = cause.began.Add(time.Second)
	r := &run{past: []*fault{cause}}
	if c.earlierEpisode {
		r.recoveredFrom = 1
	}
	r.monitor = newMonitor(r)

	p := &virtual.Process{}
	if c.killed {
		_, log := io.Pipe()
		log.Close()
		p = virtual.Of(t).NewMachine().Start(nodeconfig.Config{}, errors.New("invalid configuration"), log)
		p.Kill()
	}
	r.monitor.running[p] = nodetrace.Node{Self: func() (id.BrokerID, id.BrokerEpoch) { return 1, c.runningEpoch }}

	const line = `level=WARN msg="fencing a broker" component=controller broker=1 epoch=%d why=%q`
	for _, reason := range c.reasons {
		r.monitor.noteFenceProposal(3, fmt.Appendf(nil, line, c.proposedEpoch, reason))
	}
	time.Sleep(10 * time.Second)
	r.monitor.noteFenceLocked(&state.Broker{ID: 1, Epoch: 7})
	return r.excusesStaleLeader(c.stale, time.Now().Add(c.asked))
}

func TestStaleReadsAreExcusedOnlyAfterAFirewallOrItsFence(t *testing.T) {
	const silence = "its lease expired without a heartbeat"
	cases := map[string]struct {
		change  func(*fencing)
		excused bool
	}{
		"a firewall at the controller":     {func(*fencing) {}, true},
		"a firewall at the broker":         {func(f *fencing) { f.faulty = 1 }, true},
		"a firewall at a third node":       {func(f *fencing) { f.faulty = 2 }, false},
		"a firewall after the proposal":    {func(f *fencing) { f.began = time.Millisecond }, false},
		"a firewall just before the read":  {func(f *fencing) { f.began = 8 * time.Second }, true},
		"a firewall in an earlier episode": {func(f *fencing) { f.earlierEpisode = true }, false},
		"another kind of fault":            {func(f *fencing) { f.kind = "cut" }, false},
		"a fence for silence":              {func(f *fencing) { f.reasons = []string{silence} }, false},
		"a later proposal for silence":     {func(f *fencing) { f.reasons = append(f.reasons, silence) }, false},
		"a proposal for another epoch":     {func(f *fencing) { f.proposedEpoch = 6 }, false},
		"a killed broker":                  {func(f *fencing) { f.killed = true }, false},
		"a restarted broker":               {func(f *fencing) { f.runningEpoch = 0 }, false},
		"a read from another broker":       {func(f *fencing) { f.stale = 2 }, false},
		"a read before the commit":         {func(f *fencing) { f.asked = -1 }, false},
		"a read at the end of the window":  {func(f *fencing) { f.asked = staleWindow - 1 }, true},
		"a read after the window":          {func(f *fencing) { f.asked = staleWindow }, false},
	}
	virtual.Run(t, func(t *testing.T) {
		for name, c := range cases {
			f := fencing{kind: "reject", faulty: 3, reasons: []string{refusedReason},
				proposedEpoch: 7, runningEpoch: 7, stale: 1}
			c.change(&f)
			excused := f.play(t)
			if excused != c.excused {
				t.Errorf("%s: the stale read is excused: %v, want %v", name, excused, c.excused)
			}
		}
	})
}

// Node 3 proposes to fence broker 1 at second 100, and the fence commits at second 110.
func TestAMistakenFenceExcusesOnlyLossesAroundItsCommit(t *testing.T) {
	fences := []mistakenFence{{1, fenceProposal{controller: 3, at: time.Unix(100, 0)}, time.Unix(110, 0)}}
	for name, c := range map[string]struct {
		broker, firewall     int
		acked, firewallEnded int64
		excused              bool
	}{
		"just after the commit":      {1, 3, 111, 101, true},
		"just before the commit":     {1, 3, 109, 101, true},
		"long after the commit":      {1, 3, 114, 101, false},
		"long before the commit":     {1, 3, 104, 101, false},
		"another broker":             {2, 3, 111, 101, false},
		"a firewall at a third node": {1, 2, 111, 101, false},
		"a firewall that is gone":    {1, 3, 111, 90, false},
	} {
		cause := &fault{event: event{Kind: "reject"}, node: c.firewall, began: time.Unix(80, 0), ended: time.Unix(c.firewallEnded, 0)}
		got := wasFencedByMistake(ack{broker: c.broker, at: time.Unix(c.acked, 0)}, fences, []*fault{cause})
		if got != c.excused {
			t.Errorf("%s: %v", name, got)
		}
	}
}
