// Package control connects the cluster's control logic to clocks, the network and Raft.
//
// On the Raft leader, Controller drives raftmeta/controller, whose state lasts for one term, and
// Quorum manages the Raft configuration, changing one voter at a time. On every node, Deaths probes
// suspected brokers. A refused connection to the cluster port is proof of death; a timeout is not.
//
// Controller.Run starts no goroutines, Quorum.Run one per surveyed member, and Deaths.Run one per
// probed broker. Each waits for its goroutines before returning.
//
// A report is a broker's heartbeat, and a goodbye its notice of a graceful shutdown. In a survey,
// the leader asks each member which others it can reach and whether it serves (has its client ports
// open). A dismissed broker was unregistered and then removed from the Raft configuration. A node's
// directory ID is its Raft server ID. A fenced broker is one that the controller treats as down, and a
// controller-only node holds no partitions.
package control

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/raftmeta/controller"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/raftmeta/term"
)

// retryPause is the delay between retries within a term.
const retryPause = 50 * time.Millisecond

// deathProofTTL is the maximum age of a proof of death that a new term accepts. A firewall can also
// cause temporary refusals.
const deathProofTTL = time.Second

// ErrNotLeader means that the request must go to the Raft leader, which runs the controller.
var ErrNotLeader = errors.New("this node does not run the controller")

// ControllerConfig is what a Controller needs; all fields but Deaf, Suspect and Log are required.
type ControllerConfig struct {
	Clock    clock.Clock
	Proposer term.Proposer
	Views    state.Source
	// Prove returns the term that a quorum of voters confirmed in a round that began after the call,
	// and the shortest time since one of them confirmed an earlier term.
	Prove     func(ctx context.Context) (term id.Term, sinceOlder time.Duration, err error)
	Collector *peer.Collector
	// Unclean is the node's unclean.leader.election.enable.
	Unclean bool
	// TransactionalIDExpiry is the node's transactional.id.expiration.ms.
	TransactionalIDExpiry time.Duration
	// MaxMetadataBytes is the node's max.metadata.bytes.
	MaxMetadataBytes int
	// SessionTimeout and ApplyTimeout are optional: see controller.Controller.SetTimeouts.
	SessionTimeout, ApplyTimeout time.Duration
	// Spread configures automatic preferred leader election.
	Spread controller.Spread
	// Voters returns the directory IDs of the Raft voters.
	Voters func() []id.DirectoryID
	// Deaf is called when other nodes seem unable to reach this one (controller.Deaf). It must not
	// block.
	Deaf func()
	// Suspect is called for silent brokers that should be probed. It must not block.
	Suspect func(id.BrokerID)
	Log     *slog.Logger
}

// Controller runs raftmeta/controller while this node leads.
type Controller struct {
	cfg   ControllerConfig
	terms *term.Driver[*service]
	// lastDead is the latest proof of death. It is kept across terms, because a Raft leader's death
	// is detected before its successor's term starts.
	lastDead atomic.Pointer[death]
	// succession is the latest change of controller in the metadata.
	succession atomic.Pointer[succession]
}

// death identifies a broker process whose port refused a connection.
type death struct {
	broker id.BrokerID
	epoch  id.BrokerEpoch
	at     time.Duration // Boot time
}

// service runs the controller for one term. It is used only in the callbacks of its term.Term, which
// never run concurrently.
// The controller does no I/O: Due asks it for decisions, proposes their commands in this term, and reportResult returns
// each result to it.
type service struct {
	cfg        *ControllerConfig
	term       *term.Term[*service]
	controller *controller.Controller
	dirty      bool          // inputs changed since the last Decide
	next       time.Duration // when to call Decide if not dirty
	fenced     chan struct{} // closed and replaced when a broker was fenced
}

// NewController returns a Controller that is idle until Run.
func NewController(cfg ControllerConfig) *Controller {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.Deaf == nil {
		cfg.Deaf = func() {}
	}
	if cfg.Suspect == nil {
		cfg.Suspect = func(id.BrokerID) {}
	}
	return &Controller{
		cfg:   cfg,
		terms: term.New[*service](term.Config{Clock: cfg.Clock, Proposer: cfg.Proposer, Views: cfg.Views, Log: cfg.Log}),
	}
}

// Applied must be called for each applied entry, in order, even on followers. It does not block.
func (d *Controller) Applied(v *state.View, changes []state.Change) {
	d.succession.Store(d.succession.Load().after(v))
	d.terms.Applied(v, changes)
}

// Reset must be called after a snapshot is restored.
func (d *Controller) Reset(v *state.View) {
	d.succession.Store(nil) // the snapshot may skip controllers
	d.Applied(v, nil)
}

