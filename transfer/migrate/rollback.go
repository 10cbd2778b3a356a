package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// A rollback takes a host through these phases, each of which is stored before the next step begins.
// A repeated command continues from the stored one.
//
//	started      The brokers export their logs and update ZooKeeper (rollbackRun.agree). Storing their
//	             decision in rollbackFile commits the rollback. Until then, barnabas can start again.
//	exported     Kafka's old logs are moved out of the log directories.
//	vacated      The exported logs are moved in.
//	restored     The node's data is retired: set aside until Finish. The swap guard and the start guards go.
//	rolled-back  Kafka may start.
//
// A managed rollback takes the same phases, but its agents commit (rollback_steps.go).
// A host whose node has no logs of its own enters restored directly, and so does Discard.
//
// Two phases of the migration itself also matter here. In adopted, which precedes started, the node may start but
// does not own the imported logs yet. In finished, Kafka's files are being deleted or are gone, so a rollback is
// refused.
//
// rb.record is the stored state of the host's migration. It belongs to the Site that invocation embeds and that
// rb.files shares. Site.enter stores a new phase and updates record.Phase.

// rollback is one host's part of a rollback: it checks what Kafka can take back, exports the logs and drives the
// phases above. It stops and starts no server. rollbackRun adds the state of one attempt.
type rollback struct {
	invocation
	configuration
	ZooKeeper       zkclient.Servers
	Release         kafkameta.Release
	Without         []id.BrokerID
	InChroot        map[string]bool // by name, whether a new top-level znode goes inside Kafka's chroot
	AcceptedLosses  []string
	ConfigOverrides kafkameta.Overrides
	BytesPerSecond  int64
	Progress        func(step string, done, total int64)
	Waiting         func(reason string)

	files swapper
	// nodeIsStopped means that no log will appear, and that reads disturb no client. It is unknown, and so false, once
	// an agent has begun: testing the node's lock could make the agent take this process for the node.
	nodeIsStopped bool
}

// readRate is the limit for reading logs in bytes per second, or 0 for none. It protects only a serving node.
func (rb *rollback) readRate() int64 {
	if rb.nodeIsStopped {
		return 0
	}
	return rb.BytesPerSecond
}

func (h *Host) newRollback() *rollback {
	return &rollback{
		invocation:      h.invocation(),
		configuration:   h.configuration(),
		ZooKeeper:       h.ZooKeeper,
		Release:         h.Release,
		Without:         h.Without,
		InChroot:        h.InChroot,
		AcceptedLosses:  h.AcceptedLosses,
		ConfigOverrides: h.ConfigOverrides,
		BytesPerSecond:  h.BytesPerSecond,
		Progress:        h.Progress,
		Waiting:         h.Waiting,
		files:           swapper{h.Site},
	}
}

// rollbackMode says who stops and starts the servers.
type rollbackMode int

const (
	manualMode  rollbackMode = iota // the operator does, and the running ZooKeeper is updated
	managedMode                     // the agents do, and the files of the stopped ZooKeeper are replaced
)

// swapGuard is not named like a partition, so Kafka refuses to start while its logs do not match ZooKeeper.
const swapGuard = "barnabas_rollback_incomplete"

// How long a finished rollback keeps serving its decision to brokers that may lack it.
const (
	coordinatorLinger = 30 * time.Second
	repeatLinger      = 5 * time.Second
)

// RollbackReport is the result of a rollback on one host.
type RollbackReport struct {
	DryRun       bool              `json:"dryRun"`
	Node         id.BrokerID       `json:"node"`
	Release      kafkameta.Release `json:"sourceVersion"`
	Replicas     int               `json:"replicas"`
	WrittenBytes int64             `json:"writtenBytes"`
	// NeededBytes is a dry run's estimate of the disk space, and PauseSeconds its estimate of the time from
	// the pause until ZooKeeper and Kafka are started. After a managed rollback that is the whole pause.
	NeededBytes  int64   `json:"neededBytes,omitempty"`
	PauseSeconds float64 `json:"pauseSeconds,omitempty"`
	// RequiredVersion is set in a dry run. It is this binary's version, which all hosts must use for the rollback.
	RequiredVersion string `json:"requiredVersion,omitempty"`
	// Leaders is a dry run's note on Kafka's first elections.
	Leaders string `json:"leaders,omitempty"`
	// Placements has the partitions that return on other replicas than they have in barnabas.
	Placements []kafkameta.Placement `json:"placements,omitempty"`
	Findings   Findings              `json:"findings"`
	Restart    []string              `json:"restart"` // clients
	// ExpiringSessions are the ZooKeeper sessions that a managed rollback cannot keep.
	ExpiringSessions []string `json:"expiringSessions,omitempty"`
	Next             string   `json:"next"`

	// A forecast leaves these for the agent's job: the brokers' cluster ports, and the controller-only nodes.
	// The forecast is the decision that this host's metadata would lead to (rollback_preview.go).
	brokers        map[id.BrokerID]string
	controllers    []id.BrokerID
	removedServers []id.BrokerID // see rollback.removedServers

	// A forecast leaves these for NameClients.
	clusterID  string
	adminPorts []string
}

