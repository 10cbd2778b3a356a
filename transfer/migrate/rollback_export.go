package migrate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"syscall"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// This file exports the node's logs in Kafka's format to each disk's exportDir. An export is staged once it is
// complete: stagedFile then names the decision that it was made for. That file is written last and removed first.
//
// The decision is what the brokers have agreed on (rollback_agree.go): the metadata, from which plan derives Kafka's
// topics, and each partition's authoritative log. r.following is set in a managed rollback, whose export begins while
// the node serves. The swap later moves the export into Kafka's log directories (rollback_swap.go).

// readMetadata reads a Raft log that no node is using.
func readMetadata(dir string) (*rollbackOffer, *state.View, error) {
	remains, err := raftmeta.OpenRemains(dir, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, nil, err
	}
	view := remains.View()
	if view.ClusterID() == "" { // opening a log discards what is corrupt
		return nil, nil, errors.Join(errors.New("it is empty or corrupt"), remains.Close())
	}
	var snapshot bytes.Buffer
	_, err = remains.Snapshot().WriteTo(&snapshot)
	offer := &rollbackOffer{
		Index:    view.Index(),
		Term:     view.Term(),
		Snapshot: snapshot.Bytes(),
		Logs:     map[string]kafkalog.Position{},
		Voters:   remains.Voters(),
	}
	return offer, view, errors.Join(err, remains.Close())
}

