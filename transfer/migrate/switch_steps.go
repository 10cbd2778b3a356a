package migrate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
	"github.com/barnabas-mq/barnabas/transfer/migrate/switchover"
)

// This file has the steps of a switch: the migrate commands that the agent, or the operator's command, runs as
// child processes. They give up root and work on the logs, while their parent keeps its privileges. In order:
//   - StepEstimate imports what is new and predicts the pause. The operator's command runs it.
//   - StepRehearse reads the import back. The command runs it too, before it asks for confirmation.
//   - StepCatchUp tests the connections and imports again, once the agents of all hosts have joined.
//   - StepKeepUp keeps importing while this host waits for the others to catch up.
//   - StepAdopt completes the import in the pause, beside the frozen Kafka.
//   - StepRelease runs only after an aborted pause, and deletes what the attempt has left.

// maxCatchUps is how many imports may pass before the predicted pause must fit.
const maxCatchUps = 4

// SwitchStep runs one of the steps that a switch delegates to a process of its own.
func (h *Host) SwitchStep(ctx context.Context, step string, bytesPerSecond int64, maxPause time.Duration, out io.Writer) error {
	switch step {
	case switchover.StepCatchUp:
		err := h.testConnections(ctx)
		if err == nil {
			err = h.newImporter().awaitLogStarts(ctx, bytesPerSecond, out)
		}
		if err != nil {
			return err
		}
		// The rest of this step is the same import and prediction as in StepEstimate.
		fallthrough
	case switchover.StepEstimate:
		return h.newImporter().catchUp(ctx, bytesPerSecond, maxPause, out)
	case switchover.StepKeepUp:
		// The agent holds the other end of standard input and never writes to it, so the input ends when the
		// agent dies. This step would otherwise run forever, and keep its locks.
		ctx, agentDied := context.WithCancel(ctx)
		go func() {
			defer agentDied()
			_, _ = io.Copy(io.Discard, os.Stdin) // it ends either way
		}()
		return h.newImporter().keepUp(ctx, bytesPerSecond, ctx.Done())
	case switchover.StepRehearse:
		report, err := h.Rehearse(ctx, Rehearsal{
			BytesPerSecond: bytesPerSecond,
			NodeConfig:     h.AdoptedConfig,
			peersLater:     true, // StepCatchUp tests the connections, when the other hosts have joined
		})
		if err != nil {
			return err
		}
		fmt.Fprint(out, report)
		if report.Findings.Blockers() > 0 {
			return fmt.Errorf("found %s", display.Count(report.Findings.Blockers(), "blocker"))
		}
		return nil
	case switchover.StepAdopt:
		h.frozen = true
		_, err := h.Adopt(ctx)
		return err
	case switchover.StepRelease:
		return h.newImporter().releaseLinks()
	}
	return fmt.Errorf("unknown step %q", step)
}

func (h *Host) testConnections(ctx context.Context) error {
	c, err := h.AdoptedConfig()
	if err != nil || h.ZooKeeperOnly {
		return err
	}
	return h.meetPeers(ctx, h.record.plan, c)
}

// logStartWait covers the default of log.flush.start.offset.checkpoint.interval.ms.
const logStartWait = 70 * time.Second

// awaitLogStarts keeps the switch from undoing a DeleteRecords, because a frozen Kafka writes no checkpoint.
func (imp *importer) awaitLogStarts(ctx context.Context, bytesPerSecond int64, out io.Writer) error {
	if imp.ZooKeeperOnly {
		return nil
	}
	limited, cancel := context.WithTimeout(ctx, logStartWait)
	defer cancel()
	left := imp.logDirs()
	waited := make(chan struct{})
	go func() {
		defer close(waited)
		left = kafkalog.AwaitLogStarts(limited, left)
	}()
	select {
	case <-waited:
	case <-time.After(2 * keepUpInterval):
		fmt.Fprintln(out, "Waiting up to a minute for Kafka to save its log start offsets.")
		err := imp.keepUp(ctx, bytesPerSecond, waited)
		if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
			return err
		}
		<-waited // another error may pass, as a topic's deletion does; if not, the next import reports it
	}
	for _, dir := range left {
		fmt.Fprintf(out, "Warning: Kafka has not saved its log start offsets in %s. "+
			"Repeat any recent DeleteRecords after the switch.\n",
			dir)
	}
	return nil
}

