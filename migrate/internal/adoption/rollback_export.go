package adoption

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
	"syscall"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/migrate/internal/kafkalog"
	"github.com/barnabas-mq/barnabas/migrate/internal/kafkameta"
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
	report.Next = "stop and disable barnabas on all hosts, start ZooKeeper, and run " + h.command("migrate rollback") + " on all brokers at the same time"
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
	if err := h.requireKafkaIdle(); err != nil {
		report.Findings.block("", "%v", err)
		return report, nil
	}
	var adoptedFrom adoptionOffer // ZooKeeper is not running
	if err := readPacked(h.file(offerFile), &adoptedFrom); err != nil {
		return nil, err
	}
	d := h.newRollbackDecision(offer.Snapshot, adoptedFrom.Cluster, h.rollbackPeers(view, &report.Findings))
	return report, (&rollbackRun{Host: h}).export(ctx, d, report)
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

// stagedExport marks the export directories as complete.
type stagedExport struct {
	Decision uint64 `json:",string"`
	Report   RollbackReport
}

func (s *Site) removeExport() error {
	if err := removeAll([]string{s.file(stagedFile)}); err != nil {
		return err
	}
	return removeAll(s.onAllDisks(exportDir))
}

// stage exports the logs for a decision, unless an earlier run has. It leaves nothing behind if it fails.
func (r *rollbackRun) stage(ctx context.Context, d *rollbackDecision) (*RollbackReport, error) {
	var done stagedExport
	err := readJSON(r.file(stagedFile), &done)
	if err == nil && done.Decision == d.ID {
		return &done.Report, nil
	}
	staged := stagedExport{Decision: d.ID}
	err = r.removeExport()
	if err == nil {
		err = r.export(ctx, d, &staged.Report)
	}
	if err == nil {
		err = writeJSON(r.file(stagedFile), staged)
	}
	if err != nil {
		return nil, errors.Join(err, r.removeExport())
	}
	return &staged.Report, nil
}

// localReplicas returns, for each disk, the logs that view assigns to this broker.
func (h *Host) localReplicas(view *state.View) ([][]kafkalog.ExportReplica, error) {
	replicas := make([][]kafkalog.ExportReplica, len(h.disks))
	seen := map[string]string{} // paths, by partition name
	for i, d := range h.disks {
		paths, err := kafkalog.ListReplicas(d.data(partitionsDir))
		if err != nil {
			return nil, err
		}
		for tp, path := range paths {
			p, ok := view.Partition(tp.Topic, tp.Partition)
			assigned := ok && slices.Contains(p.Replicas, h.record.Node)
			if !assigned || kafkameta.Internal(tp.Topic) { // Kafka's internal topics are generated from the metadata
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
			replicas[i] = append(replicas[i], kafkalog.ExportReplica{Topic: tp.Topic, Partition: tp.Partition, TopicID: topic.ID, Path: path,
				Adopted: filepath.Join(d.source, filepath.Base(path))})
		}
	}
	return replicas, nil
}

// planExport returns, for each disk, the replicas to export. A follower gets exactly its leader's
// records, so that Kafka loses none whichever broker starts first.
func (r *rollbackRun) planExport(d *rollbackDecision, view *state.View, plan *kafkameta.Rollback) ([][]kafkalog.ExportReplica, error) {
	replicas, err := r.localReplicas(view)
	if err != nil {
		return nil, err
	}
	// A follower cannot fetch from its leader in a dry run, or in a rollback that release 0.2.0 began.
	catchUp := r.commit != nil && d.Input.Present != nil
	found := map[string]bool{}
	for _, replica := range slices.Concat(replicas...) {
		found[replicaName(replica.Topic, replica.Partition)] = true
	}
	for _, t := range plan.Topics {
		for n, p := range t.Partitions {
			needsLog := !kafkameta.Internal(t.Name) && slices.Contains(p.Replicas, r.record.Node)
			lacksLog := needsLog && !found[replicaName(t.Name, int32(n))]
			if catchUp && lacksLog {
				i := n % len(replicas) // it was assigned after this broker had stopped
				replicas[i] = append(replicas[i], kafkalog.ExportReplica{Topic: t.Name, Partition: int32(n), TopicID: t.ID})
			}
		}
	}
	for _, onDisk := range replicas {
		for i := range onDisk {
			e := &onDisk[i]
			e.Format, err = plan.Format(e.Topic)
			if err != nil {
				return nil, err
			}
			name := replicaName(e.Topic, e.Partition)
			leader := plan.Leader(e.Topic, e.Partition)
			if position, ok := d.Leaders[name]; ok && leader != r.record.Node {
				e.Leader = &position
			}
			if e.Leader != nil && catchUp {
				e.Fetch = func(ctx context.Context, from kafkalog.Place) (kafkalog.Chunk, error) {
					return r.fetchChunk(ctx, leader, chunkRequest{name, from})
				}
			}
		}
	}
	return replicas, nil
}

func replicaName(topic string, partition int32) string {
	return partitionName(id.TopicPartition{Topic: topic, Partition: partition})
}

// export writes Kafka's logs to the export directories, unless the report is a dry run.
func (r *rollbackRun) export(ctx context.Context, d *rollbackDecision, report *RollbackReport) error {
	view, plan, err := d.plan()
	if err != nil {
		return err
	}
	report.Findings, report.Restart = append(report.Findings, plan.Findings...), append(report.Restart, plan.Restart...)
	replicas, planErr := r.planExport(d, view, plan)
	st, err := r.rollbackStamp(d.Input.Source)
	if err = errors.Join(planErr, err); err != nil {
		return err
	}
	generated, incoming := plan.Logs(r.record.Node), map[string]disk{}
	for _, g := range generated {
		incoming[replicaName(g.Topic, g.Partition)] = r.disks[0]
	}
	for i, disk := range r.disks {
		for _, e := range replicas[i] {
			incoming[replicaName(e.Topic, e.Partition)] = disk
		}
	}
	staying, err := r.staying(st, incoming)
	if err != nil {
		return err
	}
	step := "exporting logs"
	if report.DryRun {
		step = "checking logs"
	}
	budget, losses := newSpaceBudget(kafkalog.WhileStopped), map[string]kafkalog.Losses{}
	for i, disk := range r.disks {
		options := kafkalog.ExportOptions{DryRun: report.DryRun, Staying: staying[i], Progress: func(done, total int64) { r.Progress(step, done, total) }}
		results, err := kafkalog.Export(ctx, disk.work(exportDir), replicas[i], generated, options)
		if errors.Is(err, syscall.ENOSPC) {
			return fmt.Errorf("%w (free some space; --dry-run reports how much is needed)", err)
		} else if err != nil {
			return err
		}
		generated = nil
		var needed int64
		for _, result := range results {
			report.Replicas++
			report.WrittenBytes += result.WrittenBytes
			needed += result.NeededBytes
			sum := losses[result.Topic]
			sum.Add(result.Losses)
			losses[result.Topic] = sum
		}
		err = budget.take(disk.source, needed, 0)
		if err != nil && report.DryRun { // a real export has already found its space
			report.Findings.block("", "%v", err)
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
