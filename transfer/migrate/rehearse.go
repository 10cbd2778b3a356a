package migrate

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
	"github.com/barnabas-mq/barnabas/transfer/migrate/diskcheck"
)

// A rehearsal follows a complete Prepare. It tries the node's configuration, its ports (rehearse_ports.go),
// its disks (rehearse_disks.go), and the imported logs and first metadata. Obstacles become findings, so that
// one run reports all of them.

// Rehearsal controls Rehearse.
type Rehearsal struct {
	BytesPerSecond int64
	// Peers also connects to the other brokers, which must be rehearsing at the same time.
	Peers bool
	// NodeConfig reads the configuration again, as the adopted node will.
	NodeConfig func() (config.Config, error)

	peersLater bool // a switch tests the connections when all hosts have joined
}

// RehearsalReport is the result of Rehearse.
type RehearsalReport struct {
	Node      id.BrokerID            `json:"node"`
	User      int                    `json:"uid"`
	Agreement string                 `json:"agreement"`
	Replicas  int                    `json:"replicas"`
	Records   int64                  `json:"records"`
	Bytes     int64                  `json:"bytes"`
	Groups    int                    `json:"groups"`
	Peers     int                    `json:"peers"` // other brokers that were reached and agree
	Disks     []diskcheck.Prediction `json:"disks,omitempty"`
	Findings  Findings               `json:"findings"`
}

func (r *RehearsalReport) String() string {
	text := fmt.Sprintf("rehearsed node %d as user %d: read back %s with %s (%s) and %s\n", r.Node, r.User,
		display.Count(r.Replicas, "replica"), display.Count(int(r.Records), "record"), FormatBytes(r.Bytes),
		display.Count(r.Groups, "group"))
	for _, p := range r.Disks {
		text += describeDisk(p)
	}
	if r.Peers > 0 {
		text += fmt.Sprintf("reached %s with the same agreement code\n", display.Count(r.Peers, "other broker"))
	}
	text += r.Findings.String()
	if r.Findings.Err() == nil {
		text += "No blockers on this host.\n"
	}
	return text
}

// Rehearse tries the adoption and the first start on disposable copies, as the service's user,
// while Kafka serves.
func (h *Host) Rehearse(ctx context.Context, o Rehearsal) (*RehearsalReport, error) {
	if err := h.invocation().requirePrepared(); err != nil {
		return nil, err
	}
	if h.Without == nil { // as Prepare accepted them
		h.Without = h.record.Without
		h.AcceptDataLoss = len(h.record.Retired) < len(h.record.Without) // a lost broker may have led
	}
	in, err := h.inspect(ctx)
	if err != nil {
		return nil, err
	}
	r := &RehearsalReport{Node: in.plan.Node, Agreement: in.plan.agreement(), Findings: append(Findings{}, in.findings...)}
	r.Findings.requireBrokers(in)
	h.newNodeStartup().checkUnit(unitDirs, &r.Findings, r.Findings.block)
	var held locks
	defer held.release()
	if err := cmp.Or(h.lockMigration(&held), h.invocation().requirePrepared()); err != nil {
		return nil, err
	}
	scratch := h.onAllDisks(rehearsalDir)
	if err := errors.Join(removeAll(scratch), os.Mkdir(scratch[0], 0o700)); err != nil {
		return nil, err
	}
	r.User = os.Geteuid()
	if c, err := o.NodeConfig(); err != nil {
		r.Findings.block("correct it, and let that user read every file that it names",
			"user %d cannot use the configuration: %v", r.User, err)
	} else if h.ConfigError == nil {
		h.rehearsePorts(ctx, in.plan, c, o, r)
	}
	if !h.ZooKeeperOnly {
		h.rehearseDisks(ctx, r)
		h.rehearseData(ctx, in, o.BytesPerSecond, r)
	}
	return r, errors.Join(ctx.Err(), removeAll(scratch))
}

