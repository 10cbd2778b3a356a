package raftmeta

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/recovery"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/storage"
)

const (
	firstLossWarning    = 3 * time.Second
	lossWarningInterval = 30 * time.Second
)

// Recovery feeds recovery.Machine with local state and peer reports, and executes its actions.
// The machine decides when this node may follow, vote and campaign; package recovery defines the terms. A node
// is active once it has verified its Raft state with its peers (reports.go).
//
// Node.supervise calls step until the node is active. Each step makes its action durable, reopens Raft if
// that changed the term or the log, and only then publishes the new permissions, which the transport
// enforces. Permissions are never revoked: a loss that is found later stops the node.
type Recovery struct {
	n            *Node
	run          uint64        // see recovery.Progress
	lossAccepted bool          // an operator has accepted a loss at this start; set by prepare
	woken        chan struct{} // capacity 1; ends the pause of Node.supervise
	published    atomic.Pointer[recovery.Permissions]
	rejected     atomic.Pointer[Leader] // the last leader whose log predates a recovery
	warnAt       time.Time              // used only by step
	former       []Member               // see FormerMembers; set by prepare

	mu      sync.Mutex // held from reading the local state until a decision on it is durable
	machine *recovery.Machine
	polls   map[id.DirectoryID]poll
}

func newRecovery(n *Node) *Recovery {
	d := &Recovery{
		n: n, run: rand.Uint64() | 1, woken: make(chan struct{}, 1), warnAt: time.Now().Add(firstLossWarning),
		machine: recovery.NewMachine(), polls: map[id.DirectoryID]poll{},
	}
	d.published.Store(new(d.machine.Permissions()))
	return d
}

func (d *Recovery) permissions() recovery.Permissions { return *d.published.Load() }

func (d *Recovery) active() bool { return d.permissions().Phase == recovery.Active }

func (d *Recovery) wake() {
	select {
	case d.woken <- struct{}{}:
	default:
	}
}

// local collects this node's current state as the machine's input. It does not need d.mu.
func (d *Recovery) local() recovery.Local {
	n, stores := d.n, d.n.stores
	record := stores.State.Load()
	l := recovery.Local{
		State: record.RecoveryState, ID: n.cfg.ID, Run: d.run, Term: record.Term,
		LogEnd: stores.Log.End(), Snapshot: stores.Log.Snapshot(), Config: stores.Log.Configuration().IDs(),
		Recoveries: n.View().Recoveries(), HasLeader: n.Leader().ID != "", LossAccepted: d.lossAccepted,
	}
	if !d.active() {
		l.Known = stores.Peers.IDs()
		for _, s := range n.cfg.Bootstrap {
			l.Known = append(l.Known, s.ID)
		}
	}
	return l
}

// prepare counts this start, and carries out what an operator or the previous run has decided. It
// runs before Raft is opened.
func (d *Recovery) prepare() error {
	n, stores := d.n, d.n.stores
	err := stores.State.Update(func(r *storage.Record) {
		r.Starts++
		if r.Diverged {
			// The node is about to give up applied entries. That must not look like a rollback to its peers.
			r.Generation++
			r.Diverged = false
		}
	})
	if err != nil {
		return err
	}
	d.lossAccepted, err = stores.AcceptLoss()
	if err != nil {
		return err
	}
	switch r := stores.State.Load(); {
	case r.Overtaken != "":
		// This node's `cluster recover` conflicts with a later one, and no operator has chosen yet
		// (conflicts.go).
		return d.errOvertaken(r.Overtaken)
	case r.Discard:
		// This node's log has lost such a conflict. Only that log has the addresses of the members.
		for _, s := range stores.Log.Configuration().Servers {
			d.former = append(d.former, Member{ID: id.DirectoryID(s.ID), Addr: string(s.Address)})
		}
		if err := stores.Discard(); err != nil {
			return err
		}
	}
	if l := d.local(); l.Lost != "" {
		n.cfg.Logger.Error("part of the local metadata log is lost; recovering it from the other nodes", "why", l.Lost)
		if d.machine.Next(l) == recovery.Refuse {
			return d.errOnlyCopyLost(l)
		}
	}
	if len(n.cfg.Bootstrap) > 0 {
		if err := stores.Bootstrap(configuration(n.cfg.Bootstrap)); err != nil {
			return fmt.Errorf("raftmeta: bootstrap: %w", err)
		}
	}
	return nil
}

