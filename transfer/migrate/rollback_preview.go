package migrate

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// This file is the dry run of a rollback. It predicts the brokers' decision from this host's metadata alone. A
// managed rollback uses the same forecast for its plan, and for the export that precedes the pause.
//
// In a managed rollback, a background agent on each host stops and starts the servers, as its job describes, and
// clients wait during the pause. In a manual one the operator does that. port, a rollbackPort, lists the nodes that
// take part. The phase started means that the node owns the imported logs.

// barnabas's part of a rollback's pause is predicted as these. bench/migrate measures it.
const (
	rollbackPauseBase       = 2 * time.Second
	rollbackPausePerReplica = 3 * time.Millisecond
	rollbackPausePerZnode   = 30 * time.Microsecond
)

const leadersNote = "as after any restart of Kafka, the first broker to start leads all its partitions until Kafka rebalances, " +
	"and that change of leaders can lose records that were sent with acks=1. With auto.leader.rebalance.enable=false, " +
	"the default of 0.8.1, Kafka never rebalances: run kafka-preferred-replica-election.sh (from 2.4, kafka-leader-election.sh)"

// PreviewRollback reports what a manual rollback would do on this host. The node may be running.
func (h *Host) PreviewRollback(ctx context.Context) (*RollbackReport, error) {
	return h.newRollback().preview(ctx, manualMode)
}

// PreviewReturn reports what ReturnToKafka would do on this host while the node serves.
func (h *Host) PreviewReturn(ctx context.Context, o SwitchOptions) (*RollbackReport, error) {
	if h.record.Phase != started || o.Manual {
		return h.PreviewRollback(ctx)
	}
	// These checks come first, because the others give up root.
	var findings Findings
	managed := h.newManagedRollback()
	job, err := managed.planRollbackJob(ctx, o)
	lacksOnlyFlags := job != nil && err != nil
	switch {
	case err != nil && o.Managed:
		findings.block("", "%v", err)
	case lacksOnlyFlags:
		findings.warn("", "the rollback cannot control the servers yet: %v", err)
	case err != nil:
		findings.warn("", "only a manual rollback is possible: %v", err)
	}
	mode := manualMode
	if job != nil {
		mode = managedMode
		managed.checkZooKeeperFiles(job, &findings)
	}
	report, err := h.newRollback().preview(ctx, mode)
	if err != nil {
		return nil, err
	}
	report.Findings = append(findings, report.Findings...)
	if job != nil && report.brokers != nil {
		connectAgents(job, report.brokers, h.Config, o.Port)
		err = job.CheckPort()
	}
	if err != nil {
		report.Findings.warn("", "the rollback cannot coordinate the hosts: %v", err)
	}
	return report, nil
}

func (rb *rollback) preview(ctx context.Context, mode rollbackMode) (*RollbackReport, error) {
	var held locks
	defer held.release()
	if err := rb.lockRollback(&held); err != nil {
		return nil, err
	}
	report := rb.rollbackReport()
	report.DryRun = true
	report.Next = "run " + rb.command("migrate rollback") + "; this host has no logs to export"
	if rb.record.Phase != started || rb.ZooKeeperOnly {
		return report, nil
	}
	report.Next = "stop and disable barnabas on all hosts, start ZooKeeper, " +
		"and run " + rb.command("migrate rollback") + " on all brokers at the same time"
	if rb.record.SharedEnsemble {
		report.Next = "stop and disable barnabas on all hosts, and run " + rb.command("migrate rollback") +
			" on all brokers at the same time. ZooKeeper keeps running, and the clients that stayed on it need no restart"
	} else if mode == managedMode {
		report.Next = "run " + rb.command("migrate rollback") + " on all hosts at the same time. " +
			"With --manual, every ZooKeeper client needs a restart"
	}
	report.Next += ". " + rb.finishAdvice()
	rb.nodeIsStopped = !rb.nodeRuns()
	d, err := rb.forecast(ctx, mode, report)
	if err != nil || d == nil {
		return report, err
	}
	return report, (&rollbackRun{rollback: rb}).export(ctx, d, report)
}

// readRunningMetadata is readMetadata for a node that may be running. That locks its Raft log, and may
// change a file while it is being copied.
func (s *Site) readRunningMetadata() (offer *rollbackOffer, view *state.View, err error) {
	const attempts = 5
	scratch := s.file(raftDir)
	defer os.RemoveAll(scratch)
	for range attempts {
		err = errors.Join(os.RemoveAll(scratch), os.CopyFS(scratch, os.DirFS(s.disks[0].data(raftDir))))
		if err == nil {
			offer, view, err = readMetadata(scratch)
		}
		if err == nil {
			break
		}
	}
	return offer, view, err
}