// add takes over the result of an export, unless that is nil.
func (r *RollbackReport) add(export *RollbackReport) {
	if export == nil {
		return
	}
	r.Replicas = export.Replicas
	r.WrittenBytes = export.WrittenBytes
	r.Findings = append(r.Findings, export.Findings...)
	r.Restart = append(r.Restart, export.Restart...)
	r.ExpiringSessions = export.ExpiringSessions
	r.Placements = export.Placements
}

func (r *RollbackReport) String() string {
	verb := "returned"
	if r.DryRun {
		verb = "would return"
	}
	text := fmt.Sprintf("%s node %d to Kafka %s", verb, r.Node, r.Release)
	if r.Replicas > 0 {
		text += fmt.Sprintf(": %s, %s written", display.Count(r.Replicas, "replica"), FormatBytes(r.WrittenBytes))
	}
	return text + "\n" + r.details() + "next: " + r.Next + "\n"
}

func (r *RollbackReport) details() (text string) {
	if r.RequiredVersion != "" {
		text += "release: all hosts must roll back with the same binary; this one is barnabas " + r.RequiredVersion + "\n"
	}
	if r.NeededBytes > 0 {
		text += fmt.Sprintf("disk: about %s more needed\n", FormatBytes(r.NeededBytes))
	}
	if r.PauseSeconds > 0 && r.DryRun {
		text += fmt.Sprintf("pause: about %.0f s, plus the start of ZooKeeper and Kafka\n", r.PauseSeconds)
	} else if r.PauseSeconds > 0 {
		text += fmt.Sprintf("pause: %.1f s until the old servers responded\n", r.PauseSeconds)
	}
	if r.Leaders != "" {
		text += "leaders: " + r.Leaders + "\n"
	}
	var placements strings.Builder
	for _, p := range r.Placements {
		fmt.Fprintln(&placements, "replicas:", p)
	}
	text += placements.String() + r.Findings.String()
	for _, clients := range r.Restart {
		text += "restart: " + clients + "\n"
	}
	return text
}

func (rb *rollback) rollbackReport() *RollbackReport {
	return &RollbackReport{
		Node:     rb.record.Node,
		Release:  cmp.Or(rb.Release, rb.record.Release),
		Findings: Findings{},
		Restart:  []string{},
		Next:     "when this has succeeded on all brokers, start Kafka. " + rb.finishAdvice(),
	}
}

// finishAdvice follows every rollback. The retired files share their segments with Kafka's.
func (inv invocation) finishAdvice() string {
	return "Afterwards, retention frees none of barnabas's files until " + inv.command("migrate finish") + " deletes them"
}

// lockRollback takes the migration's lock. It fails if no migration has begun on this host, or if Finish has
// begun to delete Kafka's files.
func (rb *rollback) lockRollback(held *locks) error {
	err := rb.lockBegun(held)
	if errors.Is(err, errNotMigrated) {
		node := cmp.Or(rb.Properties["node.id"], rb.Properties["broker.id"], "-1")
		if node == "-1" { // the cluster has assigned it
			node = "ID"
		}
		return fmt.Errorf("%w. It cannot take part in a rollback: if the cluster serves, move away the partitions that have no other replica. "+
			"In any case, %s. Their dry run then says how to copy the partitions that only this broker has",
			err, leaveOutRemedy(node))
	}
	if err != nil {
		return err
	}
	if rb.record.Phase == finished {
		return errors.New("the migration is finished and the old files are deleted: " +
			"copy the topics to a new Kafka cluster instead")
	}
	return nil
}

// Rollback is the manual way to return this host to Kafka with everything written since the adoption. It
// waits for the same call on all other brokers.
func (h *Host) Rollback(ctx context.Context) (*RollbackReport, error) {
	return h.newRollback().runManually(ctx)
}

