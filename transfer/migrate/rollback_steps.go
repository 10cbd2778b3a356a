package migrate

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
	"github.com/barnabas-mq/barnabas/transfer/migrate/switchover"
)

// This file has the steps of a managed rollback: the migrate commands that work on the node's data as its owner.
//
//	StepPlan       reports the obstacles and the participants, before anything is changed.
//	StepExport     follows the serving node. In the pause it agrees on the proposal and completes the export.
//	StepSwap       follows the agents' commit, and takes the host through the phases of rollback.go.
//	StepElect      waits until Kafka has a controller.
//	StepRebalance  waits for Kafka's brokers, and prompts the ZooKeeper-based consumers to rebalance.
//	StepUnlink     invalidates the export of an aborted rollback, and StepRelease deletes it.

// stepConfirmedPlan is switchover.StepPlan without the scan for headers.
const stepConfirmedPlan = "confirmed-plan"

// planStep returns the step that reports the obstacles and the participants.
func planStep(o SwitchOptions) string {
	if o.Confirmed {
		return stepConfirmedPlan
	}
	return switchover.StepPlan
}

// RollbackStep runs one of the steps that a managed rollback delegates to a process of its own. It ends when
// in does, which means that the agent has died.
func (h *Host) RollbackStep(ctx context.Context, step string, maxPause time.Duration, in io.Reader, out io.Writer) error {
	h.underAgent = true
	return h.newRollback().runStep(ctx, step, maxPause, in, out)
}

func (rb *rollback) runStep(ctx context.Context, step string, maxPause time.Duration, in io.Reader, out io.Writer) error {
	ctx, agentDied := context.WithCancel(ctx)
	defer agentDied()
	pauses := make(chan switchover.Pause, 1)
	go func() {
		defer agentDied()
		var pause switchover.Pause
		err := json.NewDecoder(in).Decode(&pause)
		if err == nil {
			pauses <- pause
			_, _ = io.Copy(io.Discard, in) // it ends either way
		}
	}()
	switch { // these two only talk to ZooKeeper
	case rb.record.Rollback == nil:
	case step == switchover.StepElect:
		return kafkameta.AwaitController(ctx, rb.ZooKeeper)
	case step == switchover.StepRebalance:
		err := kafkameta.AwaitBrokers(ctx, rb.ZooKeeper, slices.Sorted(maps.Keys(rb.record.Rollback.brokers())))
		return errors.Join(err, kafkameta.PromptRebalances(ctx, rb.ZooKeeper))
	}
	var held locks
	defer held.release()
	err := rb.lockRollback(&held)
	if err != nil {
		return err
	}
	switch step {
	case switchover.StepPlan, stepConfirmedPlan:
		return rb.printOutline(ctx, out, step == switchover.StepPlan)
	case switchover.StepExport:
		return rb.runExporter(ctx, &held, maxPause, pauses, out)
	case switchover.StepSwap:
		return rb.swapStaged(ctx, &held)
	case switchover.StepUnlink:
		return rb.unlinkExport()
	case switchover.StepRelease:
		return rb.removeExport()
	}
	return fmt.Errorf("unknown step %q", step)
}

// printOutline is switchover.StepPlan.
func (rb *rollback) printOutline(ctx context.Context, out io.Writer, seeksHeaders bool) error {
	report := rb.rollbackReport()
	report.DryRun = true
	rb.nodeIsStopped = !rb.nodeRuns()
	d, err := rb.forecast(ctx, managedMode, report)
	if err == nil && d != nil {
		_, err = (&rollbackRun{rollback: rb}).layOut(d, report)
	}
	if err != nil {
		return err
	}
	if d != nil && seeksHeaders {
		report.Findings = append(report.Findings, rb.lostHeaders(ctx, d)...)
	}
	if len(report.brokers) == 0 {
		report.Findings.block("start it and let it join, or roll back manually", "this node's metadata has no broker")
	}
	return json.NewEncoder(out).Encode(rollbackOutline{report, report.brokers, report.controllers, report.removedServers})
}

