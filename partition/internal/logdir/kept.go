package logdir

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// ParseKept identifies the log of a deleted topic by its name, <topic>-<partition>.<ID>.kept-delete.
func ParseKept(name string) (k state.TopicIDPartition, ok bool) {
	if !log.IsKept(name) {
		return k, false
	}
	name = strings.TrimSuffix(name, filepath.Ext(name))
	unique := filepath.Ext(name)
	_, k.Partition, ok = ParseName(strings.TrimSuffix(name, unique))
	k.Topic = DecodeID(strings.TrimPrefix(unique, "."))
	return k, ok && unique == "."+EncodeID(k.Topic)
}

// Kept lists the paths of the logs that are within their delete delay, by topic and partition.
func (d *Dir) Kept() (map[id.TopicID]map[int32]string, error) {
	names, err := d.env.FS.ReadDir(d.Path)
	all := map[id.TopicID]map[int32]string{}
	for _, name := range names {
		if k, ok := ParseKept(name); ok {
			if all[k.Topic] == nil {
				all[k.Topic] = map[int32]string{}
			}
			all[k.Topic][k.Partition] = filepath.Join(d.Path, name)
		}
	}
	return all, err
}

// KeptBytes returns the size of the segments that the directory keeps of each of some deleted topics.
func (d *Dir) KeptBytes(topics []id.TopicID) ([]int64, error) {
	kept, err := d.Kept()
	if err != nil {
		return nil, err
	}
	sizes := make([]int64, len(topics))
	for i, topic := range topics {
		for _, path := range kept[topic] {
			bytes, err := segmentBytes(d.env.FS, path)
			if err != nil && !errors.Is(err, vfs.ErrNotExist) { // the log may have been undeleted or discarded meanwhile
				return nil, err
			}
			sizes[i] += bytes
		}
	}
	return sizes, nil
}

func segmentBytes(fsys vfs.FS, dir string) (bytes int64, err error) {
	names, err := fsys.ReadDir(dir)
	if err != nil {
		return 0, err
	}
	for _, name := range names {
		if filepath.Ext(name) != ".log" {
			continue
		}
		info, err := fsys.Stat(filepath.Join(dir, name))
		if err != nil {
			return 0, err
		}
		bytes += info.Size
	}
	return bytes, nil
}

// hasKept also returns true if that cannot be determined.
func (d *Dir) hasKept(tp id.TopicPartition, topic id.TopicID) bool {
	_, err := d.env.FS.Stat(log.KeptPath(filepath.Join(d.Path, Name(tp)), EncodeID(topic)))
	return !errors.Is(err, vfs.ErrNotExist)
}

// Undelete gives a kept log its name back, if there is one. A directory that has taken the name,
// which must not be open, is set aside and reported to setAside.
func (d *Dir) Undelete(tp id.TopicPartition, topic id.TopicID, setAside func(path string)) error {
	path := filepath.Join(d.Path, Name(tp))
	kept := log.KeptPath(path, EncodeID(topic))
	if _, err := d.env.FS.Stat(kept); errors.Is(err, vfs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	if log.IsBlank(d.env.FS, path) && vfs.RemoveAll(d.env.FS, path) == nil { // left by a crash during its creation
		d.replicas.Add(-1)
	}
	if _, err := d.env.FS.Stat(path); err == nil {
		to, err := log.SetAside(d.env.FS, path, fmt.Sprint("replaced-", d.env.LogNow()))
		if err != nil {
			return err
		}
		d.replicas.Add(-1)
		setAside(to)
	}
	if err := d.env.FS.Rename(kept, path); err != nil {
		return err
	}
	d.replicas.Add(1)
	return d.env.FS.SyncDir(d.Path)
}

// FreeKept removes kept logs before their delay has passed.
func (d *Dir) FreeKept(paths map[int32]string) (err error) {
	for _, path := range paths {
		err = errors.Join(err, d.discardKept(path))
	}
	d.FinishDeletes("topic was deleted, and the disk is short of space")
	return err
}

func (d *Dir) discardKept(path string) error {
	if err := log.Discard(d.env.FS, path, ""); !errors.Is(err, vfs.ErrNotExist) {
		return err
	}
	return nil // undeleted or discarded concurrently
}
