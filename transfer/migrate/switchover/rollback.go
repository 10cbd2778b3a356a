package switchover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/transfer/migrate/process"
	"github.com/barnabas-mq/barnabas/transfer/migrate/zkdata"
)

// This file has the work of each phase in a rollback. protocol.go decides the phases.
//
// The exporter is the child process that writes the node's data in Kafka's formats (exporter.go). The rollback's
// interlock is a directory that keeps the node from starting (ControlFiles.RollbackInterlock).
// ControlFiles.RollingBack reports whether it is set. A supervisor is whatever starts and restarts a server: its systemd
// unit, or the program behind the operator's Commands. A step, such as StepSwap, is a run of
// `migrate rollback --step` in a child process.
//
// Invariants:
//   - The node is stopped only behind the rollback's interlock, which only an abort or the end of a commit clears.
//   - A host votes once Kafka's logs and ZooKeeper's snapshot are durable, so that a commit only renames files.
//   - Until the commit, no file of barnabas, Kafka or ZooKeeper is replaced.

// Rollback is the part of a Job that returns a host to Kafka.
type Rollback struct {
	ZooKeeperDirs zkdata.Server // nil if the host has no ZooKeeper server
	Connect       []string      // the addresses in Kafka's zookeeper.connect
}

// nodeStarts limits an abort's attempts to start the node. A node that cannot start must not prevent the next rollback.
const nodeStarts = 3

func (h *host) workOnRollback(ctx context.Context, s State) error {
	switch s.Phase {
	case CatchingUp:
		return h.beginExport(ctx)
	case Ready:
		return h.watchExporter(ctx)
	case Pausing:
		return h.completeExport(ctx, s)
	case Committing:
		return h.returnToKafka(ctx)
	}
	return h.stayOnBarnabas(ctx, s) // Aborting
}

// beginExport returns when the exporter has caught up with the logs of the serving node.
func (h *host) beginExport(ctx context.Context) (err error) {
	err = h.checkRollback(ctx) // again, because the other hosts may have joined much later
	if err == nil {
		h.exporter, err = h.startExporter()
	}
	if err != nil {
		return err
	}
	// The exporter's first value is an empty object, which means that it has caught up.
	return h.exporter.receive(ctx, new(struct{}))
}