// forecast returns the decision that this host's metadata would lead to, and reports the obstacles that need
// no reading of logs. The decision is nil on a host without logs, and if Kafka has run.
func (rb *rollback) forecast(ctx context.Context, mode rollbackMode, report *RollbackReport) (*rollbackDecision, error) {
	if err := rb.requireReturnableDirs(); err != nil {
		return nil, err
	}
	report.RequiredVersion = rb.version
	offer, view, err := rb.readRunningMetadata()
	if err != nil {
		return nil, rb.unreadableMetadata(err)
	}
	port := rb.rollbackPeers(view, &report.Findings)
	report.brokers = port.Peers
	report.clusterID, report.adminPorts = view.ClusterID(), adminPorts(view, rb.record.Node)
	if mode == managedMode {
		rb.checkOtherNodes(ctx, view, offer.Voters, port, report)
		report.removedServers = rb.removedServers(view)
		rb.checkEnsemble(ctx, port.Peers, &report.Findings)
	}
	if rb.ZooKeeperOnly {
		return nil, nil
	}
	if err := rb.requireKafkaIdle(); err != nil {
		report.Findings.block("", "%v", err)
		return nil, nil
	}
	adopted, err := rb.readOwnOffer()
	if err != nil {
		return nil, err
	}
	rb.warnOfChangedKeys(adopted, &report.Findings)
	rb.warnOfReplacedBrokers(view, port, &report.Findings)
	if len(port.Peers) > 1 {
		report.Leaders = leadersNote
	}
	source := adopted.Cluster
	d := rb.newRollbackDecision(offer.Snapshot, source, port, mode)
	_, plan, err := d.plan()
	if err != nil {
		return nil, err
	}
	if rb.hasLostDisk() || rb.nodeIsStopped { // a running node may be about to create a log
		if err := rb.checkMissingLogs(view, port, &report.Findings); err != nil {
			return nil, err
		}
	}
	if mode == managedMode {
		report.PauseSeconds = rb.predictRollbackPause(plan).Seconds()
		report.Findings.warnOfLaggingReplicas(view, plan, rb.record.Node)
	} else if protected := plan.NeedsCredentials(source); len(protected) > 0 {
		report.Findings.warn("pass credentials with --zookeeper-auth or --zookeeper-config",
			"ZooKeeper's ACLs protect znodes that have changed: %s", display.Abbreviate(protected))
	}
	return d, nil
}

// checkOtherNodes looks at the nodes that take no part in a managed rollback, and so are not stopped by it.
func (rb *rollback) checkOtherNodes(
	ctx context.Context, view *state.View, voters []id.DirectoryID, port *rollbackPort, report *RollbackReport,
) {
	members := slices.Clone(port.Members)
	hasZooKeeperHosts := rb.ZooKeeperOnly || len(rb.record.SeparateServers) > 0
	for _, b := range view.RegisteredBrokers() {
		switch isLost := slices.Contains(rb.Without, b.ID); {
		case isLost && listening(ctx, clusterAddress(b)):
			report.Findings.block("stop it, or leave it out of --without if the dry run passes on its host",
				"node %d is running", b.ID)
		case !isLost && b.ControllerOnly && hasZooKeeperHosts: // the pause shows whether it is such a host
			members = append(members, b.Directory)
			report.controllers = append(report.controllers, b.ID)
		}
	}
	rb.requireVoters(view, voters, members, &report.Findings)
}

func (rb *rollback) predictRollbackPause(plan *kafkameta.Rollback) time.Duration {
	pause := rollbackPauseBase + time.Duration(len(plan.Znodes))*rollbackPausePerZnode
	for _, t := range plan.Topics {
		for _, p := range t.Partitions {
			if slices.Contains(p.Replicas, rb.record.Node) {
				pause += rollbackPausePerReplica
			}
		}
	}
	return pause
}

func (f *Findings) warnOfLaggingReplicas(view *state.View, plan *kafkameta.Rollback, broker id.BrokerID) {
	var lagging []string
	view.Topics(func(t *state.Topic) bool {
		view.Partitions(t.Name, func(n int32, p *state.Partition) bool {
			outOfSync := slices.Contains(plan.Partition(t.Name, n).Replicas, broker) && !slices.Contains(p.ISR, broker)
			if outOfSync && !kafkameta.Internal(t.Name) {
				lagging = append(lagging, replicaName(t.Name, n))
			}
			return true
		})
		return true
	})
	if len(lagging) > 0 {
		f.warn("let them catch up, or allow for that with --max-pause",
			"replicas are out of sync, and fetch the rest during the pause: %s", display.Abbreviate(lagging))
	}
}

// checkSpace compares the needs of each disk with its free space. A serving node needs a larger reserve.
func (rb *rollback) checkSpace(needed []int64, managed bool, report *RollbackReport) {
	stopped := newSpaceBudget(kafkalog.WhileStopped)
	serving := newSpaceBudget(kafkalog.WhileServing)
	for i, d := range rb.disks {
		report.NeededBytes += needed[i]
		stoppedErr := stopped.take(d.source, needed[i], 0)
		servingErr := serving.take(d.source, needed[i], 0)
		if stoppedErr != nil {
			report.Findings.block("", "%v", stoppedErr)
		} else if servingErr != nil && managed {
			report.Findings.warn("", "%v", fmt.Errorf("%w, or stop the nodes before the rollback", servingErr))
		}
	}
}