// runManually continues from the stored phase. Its callees advance rb.record.Phase: beginSwap to exported, swap
// through vacated, and retire to rolled-back. Each test of the phase thus sees the progress so far.
func (rb *rollback) runManually(ctx context.Context) (*RollbackReport, error) {
	var held locks
	defer held.release()
	if err := rb.lockRollback(&held); err != nil {
		return nil, err
	}
	report := rb.rollbackReport()
	repeated := exists(rb.file(rollbackFile)) // an earlier run has committed
	if !rb.mayHaveRetired() {
		err := rb.lockStoppedNode(&held, &report.Findings)
		if err != nil {
			return nil, err
		}
	}
	hasLogsToExport := rb.record.Phase == started && !rb.ZooKeeperOnly
	// The node has never owned logs here, or Discard has given them up, so Kafka's files stay as they are.
	if !repeated && !hasLogsToExport {
		return report, rb.files.retire()
	}
	// After a completed rollback Kafka may be running. The command then only serves the decision.
	if rb.record.Phase != rolledBack {
		err := errors.Join(rb.requireReturnableDirs(), rb.awaitKafkaLocks(ctx, &held))
		if err != nil {
			return nil, err
		}
	}
	if rb.record.Phase == started { // the swap has not begun, so the stamp still describes Kafka's files
		if err := rb.requireKafkaIdle(); err != nil {
			return nil, err
		}
	}
	rb.nodeIsStopped = true // this process has its lock, or has retired its data
	run := &rollbackRun{rollback: rb, report: report}
	defer run.close()
	agreed, err := run.agree(ctx)
	if err == nil && rb.record.Phase == started {
		err = run.beginSwap(ctx, agreed)
	}
	if err != nil {
		return nil, err
	}
	// Both steps continue from the stored phase, so a run after a crash skips what is complete.
	if err := rb.files.swap(); err != nil {
		return nil, err
	}
	if err := rb.files.retire(); err != nil {
		return nil, err
	}
	if repeated {
		run.commit.linger(ctx, repeatLinger)
	} else if run.commit.self == run.commit.coordinator() {
		run.commit.linger(ctx, coordinatorLinger)
	}
	return report, nil
}

// lockStoppedNode keeps the node from starting, and refuses a host on which its first start is incomplete.
func (rb *rollback) lockStoppedNode(held *locks, findings *Findings) error {
	err := rb.lockNode(held)
	if err != nil {
		return err
	}
	if rb.record.Phase != adopted {
		return nil
	}
	// The node has stopped between the brokers' agreement and the end of its first start. The other brokers count
	// on logs that are not installed yet.
	if rb.formed() {
		return fmt.Errorf("the first start of this node was interrupted: run %s, which needs no other node to complete it, "+
			"stop it and repeat the rollback. If it cannot start, %s", rb.command("server"), leaveOutRemedy(fmt.Sprint(rb.record.Node)))
	}
	if !rb.ZooKeeperOnly && len(rb.record.Peers) > 1 {
		findings.warn("if other brokers have served clients, "+
			"move the contents of this broker's log.dirs aside before starting Kafka, and keep them",
			"barnabas never served here, so Kafka's files stay as they are")
	}
	return nil
}

// Discard returns this host to Kafka's own files, without what was written since the adoption.
func (h *Host) Discard(confirm func(question string) error) (*RollbackReport, error) {
	return h.newRollback().discard(confirm)
}

func (rb *rollback) discard(confirm func(question string) error) (*RollbackReport, error) {
	var held locks
	defer held.release()
	if err := rb.lockRollback(&held); err != nil {
		return nil, err
	}
	report := rb.rollbackReport()
	switch {
	case rb.mayHaveRetired(): // an earlier run has completed, or was interrupted in retire
		return report, rb.files.retire()
	case rb.rollingBack(): // the brokers have committed a rollback, so the node must not run again
		return nil, fmt.Errorf("a rollback has already updated ZooKeeper: complete it with %s",
			rb.command("migrate rollback"))
	}
	if err := rb.lockNode(&held); err != nil {
		return nil, err
	}
	if rb.formed() {
		if err := confirm("Kafka will not have the records, offsets and topics that were written to barnabas."); err != nil {
			return nil, err
		}
		report.Restart = append(report.Restart, "all clients, because offsets, epochs and zxids go back")
	}
	err := rb.undoFailedStarts()
	if err != nil {
		return nil, err
	}
	return report, rb.files.retire()
}

// mayHaveRetired reports whether the node's data directory may have been moved. Taking the node's lock would
// then create it again.
func (s *Site) mayHaveRetired() bool {
	return s.record.Phase == restored || s.record.Phase == rolledBack
}

// retired returns the directory in which the current rollback sets aside a disk's files.
func (s *Site) retired(d disk) string { return d.work(retiredDir, strconv.Itoa(s.record.Rollbacks)) }

// retire sets the node's data aside until Finish, deletes an import that no node has used, and lets Kafka start.
func (sw swapper) retire() error {
	if sw.record.Phase == rolledBack {
		return sw.removeStartGuards() // the rollback of release 0.6.0 leaves them
	}
	if err := sw.enter(restored); err != nil {
		return err
	}
	for _, d := range sw.disks {
		obsolete := []string{
			filepath.Join(d.source, swapGuard),
			d.work(importDir),
			d.work(coordinatorsDir),
			d.work(rehearsalDir),
			d.work(stagedFile),
			d.work(exportDir),
		}
		if err := removeAll(obsolete); err != nil {
			return err
		}
		if _, err := os.Stat(d.data()); err == nil {
			if err := moveAll([]string{d.data()}, sw.retired(d)); err != nil {
				return err
			}
		}
	}
	err := sw.removeStartGuards()
	if err != nil {
		return err
	}
	sw.record.Rollbacks++
	return sw.enter(rolledBack)
}
