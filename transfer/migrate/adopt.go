package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// This file has Prepare and Adopt. Both inspect the cluster and store the plan (beginImport), and then import
// the logs. Prepare leaves the host in the phase prepared (record.go). Adopt also stores the stamp, and on a
// broker's host the offer for the first start (firststart.go), and then enters the phase adopted.
//
// imp.frozen is set if a switch runs Adopt as a step, beside a frozen Kafka. A tree of znodes is Live if it
// comes from a ZooKeeper that still runs, and so may be outdated.

// importer converts Kafka's logs into the work directories, and stores the plan. It only reads Kafka's logs.
type importer struct {
	invocation
	configuration
	LinkOldSegments bool
	Progress        func(step string, done, total int64)

	planner *planner
	znodes  *znodeReader
}

func (h *Host) newImporter() *importer {
	return &importer{
		invocation:      h.invocation(),
		configuration:   h.configuration(),
		LinkOldSegments: h.LinkOldSegments,
		Progress:        h.Progress,
		planner:         h.newPlanner(),
		znodes:          h.newZnodeReader(),
	}
}

// importPass says whether Kafka may still write during an import.
type importPass int

const (
	incrementalPass importPass = iota // Kafka may be serving
	finalPass                         // Kafka has exited, or a switch has frozen it
)

// ImportReport is the result of Prepare and Adopt.
type ImportReport struct {
	Phase     string                 `json:"phase"`
	Node      id.BrokerID            `json:"node"`
	ClusterID string                 `json:"clusterId"`
	Release   kafkameta.Release      `json:"sourceVersion"`
	Brokers   map[id.BrokerID]string `json:"brokers"`
	// Agreement is a digest of the cluster ID, the secret, the brokers, and the topics and znodes that are
	// left out, which all hosts must share.
	Agreement string `json:"agreement"`
	kafkalog.Stats
	Settings map[string]string `json:"settings"` // that the node adds to its configuration file
	Findings Findings          `json:"findings"`
	Next     string            `json:"next"`

	source *inspection
	took   time.Duration // for Prepare to read the logs
}

func (r *ImportReport) String() string {
	text := fmt.Sprintf("%s node %d of cluster %s (Kafka %s, %s)\n"+
		"%s: %s verified, %s shared with Kafka, %s written\n"+
		"settings added to those of the file:\n",
		r.Phase, r.Node, r.ClusterID, r.Release, display.Count(len(r.Brokers), "broker"),
		display.Count(r.Replicas, "replica"),
		FormatBytes(r.ReadBytes), FormatBytes(r.LinkedBytes), FormatBytes(r.WrittenBytes))
	for _, key := range slices.Sorted(maps.Keys(r.Settings)) {
		text += fmt.Sprintf("  %s=%s\n", key, r.Settings[key])
	}
	return fmt.Sprintf("%sagreement code, which must be the same on all brokers: %s\n%snext: %s\n",
		text, r.Agreement, r.Findings, r.Next)
}

// Prepare imports the logs of a running Kafka, so that Adopt has only the newest records left.
func (h *Host) Prepare(ctx context.Context, bytesPerSecond int64) (*ImportReport, error) {
	return h.newImporter().prepare(ctx, bytesPerSecond)
}

func (imp *importer) prepare(ctx context.Context, bytesPerSecond int64) (*ImportReport, error) {
	var held locks
	defer held.release()
	in, err := imp.beginImport(ctx, &held, incrementalPass)
	if err != nil {
		return nil, err
	}
	began := time.Now()
	options := imp.importOptions(in)
	options.BytesPerSecond = bytesPerSecond
	err = imp.coordinatorCache().Prepare(ctx, imp.logDirs(), bytesPerSecond, in.plan.CorruptSegments...)
	if err != nil {
		return nil, imp.releaseIfFull(err)
	}
	stats, err := kafkalog.Prepare(ctx, imp.dirs(), options)
	if err != nil {
		return nil, imp.releaseIfFull(err)
	}
	imp.record.Imported = true
	next := "when all hosts are prepared, run " + imp.command("migrate switch") + " on each, " +
		"or the manual steps of `barnabas migrate --help`"
	report := imp.importReport(in, stats, next)
	report.source = in
	report.took = time.Since(began)
	return report, imp.enter(prepared)
}

// Adopt completes the import after Kafka has stopped, and stores what the other brokers need at the
// first start.
func (h *Host) Adopt(ctx context.Context) (*ImportReport, error) {
	return h.newImporter().adopt(ctx)
}

