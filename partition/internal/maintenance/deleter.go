package maintenance

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/parallel"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/internal/task"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Deleter removes the logs of deleted topics and reassigned replicas, and tracks directories that the metadata
// does not know. task.Schedule keeps its deletions apart from the opening of the same replicas.
//
// A deletion first discards a directory, which is a rename, and removes its files in the background. The log of
// a deleted topic is identified by its topic ID. That of an unassigned replica is deleted only if the metadata
// shows that other brokers have its committed records.
//
// During a deleted topic's delete delay its logs are kept under another name, so that it can be undeleted
// (delay.go). A directory that may have the only copy of records is only reported. formerLogs asks the leader about
// such a log, and leaves it out of the reports if the leader has its records.
type Deleter struct {
	env          *env.Env
	replicas     *replica.Set
	dirs         *logdir.Set
	failedTopics task.Pending[DeletedTopic]
	former       *formerLogs

	mu      sync.Mutex // guards the fields below
	unknown []UnknownDirectory
	delayed map[id.TopicID]DeletedTopic // the deleted topics whose logs are kept (delay.go)
	// failedReassigned has the logs of reassigned replicas whose deletion has failed.
	failedReassigned map[id.TopicPartition]reassignedLog
}

// UnknownDirectory is never deleted.
type UnknownDirectory struct{ Path, Why string }

// DeletedTopic is a topic whose deletion is committed.
type DeletedTopic struct {
	Name string
	ID   id.TopicID
}

// NewDeleter returns a Deleter with nothing to do.
func NewDeleter(e *env.Env, replicas *replica.Set, dirs *logdir.Set) *Deleter {
	return &Deleter{
		env:              e,
		replicas:         replicas,
		dirs:             dirs,
		former:           newFormerLogs(e),
		delayed:          map[id.TopicID]DeletedTopic{},
		failedReassigned: map[id.TopicPartition]reassignedLog{},
	}
}

// SetAside records a directory that was renamed.
func (x *Deleter) SetAside(path string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if u := (UnknownDirectory{path, whyAside}); !slices.Contains(x.unknown, u) {
		x.unknown = append(x.unknown, u)
	}
}

// DeleteReassigned deletes the log of a closed replica.
func (x *Deleter) DeleteReassigned(r *replica.Replica) {
	x.deleteReassigned(reassignedLog{r.ID, r.TopicID, r.Dir})
}

// FailedReassigned lists the reassigned replicas whose deletion has failed.
func (x *Deleter) FailedReassigned() []id.TopicPartition {
	x.mu.Lock()
	defer x.mu.Unlock()
	return slices.Collect(maps.Keys(x.failedReassigned))
}

// TakeRetry removes a partition from FailedReassigned, and returns the function that repeats its deletion, or nil.
// The caller drops that function if the partition has been assigned back.
func (x *Deleter) TakeRetry(tp id.TopicPartition) func() {
	x.mu.Lock()
	defer x.mu.Unlock()
	r, found := x.failedReassigned[tp]
	if !found {
		return nil
	}
	delete(x.failedReassigned, tp)
	return func() {
		if x.mayDeleteUnassigned(x.env.View(), r) {
			x.deleteReassigned(r)
		}
	}
}

// TakeFailed returns the deletions to retry.
func (x *Deleter) TakeFailed() []DeletedTopic {
	for _, d := range x.dirs.All {
		if d.TakeDeleteFailure() {
			x.failedTopics.Add(DeletedTopic{}) // any deletion also removes what was discarded earlier
		}
	}
	return x.failedTopics.Take()
}

// Unknown lists the directories that the metadata does not know, except the logs of former replicas whose
// records the leader has.
func (x *Deleter) Unknown() []UnknownDirectory {
	x.mu.Lock()
	found := slices.Clone(x.unknown)
	x.mu.Unlock()
	return slices.DeleteFunc(found, func(u UnknownDirectory) bool { return x.isResolved(u.Path) || x.former.isSilent(u.Path) })
}

// isResolved reports whether an operator has removed an unknown directory, or its partition has come back.
func (x *Deleter) isResolved(path string) bool {
	_, err := x.env.FS.Stat(path)
	return errors.Is(err, vfs.ErrNotExist) || x.whyUnknown(x.env.View(), filepath.Base(path)) == ""
}

// CompareFormerLogs runs the comparisons of formerLogs until ctx ends.
func (x *Deleter) CompareFormerLogs(ctx context.Context) { x.former.run(ctx, x.isResolved) }

// reassignedLog is the closed log of a replica that was reassigned to other brokers.
type reassignedLog struct {
	ID      id.TopicPartition
	TopicID id.TopicID
	Dir     *logdir.Dir
}

func (r reassignedLog) path() string { return filepath.Join(r.Dir.Path, logdir.Name(r.ID)) }

