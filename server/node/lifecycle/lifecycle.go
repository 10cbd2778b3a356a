// Package lifecycle records how far a node has come in starting, for the components that wait for a
// stage or report it. Each stage of State has one writer, and any goroutine may read it.
package lifecycle

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// UnreadyLogDelay is how long a node waits for its peers before it logs the reason.
const UnreadyLogDelay = 5 * time.Second

// State is the progress of one run of a node.
type State struct {
	Blank     bool   // Raft had never run in the data directory; immutable
	WasMember bool   // the data directory had been registered in an earlier run; immutable
	Levels    Levels // immutable

	Started    chan struct{} // closed by package node when Raft runs
	Registered chan struct{} // closed by package membership at the first registration
	Served     chan struct{} // closed by package clientports when the ports open
	Stopped    chan struct{} // closed by package node when it stops

	Committed atomic.Pointer[Registration] // set by package membership before it is applied here and becomes Self
	Self      atomic.Pointer[Registration] // set by package membership; the epoch is 0 until registered
	Serving   atomic.Bool                  // set by package clientports while the ports are open
	Withdrawn atomic.Bool                  // set by package health while a stalled disk or link keeps the node out of service

	JoinProblem Problem // why the current startup step cannot join or register
	Unresolved  Problem // this node's own name is not in DNS
}

// Levels is the range of feature levels at which a node serves clients.
type Levels struct{ Min, Max uint32 }

// New returns the state of a node that has not started.
func New(blank, wasMember bool) *State {
	return &State{
		Blank:      blank,
		WasMember:  wasMember,
		Levels:     Levels{state.MinServedLevel, state.MaxLevel},
		Started:    make(chan struct{}),
		Registered: make(chan struct{}),
		Served:     make(chan struct{}),
		Stopped:    make(chan struct{}),
	}
}

// Systemd reports the node's state through sd_notify, if the process runs under systemd.
type Systemd struct{ last string }

// Notify sends state if it has changed. Delivery is best effort.
func (s *Systemd) Notify(state string) {
	if state != s.last {
		s.last = state
		_, _ = daemon.SdNotify(false, state)
	}
}

// Await waits for one of this node's events.
func (s *State) Await(ctx context.Context, event <-chan struct{}) error {
	select {
	case <-event:
		return nil
	case <-s.Stopped:
		return raftmeta.ErrStopped
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Registration is the broker ID and epoch that the cluster assigned to this node.
type Registration struct {
	Broker id.BrokerID
	Epoch  id.BrokerEpoch
}

func (s *State) BrokerID() id.BrokerID { b, _ := s.BrokerEpoch(); return b }

// BrokerEpoch returns the broker ID and epoch. They are id.NoBroker and 0 until known.
func (s *State) BrokerEpoch() (id.BrokerID, id.BrokerEpoch) {
	if r := s.Self.Load(); r != nil {
		return r.Broker, r.Epoch
	}
	return id.NoBroker, 0
}

// Problem is an atomically updated description of a problem, for the log and the health endpoints.
// It is empty if there is no problem.
type Problem struct{ p atomic.Pointer[string] }

func (r *Problem) Set(why string) { r.p.Store(&why) }

func (r *Problem) Text() string {
	if p := r.p.Load(); p != nil {
		return *p
	}
	return ""
}

// ReportingEpoch is BrokerEpoch for broker heartbeats. The session timeout runs from the commit of a
// registration, so they do not wait for this node's disk. A withdrawn node sends none, so the controller
// fences it.
func (s *State) ReportingEpoch() (id.BrokerID, id.BrokerEpoch) {
	r := s.Committed.Load()
	if r == nil || s.Withdrawn.Load() {
		return s.BrokerID(), 0
	}
	return r.Broker, r.Epoch
}
