package adoption

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/display"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/migrate/internal/kafkalog"
	"github.com/barnabas-mq/barnabas/migrate/internal/kafkameta"
)

// ImportReport is the result of Prepare and Adopt.
type ImportReport struct {
	Phase     string                 `json:"phase"`
	Node      id.BrokerID            `json:"node"`
	ClusterID string                 `json:"clusterId"`
	Release   kafkameta.Release      `json:"sourceVersion"`
	Brokers   map[id.BrokerID]string `json:"brokers"`
	// Agreement is a digest of the cluster ID, the secret, the brokers and the excluded topics, which
	// all hosts must share.
	Agreement string `json:"agreement"`
	kafkalog.Stats
	Settings map[string]string `json:"settings"` // that the node adds to its configuration file
	Findings Findings          `json:"findings"`
	Next     string            `json:"next"`

	source *inspection
	took   time.Duration // for Prepare to read the logs
}

func (r *ImportReport) String() string {
	text := fmt.Sprintf("%s node %d of cluster %s (Kafka %s, %s)\n%s: %s verified, %s shared with Kafka, %s written\nsettings added to those of the file:\n",
		r.Phase, r.Node, r.ClusterID, r.Release, display.Count(len(r.Brokers), "broker"),
		display.Count(r.Replicas, "replica"), FormatBytes(r.ReadBytes), FormatBytes(r.LinkedBytes), FormatBytes(r.WrittenBytes))
	for _, key := range slices.Sorted(maps.Keys(r.Settings)) {
		text += fmt.Sprintf("  %s=%s\n", key, r.Settings[key])
	}
	return fmt.Sprintf("%sagreement code, which must be the same on all brokers: %s\n%snext: %s\n", text, r.Agreement, r.Findings, r.Next)
}

// Prepare imports the logs of a running Kafka, so that Adopt has only the newest records left.
func (h *Host) Prepare(ctx context.Context, bytesPerSecond int64) (*ImportReport, error) {
	var held locks
	defer held.release()
	in, err := h.beginImport(ctx, &held, false)
	if err != nil {
		return nil, err
	}
	began := time.Now()
	options := h.importOptions(in)
	options.BytesPerSecond = bytesPerSecond
	if err := kafkameta.ShareCache(h.file(sharesDir)).Prepare(ctx, h.logDirs(), bytesPerSecond, in.plan.CorruptSegments...); err != nil {
		return nil, h.releaseIfFull(err)
	}
	stats, err := kafkalog.Prepare(ctx, h.dirs(), options)
	if err != nil {
		return nil, h.releaseIfFull(err)
	}
	h.record.Imported = true
	report := h.importReport(in, stats, "when all hosts are prepared, run "+h.command("migrate switch")+" on each, or the manual steps of `barnabas migrate --help`")
	report.source = in
	report.took = time.Since(began)
	return report, h.enter(prepared)
}

// Adopt completes the import after Kafka has stopped, and stores what the other brokers need at the
// first start.
func (h *Host) Adopt(ctx context.Context) (*ImportReport, error) {
	var held locks
	defer held.release()
	in, err := h.beginImport(ctx, &held, true)
	if err != nil {
		return nil, err
	}
	var stats kafkalog.Stats
	hasFinalFiles := !in.tree.Live && in.plan.Server != nil // only a stopped server's are
	if !h.ZooKeeperOnly {
		stats, err = h.finishImport(ctx, in)
	} else if hasFinalFiles {
		err = writePacked(h.file(finalCopyFile), finalCopy{in.plan.Server, in.tree.Zxid, in.tree})
	}
	if err != nil {
		return nil, err
	}
	stamp, err := h.stampOf(in.cluster)
	if err != nil {
		return nil, err
	}
	if err := writeJSON(h.file(stampFile), stamp); err != nil {
		return nil, err
	}
	if err := h.enter(adopted); err != nil {
		return nil, err
	}
	next := "when all hosts are adopted, run " + h.command("server") + " on each"
	if in.tree.Live {
		next = "when all hosts are adopted, stop ZooKeeper and run " + h.command("server") + " on each"
	} else if h.ZooKeeperOnly {
		next = "run " + h.command("server") + " now: the brokers' `migrate adopt` reads the znodes from it"
	}
	return h.importReport(in, stats, next), nil
}

// finishImport imports a broker's last records, and stores its offer for the first start and its copy of the znodes.
func (h *Host) finishImport(ctx context.Context, in *inspection) (stats kafkalog.Stats, err error) {
	offer := adoptionOffer{Cluster: in.cluster, Properties: h.Properties, File: h.Origin.FileValues}
	offer.Logs, stats, err = kafkalog.Finish(ctx, h.dirs(), in.cluster.TopicIDs(), h.importOptions(in))
	if err != nil {
		return stats, err
	}
	offer.Disks, err = h.importedDiskSizes(in, offer.Logs)
	if err != nil {
		return stats, err
	}
	shares := kafkameta.ShareCache(h.file(sharesDir))
	offer.Share, err = shares.Read(ctx, in.cluster, in.plan.Node, h.logDirs(), in.plan.CorruptSegments...)
	if err != nil {
		return stats, err
	}
	return stats, errors.Join(writePacked(h.file(offerFile), offer), writePacked(h.file(znodesFile), in.tree))
}

