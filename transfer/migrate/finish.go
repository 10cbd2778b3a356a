package migrate

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// This file implements `migrate finish`. The record is the stored state of the host's migration (record.go). Each
// disk is one of Kafka's log directories, or ZooKeeper's dataDir, with a home inside for the node's data and the
// migration's files (site.go). The stamp describes Kafka's files as they were adopted. A start guard is a directory that
// keeps Kafka from starting.

// finisher ends a migration. After a switch it deletes the old system's files, and after a rollback barnabas's.
type finisher struct {
	invocation
	Properties      map[string]string
	zooKeeperListen string // the address of this host's ZooKeeper port
	Progress        func(step string, done, total int64)
}

func (h *Host) newFinisher() *finisher {
	return &finisher{
		invocation:      h.invocation(),
		Properties:      h.Properties,
		zooKeeperListen: h.Config.ZooKeeperListen,
		Progress:        h.Progress,
	}
}

// FinishReport describes the files that Finish deletes.
type FinishReport struct {
	What        string   `json:"what"`
	Directories []string `json:"directories"`
	Usage
	Deleted bool `json:"deleted"`
	// Kept has the paths that were not adopted, or not identified as the old system's.
	Kept []string `json:"kept,omitempty"`
	// WeakSettings has the settings that a migrated broker should tighten, without later dynamic changes.
	WeakSettings []kafkameta.Default `json:"weakSettings,omitempty"`
	// ScaledLimits and SeparateGroups cover the whole cluster.
	ScaledLimits   []ScaledLimit `json:"scaledLimits,omitempty"`
	SeparateGroups []string      `json:"separateGroups,omitempty"`
	Findings       Findings      `json:"findings,omitempty"`
}

func (r *FinishReport) String() string {
	verb := "to delete"
	if r.Deleted {
		verb = "deleted"
	}
	text := fmt.Sprintf("%s: %s in %s (%s, of which %s are not shared with logs in use)\n",
		verb, r.What, strings.Join(r.Directories, ", "), FormatBytes(r.Bytes), FormatBytes(r.ExclusiveBytes))
	if len(r.Kept) > 0 {
		text += "kept, because they are outside the log directories or barnabas has no copy: " + display.Abbreviate(r.Kept) + "\n"
	}
	if len(r.WeakSettings) > 0 {
		text += "These settings still follow Kafka, unless `barnabas config set` has overridden them:\n"
		for _, d := range r.WeakSettings {
			text += fmt.Sprintf("  %s=%s: %s\n", d.Key, d.Value, d.Reason)
		}
		text += "The guide \"Your cluster after the switch\" has the commands that tighten them.\n"
		text += "`barnabas topic clients --weak-acks` lists the producers that write with acks=0 or acks=1, and so can lose records.\n"
	}
	return text + describeScaledLimits(r.ScaledLimits) + describeSeparateGroups(r.SeparateGroups) + r.Findings.String()
}

// Finish deletes the files of whichever system is no longer in use, unless confirm returns an error.
func (h *Host) Finish(ctx context.Context, confirm func(question string) error) (*FinishReport, error) {
	return h.newFinisher().finish(ctx, confirm)
}

