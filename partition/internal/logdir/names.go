package logdir

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Name is the name of a replica's directory.
func Name(tp id.TopicPartition) string { return fmt.Sprintf("%s-%d", tp.Topic, tp.Partition) }

// ParseName takes a replica's directory name apart.
func ParseName(name string) (topic string, partition int32, ok bool) {
	i := strings.LastIndexByte(name, '-')
	if i < 1 {
		return "", 0, false
	}
	n, err := strconv.ParseInt(name[i+1:], 10, 32)
	if err != nil || n < 0 || state.ValidTopicName(name[:i]) != "" {
		return "", 0, false
	}
	return name[:i], int32(n), true
}

// EncodeID formats a topic ID for file names.
func EncodeID(t id.TopicID) string { return base64.RawURLEncoding.EncodeToString(t[:]) }

// DecodeID is the inverse of EncodeID.
func DecodeID(text string) (t id.TopicID) {
	_, _ = base64.RawURLEncoding.Decode(t[:], []byte(text)[:min(len(text), 22)])
	return t
}

// DeleteTopics takes the directories of deleted topics away. keep has an entry for each topic:
// true renames its logs for the delete delay, and false discards everything that is left of it.
func (d *Dir) DeleteTopics(keep map[id.TopicID]bool, names map[string]bool) error {
	dirs, err := d.env.FS.ReadDir(d.Path)
	if err != nil {
		return err
	}
	var errs []error
	for _, name := range dirs {
		dir := filepath.Join(d.Path, name)
		if k, ok := ParseKept(name); ok {
			if kept, deleted := keep[k.Topic]; deleted && !kept {
				errs = append(errs, d.discardKept(dir))
			}
			continue
		}
		topic, _, ok := ParseName(name)
		if !(ok && names[topic]) && !log.IsSetAside(name) {
			continue
		}
		got, err := log.ReadMetadata(d.env.FS, dir)
		switch kept, deleted := keep[got]; {
		case err != nil || !deleted || kept && !ok:
			continue
		case kept:
			err = d.env.FS.Rename(dir, log.KeptPath(dir, EncodeID(got))) // repeated after a crash
		default:
			err = log.Discard(d.env.FS, dir, EncodeID(got))
		}
		if err != nil {
			errs = append(errs, err)
		} else if ok {
			d.replicas.Add(-1)
		}
	}
	d.env.Go(func(context.Context) { d.FinishDeletes("topic was deleted") })
	return errors.Join(errs...)
}

// FinishDeletes removes discarded directories; failures are retried later. The reconciler runs it
// in the background, because slow removals would delay leader changes.
func (d *Dir) FinishDeletes(why string) {
	d.deleting.Lock()
	defer d.deleting.Unlock()
	removed, err := log.FinishDeletes(d.env.FS, d.Path)
	for _, r := range removed {
		d.env.Log.Info("partition deleted", slog.String("directory", r.Name), slog.Int64("bytes", r.Bytes), slog.String("reason", why))
	}
	if err != nil {
		d.env.Log.Error("failed to remove deleted partition directories; will retry", slog.String("directory", d.Path), slog.Any("error", err))
		d.deleteFailed.Store(true)
	}
}

// TakeDeleteFailure reports whether FinishDeletes has failed since the last call.
func (d *Dir) TakeDeleteFailure() bool { return d.deleteFailed.Swap(false) }