func (imp *importer) adopt(ctx context.Context) (*ImportReport, error) {
	var held locks
	defer held.release()
	in, err := imp.beginImport(ctx, &held, finalPass)
	if err != nil {
		return nil, err
	}
	var stats kafkalog.Stats
	hasFinalFiles := !in.tree.Live && in.plan.Server != nil // only a stopped server's are
	if !imp.ZooKeeperOnly {
		stats, err = imp.finishImport(ctx, in)
	} else if hasFinalFiles {
		err = writePacked(imp.file(finalCopyFile), finalCopy{in.plan.Server, in.tree.Zxid, in.tree})
	}
	if err != nil {
		return nil, err
	}
	stamp, err := imp.stampOf(in.cluster)
	if err != nil {
		return nil, err
	}
	if err := writeJSON(imp.file(stampFile), stamp); err != nil {
		return nil, err
	}
	if err := imp.enter(adopted); err != nil {
		return nil, err
	}
	next := "when all hosts are adopted, run " + imp.command("server") + " on each"
	if in.tree.Live && !in.plan.SharedEnsemble {
		next = "when all hosts are adopted, stop ZooKeeper and run " + imp.command("server") + " on each"
	} else if !in.tree.Live && imp.ZooKeeperOnly {
		next = "run " + imp.command("server") + " now: the brokers' `migrate adopt` reads the znodes from it"
	}
	return imp.importReport(in, stats, next), nil
}

// finishImport imports a broker's last records, and stores its offer for the first start and its copy of the znodes.
func (imp *importer) finishImport(ctx context.Context, in *inspection) (stats kafkalog.Stats, err error) {
	offer := adoptionOffer{Cluster: in.cluster, Properties: imp.Properties, File: imp.Origin.FileValues}
	options := imp.importOptions(in)
	options.LogStarts, err = imp.controlFiles().LogStarts()
	if err != nil {
		return stats, err
	}
	offer.Logs, stats, err = kafkalog.Finish(ctx, imp.dirs(), in.cluster.TopicIDs(), options)
	if err != nil {
		return stats, err
	}
	offer.Coordinator, err = imp.coordinatorCache().Read(ctx, in.cluster, in.plan.Node, imp.logDirs(), in.plan.CorruptSegments...)
	if err != nil {
		return stats, err
	}
	return stats, errors.Join(writePacked(imp.file(offerFile), offer), writePacked(imp.file(znodesFile), in.tree))
}

// coordinatorCache has what earlier imports have read of Kafka's internal topics.
func (s *Site) coordinatorCache() kafkameta.CoordinatorCache {
	return kafkameta.CoordinatorCache(s.file(coordinatorsDir))
}

// beginImport validates everything that can be known before reading the logs, takes the locks and
// stores the plan. When it succeeds, the phase is prepared, and held has the migration's lock and the node's.
// In a final pass it also has Kafka's, unless the frozen Kafka holds that.
func (imp *importer) beginImport(ctx context.Context, held *locks, pass importPass) (*inspection, error) {
	if err := imp.requireDirs(); err != nil {
		return nil, err
	}
	if err := cmp.Or(imp.requireNoSwitch(), imp.mayImport()); err != nil {
		return nil, err
	}
	// Kafka is locked before ZooKeeper is read, and a waiting node holds Kafka's lock too.
	// Without a lock file no node can be running. Its lock is then taken later, because that creates files.
	nodeLocked := exists(imp.disks[0].data(lockFile))
	if nodeLocked {
		if err := imp.lockNode(held); err != nil {
			return nil, fmt.Errorf("%w (or another migrate command is running)", err)
		}
	}
	if imp.frozen && !imp.controlFiles().InProgress() { // checked under the lock, whose holder an abort kills
		return nil, errors.New("no switch is in progress")
	}
	kafkaMustHaveExited := pass == finalPass && !imp.frozen // a frozen one keeps its lock and its ports
	if kafkaMustHaveExited {
		if err := imp.lockKafka(held); err != nil {
			return nil, err
		}
	}
	readTree := imp.znodes.readTree
	if pass == finalPass {
		readTree = imp.znodes.readFinalTree
	}
	in, err := imp.planner.inspect(ctx, readTree)
	if err != nil {
		return nil, err
	}
	if kafkaMustHaveExited {
		requireStopped(ctx, in.cluster, &in.findings)
		in.warnOfWriters()
	}
	if err := in.findings.Err(); err != nil {
		return nil, err
	}
	if err := imp.requireSecret(in.plan); err != nil {
		return nil, err
	}
	if err := imp.planImportSpace(ctx, in, pass); err != nil {
		return nil, err
	}

	// The checks have passed, and the writes begin. The pointer needs root, which lockMigration gives up.
	imp.storePointer(in)
	if err := imp.lockMigration(held); err != nil {
		return nil, err
	}
	if !nodeLocked {
		if err := imp.lockNode(held); err != nil {
			return nil, err
		}
	}
	// lockMigration has reloaded the record, which another command or the node may have changed.
	if err := imp.mayImport(); err != nil {
		return nil, err
	}
	err = imp.requireZooKeeperKeytab(in.plan)
	if err == nil {
		err = imp.storeOverrides(in.plan)
	}
	if err != nil {
		return nil, err
	}
	return in, imp.storePlan(in.plan)
}