// unreadableMetadata adds the remedy to an error of readMetadata.
func (rb *rollback) unreadableMetadata(err error) error {
	if rb.ZooKeeperOnly { // a manual rollback does not read it
		return fmt.Errorf("cannot read this node's metadata (%w): start it and let it join, or roll back manually", err)
	}
	return fmt.Errorf("cannot read this node's metadata (%w): unless you can remove the cause, %s",
		err, leaveOutRemedy(fmt.Sprint(rb.record.Node)))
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

// stage exports the logs for a decision, unless an earlier run has. If it fails, it leaves no export that it has begun.
func (r *rollbackRun) stage(ctx context.Context, d *rollbackDecision) (*RollbackReport, error) {
	var done stagedExport
	err := readJSON(r.file(stagedFile), &done)
	if err == nil && done.Decision == d.ID {
		return &done.Report, nil
	}
	// There is no export for this decision, or a crash has interrupted it.
	staged := stagedExport{Decision: d.ID}
	err = nil
	if r.following == nil { // a managed rollback continues the export that has followed the node
		err = r.removeExport()
	}
	if err == nil {
		err = r.export(ctx, d, &staged.Report)
	}
	if err == nil {
		err = writeJSON(r.file(stagedFile), staged)
	}
	if err != nil && r.following != nil { // clients would wait for the deletion, so the abort does that later
		return nil, err
	}
	if err != nil {
		return nil, errors.Join(err, r.removeExport())
	}
	return &staged.Report, nil
}

// planExport returns, for each disk, the replicas to export. A follower gets exactly its leader's
// records, so that Kafka loses none whichever broker starts first.
func (r *rollbackRun) planExport(
	d *rollbackDecision, view *state.View, plan *kafkameta.Rollback,
) ([][]kafkalog.ExportReplica, error) {
	replicas, err := r.localReplicas(view)
	if err != nil {
		return nil, err
	}
	// A follower cannot fetch from its leader in a dry run, or in a rollback that release 0.2.0 began.
	// r.commit, the exchange whose port serves the fetches, is nil in a dry run.
	catchUp := r.commit != nil && d.Input.Present != nil
	found := map[string]bool{}
	for i := range replicas {
		replicas[i] = slices.DeleteFunc(replicas[i], func(e kafkalog.ExportReplica) bool {
			return !slices.Contains(plan.Partition(e.Topic, e.Partition).Replicas, r.record.Node)
		})
		for _, e := range replicas[i] {
			found[replicaName(e.Topic, e.Partition)] = true
		}
	}
	for _, t := range plan.Topics {
		for n, p := range t.Partitions {
			needsLog := !kafkameta.Internal(t.Name) && slices.Contains(p.Replicas, r.record.Node)
			lacksLog := needsLog && !found[replicaName(t.Name, int32(n))]
			if catchUp && lacksLog {
				i := n % len(replicas) // it was assigned after this broker had stopped, or its log is lost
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
			leader := d.source(plan, e.Topic, e.Partition)
			position, isKnown := d.Leaders[name]
			if isKnown && leader != r.record.Node {
				e.Leader = &position
			}
			// Other replicas would not have the same gap.
			isOnlyCopy := e.Leader == nil && len(plan.Partition(e.Topic, e.Partition).ISR) == 1
			e.SkipsCorruption = isOnlyCopy && d.Input.AcceptsLoss(e.Topic)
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

// exportLayout is what an export writes to each disk.
type exportLayout struct {
	replicas  [][]kafkalog.ExportReplica // by disk
	generated []kafkalog.GeneratedLog    // Kafka's internal topics, for the first disk
	staying   [][]string                 // Kafka's replicas that the swap leaves in place, by disk
	shrunk    []kafkameta.Assignment     // see reassignmentFile
}

// layOut decides what the export writes to each disk, and fails if the swap could not put that in place. It also
// adds the plan's findings to the report.
func (r *rollbackRun) layOut(d *rollbackDecision, report *RollbackReport) (*exportLayout, error) {
	view, plan, err := d.plan()
	if err != nil {
		return nil, err
	}
	report.Findings = append(report.Findings, plan.Findings...)
	report.Placements = plan.Placements
	d.warnOfUnverifiedLogs(&report.Findings)
	r.warnOfShrunkTopics(plan, d.Input.Release, &report.Findings)
	report.Restart = append(report.Restart, plan.Restart...)
	report.ExpiringSessions = plan.Expiring
	replicas, planErr := r.planExport(d, view, plan)
	st, err := r.rollbackStamp(d.Input.Source)
	err = errors.Join(planErr, err)
	if err != nil {
		return nil, err
	}
	generated := plan.Logs(r.record.Node)
	incoming := map[string]disk{} // by the name of each exported replica
	for _, g := range generated {
		incoming[replicaName(g.Topic, g.Partition)] = r.disks[0]
	}
	for i, disk := range r.disks {
		for _, e := range replicas[i] {
			incoming[replicaName(e.Topic, e.Partition)] = disk
		}
	}
	staying, err := r.files.staying(st, incoming)
	return &exportLayout{replicas: replicas, generated: generated, staying: staying, shrunk: plan.Shrunk}, err
}

func (r *rollbackRun) exportDisk(ctx context.Context, i int, layout *exportLayout, dryRun bool) ([]kafkalog.Exported, error) {
	generated := layout.generated
	if i > 0 {
		generated = nil
	}
	if r.following != nil {
		restarted := func(why error) { fmt.Fprintln(os.Stderr, "exporting a replica again:", why) }
		return r.following[i].Finish(ctx, layout.replicas[i], generated, layout.staying[i], restarted)
	}
	step := "exporting logs"
	if dryRun {
		step = "checking logs"
	}
	options := kafkalog.ExportOptions{
		DryRun:         dryRun,
		Staying:        layout.staying[i],
		BytesPerSecond: r.readRate(),
		Progress:       func(done, total int64) { r.Progress(step, done, total) },
	}
	return kafkalog.Export(ctx, r.disks[i].work(exportDir), layout.replicas[i], generated, options)
}

// export writes Kafka's logs to the export directories, unless the report is a dry run.
func (r *rollbackRun) export(ctx context.Context, d *rollbackDecision, report *RollbackReport) error {
	layout, err := r.layOut(d, report)
	if err != nil {
		return err
	}
	needed := make([]int64, len(r.disks))
	losses := map[string]kafkalog.Losses{} // by topic
	for i := range r.disks {
		results, err := r.exportDisk(ctx, i, layout, report.DryRun)
		if errors.Is(err, syscall.ENOSPC) {
			return fmt.Errorf("%w (free some space; --dry-run reports how much is needed)", err)
		} else if err != nil {
			return err
		}
		for _, result := range results {
			report.Replicas++
			report.WrittenBytes += result.WrittenBytes
			needed[i] += result.NeededBytes
			sum := losses[result.Topic]
			sum.Add(result.Losses)
			losses[result.Topic] = sum
		}
	}
	if report.DryRun { // a real export has already found its space
		r.checkSpace(needed, d.Input.ReplacesFiles, report)
	} else {
		err = r.exportReassignment(layout.shrunk)
	}
	if err != nil {
		return err
	}
	for _, topic := range slices.Sorted(maps.Keys(losses)) {
		sum := losses[topic]
		for _, loss := range sum.Describe() {
			report.Findings.warn("", "topic %s: %s", topic, loss)
		}
	}
	return nil
}