// mayDeleteUnassigned reports whether the metadata shows that other brokers have all committed records of a log.
func (x *Deleter) mayDeleteUnassigned(v *state.View, r reassignedLog) bool {
	if !hasFullHistory(v, r.ID, r.TopicID) {
		return false
	}
	_, needed := x.mayBeOnlyCopy(v, r)
	return !needed
}

// deleteReassigned deletes the logs of reassigned replicas. It skips them if the view predates this
// broker's registration, since the partition may have been assigned back.
func (x *Deleter) deleteReassigned(left ...reassignedLog) {
	self, _ := x.env.Self()
	v := x.env.View()
	if !x.isCurrent(v) {
		return
	}
	used := map[*logdir.Dir]bool{}
	for _, r := range left {
		row, ok := v.Partition(r.ID.Topic, r.ID.Partition)
		// The log stays if the partition is gone or has been assigned back, or if its disk is offline.
		if !ok || slices.Contains(row.Replicas, self) || r.Dir.Offline() != nil {
			continue
		}
		dir := r.path()
		err := x.dirs.Ends.Remove(func(k state.TopicIDPartition) bool {
			return k == state.TopicIDPartition{Topic: r.TopicID, Partition: r.ID.Partition}
		})
		if err == nil {
			err = log.Discard(x.env.FS, dir, logdir.EncodeID(r.TopicID))
		}
		if errors.Is(err, vfs.ErrNotExist) { // a scan or an operator has removed it since an earlier attempt
			continue
		}
		if err != nil {
			x.env.Log.Error("failed to delete the log of a reassigned replica; will retry",
				slog.String("directory", dir), slog.Any("error", err))
			x.mu.Lock()
			x.failedReassigned[r.ID] = r
			x.mu.Unlock()
			continue
		}
		r.Dir.AddReplicas(-1)
		used[r.Dir] = true
	}
	for d := range used {
		x.env.Go(func(context.Context) { d.FinishDeletes("replica was reassigned to another broker") })
	}
}

// DeleteTopics removes the logs of deleted topics by topic ID. Failures are queued for TakeFailed.
func (x *Deleter) DeleteTopics(deleted []DeletedTopic) {
	keep, deleted := x.delay(deleted)
	if len(deleted) == 0 {
		return
	}
	names := make(map[string]bool, len(deleted))
	for _, d := range deleted {
		names[d.Name] = true
	}
	// keep has a key for each deleted topic, and the value says whether its logs are kept. A kept log may be
	// undeleted, so it is closed cleanly. The others are abandoned.
	var open []*replica.Replica
	for _, r := range x.replicas.All() {
		if kept, ok := keep[r.TopicID]; kept {
			open = append(open, r)
		} else if ok {
			x.replicas.Close(r, (*log.Log).Abandon)
		}
	}
	parallel.Each(open, x.env.Workers, func(r *replica.Replica) { x.replicas.Close(r, (*log.Log).Close) })
	if err := x.dirs.Ends.Remove(func(k state.TopicIDPartition) bool { kept, ok := keep[k.Topic]; return ok && !kept }); err != nil {
		x.env.Log.Warn("failed to remove deleted topics from the log end file", slog.Any("error", err))
	}
	parallel.Each(x.dirs.All, len(x.dirs.All), func(d *logdir.Dir) {
		if d.Offline() != nil {
			x.failedTopics.Add(deleted...)
		} else if err := d.DeleteTopics(keep, names); err != nil {
			x.env.Log.Error("failed to remove the logs of deleted topics; will retry",
				slog.String("directory", d.Path), slog.Any("error", err))
			x.failedTopics.Add(deleted...)
		}
	})
}

// ScanUnknown records the directories that the metadata does not know. It deletes empty ones, and
// those deleted or reassigned while this broker was down.
func (x *Deleter) ScanUnknown(v *state.View) {
	x.scan(v, x.dirs.All, deleteReassigned)
}

// ScanReturned is ScanUnknown for the log directories that have come back online. It neither deletes nor reports
// the logs of reassigned replicas that the next ScanUnknown will delete. Disks often fail together,
// and the metadata does not always show that the new replica has lost its records.
func (x *Deleter) ScanReturned(v *state.View, returned []*logdir.Dir) {
	x.scan(v, returned, leaveReassigned)
}

// reassignedPolicy says what a scan does with the logs whose committed records other brokers have.
type reassignedPolicy int

const (
	deleteReassigned reassignedPolicy = iota
	leaveReassigned
)

