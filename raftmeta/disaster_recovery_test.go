package raftmeta

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
)

// A node is recovered as sole voter from the readable part of its log. The former majority follows
// it on returning, and its extra entries do not reappear.
func TestRecoverFromCorruptLog(t *testing.T) {
	t.Parallel()
	c := smallDamagedCluster(t, 3)
	c.write(3)
	c.converge()
	survivor := c.ids[0]
	c.stop(survivor)
	c.write(6)
	lost := c.acked[2:]
	c.stopAll()
	c.corruptEntry(survivor, lost[0])

	r, err := OpenRemains(c.dirs[survivor], rafttest.DiscardLogger())
	rafttest.Must(t, err)
	if got := r.Voters(); len(got) != 3 {
		t.Errorf("voters %v", got)
	}
	rafttest.Must(t, r.Recover(Server{ID: id.DirectoryID(survivor), Addr: c.addr[survivor]}))
	rafttest.Must(t, r.Close())
	c.acked = c.acked[:2]
	c.start(survivor, nil)
	c.write(1)
	for _, x := range c.ids[1:] {
		c.start(x, nil)
	}
	c.until("the other nodes follow the recovered one", func() bool {
		return c.node(c.ids[1]).Leader().ID == id.DirectoryID(survivor) && c.node(c.ids[2]).Leader().ID == id.DirectoryID(survivor)
	})
	c.check()
	for _, path := range lost[4:] { // the earlier names were reused
		if _, ok := c.leader().View().Znode(path); ok {
			t.Errorf("the discarded write %s reappeared", path)
		}
	}
}

// A node without a leader cannot know what it lacks, so its backup fails.
func TestBackupIncludesAllAcknowledgedWrites(t *testing.T) {
	t.Parallel()
	c := smallDamagedCluster(t, 3)
	c.write(3)
	c.converge()
	x := c.ids[0]
	var early bytes.Buffer
	rafttest.Must(t, c.node(x).Backup(c.ctx(), &early))
	c.write(3)
	for _, n := range c.up() { // immediately, while followers may still lag
		var file bytes.Buffer
		rafttest.Must(t, n.Backup(c.ctx(), &file))
		name := filepath.Join(t.TempDir(), "backup")
		rafttest.Must(t, os.WriteFile(name, file.Bytes(), 0o600))
		r, err := OpenRemains(t.TempDir(), rafttest.DiscardLogger())
		rafttest.Must(t, err)
		rafttest.Must(t, r.TakeBackup(name))
		_, ok := r.View().Znode(c.acked[len(c.acked)-1])
		rafttest.Must(t, r.Close())
		if !ok {
			t.Error("the last change is not in the backup")
		}
	}
	c.write(3)
	c.stopAll()
	c.start(x, nil)
	alone, cancel := context.WithTimeout(c.ctx(), time.Second)
	defer cancel()
	var old bytes.Buffer
	if err := c.node(x).Backup(alone, &old); err == nil || old.Len() > 0 {
		t.Errorf("a node without a leader wrote a backup of %d bytes: %v", old.Len(), err)
	}
}
