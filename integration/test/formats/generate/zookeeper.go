package main

import (
	"errors"
	"fmt"
	"path"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-mq/barnabas/integration/test/formats"
)

var openACL = zk.WorldACL(zk.PermAll)

// writeZnodes creates, changes and deletes persistent znodes.
func (w *writer) writeZnodes(sample string) error {
	parent := path.Join(formats.ZnodeRoot, sample)
	if err := w.createParents(parent); err != nil {
		return err
	}
	changed, deleted := parent+"/changed", parent+"/deleted"
	for _, znode := range []struct {
		path  string
		flags int32
	}{{parent, 0}, {changed, 0}, {changed + "/child", 0}, {deleted, 0}, {parent + "/sequential-", zk.FlagSequence}} {
		data := "data of " + znode.path
		created, err := w.zooKeeper.Create(znode.path, []byte(data), znode.flags, openACL)
		if err != nil {
			return fmt.Errorf("creating %s: %w", znode.path, err)
		}
		w.contents.Znodes[created] = formats.Znode{Data: data}
	}
	next := formats.Znode{Data: "new data", Version: 1}
	w.contents.Znodes[changed] = next
	delete(w.contents.Znodes, deleted)
	_, err := w.zooKeeper.Set(changed, []byte(next.Data), 0)
	if err = errors.Join(err, w.zooKeeper.Delete(deleted, 0)); err != nil {
		return fmt.Errorf("changing znodes: %w", err)
	}
	return nil
}

// writeOffsetZnodes commits offsets as a ZooKeeper-based consumer does.
func (w *writer) writeOffsetZnodes(topic string) error {
	for partition := range 2 {
		znode, offset := fmt.Sprintf("/consumers/%s-zookeeper/offsets/%[1]s/%d", topic, partition), fmt.Sprint(12+partition)
		if err := w.createParents(znode); err != nil {
			return err
		}
		if _, err := w.zooKeeper.Create(znode, []byte("6"), 0, openACL); err != nil {
			return fmt.Errorf("creating %s: %w", znode, err)
		}
		if _, err := w.zooKeeper.Set(znode, []byte(offset), -1); err != nil {
			return fmt.Errorf("setting %s: %w", znode, err)
		}
		w.contents.OffsetZnodes[znode] = offset
	}
	return nil
}

func (w *writer) createParents(znode string) error {
	parent := path.Dir(znode)
	if parent == "/" {
		return nil
	}
	if err := w.createParents(parent); err != nil {
		return err
	}
	if _, err := w.zooKeeper.Create(parent, nil, 0, openACL); err != nil && !errors.Is(err, zk.ErrNodeExists) {
		return fmt.Errorf("creating %s: %w", parent, err)
	}
	return nil
}

// forceSnapshot grows the Raft log until the node has a snapshot. It writes zeros, which take no space in the
// archive.
func (w *writer) forceSnapshot(hasSnapshot func() (bool, error)) error {
	const filler = formats.ZnodeRoot + "/filler"
	if _, err := w.zooKeeper.Create(filler, nil, 0, openACL); err != nil {
		return fmt.Errorf("creating %s: %w", filler, err)
	}
	zeros := make([]byte, 512<<10)
	for range 512 { // four times the largest threshold of any release
		if done, err := hasSnapshot(); done || err != nil {
			return errors.Join(err, w.zooKeeper.Delete(filler, -1))
		}
		if _, err := w.zooKeeper.Set(filler, zeros, -1); err != nil {
			return fmt.Errorf("setting %s: %w", filler, err)
		}
	}
	return errors.New("the node took no snapshot: check its threshold, and the names of its snapshot files")
}
