package migrate

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// The swap replaces Kafka's old logs with the exported ones, by renames within each disk. It first
// vacates the log directories: the files that barnabas has superseded move to the retired directory.
// It then merges the export into them. Kept files, whose content barnabas lacks, are never moved or
// overwritten, and the swap guard keeps Kafka from starting on a mixture of both sets of logs.

// swapper moves files once a rollback is decided. It sees no option and no setting, so a run that continues after
// a crash depends only on what the Site has stored.
type swapper struct{ *Site }

// rollbackStamp identifies the logs that a rollback replaces: the adopted ones, or with
// --overwrite-kafka the present ones.
func (rb *rollback) rollbackStamp(source *kafkameta.Cluster) (stamp, error) {
	if rb.overwriteKafka {
		return rb.stampOf(source)
	}
	return rb.storedStamp()
}

// staying returns, for each disk, the replicas that the swap leaves in place. It fails if the swap
// could not put the incoming replicas, by name, on their disks.
func (sw swapper) staying(st stamp, incoming map[string]disk) ([][]string, error) {
	replicas := make([][]string, len(sw.disks))
	var obstacles []string
	for i, d := range sw.disks {
		var v inventory
		if err := v.addLogDir(d.source, st); err != nil {
			return nil, err
		}
		// addLogDir has sorted the directory's paths into superseded and kept ones. v.unread has the errors of the
		// kept replicas that it could not read.
		for _, path := range v.superseded {
			if dir := filepath.Dir(path); dir != d.source && kafkalog.Device(dir) != kafkalog.Device(d.source) {
				return nil, fmt.Errorf("%s is a mount point, so the rollback cannot replace it: "+
					"unmount it and remove the empty directory",
					dir)
			}
		}
		for _, path := range v.kept {
			dir := filepath.Dir(path)
			name := filepath.Base(path)
			_, replaced := incoming[name]
			to, parentReplaced := incoming[filepath.Base(dir)]
			isReplica := dir == d.source
			insideReplacedReplica := parentReplaced && filepath.Dir(dir) == d.source
			switch {
			case isReplica && !replaced:
				replicas[i] = append(replicas[i], path)
			case v.unread[path] != nil:
				return nil, fmt.Errorf("an exported log needs the place of %s, which cannot be verified (%w): "+
					"repair the disk and repeat the command, or move that directory out of log.dirs",
					path, v.unread[path])
			case isReplica: // an exported log has its name
				obstacles = append(obstacles, path)
			case !insideReplacedReplica: // no exported log touches it
			case isSegment(name): // Kafka would load it as part of the exported log
				obstacles = append(obstacles, path)
			case to != d: // its directory would remain, and Kafka rejects a name on two disks
				obstacles = append(obstacles, path)
			}
		}
	}
	if len(obstacles) > 0 {
		return nil, fmt.Errorf("the exported logs need the place of files that were not adopted: move %s out of log.dirs",
			display.Abbreviate(obstacles))
	}
	return replicas, nil
}

// beginSwap follows the commit. It sets the swap guard and enters the phase exported, but moves no log yet.
func (r *rollbackRun) beginSwap(ctx context.Context, d *rollbackDecision) error {
	if err := vfs.EnsureDir(vfs.OS(), filepath.Join(r.disks[0].source, swapGuard)); err != nil {
		return err
	}
	staged, err := r.stage(ctx, d) // already done, unless version 0.2.0 began this rollback
	if err != nil {
		return err
	}
	r.report.add(staged)
	// vacate reads the stored stamp, so a repeated run moves the same files even without --overwrite-kafka.
	st, err := r.rollbackStamp(d.Input.Source)
	if err == nil {
		err = writeJSON(r.file(stampFile), st)
	}
	if err != nil {
		return err
	}
	return r.enter(exported)
}

// swap replaces Kafka's old logs with the exported ones. A crash can leave either half partly done, and each
// half then moves what is left. The phase keeps a repeated vacate from moving exported logs out again.
func (sw swapper) swap() error {
	if sw.record.Phase == exported {
		if err := sw.vacate(); err != nil {
			return err
		}
	}
	if sw.record.Phase == vacated {
		for _, d := range sw.disks {
			if err := mergeInto(d.work(exportDir), d.source); err != nil {
				return err
			}
		}
	}
	return nil
}

// vacate moves Kafka's superseded files to the retired directory, and enters the phase vacated.
func (sw swapper) vacate() error {
	st, err := sw.storedStamp()
	if err != nil {
		return err
	}
	for _, d := range sw.disks {
		var v inventory
		if err := v.addLogDir(d.source, st); err != nil {
			return err
		}
		if err := moveBelow(v.superseded, d.source, filepath.Join(sw.retired(d), "kafka")); err != nil {
			return err
		}
		for _, path := range v.kept {
			receivesExport := filepath.Dir(path) == d.source && exists(d.work(exportDir, filepath.Base(path)))
			if !receivesExport {
				continue
			}
			files, err := os.ReadDir(path)
			if err != nil {
				return err
			}
			if hasReplicaFiles(files) { // the merge would overwrite its segments
				return fmt.Errorf("%s is not the log that was adopted: move it out of log.dirs and repeat the rollback",
					path)
			}
		}
	}
	return sw.enter(vacated)
}