// watchExporter fails if the exporter ends while the host waits for the others.
func (h *host) watchExporter(ctx context.Context) error {
	// The exporter writes nothing more before the pause, so this waits only for its exit or the end of ctx.
	err := h.exporter.receive(ctx, new(struct{}))
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// completeExport leaves the node stopped, and the files for Kafka and ZooKeeper ready.
func (h *host) completeExport(ctx context.Context, s State) error {
	h.pausedAt = time.Now()
	err := createMarker(h.ControlFiles.RollbackInterlock())
	if err != nil {
		return err
	}
	node, err := process.Locking(h.Barnabas.Lock) // before the exporter may take that lock
	err = ignore(err, process.ErrNone)
	if err == nil && node != nil {
		err = h.agentDir.write(stoppingFile, node)
	}
	if err == nil {
		err = h.exporter.send(Pause{Attempt: h.Attempt, Members: slices.Sorted(maps.Keys(s.Members))})
	}
	if err == nil {
		err = h.stopNode(ctx, node)
	}
	if err != nil {
		return err
	}
	h.logElapsed("the node has stopped")
	return h.storeExport(ctx)
}

// storeExport waits for the exporter's result, and stores it for the commit.
func (h *host) storeExport(ctx context.Context) error {
	var export Export
	err := h.exporter.receive(ctx, &export)
	if err == nil && h.ZooKeeper != nil {
		err = h.stageSnapshot(ctx, &export.Snapshot)
	}
	if err != nil {
		return err
	}
	export.Snapshot.Data = nil // the AgentDir needs only the snapshot's description
	return h.agentDir.write(exportFile, export)
}

// stopNode lets the node write out its records, and kills it if that takes half of the pause. node is nil if
// only the supervisor is left to stop. An abort waits for this, so that it never takes a node that is stopping
// for one that serves.
func (h *host) stopNode(ctx context.Context, node *process.Process) error {
	s := &h.Barnabas
	ctx = context.WithoutCancel(ctx)
	limited, cancel := context.WithTimeout(ctx, h.MaxPause/2)
	defer cancel()
	var err error
	if s.Commands != nil {
		err = s.Commands.stop(limited, h.MaxPause)
	} else if s.Unit != "" {
		_, err = systemctl(limited, "stop", s.Unit)
	}
	if node == nil {
		return nil // many commands fail if nothing runs
	}
	if err != nil && limited.Err() == nil {
		h.log.Print("warning: ", err)
	}
	// A second signal would cut the shutdown short.
	commandHasSignaled := s.Commands != nil && err == nil
	if commandHasSignaled || limited.Err() != nil {
		err = node.Wait(limited)
	} else {
		err = node.Terminate(limited)
	}
	if !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	h.log.Printf("warning: the node has not stopped within %v, and is killed", h.MaxPause/2)
	limited, cancel = context.WithTimeout(ctx, h.MaxPause)
	defer cancel()
	return node.Kill(limited)
}

// stageSnapshot writes the snapshot beside ZooKeeper's files, which must not be in use.
func (h *host) stageSnapshot(ctx context.Context, snapshot *zkdata.Snapshot) error {
	addr := h.ZooKeeper.Addrs[0]
	if isOpen(ctx, addr) {
		return fmt.Errorf("another program has opened %s: make sure that nothing starts ZooKeeper", addr)
	}
	return h.Rollback.ZooKeeperDirs.Stage(snapshot)
}

func isOpen(ctx context.Context, addr string) bool {
	conn, err := (&net.Dialer{Timeout: probeTimeout}).DialContext(ctx, "tcp", addr)
	if err == nil {
		conn.Close()
	}
	return err == nil
}

func (h *host) logElapsed(event string) {
	if !h.pausedAt.IsZero() {
		h.log.Printf("%s, %.1f s into the pause", event, time.Since(h.pausedAt).Seconds())
	}
}

// returnToKafka carries out a commit: it puts the exported files in place, and starts the old servers.
func (h *host) returnToKafka(ctx context.Context) error {
	h.stopExporter()
	// ZooKeeper's clients give up first, so it does not wait for the logs.
	zooKeeperStarted := make(chan error, 1)
	go func() { zooKeeperStarted <- h.startZooKeeper(ctx) }()
	err := h.runStep(ctx, StepSwap)
	if err == nil {
		h.logElapsed("the files are in place")
	}
	err = errors.Join(err, <-zooKeeperStarted)
	if err == nil {
		err = h.awaitOldServers(ctx)
	}
	for _, unit := range h.oldUnits() {
		err = errors.Join(err, h.systemd(ctx, "enable", unit))
	}
	if err != nil {
		return err
	}
	if h.isCoordinator() {
		h.tryStep(ctx, StepRebalance, "restart a member of each ZooKeeper-based group that does not read all partitions")
	}
	return remove(h.ControlFiles.RollbackInterlock())
}

// startZooKeeper installs the staged snapshot and starts ZooKeeper, if the host has one. On every host it
// disables the node's unit, because systemd skips ZooKeeper's until then.
func (h *host) startZooKeeper(ctx context.Context) error {
	export, err := h.agentDir.Export()
	if err == nil && h.ZooKeeper != nil {
		err = h.Rollback.ZooKeeperDirs.Install(export.Snapshot.Zxid)
	}
	if err == nil && h.Barnabas.Unit != "" {
		err = h.disable(ctx, h.Barnabas.Unit)
	}
	if err == nil && h.ZooKeeper != nil {
		h.log.Print("starting ZooKeeper; its previous files are in ", h.Rollback.ZooKeeperDirs.SetAsideIn(export.Snapshot.Zxid))
		_, err = h.startAfterCommit(ctx, h.ZooKeeper)
	}
	return err
}

// startAfterCommit is ensureRunning with the remedy for a start command that is wrong.
func (h *host) startAfterCommit(ctx context.Context, s *Service) (*process.Process, error) {
	p, err := s.ensureRunning(ctx, h.agentDir)
	if err != nil && s.Commands != nil {
		err = fmt.Errorf("%w. If its command is wrong, create the file %s, which suspends the stop command, and start %s yourself. "+
			"A repeated rollback ignores new commands", err, h.agentDir.noRestartFile(s), s.Name)
	}
	return p, err
}

// Export returns the result of the last rollback that this host has voted for.
func (d AgentDir) Export() (export Export, err error) {
	err = d.read(exportFile, &export)
	return export, err
}

// awaitOldServers starts Kafka, and returns when the host's old servers serve.
func (h *host) awaitOldServers(ctx context.Context) error {
	var err error
	if h.Kafka != nil {
		err = h.startKafka(ctx)
	}
	if err == nil && h.ZooKeeper != nil {
		err = h.ZooKeeper.ensureServing(ctx, h.agentDir)
	}
	// For clients, the pause ends when Kafka first responds (servesSince), or ZooKeeper on a host without Kafka.
	h.resumedAt = cmp.Or(h.Kafka, h.ZooKeeper).servesSince
	return err
}

// awaitZooKeeper returns when any server in Kafka's zookeeper.connect may be serving.
func (h *host) awaitZooKeeper(ctx context.Context) error {
	mayServe := func(addr string) bool { return probeZooKeeper(ctx, addr).mayServe() }
	deadline := time.Now().Add(quorumWait)
	for !slices.ContainsFunc(h.Rollback.Connect, mayServe) {
		clock.Sleep(ctx, idleInterval)
		if ctx.Err() != nil || time.Now().After(deadline) {
			return errors.New("ZooKeeper does not serve yet: read its logs, and repeat the rollback on the hosts where it has ended")
		}
	}
	return nil
}

// startKafka returns when Kafka has a controller.
func (h *host) startKafka(ctx context.Context) error {
	// Kafka exits if ZooKeeper does not serve within a few seconds.
	if err := h.awaitZooKeeper(ctx); err != nil {
		return err
	}
	h.logElapsed("ZooKeeper responds")
	kafka, err := h.startAfterCommit(ctx, h.Kafka)
	if err != nil {
		return err
	}
	electing, cancel := context.WithCancel(ctx)
	defer cancel()
	elected := make(chan time.Time, 1)
	go func() {
		h.tryStep(electing, StepElect, "check that Kafka has a controller")
		elected <- time.Now()
	}()
	err = h.Kafka.ensureServing(ctx, h.agentDir)
	// onlyRuns means that only secured ports have responded, so it is unknown whether Kafka serves.
	if err != nil || !h.Kafka.onlyRuns { // a broker that lists brokers has a controller
		return err
	}
	// Secured ports reveal nothing, so only the election shows that Kafka is back.
	select {
	case electedAt := <-elected:
		if electedAt.After(h.Kafka.servesSince) {
			h.Kafka.servesSince = electedAt
		}
	case <-time.After(quorumWait):
		err = fmt.Errorf("%s runs, but has no controller yet: read %s", h.Kafka.Name, h.Kafka.logs(h.agentDir))
	}
	if kafka.CheckRunning() != nil {
		return h.Kafka.errExited(h.agentDir)
	}
	return err
}

// tryStep runs a step whose failure must not hold up the others.
func (h *host) tryStep(ctx context.Context, name, remedy string) {
	err := h.runStep(ctx, name)
	if err != nil && ctx.Err() == nil {
		h.log.Printf("warning: %v; %s", err, remedy)
	}
}

// stayOnBarnabas carries out an abort: it discards the export, and starts the node again if the rollback has stopped it.
//
// An abort can follow a failure or a crash at any point, also within an earlier abort. It finds one of these states:
//
//   - The pause has not begun (s.Paused is false). The rollback has not touched the node.
//   - The pause has begun, but stoppingFile is absent. Either the stop was not reached, or the pause found no
//     process and may have stopped only the supervisor. The node is started unless it was already down when
//     the attempt began, which is what h.NodeStopped records.
//   - stoppingFile names the node's process (wasStopped), and the interlock is set. The stop may be incomplete,
//     so it is finished before the node is started.
//   - stoppingFile exists, but the interlock is gone. An earlier abort has passed the stop, and the node may
//     be running again.
func (h *host) stayOnBarnabas(ctx context.Context, s State) error {
	const remedy = "the node deletes the export when it starts"
	h.stopExporter()
	var stopped process.Process
	err := h.agentDir.read(stoppingFile, &stopped)
	wasStopped := err == nil
	err = ignore(err, fs.ErrNotExist)
	// The agent crashed after it had recorded the process, and before that process ended.
	stopIsUnfinished := wasStopped && h.ControlFiles.RollingBack() && stopped.CheckRunning() == nil
	if stopIsUnfinished {
		err = h.stopNode(ctx, &stopped)
	}
	if err != nil {
		return err
	}
	if h.ControlFiles.RollingBack() { // the node would copy each active segment that is still linked
		h.tryStep(ctx, StepUnlink, remedy) // removes the export's hard links
	}
	err = remove(h.ControlFiles.RollbackInterlock())
	if err != nil {
		return err
	}
	if wasStopped {
		h.Barnabas.Process = stopped
	}
	// The pause stops the supervisor even if it finds no process, as between two restarts of the node.
	pausedRunningNode := s.Paused && !h.NodeStopped
	if wasStopped || pausedRunningNode {
		h.restartNode(ctx)
	}
	h.endPause()
	err = h.Rollback.ZooKeeperDirs.Unstage()
	if err != nil {
		h.log.Print("warning: ", err)
	}
	if s.Members != nil { // Joining has ended, so an export may have begun
		h.tryStep(ctx, StepRelease, remedy) // deletes what the attempt has left
	}
	return nil
}

// restartNode tries to start the node, and only logs a failure (see nodeStarts).
func (h *host) restartNode(ctx context.Context) {
	for range nodeStarts {
		p, err := h.Barnabas.ensureRunning(ctx, h.agentDir)
		if err == nil {
			waiting, cancel := context.WithTimeout(ctx, quorumWait)
			err = until(waiting, idleInterval, func() (bool, error) {
				return isOpen(ctx, h.Barnabas.Addrs[0]), p.CheckRunning()
			})
			cancel()
		}
		if errors.Is(err, context.DeadlineExceeded) && p != nil {
			h.log.Print("warning: the node runs, but ", errIsolated)
			return
		}
		if err == nil {
			return
		}
		h.log.Print("warning: the node does not run: ", err)
		clock.Sleep(ctx, retryInterval)
	}
}
