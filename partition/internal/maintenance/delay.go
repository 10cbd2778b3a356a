package maintenance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/internal/task"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// The logs of a deleted topic are kept during its delete delay, in which the metadata can restore it. Its expiry there
// is final, so no broker removes what an undelete needs.
//
// View.RestorableUntil is above 0 while the metadata can restore a topic. Deleter.delayed lists the topics
// whose logs are kept: delay and foundKept add to it, and takeDue removes those that may go.

// isCurrent reports whether a view includes this run's registration. Earlier ones may be very old.
func (x *Deleter) isCurrent(v *state.View) bool {
	self, epoch := x.env.Self()
	b, ok := v.Broker(self)
	return ok && epoch != 0 && b.Epoch >= epoch
}

// delay decides whose logs to keep. It returns the topics that have not been undeleted.
func (x *Deleter) delay(topics []DeletedTopic) (keep map[id.TopicID]bool, deleted []DeletedTopic) {
	x.mu.Lock()
	defer x.mu.Unlock()
	v := x.env.View()
	keep = map[id.TopicID]bool{}
	for _, t := range topics {
		if _, exists := v.TopicByID(t.ID); exists {
			continue
		}
		_, kept := x.delayed[t.ID]
		if !kept && v.RestorableUntil(t.ID) > 0 {
			x.delayed[t.ID], kept = t, true
		}
		keep[t.ID] = kept
		deleted = append(deleted, t)
	}
	return keep, deleted
}

// foundKept handles a kept log that ScanUnknown found, and returns its name afterwards.
func (x *Deleter) foundKept(v *state.View, d *logdir.Dir, name string, k state.TopicIDPartition) string {
	t, exists := v.TopicByID(k.Topic)
	if !exists {
		x.mu.Lock()
		defer x.mu.Unlock()
		if _, ok := x.delayed[k.Topic]; !ok {
			x.delayed[k.Topic] = DeletedTopic{ID: k.Topic}
		}
		return name
	}
	tp := id.TopicPartition{Topic: t.Name, Partition: k.Partition}
	var err error
	renamed := name
	if r := x.replicas.Find(tp); r == nil { // an unassigned log like any other
		renamed, err = logdir.Name(tp), d.Undelete(tp, t.ID, x.SetAside)
	} else if r.Dir != d { // the replica was rebuilt while this disk was away
		renamed, err = log.SetAside(x.env.FS, filepath.Join(d.Path, name), fmt.Sprint(k.Partition))
	}
	if err != nil {
		x.env.Log.Error("failed to rename the log of an undeleted topic",
			slog.String("directory", filepath.Join(d.Path, name)), slog.Any("error", err))
		return name
	}
	return filepath.Base(renamed)
}

// Purge passes the topics whose delay has ended to remove, which must lead to DeleteTopics. It also
// frees kept logs early while d is short of space. It runs once for each directory.
func (x *Deleter) Purge(ctx context.Context, d *logdir.Dir, remove func(DeletedTopic)) {
	for range task.Ticks(ctx, x.env.Clock, x.env.CheckEvery()) {
		if v := x.env.View(); !x.isCurrent(v) || v.RetentionPaused() {
			continue
		}
		due, left := x.takeDue()
		for _, t := range due {
			remove(t)
		}
		// Kept logs are freed early only if no regular deletion is about to free space.
		if left > 0 && len(due) == 0 && d.Offline() == nil && d.Short() {
			if err := x.freeSpace(ctx, d); err != nil {
				x.env.Log.Warn("failed to free the logs of deleted topics; will retry",
					slog.String("directory", d.Path), slog.Any("error", err))
			}
		}
	}
}

// takeDue removes and returns the topics whose delay has ended, and counts those that are still kept.
func (x *Deleter) takeDue() (due []DeletedTopic, left int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	v := x.env.View()
	for _, t := range x.delayed {
		if v.RestorableUntil(t.ID) == 0 {
			delete(x.delayed, t.ID)
			due = append(due, t)
		}
	}
	return due, len(x.delayed)
}

// freeSpace removes kept logs in order of expiry until the disk has enough space.
func (x *Deleter) freeSpace(ctx context.Context, d *logdir.Dir) error {
	kept, err := d.Kept()
	if err != nil {
		return err
	}
	v := x.env.View()
	byExpiry := func(a, b id.TopicID) int { return cmp.Compare(v.RestorableUntil(a), v.RestorableUntil(b)) }
	for _, topic := range slices.SortedFunc(maps.Keys(kept), byExpiry) {
		if _, exists := v.TopicByID(topic); exists || !d.Short() {
			continue
		}
		if v.RestorableUntil(topic) > 0 {
			// The full disk may be why the metadata is unwritable. The checkpoint of log ends then
			// reveals the loss if the topic is undeleted.
			res, err := x.release(ctx, topic, slices.Sorted(maps.Keys(kept[topic])))
			if err != nil && (d.Full() == nil || ctx.Err() != nil) {
				return err
			} else if err == nil && res.Code == statepb.Code_UNKNOWN_TOPIC {
				continue // undeleted or expired meanwhile
			} else if err == nil && res.Code != statepb.Code_OK && d.Full() == nil {
				return errors.New(res.Text)
			}
		}
		if err := d.FreeKept(kept[topic]); err != nil {
			return err
		}
	}
	return nil
}

// release takes this broker out of the ISRs that an undelete would restore.
func (x *Deleter) release(ctx context.Context, topic id.TopicID, partitions []int32) (*statepb.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, env.ProposeTimeout)
	defer cancel()
	self, _ := x.env.Self()
	return x.env.Propose(ctx, &statepb.Command{
		Version: state.CommandVersion,
		Body: &statepb.Command_ReleaseDeletedReplicas{
			ReleaseDeletedReplicas: &statepb.ReleaseDeletedReplicas{
				TopicId:    topic[:],
				Broker:     int32(self),
				Partitions: partitions,
			},
		},
	})
}
