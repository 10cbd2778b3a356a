package main

import (
	"fmt"
	"regexp"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// fenceProposal is a controller's decision to fence a broker.
type fenceProposal struct {
	controller, broker int
	at                 time.Time
	reason             string
	staleWin           time.Time // when the broker last won a Raft term that was already over
}

// fenceProposed matches the only source that reports the reason for a fence. The metadata does not keep it.
var fenceProposed = regexp.MustCompile(`msg="fencing a broker".* broker=(\d+) epoch=(\d+) why="([^"]*)"`)

// The reasons for a fence, or their beginnings.
const (
	refusedReason = "its port refuses connections"
	stalledReason = "its metadata is stalled"
)

// noteFenceProposal records the proposal that a line of a node's log reports, if any.
func (m *monitor) noteFenceProposal(node int, line []byte) {
	match := fenceProposed.FindSubmatch(line)
	if match == nil {
		return
	}
	var broker int
	var epoch id.BrokerEpoch
	_, err := fmt.Sscan(string(match[1])+" "+string(match[2]), &broker, &epoch)
	if err != nil {
		panic(err) // the pattern matches only digits
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	proposal := fenceProposal{controller: node, broker: broker, at: time.Now(), reason: string(match[3]), staleWin: m.staleWins[broker]}
	if !m.wasDeposedLocked(node) {
		go m.run.checkFenceProposal(proposal, m.registered[epoch])
	}
}

// wasDeposedLocked reports whether another node has won the latest election. The node may not know that yet, but
// it can commit nothing.
func (m *monitor) wasDeposedLocked(node int) bool {
	return len(m.elections) > 0 && m.lastControllerLocked() != node
}
