package replica

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/replication"
)

// The leader's log ends at 5. Its peers are brokers 2 and 3.
func TestVerdict(t *testing.T) {
	reports := func(electable, intact bool) func(id.Offset) peerLog {
		return func(end id.Offset) peerLog {
			return peerLog{logReport: logReport{replication.EpochEnd{End: end}, intact}, reported: true, electable: electable}
		}
	}
	member, damaged, outsider := reports(true, true), reports(true, false), reports(false, true)
	down, silent := peerLog{electable: true}, peerLog{electable: true, expected: true}
	waits, begins := verdict{action: awaitReports}, verdict{action: begin, end: 5}
	lost := comparedLogs{lostBelow: 9}
	for _, c := range []struct {
		name  string
		logs  comparedLogs
		peers []peerLog
		want  verdict
	}{
		{"no report yet", comparedLogs{}, []peerLog{silent, silent}, waits},
		{"one member suffices", comparedLogs{}, []peerLog{member(5), silent}, begins},
		{"a failed log proves nothing", comparedLogs{}, []peerLog{damaged(-1), silent}, waits},
		{"a sole member needs no report", comparedLogs{soleISR: true}, []peerLog{outsider(7)}, begins},
		{"a longer member leads", lost, []peerLog{silent, damaged(7)}, verdict{yield, 3, 7, false}},
		{"the lost tail was never committed", lost, []peerLog{member(5), down}, begins},
		{"two damaged logs wait for the third", lost, []peerLog{damaged(5), down}, waits},
		{"all are damaged", lost, []peerLog{damaged(5), damaged(4)}, verdict{action: begin, end: 5, loss: true}},
		{"an outsider has a part", lost, []peerLog{outsider(7), outsider(2)}, verdict{yield, 2, 7, true}},
		{"an outsider has everything", lost, []peerLog{outsider(9), outsider(2)}, verdict{yield, 2, 9, false}},
		{"the only replica waits for an operator", comparedLogs{lostBelow: 9, soleISR: true}, nil, waits},
		{"an operator accepted the loss", comparedLogs{lostBelow: 9, unclean: true}, []peerLog{down}, begins},
		{"an unclean leader hears the live", comparedLogs{unclean: true}, []peerLog{member(5), silent}, waits},
		{"the setting elects another", comparedLogs{lostBelow: 9, uncleanAllowed: true}, []peerLog{outsider(7), down}, verdict{yield, 2, 7, true}},
		{"the setting does not elect the damaged", comparedLogs{lostBelow: 9, uncleanAllowed: true}, []peerLog{outsider(2), down}, waits},
		{"unsure", comparedLogs{unsure: true}, []peerLog{outsider(7), down}, verdict{yield, 2, 7, false}},
		{"unsure and damaged", comparedLogs{unsure: true, lostBelow: 9}, []peerLog{outsider(7), down}, waits},
		{"a damaged member vouches for a log without a loss", comparedLogs{}, []peerLog{damaged(5), down}, begins},
		{"one intact member is enough", lost, []peerLog{member(5), damaged(5), down}, begins},
		{"one live replica is enough to wait for", comparedLogs{unclean: true}, []peerLog{silent, down}, waits},
		{"outsiders do not vouch", comparedLogs{}, []peerLog{outsider(5)}, waits},
		{"the setting needs a loss", comparedLogs{uncleanAllowed: true}, []peerLog{outsider(7), down}, waits},
		{"the setting waits for live replicas", comparedLogs{lostBelow: 9, uncleanAllowed: true},
			[]peerLog{outsider(7), silent}, waits},
		{"records survive a recovery", comparedLogs{lostBelow: lostAll, metadataLost: true},
			[]peerLog{outsider(5)}, begins},
		{"no loss is known", comparedLogs{lostBelow: lostAll}, []peerLog{outsider(5)}, begins},
		{"an unsure leader does not trust one member", comparedLogs{unsure: true}, []peerLog{member(5), silent}, waits},
		{"a reopened leader waits for a member that is down", comparedLogs{}, []peerLog{outsider(5), down}, waits},
		{"what an intact member lacks is no loss", comparedLogs{lostBelow: 9, unsure: true},
			[]peerLog{member(5)}, begins},
		{"a member of a recovered ISR does not disprove a loss",
			comparedLogs{lostBelow: 9, unsure: true, metadataLost: true},
			[]peerLog{member(5)}, verdict{action: begin, end: 5, loss: true}},
	} {
		c.logs.own.End, c.logs.peers = 5, c.peers
		for i := range c.peers {
			c.peers[i].broker = id.BrokerID(i + 2)
		}
		if got := c.logs.decide(); got != c.want {
			t.Errorf("%s: got %+v, want %+v", c.name, got, c.want)
		}
	}
	empty := comparedLogs{lostBelow: lostAll, metadataLost: true, unsure: true, peers: []peerLog{damaged(0)}}
	if got := empty.decide(); got.action != awaitOperator {
		t.Errorf("no records after a metadata recovery: got %+v", got)
	}
	empty.peers = []peerLog{silent}
	if got := empty.decide(); got.action != awaitReports {
		t.Errorf("a live replica may have the records: got %+v", got)
	}
	empty.peers = []peerLog{member(0)}
	empty.lostBelow = 0
	if got := empty.decide(); got.action != begin {
		t.Errorf("the partition never had records: got %+v", got)
	}
}
