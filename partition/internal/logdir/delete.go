package logdir

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/journal"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// DeleteTopics takes the directories of deleted topics out of service. Their logs must be closed.
//
// inDelay has a key for each deleted topic. If the value is true, the topic's delete delay is running
// and its replicas are kept. Otherwise all its directories are discarded, including those that were
// kept or set aside.
//
// Only the topic ID selects a directory, because a new topic may have taken the name. topicNames has
// the names of the deleted topics, which saves reading the ID of every other replica.
func (d *Dir) DeleteTopics(inDelay map[id.TopicID]bool, topicNames map[string]bool) error {
	names, err := d.env.FS.ReadDir(d.Path)
	if err != nil {
		return err
	}
	var errs []error
	for _, name := range names {
		path := filepath.Join(d.Path, name)
		kept, isKept := ParseKept(name)
		topicName, _, isReplica := ParseName(name)
		topic := kept.Topic
		if !isKept {
			candidate := isReplica && topicNames[topicName] || log.IsSetAside(name)
			if !candidate {
				continue
			}
			if topic, err = log.ReadMetadata(d.env.FS, path); err != nil {
				continue // a directory whose owner is unknown is never deleted
			}
		}
		delayed, deleted := inDelay[topic]
		switch {
		case !deleted:
			continue
		case delayed && !isReplica: // already kept or set aside
			continue
		case delayed:
			err = d.keep(path, topic)
		case isKept:
			err = d.discardKept(path)
		default:
			err = log.Discard(d.env.FS, path, EncodeID(topic))
		}
		if err != nil {
			errs = append(errs, err)
		} else if isReplica {
			d.replicas.Add(-1)
		}
	}
	d.env.Go(func(context.Context) { d.FinishDeletes("topic was deleted") })
	return errors.Join(errs...)
}

// keep renames a replica's directory for the delete delay. The rename needs no sync, because the
// reconciler repeats it after a crash.
func (d *Dir) keep(path string, topic id.TopicID) error {
	kept := log.KeptPath(path, EncodeID(topic))
	err := d.env.FS.Rename(path, kept)
	if IsFull(err) && !d.env.View().RetentionPaused() {
		// The log's journal entries cannot be replayed for lack of space. A full disk ends the delay of
		// kept logs anyway, and waiting here would keep it from ever freeing this one.
		return journal.RenameDeleted(d.env.FS, path, kept)
	}
	return err
}

// FinishDeletes removes discarded directories; failures are retried later. The reconciler runs it
// in the background, because slow removals would delay leader changes.
func (d *Dir) FinishDeletes(why string) {
	d.deleting.Lock()
	defer d.deleting.Unlock()
	removed, err := log.FinishDeletes(d.env.FS, d.Path)
	for _, r := range removed {
		d.env.Log.Info("partition deleted",
			slog.String("directory", r.Name), slog.Int64("bytes", r.Bytes), slog.String("reason", why))
	}
	if err != nil {
		d.env.Log.Error("failed to remove deleted partition directories; will retry",
			slog.String("directory", d.Path), slog.Any("error", err))
		d.deleteFailed.Store(true)
	}
}

// TakeDeleteFailure reports whether FinishDeletes has failed since the last call.
func (d *Dir) TakeDeleteFailure() bool { return d.deleteFailed.Swap(false) }