// runExporter is switchover.StepExport. It writes two JSON values to out: an empty one when the export has caught
// up, and the switchover.Export when it is complete. In between, the agent begins the pause through pauses.
func (rb *rollback) runExporter(
	ctx context.Context, held *locks, maxPause time.Duration, pauses <-chan switchover.Pause, out io.Writer,
) error {
	if rb.record.Phase != started || rb.rollingBack() {
		return fmt.Errorf("the host has changed since the rollback was planned: repeat %s", rb.command("migrate rollback"))
	}
	run := &rollbackRun{rollback: rb, report: rb.rollbackReport()}
	defer run.close()
	following, endFollowing := context.WithCancel(ctx)
	defer endFollowing()
	var pause switchover.Pause
	go func() {
		defer endFollowing()
		select {
		case pause = <-pauses:
		case <-ctx.Done():
		}
	}()
	encoder := json.NewEncoder(out)
	err := run.follow(following, maxPause, func() error { return encoder.Encode(struct{}{}) })
	// Following ends only with an error. That is its cancellation if the agent has sent the pause, or has died.
	wasCanceled := following.Err() != nil && errors.Is(err, context.Canceled)
	pauseHasBegun := wasCanceled && ctx.Err() == nil
	if !pauseHasBegun {
		return err
	}
	run.pause = &pause
	export, err := run.exportInPause(ctx, held)
	if err == nil {
		err = encoder.Encode(export)
	}
	if err == nil {
		<-ctx.Done() // other hosts may still need the decision, or records
	}
	return err
}

// awaitNodeLock returns when the node has stopped.
func (rb *rollback) awaitNodeLock(ctx context.Context, held *locks) error {
	const interval = 5 * time.Millisecond
	err := rb.lockNode(held)
	for errors.Is(err, errNodeRunning) && ctx.Err() == nil {
		clock.Sleep(ctx, interval)
		err = rb.lockNode(held)
	}
	return err
}

// exportInPause completes the export once the node has stopped. It commits nothing, because the agents do that.
func (r *rollbackRun) exportInPause(ctx context.Context, held *locks) (export switchover.Export, err error) {
	err = r.awaitNodeLock(ctx, held)
	if err == nil && !r.ZooKeeperOnly {
		err = cmp.Or(r.awaitKafkaLocks(ctx, held), r.requireKafkaIdle())
	}
	if err != nil {
		return export, err
	}
	d, _, err := r.agreeOnProposal(ctx)
	if err == nil {
		err = r.requireOwnVersion(d)
	}
	if err == nil && !r.ZooKeeperOnly {
		var staged *RollbackReport
		staged, err = r.stage(ctx, d)
		r.report.add(staged)
	}
	if err != nil {
		return export, err
	}
	if d.ZooKeeper == nil {
		return export, errors.New("another host is running a manual rollback: interrupt it")
	}
	export.Snapshot = *d.ZooKeeper
	export.Report, err = json.Marshal(r.report)
	return export, err
}

// swapStaged follows the agents' commit. The proposal then is the decision.
func (rb *rollback) swapStaged(ctx context.Context, held *locks) error {
	if !rb.controlFiles().RollingBack() {
		return errors.New("no rollback is in progress")
	}
	if !rb.mayHaveRetired() {
		err := cmp.Or(rb.lockNode(held), rb.awaitKafkaLocks(ctx, held))
		if err != nil {
			return err
		}
	}
	if rb.record.Phase == started && !rb.ZooKeeperOnly {
		d, err := rb.commitProposal()
		if err == nil {
			err = (&rollbackRun{rollback: rb, report: rb.rollbackReport()}).beginSwap(ctx, d)
		}
		if err != nil {
			return err
		}
	}
	err := rb.files.swap()
	if err != nil {
		return err
	}
	return rb.files.retire()
}

// commitProposal turns the stored proposal into the stored decision, unless a run that crashed has done so.
func (rb *rollback) commitProposal() (*rollbackDecision, error) {
	if !exists(rb.file(stagedFile)) { // a new export would lack the records that only the leaders had
		return nil, fmt.Errorf("the export is gone: restore %s and its directory %s", rb.file(stagedFile), exportDir)
	}
	if !exists(rb.file(rollbackFile)) {
		err := errors.Join(os.Rename(rb.file(proposalFile), rb.file(rollbackFile)), vfs.OS().SyncDir(rb.disks[0].work()))
		if err != nil {
			return nil, err
		}
	}
	var d decision[rollbackDecision]
	err := readPacked(rb.file(rollbackFile), &d)
	return d.Value, err
}

// unlinkExport invalidates the export, and removes its hard links to the node's segments. It is quick, because
// it frees no space.
func (rb *rollback) unlinkExport() error {
	err := removeAll([]string{rb.file(stagedFile)})
	for _, dir := range rb.onAllDisks(exportDir) {
		err = errors.Join(err, removeLinkedSegments(dir))
	}
	return err
}

func removeLinkedSegments(dir string) error {
	return filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		if isSegment(info.Name()) && platform.HardLinked(info) {
			return os.Remove(path)
		}
		return nil
	})
}
