package switchover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/transfer/migrate/process"
)

// This file has the work of each phase in a switch. protocol.go decides the phases, and rollback.go has the
// other direction.
//
// The decision is the coordinator's choice to commit or abort. Three directories keep the wrong server from
// serving, also after a crash of the agent or the machine:
//
//	directory      effect              created                           removed
//	interlock      Kafka cannot start  first in the pause                by the commit or the abort
//	start guard    Kafka cannot start  after the commit kills it         by a rollback
//	commit marker  the node may serve  after the start guard is durable  not in this attempt
//
// Job.ControlFiles has the interlock and the commit marker. The start guard is in startguard.go.

// host acts on the servers of one machine.
//
// Invariants:
//   - The work of only one phase runs at a time, so the fields need no lock.
//   - The work that follows the decision can be repeated after a failure or a crash at any point.
//   - A restart of the agent loses all fields but Job, agentDir and log.
type host struct {
	Job
	agentDir AgentDir
	log      *log.Logger

	heldPorts   process.Sockets // the old servers' listening sockets, at which clients wait during the pause
	resumedAt   time.Time       // when the pause ended; zero until then
	stepRunning sync.Mutex      // held until the process of a step has exited
	openPort    string          // at which Kafka can be asked for its log starts; empty if there is none (logstarts.go)

	exporter *exporter // of a rollback, until the decision
	pausedAt time.Time // of a rollback; zero after a restart of the agent
}

// work does what the phase of s requires. For Ready, it lasts until ctx ends or an import fails.
func (h *host) work(ctx context.Context, s State) error {
	switch {
	case h.Rollback != nil:
		return h.workOnRollback(ctx, s)
	case s.Phase == CatchingUp:
		return h.catchUp(ctx)
	case s.Phase == Ready:
		return h.keepImporting(ctx)
	case s.Phase == Pausing:
		return h.pause(ctx)
	case s.Phase == Committing:
		return h.commit(ctx)
	case s.Paused: // Aborting, after the pause has begun
		return h.resume(ctx)
	}
	return h.releaseUnits(ctx) // Aborting, while the old servers still serve
}

// oldServers returns the servers that barnabas replaces, in the order in which they start.
func (j *Job) oldServers() (services []*Service) {
	for _, s := range []*Service{j.ZooKeeper, j.Kafka} {
		if s != nil {
			services = append(services, s)
		}
	}
	return services
}

// onlyRuns reports whether the host's Kafka, or else its ZooKeeper, was started again, but has
// secured ports that do not reveal whether it serves.
func (j *Job) onlyRuns() bool {
	s := cmp.Or(j.Kafka, j.ZooKeeper)
	return s != nil && s.onlyRuns
}

// catchUp imports the newest records while Kafka serves, and prepares systemd for the pause.
func (h *host) catchUp(ctx context.Context) error {
	err := h.checkStarts(ctx) // again, because the other hosts may have joined much later
	if err == nil {
		err = h.runStep(ctx, StepCatchUp)
	}
	if err != nil {
		return err
	}
	h.openPort = h.findOpenPort(ctx)
	// This keeps systemd from restarting the old servers during the pause, until releaseUnits (systemd.go).
	return h.restrainUnits(ctx)
}

// pause leaves Kafka frozen, ZooKeeper dead, their clients waiting at the ports, and the node ready to serve.
func (h *host) pause(ctx context.Context) error {
	err := errors.Join(h.ControlFiles.setInterlock(), h.holdPorts(), ctx.Err())
	if err == nil && h.Kafka != nil {
		err = h.freezeKafka(ctx)
	}
	if err == nil && h.ZooKeeper != nil {
		err = h.stopZooKeeper(ctx)
	}
	if err != nil {
		return err
	}
	h.log.Print("adopting the last records and znodes")
	if err := h.runStep(ctx, StepAdopt); err != nil {
		return err
	}
	if err := h.startNode(ctx); err != nil {
		return err
	}
	// A Kafka that has run since the freeze may have acknowledged records that the node lacks.
	if h.Kafka != nil && !h.Kafka.Process.Frozen() {
		return errors.New("another program has resumed or killed Kafka")
	}
	return nil
}

// startNode returns when the node is ready to serve and waits for the commit marker.
func (h *host) startNode(ctx context.Context) error {
	h.log.Print("starting the node")
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	exited := func() { fail(fmt.Errorf("the node has exited: read %s", h.agentDir.LogOf(&h.Barnabas))) }
	if err := h.Barnabas.start(ctx, h.agentDir, exited); err != nil {
		return err
	}
	return until(ctx, pauseInterval, func() (bool, error) { return h.ControlFiles.nodeReady(), nil })
}

// freezeKafka suspends Kafka, resets its connections if its sockets can be duplicated, and stores the log
// start offsets that it had.
func (h *host) freezeKafka(ctx context.Context) error {
	k := h.Kafka
	starts := h.latestLogStarts(ctx) // nothing may come between this and the freeze
	err := k.Process.Freeze(ctx)
	if err == nil && !k.NoHandover {
		// After an orderly close, a producer with acks=0 would write one more batch into the void.
		err = k.Process.ResetConnections(k.ports())
	}
	if err != nil {
		return err
	}
	return h.ControlFiles.storeLogStarts(starts)
}