// storePlan also deletes what an earlier attempt has left. That includes the node's Raft log, so the caller
// must hold the node's lock, and mayImport must have passed.
func (imp *importer) storePlan(p plan) error {
	stale := []string{
		imp.file(adoptionFile),
		imp.file(rollbackFile),
		imp.file(finalCopyFile),
		imp.disks[0].data(keysFile),
		imp.disks[0].data(raftDir),
	}
	if !slices.Equal(p.Without, imp.record.Without) {
		// A lost broker may have formed a cluster with this node's directory ID, and must not find the
		// node if it returns.
		for _, d := range imp.disks {
			stale = append(stale, d.data(metaFile), d.data(metaFile+".copy"))
		}
	}
	stale = append(stale, imp.onAllDisks(kafkalog.ProgressDir, rehearsalDir, proposalFile)...)
	stale = append(stale, imp.controlFiles().CommitMarker())
	if !imp.frozen { // otherwise the agent has just written it
		stale = append(stale, imp.controlFiles().LogStartsFile())
	}
	stale = append(stale, imp.provisionalData()...)
	if err := removeAll(stale); err != nil {
		return err
	}
	imp.record.plan = p
	imp.record.Disks = len(imp.disks)
	imp.record.Rollback = nil
	imp.record.Imported = false
	imp.record.Provisional = imp.frozen
	return imp.enter(prepared)
}

// requireStopped connects to the registered brokers, because the registration of a killed one
// remains until its session expires.
func requireStopped(ctx context.Context, c *kafkameta.Cluster, findings *Findings) {
	for _, b := range c.Brokers {
		for _, e := range endpointsOf(b) {
			if addr := e.Address(); listening(ctx, addr) {
				findings.block("stop Kafka on all hosts first", "broker %d is still running at %s", b.ID, addr)
				break
			}
		}
	}
}

func (imp *importer) importOptions(in *inspection) kafkalog.Options {
	return kafkalog.Options{
		Include:  in.includes(),
		TopicIDs: in.cluster.TopicIDs(),
		Progress: func(done, total int64) { imp.Progress("importing logs", done, total) },
	}
}

// addedSettings returns what the node adds to its configuration file, for display and so without secrets.
func (cfg configuration) addedSettings(p plan) map[string]string {
	settings := maps.Clone(p.Derived)
	for _, d := range kafkameta.KeptDefaults(p.Release, cfg.Properties) {
		setDefault(settings, d.Key, d.Value)
	}
	maps.DeleteFunc(settings, func(key, value string) bool {
		return key == secretKey || value == "" || cfg.Properties[key] != ""
	})
	for _, s := range cfg.Config.Settings {
		if s.Given { // possibly by a key of zoo.cfg
			delete(settings, s.Name)
		}
	}
	for key, value := range hideSecrets(p.ZooKeeperPort.Settings) {
		if hasKey(settings, key) {
			settings[key] = value
		}
	}
	maps.Copy(settings, hideSecrets(p.Takeover.Overrides))
	return settings
}

func (imp *importer) importReport(in *inspection, stats kafkalog.Stats, next string) *ImportReport {
	p := in.plan
	if stats.ExcludedOffsets > 0 {
		in.findings.warn("", "the records at %d offsets of %s are missing from the import",
			stats.ExcludedOffsets, display.Abbreviate(p.CorruptSegments))
	}
	return &ImportReport{
		Agreement: p.agreement(),
		Phase:     string(imp.record.Phase),
		Node:      p.Node,
		ClusterID: p.ClusterID,
		Release:   p.Release,
		Brokers:   p.Peers,
		Stats:     stats,
		Settings:  imp.addedSettings(p),
		Findings:  append(Findings{}, in.findings...),
		Next:      next,
	}
}

// agreement returns the agreement code, which ImportReport.Agreement describes.
func (p plan) agreement() string {
	leftOut := strings.Join(slices.Concat(p.ExcludedTopics, p.LeftZnodes), ",")
	sum, _ := digest(p.ClusterID, p.Secret, p.Peers, leftOut) // strings always encode
	return sum[:8]
}
