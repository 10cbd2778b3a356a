package peer

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
)

// This file is the broker's side of the heartbeat. The invariant is that a broker's lease ends before
// the controller may consider it expired: the broker counts from before it built a report, and the
// controller from when it received it. See docs/dev/design/leases.md.

// RPC methods for broker heartbeats and shutdown notices.
const (
	MethodReport  = "cluster.report"
	MethodGoodbye = "cluster.goodbye"
)

// Caller is the part of *Cluster that the reporter needs.
type Caller interface {
	Call(ctx context.Context, t Target, method string, payload []byte) ([]byte, error)
}

// ReporterConfig supplies a Reporter's data. Vote, Sessions and Log may be nil.
type ReporterConfig struct {
	Caller Caller
	Clock  clock.Clock
	// Directory identifies this node. As Raft leader it sends only every third report, because each
	// costs a quorum round trip. If empty, none is skipped.
	Directory id.DirectoryID
	// Self returns the broker's ID and epoch. The epoch is 0 before registration.
	Self func() (id.BrokerID, id.BrokerEpoch)
	// Leader returns the Raft leader, "" for none known, and a channel that is closed when it changes.
	Leader func() (id.DirectoryID, <-chan struct{})
	// Applied returns the metadata index that the local replicas have acted on: none still serves
	// under a leadership that ended at or before it.
	Applied func() id.Index
	// Vote returns the Raft term that this node confirms; see Report.Voted. It is called after the
	// lease's start time is taken, and only if the previous report was acknowledged.
	Vote func() id.Term
	// Sessions returns the ZooKeeper sessions active since the last acknowledged report. answered
	// is called once a confirmed leader has received them.
	Sessions func() (sessions []id.SessionID, earlier map[id.SessionID]time.Duration, answered func())
	Log      *slog.Logger
}

const (
	reportTimeout   = lease.Duration // a later reply would grant an expired lease
	maxReportsOut   = 8              // reports that may await their replies at once
	selfReportEvery = 3              // ticks; leaves 0.9 s of the lease, and a local call cannot be lost
)

// Reporter sends this broker's reports and holds its lease. Run does the work; the other methods may be called from any
// goroutine at any time.
type Reporter struct {
	cfg ReporterConfig

	mu      sync.Mutex
	left    bool // Leave was called; a late reply must not grant the lease again
	lease   lease.Lease
	renewed chan struct{} // closed at the next grant; nil unless AwaitLease is waiting
	sent    time.Duration // Boot time of the last report
	clockMs int64         // the cluster clock in the last reply
	clockAt time.Duration // Boot time of the report that this reply answered; 0 before the first
}

// NewReporter returns a Reporter, which is idle until Run.
func NewReporter(cfg ReporterConfig) *Reporter {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	return &Reporter{cfg: cfg}
}

// Lease returns the broker's lease as it is now.
func (r *Reporter) Lease() lease.Lease {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lease
}