// rehearseData reads the import back as the node will, and checks space, retention and the first metadata.
func (h *Host) rehearseData(ctx context.Context, in *inspection, bytesPerSecond int64, r *RehearsalReport) {
	block := func(remedy string, err error) {
		if err != nil {
			r.Findings.block(remedy, "%v", err)
		}
	}
	options := kafkalog.Options{
		BytesPerSecond: bytesPerSecond,
		Include:        in.includes(),
		Progress:       func(done, total int64) { h.Progress("reading back", done, total) },
	}
	var logs kafkalog.Rehearsal
	for i, d := range h.dirs() {
		block("", logs.Rehearse(ctx, d, h.disks[i].work(rehearsalDir, importDir), in.cluster.TopicIDs(), options))
		block("give it to the user that owns Kafka's files",
			requireWritable(h.disks[i].data(), filepath.Join(d.Source, lockFile)))
	}
	again := "repeat " + h.invocation().command("migrate prepare") + " and the rehearsal"
	for _, err := range logs.Failures {
		block(again, err)
	}
	r.Replicas = len(logs.Logs)
	r.Records = logs.Records
	r.Bytes = logs.Bytes
	if len(logs.Unprepared) > 0 {
		r.Findings.block(again, "these replicas have no import to read back: %s", display.Abbreviate(logs.Unprepared))
	}
	block("", h.newImporter().planImportSpace(ctx, in, incrementalPass))
	h.configuration().previewRetention(ctx, h.dirsOf(in.plan), in, &r.Findings)
	if Findings(in.cluster.Findings).Err() == nil { // Build would repeat them
		block("", h.rehearseMetadata(ctx, in, logs.Logs, r))
	}
}

// requireWritable tries the node's data directory and Kafka's lock file, if they exist. It takes no lock.
func requireWritable(dataDir, lock string) error {
	f, err := os.CreateTemp(dataDir, "rehearsal")
	if err == nil {
		err = errors.Join(f.Close(), os.Remove(f.Name()))
	}
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		f, err = os.OpenFile(lock, os.O_RDWR, 0)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return f.Close()
}

// rehearseMetadata builds the first snapshot from the znodes and this broker's logs, seeds a Raft
// log with it and reads that back.
func (h *Host) rehearseMetadata(ctx context.Context, in *inspection, logs []kafkalog.Summary, r *RehearsalReport) error {
	p := in.plan
	coordinator, err := h.coordinatorCache().Read(ctx, in.cluster, p.Node, h.logDirs(), p.CorruptSegments...)
	if err != nil {
		return err
	}
	result, err := kafkameta.Build(h.configuration().localInput(in, coordinator, logs))
	if err != nil {
		return err
	}
	r.Findings = append(r.Findings, result.Findings...)
	var snapshot bytes.Buffer
	size, err := result.Snapshot.WriteTo(&snapshot)
	spaceErr := kafkalog.Reserve(kafkalog.WhileServing).Require(h.file(rehearsalDir), size)
	if err := errors.Join(err, spaceErr); err != nil {
		return err
	}
	dir := h.disks[0].work(rehearsalDir, raftDir)
	self := raftmeta.Member{
		ID: rehearsalDirectory(p.Node), Addr: h.record.Peers[p.Node],
		Voter: true,
	}
	if err := raftmeta.Seed(dir, &snapshot, []raftmeta.Member{self}, slog.New(slog.DiscardHandler)); err != nil {
		return err
	}
	_, view, err := readMetadata(dir)
	if err == nil {
		view.Groups(func(*state.Group) bool { r.Groups++; return true })
	}
	return err
}

// localInput is the part of the first snapshot's input that this broker has while Kafka runs.
func (cfg configuration) localInput(in *inspection, coordinator *kafkameta.CoordinatorState, logs []kafkalog.Summary) kafkameta.Input {
	p := in.plan
	input := kafkameta.Input{
		Rehearsal:    true,
		Cluster:      in.cluster,
		Release:      p.Release,
		Coordinators: []*kafkameta.CoordinatorState{coordinator},
		Logs:         map[id.BrokerID][]kafkalog.Summary{p.Node: logs},
		Properties:   cfg.Properties,
		Now:          time.Now(),
	}
	for b := range p.Peers {
		input.Nodes = append(input.Nodes, state.Broker{ID: b, Directory: rehearsalDirectory(b)})
	}
	return input
}

func rehearsalDirectory(b id.BrokerID) id.DirectoryID {
	return id.DirectoryID(fmt.Sprint("rehearsal-", b))
}