// scan replaces what is known of some log directories, and leaves the others alone.
func (x *Deleter) scan(v *state.View, dirs []*logdir.Dir, policy reassignedPolicy) {
	x.mu.Lock()
	known := slices.Clone(x.unknown)
	x.mu.Unlock()
	found := slices.DeleteFunc(slices.Clone(known), func(u UnknownDirectory) bool {
		return slices.ContainsFunc(dirs, func(d *logdir.Dir) bool { return u.Path == filepath.Join(d.Path, filepath.Base(u.Path)) })
	})
	var reassigned []reassignedLog
	var missed []DeletedTopic
	deleted := sync.OnceValue(v.Deleted)
	for _, d := range x.dirs.All {
		if !slices.Contains(dirs, d) || d.Offline() != nil {
			continue
		}
		names, err := x.env.FS.ReadDir(d.Path)
		if err != nil {
			x.env.Log.Error("failed to list log directory", slog.Any("error", err))
			continue
		}
		for _, name := range names {
			if k, ok := logdir.ParseKept(name); ok {
				name = x.foundKept(v, d, name, k)
			}
			u := UnknownDirectory{filepath.Join(d.Path, name), x.whyUnknown(v, name)}
			if u.Why == "" {
				continue
			}
			t, err := log.ReadMetadata(x.env.FS, u.Path)
			topic, partition, named := logdir.ParseName(name)
			// The metadata remembers the topic's deletion, which this broker has missed.
			if err == nil && deleted()[t] {
				missed = append(missed, DeletedTopic{topic, t})
				continue
			}
			// A directory that lacks even its topic ID was left by a crash during its creation.
			if named && log.IsBlank(x.env.FS, u.Path) && vfs.RemoveAll(x.env.FS, u.Path) == nil {
				d.AddReplicas(-1)
				continue
			}
			r := reassignedLog{id.TopicPartition{Topic: topic, Partition: partition}, t, d}
			wasReassigned := err == nil && name == logdir.Name(r.ID) && hasFullHistory(v, r.ID, r.TopicID)
			var end log.EpochEnd
			deletable := false
			if wasReassigned {
				var needed bool
				end, needed = x.mayBeOnlyCopy(v, r)
				deletable = !needed
			}
			x.former.found(r, u.Path, end)
			if deletable && policy == leaveReassigned {
				continue
			}
			found = append(found, u)
			if deletable {
				reassigned = append(reassigned, r)
			} else if !slices.Contains(known, u) {
				x.env.Log.Warn("ignoring unknown partition directory",
					slog.String("directory", u.Path), slog.String("reason", u.Why))
			}
		}
	}
	x.mu.Lock()
	for _, u := range x.unknown[len(known):] { // set aside during the scan
		if !slices.Contains(found, u) {
			found = append(found, u)
		}
	}
	x.unknown = found
	x.mu.Unlock()
	if len(missed) > 0 {
		x.DeleteTopics(missed)
	}
	x.deleteReassigned(reassigned...)
}

// hasFullHistory reports whether the metadata has the partition and all its reassignments. A
// metadata recovery may have lost an assignment to this broker.
func hasFullHistory(v *state.View, tp id.TopicPartition, topic id.TopicID) bool {
	t, ok := v.Topic(tp.Topic)
	row, ok2 := v.Partition(tp.Topic, tp.Partition)
	return ok && ok2 && t.ID == topic && !state.Leapt(0, row.LeaderEpoch)
}

// mayBeOnlyCopy reports whether the unassigned log of an existing partition may hold committed
// records that its leader lacks. It may open the log to find out, and returns true if that fails.
// end is zero unless the log was opened and may be the only copy.
func (x *Deleter) mayBeOnlyCopy(v *state.View, r reassignedLog) (end log.EpochEnd, may bool) {
	row, _ := v.Partition(r.ID.Topic, r.ID.Partition)
	if !replica.MayHaveLost(v, r.ID.Topic, row, 0) {
		return log.EpochEnd{}, false
	}
	l, _, err := log.Open(x.env.FS, r.path(), log.Config{}, x.env.LogNow())
	if err != nil {
		return log.EpochEnd{}, true
	}
	defer func() { _ = l.Close() }() // it was only read
	end = log.EpochEnd{Epoch: l.EpochAt(l.LogEnd() - 1), End: l.LogEnd()}
	if l.LogStart() == l.LogEnd() || !replica.MayHaveLost(v, r.ID.Topic, row, end.Epoch) {
		return log.EpochEnd{}, false
	}
	return end, true
}

const whyAside = "set aside from a divergent or duplicate replica, or an earlier topic of the same name; it may be the only copy of its records: " +
	"read it with `barnabas log dump`, then move it with `barnabas data set-aside`"

// whyUnknown returns why an entry of a log directory is reported to the operator, or "" if it is not.
func (x *Deleter) whyUnknown(v *state.View, name string) string {
	topic, partition, ok := logdir.ParseName(name)
	if !ok {
		if log.IsSetAside(name) && replica.NeedsAttention(name) {
			return whyAside
		}
		return "" // not a partition's: other components have files here
	}
	if x.replicas.Find(id.TopicPartition{Topic: topic, Partition: partition}) != nil {
		return ""
	}
	if _, ok := v.Topic(topic); !ok {
		return "no such topic"
	}
	return "the partition is not assigned to this broker"
}