// Dead records proof that the broker process with the given epoch is dead.
func (d *Controller) Dead(b id.BrokerID, epoch id.BrokerEpoch) {
	d.lastDead.Store(&death{b, epoch, d.cfg.Clock.Boot()})
	if t := d.terms.Term(); t != nil {
		t.Post(func(s *service, _ time.Duration) { s.dirty = s.controller.Dead(b, epoch) || s.dirty })
	}
}

// Move requests a leadership transfer to an ISR member, or to the preferred leader if to is
// id.NoBroker. It does not wait for completion. The errors are ErrNotLeader, controller.ErrUnknown
// and controller.ErrNotReady.
func (d *Controller) Move(tp id.TopicPartition, to id.BrokerID) error {
	err := ErrNotLeader
	if t := d.terms.Term(); t != nil {
		t.Do(func(s *service, _ time.Duration) {
			err = s.controller.Move(tp, to)
			s.dirty = true
		})
	}
	return err
}

// Silence returns the time since a broker last reported activity on a ZooKeeper session, or 0 if
// this node is not the leader.
func (d *Controller) Silence(session id.SessionID) (silent time.Duration) {
	if t := d.terms.Term(); t != nil {
		t.Do(func(s *service, now time.Duration) { silent = s.controller.Silence(session, now) })
	}
	return silent
}

// Run runs the controller for term n until ctx ends. The term's barrier entry must already be
// applied.
// The barrier is the first entry of the term. The time since a quorum last confirmed an earlier term bounds the
// age of the leases that earlier leaders have granted, so the controller starts only once it knows that.
func (d *Controller) Run(ctx context.Context, n id.Term) {
	sinceOlderTerm, ok := d.prove(ctx, n)
	if !ok {
		return
	}
	t := d.terms.Begin(n, func(t *term.Term[*service], v *state.View, now time.Duration) *service {
		// Everything up to v was committed before this moment, elections of former terms among it.
		c := controller.New(v, now, sinceOlderTerm, v.Index())
		c.Unclean = d.cfg.Unclean
		c.TransactionalIDExpiry = d.cfg.TransactionalIDExpiry
		c.Spread = d.cfg.Spread
		c.MaxMetadataBytes = d.cfg.MaxMetadataBytes
		c.SetTimeouts(d.cfg.SessionTimeout, d.cfg.ApplyTimeout)
		// The previous controller is fenced as soon as its lease has expired, without a whole session timeout.
		c.SetPredecessor(d.succession.Load().predecessorIn(n))
		if dead := d.lastDead.Load(); dead != nil && now-dead.at < deathProofTTL {
			c.Dead(dead.broker, dead.epoch)
		}
		return &service{cfg: &d.cfg, term: t, controller: c, dirty: true, fenced: make(chan struct{})}
	})
	d.cfg.Collector.Begin(n, reportReceiver{t})
	d.cfg.Log.Info("controller starts", "term", n, "since_previous_term", sinceOlderTerm)
	d.terms.Run(ctx, t)
	d.cfg.Collector.End(n)
	d.cfg.Log.Info("controller ends", "term", n)
}

// prove waits until a quorum confirms term n (see ControllerConfig.Prove). ok is false if ctx ends first.
func (d *Controller) prove(ctx context.Context, n id.Term) (sinceOlderTerm time.Duration, ok bool) {
	for ctx.Err() == nil {
		proven, since, err := d.cfg.Prove(ctx)
		if err == nil && proven == n {
			return since, true
		}
		d.cfg.Log.Debug("leadership is not confirmed yet", "term", n, "error", err)
		clock.Sleep(ctx, retryPause)
	}
	return 0, false
}

// Applied implements term.Service.
func (s *service) Applied(v *state.View, changes []state.Change, now time.Duration) {
	s.controller.Applied(v, changes, now)
	for i := range changes {
		switch changes[i].Kind {
		case state.BrokerFenced:
			close(s.fenced)
			s.fenced = make(chan struct{})
			s.dirty = true
		case state.BrokerRegistered,
			state.BrokerShown,
			state.BrokerHidden,
			state.PartitionChanged,
			state.SessionCreated,
			state.SessionAttached:
			s.dirty = true
		}
	}
}

// Due implements term.Service.
func (s *service) Due(now time.Duration) time.Duration {
	if !s.dirty && now < s.next {
		return s.next
	}
	s.dirty = false
	s.controller.Voters = s.voters()
	decisions, next := s.controller.Decide(now)
	if s.controller.Deaf(now) {
		s.cfg.Deaf()
	}
	for _, b := range s.controller.Quiet(now) {
		s.cfg.Suspect(b)
	}
	for _, d := range decisions {
		s.cfg.log(d.Command)
		s.term.Propose(d.Command, func(res *statepb.Result, now time.Duration) { s.reportResult(d.ID, res, now) })
	}
	s.next = now + s.pause(next-now)
	return s.next
}

