package migrate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/migrate/kafkalog"
	"github.com/barnabas-mq/barnabas/internal/migrate/kafkameta"
	"github.com/barnabas-mq/barnabas/internal/platform"
	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// PreviewRollback reports what Rollback would do on this host. The node may be running.
func (h *Host) PreviewRollback(ctx context.Context) (*RollbackReport, error) {
	var held locks
	defer held.release()
	if err := h.lockRollback(&held); err != nil {
		return nil, err
	}
	report := h.rollbackReport()
	report.DryRun, report.Next = true, "run "+h.command("migrate rollback")+"; this host has no logs to export"
	if h.record.Phase != started || h.ZooKeeperOnly {
		return report, nil
	}
	report.Next = "stop barnabas on all hosts, start ZooKeeper, and run " + h.command("migrate rollback") + " on all brokers at the same time"
	if err := h.requireAdoptedDirs(); err != nil {
		return nil, err
	}
	// A running node locks its Raft log, and may delete a file while it is being copied.
	scratch := h.file(raftDir)
	defer os.RemoveAll(scratch)
	err := fs.ErrNotExist
	for attempt := 0; attempt < 5 && errors.Is(err, fs.ErrNotExist); attempt++ {
		err = errors.Join(os.RemoveAll(scratch), os.CopyFS(scratch, os.DirFS(h.disks[0].data(raftDir))))
	}
	if err != nil {
		return nil, err
	}
	offer, view, err := readMetadata(scratch)
	if err != nil {
		return nil, err
	}
	h.rollbackPeers(view, &report.Findings)
	return report, h.rehearse(ctx, offer.Snapshot, report)
}

// readMetadata reads a Raft log that no node is using.
func readMetadata(dir string) (*rollbackOffer, *state.View, error) {
	remains, err := raftmeta.OpenRemains(dir, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, nil, err
	}
	var snapshot bytes.Buffer
	_, err = remains.Snapshot().WriteTo(&snapshot)
	view := remains.View()
	offer := &rollbackOffer{Index: view.Index(), Term: view.Term(), Snapshot: snapshot.Bytes(), Logs: map[string]kafkalog.Position{}}
	return offer, view, errors.Join(err, remains.Close())
}

// rehearse fills a dry-run report from this node's metadata and the znodes that it adopted.
func (h *Host) rehearse(ctx context.Context, snapshot []byte, report *RollbackReport) error {
	var offer adoptionOffer
	if err := readPacked(h.file(offerFile), &offer); err != nil {
		return err
	}
	return h.export(ctx, h.newRollbackDecision(snapshot, offer.Cluster), report)
}

// localReplicas returns, for each disk, the logs that view assigns to this broker.
func (h *Host) localReplicas(view *state.View) ([][]kafkalog.ExportReplica, error) {
	replicas, seen := make([][]kafkalog.ExportReplica, len(h.disks)), map[string]string{}
	for i, d := range h.disks {
		paths, err := kafkalog.ListReplicas(d.data(partitionsDir))
		if err != nil {
			return nil, err
		}
		for tp, path := range paths {
			p, ok := view.Partition(tp.Topic, tp.Partition)
			if !ok || kafkameta.Internal(tp.Topic) || !slices.Contains(p.Replicas, h.record.Node) {
				continue
			}
			topic, _ := view.Topic(tp.Topic)
			if stored, err := log.ReadMetadata(vfs.OS(), path); err == nil && stored != topic.ID {
				continue // of a deleted topic with the same name
			}
			if other := seen[partitionName(tp)]; other != "" {
				return nil, fmt.Errorf("both %s and %s exist: start barnabas and let the move between disks complete", other, path)
			}
			seen[partitionName(tp)] = path
			replicas[i] = append(replicas[i], kafkalog.ExportReplica{Topic: tp.Topic, Partition: tp.Partition, TopicID: topic.ID, Path: path})
		}
	}
	return replicas, nil
}

// export writes Kafka's logs to the export directories, unless the report is a dry run.
func (h *Host) export(ctx context.Context, d *rollbackDecision, report *RollbackReport) error {
	view, plan, err := d.plan()
	if err != nil {
		return err
	}
	report.Findings, report.Restart = append(report.Findings, plan.Findings...), append(report.Restart, plan.Restart...)
	replicas, err := h.localReplicas(view)
	if err != nil {
		return err
	}
	step := "exporting logs"
	if report.DryRun {
		step = "checking logs"
	}
	options := kafkalog.ExportOptions{DryRun: report.DryRun, Progress: func(done, total int64) { h.Progress(step, done, total) }}
	generated, needed, losses := plan.Logs(h.record.Node), map[string]int64{}, map[string]kafkalog.Losses{}
	for i, disk := range h.disks {
		for j := range replicas[i] {
			r := &replicas[i][j]
			if r.Format, err = plan.Format(r.Topic); err != nil {
				return err
			}
			if leader, ok := d.Leaders[filepath.Base(r.Path)]; ok && plan.Leader(r.Topic, r.Partition) != h.record.Node {
				r.Leader = &leader
			}
		}
		results, err := kafkalog.Export(ctx, disk.work(exportDir), replicas[i], generated, options)
		if err != nil {
			return err
		}
		generated = nil
		mount := platform.MountPoint(disk.source)
		for _, r := range results {
			report.Replicas++
			report.WrittenBytes += r.WrittenBytes
			needed[mount] += r.WrittenBytes
			sum := losses[r.Topic]
			sum.Add(r.Losses)
			losses[r.Topic] = sum
		}
		if _, free := platform.DiskUsage(disk.source); report.DryRun && free >= 0 && needed[mount] > free {
			report.Findings.block("", "%v", spaceError(disk.source, needed[mount], free))
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(losses)) {
		sum := losses[topic]
		for _, loss := range sum.Describe() {
			report.Findings.warn("", "topic %s: %s", topic, loss)
		}
	}
	return nil
}