// step executes the machine's next action. New permissions take effect only after Raft has loaded
// the state that they rest on.
func (d *Recovery) step() error {
	if d.active() {
		return nil
	}
	action, permissions, err := d.decide()
	changesRaftState := action == recovery.BeginCatchUp || action == recovery.RestoreTerm
	if err == nil && changesRaftState {
		err = d.n.reopen(d.n.stores.TruncateCorrupt)
	}
	if err != nil {
		return err
	}
	d.published.Store(&permissions)
	if !permissions.MayFollow() && time.Now().After(d.warnAt) {
		if text := d.Hole(); text != "" {
			d.warnAt = time.Now().Add(lossWarningInterval)
			d.n.cfg.Logger.Error(text)
		}
	}
	return nil
}

// decide advances the machine, and stores the resulting term, vote and recovery state.
func (d *Recovery) decide() (action recovery.Action, _ recovery.Permissions, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	store := d.n.stores.State
	logger := d.n.cfg.Logger
	l := d.local()
	action = d.machine.Next(l)
	switch action {
	case recovery.Refuse:
		err = d.errOnlyCopyLost(l)
	case recovery.BeginCatchUp:
		err = store.Update(func(r *storage.Record) { r.Abstain(d.machine.HighestTerm()) })
	case recovery.RestoreTerm:
		logger.Warn("a Raft state file was corrupt; the metadata log is intact", "why", l.Lost)
		err = store.Update(func(r *storage.Record) {
			r.Lost = ""
			r.Term = max(r.Term, l.LogEnd.Term)
		})
	case recovery.Activate:
		if l.Lost != "" || l.Recovered > 0 {
			err = store.Update(func(r *storage.Record) {
				r.Lost = ""
				r.EntriesLost = false
				r.Recovered = 0
			})
		}
		if err == nil && l.Lost != "" {
			logger.Info("recovered the lost Raft state; voting again", "entry", l.LogEnd.Index, "term", l.LogEnd.Term)
		}
	}
	if err == nil {
		d.machine.Done(action)
	}
	return action, d.machine.Permissions(), err
}

func (d *Recovery) errOnlyCopyLost(l recovery.Local) error {
	return fmt.Errorf("raftmeta: %s has lost part of the metadata log, and no other voter has it (%s): restore the data directory from a copy, or "+
		"accept the loss with %s", d.n.cfg.Dir, l.Lost, d.acceptLossCommand())
}

// acceptLossCommand names the command that creates storage.AcceptLossFile, for messages.
func (d *Recovery) acceptLossCommand() string {
	return fmt.Sprintf("%s (which creates the empty file %s)",
		shell.Barnabas("data accept-loss", filepath.Dir(d.n.cfg.Dir)).Code(), filepath.Join(d.n.cfg.Dir, storage.AcceptLossFile))
}

// Hole describes the Raft state that this node has lost to corruption or a rolled-back directory, and what its
// recovery waits for. It is empty if nothing is lost.
func (d *Recovery) Hole() string {
	recovering := d.n.opened.Load() && !d.active()
	if !recovering || d.n.stores.State.Load().Lost == "" {
		return ""
	}
	l := d.local()
	d.mu.Lock()
	awaited := d.machine.Awaited(l)
	d.mu.Unlock()
	text := fmt.Sprintf("this node has lost part of the metadata log (%s): it can vote and lead again after it has contacted all other voters and caught up",
		l.Lost)
	if len(awaited) == 0 {
		return text
	}
	return text + "; waiting for " + strings.Join(awaited, ", ") + ". Start them, moving a data directory to another machine if necessary. " +
		"If they are permanently lost, entries stored only on them and this node may be lost too. To accept that, run " +
		d.acceptLossCommand() + " and restart this node"
}

// RolledBack reports that this node's data directory was emptied or replaced by an older copy. It is
// determined before the node takes part in Raft, and persists until RollbackSettled.
func (d *Recovery) RolledBack() bool { return d.n.stores.State.Load().RolledBack }

// RollbackSettled records that the cluster knows of the rollback.
func (d *Recovery) RollbackSettled() error {
	if !d.RolledBack() {
		return nil
	}
	return d.n.stores.State.Update(func(r *storage.Record) { r.RolledBack = false })
}

// FormerMembers returns the members named by a log that Start has discarded. The node has no other
// record of their addresses.
func (d *Recovery) FormerMembers() []Member { return d.former }