func (s *service) voters() (bs []id.BrokerID) {
	v := s.cfg.Views.View()
	for _, d := range s.cfg.Voters() {
		b := id.NoBroker // it has not registered yet
		if row, ok := v.BrokerByDirectory(d); ok {
			b = row.ID
		}
		bs = append(bs, b)
	}
	return bs
}

// pause returns the delay until the next Decide: next, or less to coincide with the brokers'
// periodic reports, which wake this node anyway.
func (s *service) pause(next time.Duration) time.Duration {
	beat := clock.UntilBeat(s.cfg.Clock, controller.DecideEvery)
	if beat >= controller.DecideEvery/8 { // a shorter wait means that the timer fired early
		next = min(next, beat)
	}
	return max(next, time.Millisecond)
}

// reportResult passes a command's result to the controller. After an unknown outcome or an oversized
// command, it delays the retry by retryPause.
func (s *service) reportResult(decision uint64, res *statepb.Result, now time.Duration) {
	if res == nil || res.Code == statepb.Code_TOO_LARGE {
		s.cfg.Log.Warn("controller command failed or its outcome is unknown; retrying", "term", s.term.Number, "why", res.GetText())
		time.AfterFunc(retryPause, func() {
			s.term.Post(func(s *service, now time.Duration) {
				s.controller.Settled(decision, nil, now)
				s.dirty = true
			})
		})
		return
	}
	if res.Code != statepb.Code_OK {
		s.cfg.Log.Info("controller command conflicted with a metadata change; retrying",
			"term", s.term.Number, "code", res.Code, "why", res.Text)
	}
	s.controller.Settled(decision, res, now)
	s.dirty = true
}

func (cfg *ControllerConfig) log(c *statepb.Command) {
	switch b := c.Body.(type) {
	case *statepb.Command_ForgetDeletedTopics:
		ids := b.ForgetDeletedTopics.TopicIds
		var first string
		for _, d := range cfg.Views.View().DeletedTopics() {
			if bytes.Equal(d.Topic.ID[:], ids[0]) {
				first = d.Topic.Name
			}
		}
		cfg.Log.Warn("too many deleted topics are kept, so some can no longer be undeleted; "+
			"lower file.delete.delay.ms for short-lived topics",
			"topics", len(ids), "first", first)
	case *statepb.Command_FenceBroker:
		level := slog.LevelWarn
		if b.FenceBroker.Left { // controlled shutdown
			level = slog.LevelInfo
		}
		cfg.Log.Log(context.Background(), level, "fencing a broker",
			"broker", b.FenceBroker.Broker, "epoch", b.FenceBroker.Epoch, "why", b.FenceBroker.Reason)
	case *statepb.Command_SetBrokerVisible:
		cfg.Log.Info("hiding a broker from /brokers/ids", "broker", b.SetBrokerVisible.Broker)
	case *statepb.Command_ElectLeaders:
		cfg.Log.Info("electing leaders", "partitions", len(b.ElectLeaders.Elections))
	case *statepb.Command_ExpireSessions:
		cfg.Log.Info("expiring sessions", "sessions", len(b.ExpireSessions.Sessions))
	}
}

// reportReceiver passes broker reports to the controller of one term.
type reportReceiver struct{ term *term.Term[*service] }

var _ peer.Ledger = reportReceiver{}

// Heard implements peer.Ledger. After the term ends it treats every broker as live; the loss of
// leadership is detected before the response is sent.
func (l reportReceiver) Heard(r *peer.Report) bool {
	live := true
	l.term.Do(func(s *service, now time.Duration) {
		live = s.controller.Heard(r.Broker, r.Epoch, r.Applied, r.Sessions, now)
		if live {
			s.controller.HeardEarlier(r.Earlier, now)
		}
	})
	return live
}

// MayGrant implements peer.Ledger.
func (l reportReceiver) MayGrant(r *peer.Report) (may bool) {
	l.term.Do(func(s *service, _ time.Duration) { may = s.controller.MayGrant(r.Broker, r.Epoch, r.Applied) })
	return may
}

// Goodbye implements peer.Ledger.
func (l reportReceiver) Goodbye(ctx context.Context, b id.BrokerID, epoch id.BrokerEpoch) error {
	for {
		waiting := true
		var fenced chan struct{}
		l.term.Do(func(s *service, _ time.Duration) {
			waiting, fenced = s.controller.Goodbye(b, epoch), s.fenced
			s.dirty = s.dirty || waiting
		})
		if !waiting {
			return nil
		}
		select {
		case <-fenced:
		case <-ctx.Done():
			return ctx.Err()
		case <-l.term.Ended():
			return &peer.Error{Code: peer.CodeNotLeader, Message: fmt.Sprintf("term %d ended", l.term.Number)}
		}
	}
}
