// Package groupcoord runs the group coordinator. Every node has a Client, and a Driver that runs
// the state machine (package coordinator) while the node is the Raft leader. Local requests are
// passed directly, and others over the cluster port, the listener for RPCs between nodes. The client's node
// retries a request after a failover, and responds only once its own view has reached the response's index.
//
// A request is either a Kafka group request (Client.Ask) or a metadata command (Client.Do), such as
// a ZooKeeper-based consumer's claim of a partition. The coordinator may park (hold) it, which
// defers the response.
//
// Client and Driver are safe for concurrent use. The state machine runs on Driver.Run's goroutine;
// a second one matches subscription patterns at the start of a term. No goroutine of a Client
// outlives its call.
//
// Offset commits bypass the state machine: they are proposed directly, and it only learns their result
// (commit.go). Package raftmeta/term supplies the event loop of one Raft term.
//
// The files lag*.go measure the lag of groups. They run on any node, without the coordinator. A group's two
// sides are its ZooKeeper-based and its Kafka-protocol consumers. They share their offsets, and so count as one
// LagSide, unless the setting legacy.sides separates them. A position (lag.Position) is a side's committed offset
// in one partition, together with that log's start offset and high watermark.
package groupcoord

import (
	"bytes"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/raftmeta/term"
)

// Method is the RPC by which nodes ask the coordinator.
const Method = "group.request"

// RPC error codes. A Client retries after CodeNotCoordinator.
const (
	CodeNotCoordinator peer.Code = peer.FirstHandlerCode + 0x100 + iota
	codeMalformed
)

// DriverConfig is what a Driver needs; all fields but Sees and Log are required.
type DriverConfig struct {
	Proposer       term.Proposer
	Views          state.Source
	Clock          clock.Clock
	NewCoordinator func() core.Coordinator // one per term
	Sees           core.Sight              // must match the coordinator's Config.Sees
	Log            *slog.Logger
}

// Driver runs the coordinator.
type Driver struct {
	cfg   DriverConfig
	terms *term.Driver[*service]

	mu     sync.Mutex
	counts Counts
}

// Counts holds metrics accumulated over all of this node's terms.
type Counts struct {
	Rebalances map[RebalanceKind]int64
	Gates      map[string]GateCount // by gate (state.Gate)
}

// RebalanceKind labels a rebalance with its group type and cause.
type RebalanceKind struct{ Kind, Reason string }

// GateCount is the number of a gate's interventions and the total time it held requests.
type GateCount struct {
	Times int64
	Held  time.Duration
}

// Counts returns a copy.
func (d *Driver) Counts() Counts {
	d.mu.Lock()
	defer d.mu.Unlock()
	return Counts{Rebalances: maps.Clone(d.counts.Rebalances), Gates: maps.Clone(d.counts.Gates)}
}

func (d *Driver) count(n *core.Count) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if n.Gate == "" {
		d.counts.Rebalances[RebalanceKind{n.Kind, n.Reason}]++
		return
	}
	g := d.counts.Gates[n.Gate]
	d.counts.Gates[n.Gate] = GateCount{g.Times + 1, g.Held + n.Held}
}

// NewDriver returns a Driver, which is idle until Run.
func NewDriver(cfg DriverConfig) *Driver {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	return &Driver{
		cfg:    cfg,
		terms:  term.New[*service](term.Config{Clock: cfg.Clock, Proposer: cfg.Proposer, Views: cfg.Views, Log: cfg.Log}),
		counts: Counts{Rebalances: map[RebalanceKind]int64{}, Gates: map[string]GateCount{}},
	}
}

// service adapts one term's coordinator to term.Service. Its fields belong to the term's goroutine, which
// other goroutines reach through Term.Post.
type service struct {
	d           *Driver
	term        *term.Term[*service]
	start       time.Duration // of the term; the coordinator's time counts from it
	coordinator core.Coordinator
	view        *state.View                 // as of the last applied entry
	next        core.RequestID              // the ID that was assigned last
	open        map[core.RequestID]*request // unanswered; each is removed with its only reply, or on cancellation
}

// request is a request that awaits its response.
type request struct {
	core.Request
	reply chan *reply // buffered: the coordinator never waits for a caller; nil: look for the next coordinator
}

// reply is the answer to a request: res, or answer from a view at index.
type reply struct {
	res    *statepb.Result
	answer kmsg.Response
	index  id.Index
}

// Run runs the coordinator for term n until ctx ends. Call it after the term's barrier is applied,
// so that the view includes all entries of earlier terms.
// Requests still pending at the end fail with CodeNotCoordinator.
func (d *Driver) Run(ctx context.Context, n id.Term) {
	var first *state.View
	t := d.terms.Begin(n, func(t *term.Term[*service], v *state.View, now time.Duration) *service {
		first = v
		return &service{d: d, term: t, start: now, coordinator: d.cfg.NewCoordinator(), view: v, open: map[core.RequestID]*request{}}
	})
	d.cfg.Log.Info("group coordinator started", "term", n)
	var beside sync.WaitGroup
	beside.Go(func() { learnGroups(ctx, first, d.cfg.Sees) })
	defer beside.Wait()
	d.terms.Run(ctx, t)
	d.cfg.Log.Info("group coordinator stopped", "term", n)
}

// Applied feeds an applied entry to the coordinator; called by the node for each, in order. It does not wait.
func (d *Driver) Applied(v *state.View, changes []state.Change) { d.terms.Applied(v, changes) }

// Handle answers Method. It waits as long as the coordinator holds the request; when ctx ends the request is cancelled.
func (d *Driver) Handle(ctx context.Context, _ peer.Peer, payload []byte) ([]byte, error) {
	r, err := decodeRequest(payload)
	if err != nil {
		return nil, malformed(err)
	}
	re, err := d.do(ctx, r)
	if err != nil {
		return nil, err
	}
	return re.encode()
}

