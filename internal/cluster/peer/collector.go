package peer

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// This file is the Raft leader's side of the heartbeat; reporter.go has the broker's side and the lease's
// invariant. A report is first recorded (Ledger.Heard), then the leadership is confirmed (Prove), and only
// then may the reply grant a lease (Ledger.MayGrant).

// Ledger is the controller of one term, as the recipient of reports. It must be safe for concurrent
// use.
type Ledger interface {
	// Heard records a report. It returns false unless the report has the current epoch of a live
	// broker that keeps up with the metadata log.
	Heard(r *Report) bool
	// MayGrant reports whether the reply may grant a lease. It is called after leadership is
	// confirmed.
	MayGrant(r *Report) bool
	// Goodbye takes a broker out of service and returns when that is committed.
	Goodbye(ctx context.Context, b id.BrokerID, epoch id.BrokerEpoch) error
}

// CollectorConfig is what a Collector needs.
type CollectorConfig struct {
	Clock clock.Clock
	// Prove returns a term that a quorum confirmed after the report was created. The report itself
	// counts as voter's confirmation of the term voted, unless that is 0.
	Prove func(ctx context.Context, voter id.DirectoryID, voted id.Term) (id.Term, error)
	// ClockMs is the cluster clock: the elapsed time that the Raft leaders have added to the metadata log.
	ClockMs func() int64
}

// Collector handles broker reports while this node is the Raft leader. Register HandleReport for
// MethodReport, and HandleGoodbye for MethodGoodbye.
type Collector struct {
	cfg CollectorConfig

	mu     sync.Mutex
	term   id.Term
	ledger Ledger // nil: this node does not lead
}

// NewCollector makes a Collector that refuses every report until Begin.
func NewCollector(cfg CollectorConfig) *Collector { return &Collector{cfg: cfg} }

// Begin directs reports to a term's controller, until End.
func (c *Collector) Begin(term id.Term, l Ledger) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.term, c.ledger = term, l
}

// End resumes rejecting reports, unless a later term has begun.
func (c *Collector) End(term id.Term) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.term == term {
		c.ledger = nil
	}
}

func (c *Collector) current() (id.Term, Ledger, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ledger == nil {
		return 0, nil, &Error{Code: CodeNotLeader, Message: "this node is not the Raft leader"}
	}
	return c.term, c.ledger, nil
}

// HandleReport is the HandlerFunc for a broker's heartbeat.
func (c *Collector) HandleReport(ctx context.Context, peer Peer, payload []byte) ([]byte, error) {
	r, err := decodeReport(payload)
	if err != nil {
		return nil, err
	}
	term, ledger, err := c.current()
	if err != nil {
		return nil, err
	}
	if !ledger.Heard(r) {
		return nil, &Error{
			Code: CodeRefusedReport,
			Message: fmt.Sprintf("broker %d is fenced at epoch %d or its metadata is stalled: it must catch up and register again",
				r.Broker, r.Epoch),
		}
	}
	proven, err := c.cfg.Prove(ctx, peer.Directory, r.Voted)
	if err != nil || proven != term {
		return nil, &Error{Code: CodeNotLeader, Message: fmt.Sprintf("leadership in term %d is not confirmed: %v", term, err)}
	}
	reply := ReportReply{Term: term, ClockMs: c.cfg.ClockMs(), Granted: ledger.MayGrant(r)}
	return reply.encode(), nil
}

// CodeRefusedReport means that the report's broker epoch is fenced, or about to be.
const CodeRefusedReport Code = 7

// HandleGoodbye is the HandlerFunc for a broker's shutdown notice.
func (c *Collector) HandleGoodbye(ctx context.Context, _ Peer, payload []byte) ([]byte, error) {
	if len(payload) != 12 {
		return nil, fmt.Errorf("malformed shutdown request of %d bytes", len(payload))
	}
	_, ledger, err := c.current()
	if err != nil {
		return nil, err
	}
	b := id.BrokerID(int32(binary.BigEndian.Uint32(payload)))
	return nil, ledger.Goodbye(ctx, b, id.BrokerEpoch(binary.BigEndian.Uint64(payload[4:])))
}