func (f *finisher) finish(ctx context.Context, confirm func(question string) error) (*FinishReport, error) {
	var held locks
	defer held.release()
	if err := f.lockBegun(&held); err != nil {
		return nil, err
	}
	afterRollback := f.record.Phase == rolledBack
	r := &FinishReport{}
	for _, d := range f.disks {
		if d.exists {
			r.Directories = append(r.Directories, d.source)
		}
	}
	var paths []string
	if afterRollback {
		r.What = "barnabas's files and the logs that the rollback replaced"
		paths = f.retiredDirs()
	} else {
		err := f.mayFinish(ctx, &held)
		if err != nil {
			return nil, err
		}
		r.What = f.oldSystem() + "'s files"
		paths, r.Kept, err = f.oldFiles()
		if err != nil {
			return nil, err
		}
	}
	r.Usage = measure(paths)
	if err := confirm(r.String() + "This cannot be undone, and no rollback is possible afterwards."); err != nil {
		return nil, err
	}
	if !afterRollback {
		// Kafka's limits are copied from files that are about to go. The record drops what no later step needs.
		f.rememberKafkaLimits(&r.Findings)
		f.record.Secret = ""
		f.record.Rollback = nil
		delete(f.record.Derived, secretKey)
		// The phase is stored first, so that no rollback can return to partly deleted files.
		err := f.enter(finished)
		if err != nil {
			return nil, err
		}
	}
	done := int64(0)
	err := changeAll(paths, func(path string) error {
		done += measure([]string{path}).Bytes
		f.Progress("deleting", done, r.Bytes)
		return errors.Join(removeInOrder(path), ctx.Err())
	})
	if err == nil && afterRollback {
		err = f.removeHomes(&held)
	} else if err == nil {
		err = f.setStartGuards() // a node of release 0.6.0 has not, and Kafka would serve empty logs
	}
	r.Deleted = true
	if !afterRollback && !f.ZooKeeperOnly {
		r.WeakSettings = kafkameta.WeakSettings(f.record.Release, f.Properties)
		f.listFollowUps(r)
	}
	return r, err
}

func (f *finisher) retiredDirs() (paths []string) {
	for _, d := range f.disks {
		if d.exists {
			paths = append(paths, d.work(retiredDir))
		}
	}
	return paths
}

// mayFinish verifies that the node has replaced the old system, and that the old system is not running.
func (f *finisher) mayFinish(ctx context.Context, held *locks) error {
	if f.rollingBack() {
		return f.mayStart() // whose error says how to complete the rollback
	}
	if !f.formed() || !f.registered() {
		return fmt.Errorf("barnabas has not served on this host yet, so the old files are still needed: "+
			"adopt it and run %s, or abandon the migration with %s",
			f.command("server"), f.command("migrate rollback"))
	}
	err := f.lockNode(held)
	if errors.Is(err, errNodeRunning) {
		return nil // it holds Kafka's lock, or ZooKeeper's port
	}
	if err != nil {
		return err
	}
	if f.ZooKeeperOnly && listening(ctx, f.zooKeeperListen) {
		return fmt.Errorf("ZooKeeper is running at %s: stop it first", f.zooKeeperListen)
	}
	return f.awaitKafkaLocks(ctx, held)
}

// removeHomes leaves the empty directories if Kafka is running, because it may have opened them as logs.
func (f *finisher) removeHomes(held *locks) error {
	stopped := f.lockKafka(held) == nil
	var paths []string
	for _, d := range slices.Backward(f.disks) { // the record goes last
		if stopped {
			paths = append(paths, d.home)
		} else {
			paths = append(paths, d.data(), d.work())
		}
	}
	return removeAll(paths)
}

func (s *Site) oldSystem() string {
	if s.ZooKeeperOnly {
		return "ZooKeeper"
	}
	return "Kafka"
}

// oldFiles lists what an adopted node keeps only for a rollback, in the order of deletion, and what
// must stay.
func (s *Site) oldFiles() (superseded, kept []string, err error) {
	st, err := s.storedStamp()
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // an earlier Finish has deleted it
		return nil, nil, err
	}
	v := inventory{superseded: s.onAllDisks(
		offerFile, znodesFile, finalCopyFile, adoptionFile, proposalFile, stagedFile,
		exportDir, coordinatorsDir, retiredDir, kafkalog.ProgressDir,
	)}
	for _, dir := range s.record.ZooKeeperDirs {
		entries, err := os.ReadDir(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, nil, err
		}
		v.addFiles(dir, entries, func(name string) bool {
			return !s.record.SharedEnsemble && zooKeeperFileName.MatchString(name)
		})
	}
	for _, d := range s.disks {
		if s.ZooKeeperOnly || !d.exists {
			continue
		}
		if err := v.addLogDir(d.source, st); err != nil {
			return nil, nil, err
		}
		v.superseded = append(v.superseded, filepath.Join(d.source, metaFile))
	}
	// The stamp goes last, because a Finish that is repeated after a crash needs it to recognize the rest.
	return append(v.superseded, s.file(stampFile)), v.kept, nil
}