// keepUpInterval is the time between two imports while a host waits.
const keepUpInterval = time.Second

// keepUp imports new records until done is closed. It reads ZooKeeper only once, because a large tree
// takes longer than the records, and so leaves new topics to the next step.
func (imp *importer) keepUp(ctx context.Context, bytesPerSecond int64, done <-chan struct{}) error {
	var held locks
	defer held.release()
	in, err := imp.beginImport(ctx, &held, incrementalPass)
	if err != nil {
		return err
	}
	options := imp.importOptions(in)
	options.BytesPerSecond = bytesPerSecond
	options.Progress = nil
	for {
		err := imp.coordinatorCache().Prepare(ctx, imp.logDirs(), bytesPerSecond, in.plan.CorruptSegments...)
		if err == nil {
			_, err = kafkalog.Prepare(ctx, imp.dirs(), options)
		}
		if err == nil && !imp.record.Imported {
			imp.record.Imported = true
			err = imp.enter(prepared)
		}
		if err != nil {
			return imp.releaseIfFull(err)
		}
		select {
		case <-done:
			return nil
		case <-time.After(keepUpInterval):
		}
	}
}

// catchUp imports until so little is new that the pause will fit. The first import only clears the backlog.
func (imp *importer) catchUp(ctx context.Context, bytesPerSecond int64, maxPause time.Duration, out io.Writer) error {
	agreed := imp.record.agreement()
	for pass := 1; ; pass++ {
		r, err := imp.prepare(ctx, bytesPerSecond)
		if err != nil {
			return err
		}
		var findings Findings
		findings.requireBrokers(r.source)
		if n := r.source.cluster.Counts().UnderReplicated; n > 0 {
			findings.block("let them catch up", "replicas are out of sync in %s", display.Count(n, "partition"))
		}
		// The hosts no longer have the same plan if the agreement code has changed. A switch also cannot stop
		// an ensemble that another Kafka cluster has begun to use (SharedEnsemble).
		if r.Agreement != agreed || imp.record.SharedEnsemble {
			findings.block("repeat `barnabas migrate prepare` and this command on every host",
				"the brokers that use this ensemble have changed")
		}
		pause := r.pauseCauses().total()
		if pause > maxPause && pass == maxCatchUps {
			findings.blockLongPause(r.pauseCauses(), maxPause, imp.invocation)
		}
		if err := findings.Err(); err != nil {
			return err
		}
		if pause <= maxPause && pass > 1 {
			_, err = fmt.Fprintf(out, "This host predicts a pause of about %.0f s.\n", pause.Seconds())
			return err
		}
	}
}

// releaseLinks lets Kafka's retention free space again after an aborted switch.
func (imp *importer) releaseLinks() error {
	var held locks
	defer held.release()
	// The lock excludes other migrate commands. mayImport then refuses if the node may hold acknowledged writes.
	if err := imp.lockBegun(&held); err != nil {
		return err
	}
	if err := errors.Join(imp.mayImport(), imp.lockNode(&held)); err != nil {
		return err
	}
	// The plan is unchanged. storePlan is called because it deletes the provisional node's data, and returns
	// the record to the phase prepared.
	err := imp.storePlan(imp.record.plan)
	for _, d := range imp.dirs() {
		err = errors.Join(err, removeLinkedSegments(d.Target)) // copies stay for the next attempt
	}
	return err
}

// provisionalData lists the data of a node that an aborted switch has started. That node has never
// served, but may have changed its logs, so they cannot become the import again.
func (s *Site) provisionalData() (paths []string) {
	for _, d := range s.disks {
		entries, _ := os.ReadDir(d.data()) // it may not exist
		for _, e := range entries {
			if s.record.Provisional && e.Name() != lockFile {
				paths = append(paths, d.data(e.Name()))
			}
		}
	}
	return paths
}