func malformed(err error) error {
	return &peer.Error{Code: codeMalformed, Message: "group request: " + err.Error()}
}

// ask is do for a client of this node.
func (d *Driver) ask(ctx context.Context, r core.Request) (*reply, error) {
	r, err := cloneRequest(r)
	if err != nil {
		return nil, malformed(err)
	}
	return d.do(ctx, r)
}

// cloneRequest copies the bytes that alias the client connection's buffer, because the coordinator
// may retain them. A command is marshaled and unmarshaled, which also rejects strings that the log
// cannot encode.
func cloneRequest(r core.Request) (core.Request, error) {
	if r.Kafka == nil {
		b, err := proto.Marshal(r.Command)
		if err == nil {
			r.Command = new(statepb.Command)
			err = proto.Unmarshal(b, r.Command)
		}
		return r, err
	}
	k := *r.Kafka
	switch b := k.Body.(type) {
	case *kmsg.JoinGroupRequest:
		c := *b
		c.Protocols = slices.Clone(b.Protocols)
		for i := range c.Protocols {
			c.Protocols[i].Metadata = bytes.Clone(c.Protocols[i].Metadata)
		}
		k.Body = &c
	case *kmsg.SyncGroupRequest:
		c := *b
		c.GroupAssignment = slices.Clone(b.GroupAssignment)
		for i := range c.GroupAssignment {
			c.GroupAssignment[i].MemberAssignment = bytes.Clone(c.GroupAssignment[i].MemberAssignment)
		}
		k.Body = &c
	}
	r.Kafka = &k
	return r, nil
}

var errNotCoordinator = &peer.Error{Code: CodeNotCoordinator, Message: "this node is not the group coordinator"}

// do waits for the answer until ctx ends.
func (d *Driver) do(ctx context.Context, req core.Request) (*reply, error) {
	t := d.terms.Term()
	if t == nil {
		return nil, errNotCoordinator
	}
	// Matching a regular expression against all topics is slow. This caches the matches on the caller's goroutine,
	// so that the coordinator need not compute them. learnGroups does the same for existing members.
	learnTopics(ctx, d.cfg.Views.View(), d.cfg.Sees, &req)
	r := &request{Request: req, reply: make(chan *reply, 1)}
	t.Post(func(s *service, now time.Duration) { s.request(r, now) })
	select {
	case re := <-r.reply:
		return re.orNone()
	case <-t.Ended(): // a reply that was sent just before the end is still valid
		select {
		case re := <-r.reply:
			return re.orNone()
		default:
			return nil, errNotCoordinator
		}
	case <-ctx.Done():
		t.Post(func(s *service, now time.Duration) { s.cancel(r, now) })
		return nil, ctx.Err()
	}
}

// orNone turns a nil reply, which stands for an unknown outcome, into the error that makes the Client retry.
func (re *reply) orNone() (*reply, error) {
	if re == nil {
		return nil, errNotCoordinator
	}
	return re, nil
}

// Applied implements term.Service.
func (s *service) Applied(v *state.View, changes []state.Change, now time.Duration) {
	s.view = v
	s.act(s.coordinator.Changed(v, changes, now-s.start))
}

// Due implements term.Service.
func (s *service) Due(now time.Duration) time.Duration {
	at, ok := s.coordinator.Deadline()
	if ok && now-s.start >= at {
		s.act(s.coordinator.Expire(s.view, now-s.start))
		at, ok = s.coordinator.Deadline()
	}
	if !ok {
		return term.Never
	}
	return s.start + at
}

func (s *service) request(r *request, now time.Duration) {
	s.next++
	r.ID = s.next
	s.open[r.ID] = r
	s.act(s.coordinator.Request(s.view, r.Request, now-s.start))
}

func (s *service) cancel(r *request, now time.Duration) {
	if s.open[r.ID] == r {
		delete(s.open, r.ID)
		s.act(s.coordinator.Cancel(s.view, r.ID, now-s.start))
	}
}

// act executes the coordinator's actions in order. A response to a cancelled request is dropped.
func (s *service) act(actions []core.Action) {
	for _, a := range actions {
		if a.Propose != nil {
			s.term.Propose(a.Propose, func(res *statepb.Result, now time.Duration) { s.settled(a.Request, res, now) })
		}
		if a.Note != nil {
			s.d.cfg.Log.Info(a.Note.Message, append([]any{"term", s.term.Number}, a.Note.Args...)...)
		}
		if a.Warning != nil {
			s.d.cfg.Log.Warn(a.Warning.Message, append([]any{"term", s.term.Number}, a.Warning.Args...)...)
		}
		if a.Count != nil {
			s.d.count(a.Count)
		}
		if r, ok := s.open[a.Request]; ok && (a.Reply != nil || a.Answer != nil) {
			delete(s.open, a.Request)
			r.reply <- &reply{res: a.Reply, answer: a.Answer, index: s.view.Index()}
		}
	}
}

// settled passes a proposal's result to the coordinator. res is nil if the outcome is unknown.
func (s *service) settled(i core.RequestID, res *statepb.Result, now time.Duration) {
	r, asked := s.open[i]
	switch {
	case res != nil:
		s.act(s.coordinator.Settled(s.view, i, res, now-s.start))
	case asked: // the node that asked repeats it
		r.reply <- nil
		s.cancel(r, now)
	default: // a proposal of the coordinator's own is decided again
		s.act(s.coordinator.Settled(s.view, i, &statepb.Result{Code: statepb.Code_STALE_TERM}, now-s.start))
	}
}