// stopZooKeeper kills ZooKeeper. A frozen one would expire the sessions after an abort, whereas a restarted
// one renews them.
func (h *host) stopZooKeeper(ctx context.Context) (err error) {
	z := h.ZooKeeper
	if z.Commands != nil {
		err = z.Commands.stop(ctx, h.MaxPause)
	}
	// Also after a failed command, so that an abort never takes a server that is stopping for one that serves.
	limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), h.MaxPause)
	defer cancel()
	err = errors.Join(err, z.Process.Kill(limited))
	if err != nil || !z.NoHandover {
		return err
	}
	return h.bindPorts(z)
}

// holdPorts duplicates the old servers' listening sockets, so that they stay open when those servers end.
// It fails if a server is no longer the process that was inspected.
func (h *host) holdPorts() (err error) {
	for _, s := range h.oldServers() {
		var sockets process.Sockets
		holdErr := s.Process.CheckRunning()
		if holdErr == nil && !s.NoHandover {
			sockets, holdErr = s.Process.Listeners(s.ports())
		}
		h.heldPorts = append(h.heldPorts, sockets...)
		if holdErr != nil {
			err = fmt.Errorf("cannot hold the ports of %s: %w", s.Name, holdErr)
		}
	}
	return errors.Join(err, h.heldPorts.RaiseBacklog())
}

// bindPorts reopens the ports of a server that has just ended, so that its clients wait instead of being
// refused, and so that it cannot return.
func (h *host) bindPorts(s *Service) error {
	for _, addr := range s.Addrs {
		err := h.heldPorts.Listen(addr)
		if err != nil {
			return fmt.Errorf("cannot hold the ports of %s: %w", s.Name, err)
		}
	}
	return nil
}

// commit replaces the old servers with the node.
func (h *host) commit(ctx context.Context) error {
	if !h.ControlFiles.Committed() { // the marker exists if an earlier try failed or crashed after the handover
		err := h.handOver(ctx)
		if err != nil {
			return err
		}
	}
	h.endPause()
	// The operator's stop command runs only now, because it would wait for a frozen Kafka or resume it.
	// If a supervisor has restarted Kafka since it was killed, that start fails at the start guard.
	if h.Kafka != nil && h.Kafka.Commands != nil {
		err := h.Kafka.Commands.stop(ctx, startWait)
		if err != nil {
			h.log.Printf("warning: Kafka has ended, but make sure that nothing keeps restarting it, because %v", err)
		}
	}
	_, err := h.Barnabas.ensureRunning(ctx, h.agentDir)
	err = errors.Join(err, h.replaceUnits(ctx))
	if err != nil {
		return err
	}
	return errors.Join(h.ControlFiles.clearInterlock(), h.releaseUnits(ctx))
}

// handOver ends the old servers for good, and lets the node serve. The node binds the ports that it does
// not receive, so holding and sending them may fail.
func (h *host) handOver(ctx context.Context) error {
	if h.heldPorts == nil { // the agent was restarted, or no socket could be duplicated
		_ = h.holdPorts()
	}
	for _, s := range h.oldServers() {
		err := s.Process.Kill(ctx)
		if err != nil {
			return err
		}
	}
	if h.Kafka != nil && h.Kafka.NoHandover {
		_ = h.bindPorts(h.Kafka)
	}
	_ = h.heldPorts.Send(h.ControlFiles.socket())
	h.heldPorts.Close()
	// The start guard is durable before the node may serve, so that no crash lets Kafka start on outdated logs.
	err := SetStartGuard(h.ControlFiles.Source)
	if err != nil {
		return err
	}
	return h.ControlFiles.markCommitted()
}

// resume returns to Kafka after an aborted pause. It tries to restore every server even if one fails.
func (h *host) resume(ctx context.Context) (err error) {
	if h.Kafka != nil {
		err = h.Kafka.Process.Thaw()
	}
	h.heldPorts.Close()
	// Without the interlock no node starts. The running one may have the port of ZooKeeper's AdminServer.
	err = errors.Join(err, h.ControlFiles.clearInterlock(), h.Barnabas.kill(ctx))
	for _, s := range h.oldServers() {
		startErr := s.ensureServing(ctx, h.agentDir)
		if errors.Is(startErr, errIsolated) {
			h.log.Print("warning: ", startErr)
		} else {
			err = errors.Join(err, startErr)
		}
	}
	if err == nil {
		h.endPause()
	}
	err = errors.Join(err, h.releaseUnits(ctx))
	if err != nil {
		return err
	}
	if err := h.runStep(ctx, StepRelease); err != nil {
		h.log.Printf("run `barnabas migrate prepare` to release the hard links to Kafka's segments (%v)", err)
	}
	return nil
}

// endPause keeps the first time, because the work that calls it may be repeated.
func (h *host) endPause() {
	if h.resumedAt.IsZero() {
		h.resumedAt = time.Now()
	}
}
