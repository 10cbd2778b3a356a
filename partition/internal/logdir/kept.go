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