// AwaitLease waits until the broker holds its lease. It fails only if ctx ends.
func (r *Reporter) AwaitLease(ctx context.Context) error {
	for {
		r.mu.Lock()
		_, held := r.lease.Held(r.cfg.Clock.Boot())
		if !held && r.renewed == nil {
			r.renewed = make(chan struct{})
		}
		renewed := r.renewed
		r.mu.Unlock()
		if held {
			return nil
		}
		select {
		case <-renewed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// LastAcked returns when (CLOCK_BOOTTIME) the youngest report that granted the lease was sent; false before the first.
func (r *Reporter) LastAcked() (sentAt time.Duration, ok bool) { return r.Lease().LastSent() }

// ClusterClockMs extrapolates the cluster clock from the last reply. It returns false before the
// first.
func (r *Reporter) ClusterClockMs() (int64, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.clockMs + (r.cfg.Clock.Boot() - r.clockAt).Milliseconds(), r.clockAt > 0
}

// Run sends reports periodically, and immediately after a leader change, until ctx ends. A report
// does not wait for earlier replies.
func (r *Reporter) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	inFlight := make(chan struct{}, maxReportsOut)
	beat := clock.NewBeat(r.cfg.Clock, lease.ReportEvery)
	defer beat.Stop()
	ticks := 0 // since the last report
	for {
		leader, changed := r.cfg.Leader()
		b, epoch := r.cfg.Self()
		canReport := leader != "" && epoch != 0
		// The Raft leader reports to itself less often, for as long as that renews its lease.
		if maySkip := leader == r.cfg.Directory && r.fresh(); !maySkip {
			ticks = selfReportEvery
		}
		if canReport && ticks >= selfReportEvery {
			ticks = 0
			select {
			case inFlight <- struct{}{}:
				wg.Go(func() {
					defer func() { <-inFlight }()
					if err := r.report(ctx, leader, b, epoch); err != nil && ctx.Err() == nil {
						r.cfg.Log.Debug("broker heartbeat failed", "leader", leader, "error", err)
					}
				})
			default: // the leader is stuck; the outstanding reports will detect its recovery
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-beat.C:
			ticks++
			beat.Next()
		}
	}
}

// recordSend records a report's send time, and reports whether it may carry a vote: this node's
// confirmation of the leader's term (Report.Voted).
func (r *Reporter) recordSend(now time.Duration) (votes bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	votes = r.lease.Votes(r.sent)
	r.sent = now
	return votes
}

// fresh reports whether the lease was renewed within the interval between reports to itself. If
// not, a report went unacknowledged.
func (r *Reporter) fresh() bool {
	sent, ok := r.LastAcked()
	return ok && r.cfg.Clock.Boot()-sent < selfReportEvery*lease.ReportEvery
}

// report sends one heartbeat, and renews the lease if the reply grants it.
func (r *Reporter) report(ctx context.Context, leader id.DirectoryID, b id.BrokerID, epoch id.BrokerEpoch) error {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	rep := &Report{Broker: b, Epoch: epoch}
	answered := func() {}
	// The lease starts now, before any of the report's contents are read.
	sent := r.cfg.Clock.Boot()
	if votes := r.recordSend(sent); votes && r.cfg.Vote != nil {
		rep.Voted = r.cfg.Vote()
	}
	rep.Applied = r.cfg.Applied()
	if r.cfg.Sessions != nil {
		rep.Sessions, rep.Earlier, answered = r.cfg.Sessions()
	}
	raw, err := r.cfg.Caller.Call(ctx, ToDirectory(leader), MethodReport, rep.encode())
	var reply ReportReply
	if err == nil {
		reply, err = decodeReportReply(raw)
	}
	if err == nil {
		r.mu.Lock()
		r.clockMs, r.clockAt = reply.ClockMs, sent
		if reply.Granted && !r.left {
			//plant:lease-receipt sent = r.cfg.Clock.Boot()
			r.lease.Answered(sent)
			if r.renewed != nil {
				close(r.renewed)
				r.renewed = nil
			}
		}
		r.mu.Unlock()
	}
	if err != nil {
		return err
	}
	answered()
	return nil
}

// Leave gives up the lease immediately, notifies the controller that this broker epoch has ended,
// and waits for the commit. The caller must have stopped its partitions and client ports.
func (r *Reporter) Leave(ctx context.Context) error {
	r.mu.Lock()
	r.left, r.lease = true, lease.Lease{}
	r.mu.Unlock()
	b, epoch := r.cfg.Self()
	if epoch == 0 {
		return nil
	}
	payload := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32(nil, uint32(b)), uint64(epoch))
	for wait := 2 * time.Millisecond; ; wait = min(2*wait, lease.ReportEvery) { // start short: this node's successor is ready soon
		leader, changed := r.cfg.Leader()
		err := error(ErrUnreachable)
		if leader != "" {
			call, cancel := context.WithTimeout(ctx, reportTimeout)
			_, err = r.cfg.Caller.Call(call, ToDirectory(leader), MethodGoodbye, payload)
			cancel()
			if err == nil {
				return nil
			}
		}
		pause := time.NewTimer(wait)
		select {
		case <-ctx.Done():
			pause.Stop()
			return fmt.Errorf("cluster: the controller did not acknowledge the shutdown and will wait for the lease to expire: %w",
				errors.Join(err, ctx.Err()))
		case <-changed:
		case <-pause.C:
		}
		pause.Stop()
	}
}