// beginImport validates everything that can be known before reading the logs, takes the locks and
// stores the plan.
func (h *Host) beginImport(ctx context.Context, held *locks, stopped bool) (*inspection, error) {
	if err := h.requireDirs(); err != nil {
		return nil, err
	}
	if err := cmp.Or(h.requireNoSwitch(), h.mayImport()); err != nil {
		return nil, err
	}
	// Kafka is locked before ZooKeeper is read, and a waiting node holds Kafka's lock too.
	nodeLocked := exists(h.disks[0].data(lockFile))
	if nodeLocked {
		if err := h.lockNode(held); err != nil {
			return nil, fmt.Errorf("%w (or another migrate command is running)", err)
		}
	}
	if h.frozen && !h.gate().InProgress() { // checked under the lock, whose holder an abort kills
		return nil, errors.New("no switch is in progress")
	}
	kafkaMustHaveExited := stopped && !h.frozen // a frozen one keeps its lock and its ports
	if kafkaMustHaveExited {
		if err := h.lockKafka(held); err != nil {
			return nil, err
		}
	}
	readTree := h.readTree
	if stopped {
		readTree = h.readFinalTree
	}
	in, err := h.inspectWith(ctx, readTree)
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
	if err := h.requireSecret(in.plan); err != nil {
		return nil, err
	}
	if err := h.requireImportSpace(ctx, in, stopped); err != nil {
		return nil, err
	}
	h.storePointer(in)
	if err := h.lockMigration(held); err != nil {
		return nil, err
	}
	if !nodeLocked {
		if err := h.lockNode(held); err != nil {
			return nil, err
		}
	}
	// lockMigration has reloaded the record, which another command or the node may have changed.
	if err := h.mayImport(); err != nil {
		return nil, err
	}
	err = h.requireZooKeeperKeytab(in.plan)
	if err == nil {
		err = h.storeOverrides(in.plan)
	}
	if err != nil {
		return nil, err
	}
	return in, h.storePlan(in.plan)
}

// storePlan also deletes what an earlier attempt has left.
func (h *Host) storePlan(p plan) error {
	stale := []string{h.file(adoptionFile), h.file(rollbackFile), h.file(finalCopyFile), h.disks[0].data(keysFile), h.disks[0].data(raftDir)}
	if !slices.Equal(p.Without, h.record.Without) {
		// A lost broker may have formed a cluster with this node's directory ID, and must not find the
		// node if it returns.
		for _, d := range h.disks {
			stale = append(stale, d.data(metaFile), d.data(metaFile+".copy"))
		}
	}
	stale = append(stale, h.onAllDisks(kafkalog.ProgressDir, rehearsalDir, proposalFile)...)
	stale = append(append(stale, h.gate().Marker()), h.provisionalData()...)
	if err := removeAll(stale); err != nil {
		return err
	}
	h.record.plan = p
	h.record.Disks = len(h.disks)
	h.record.Rollback = nil
	h.record.Imported = false
	h.record.Provisional = h.frozen
	return h.enter(prepared)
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

func (h *Host) importOptions(in *inspection) kafkalog.Options {
	return kafkalog.Options{
		Include:  in.includes(),
		TopicIDs: in.cluster.TopicIDs(),
		Progress: func(done, total int64) { h.Progress("importing logs", done, total) },
	}
}

func (h *Host) importReport(in *inspection, stats kafkalog.Stats, next string) *ImportReport {
	p := in.plan
	settings := maps.Clone(p.Derived)
	for _, d := range kafkameta.KeptDefaults(p.Release, h.Properties) {
		setDefault(settings, d.Key, d.Value)
	}
	maps.DeleteFunc(settings, func(key, value string) bool { return key == secretKey || value == "" || h.Properties[key] != "" })
	for _, s := range h.Config.Settings {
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
	if stats.ExcludedOffsets > 0 {
		in.findings.warn("", "the records at %d offsets of %s are missing from the import", stats.ExcludedOffsets, abbreviate(p.CorruptSegments))
	}
	return &ImportReport{Agreement: p.agreement(), Phase: string(h.record.Phase), Node: p.Node, ClusterID: p.ClusterID, Release: p.Release, Brokers: p.Peers,
		Stats: stats, Settings: settings, Findings: append(Findings{}, in.findings...), Next: next}
}

func (p plan) agreement() string {
	sum, _ := digest(p.ClusterID, p.Secret, p.Peers, strings.Join(p.ExcludedTopics, ",")) // strings always encode
	return sum[:8]
}
