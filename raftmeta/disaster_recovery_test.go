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
	left := c.ids[0]
	c.stop(left)
	c.write(6)
	lost := c.acked[2:]
	c.stopAll()
	c.corruptEntry(left, lost[0])

	r, err := OpenRemains(c.dirs[left], rafttest.DiscardLogger())
	rafttest.Must(t, err)
	if got := r.Voters(); len(got) != 3 {
		t.Errorf("voters %v", got)
	}
	rafttest.Must(t, r.Recover(Server{ID: id.DirectoryID(left), Addr: c.addr[left]}))
	rafttest.Must(t, r.Close())
	c.acked = c.acked[:2]
	c.start(left, nil)
	c.write(1)
	for _, x := range c.ids[1:] {
		c.start(x, nil)
	}
	c.until("the others follow it", func() bool {
		return c.node(c.ids[1]).Leader().ID == id.DirectoryID(left) && c.node(c.ids[2]).Leader().ID == id.DirectoryID(left)
	})
	c.check()
	for _, path := range lost[4:] { // the earlier names were reused
		if _, ok := c.leader().View().Znode(path); ok {
			t.Errorf("%s was lost, and is there again", path)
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
	for _, n := range c.up() { // at once: nobody may have applied all of it yet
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
		t.Errorf("a node that is alone wrote %d bytes: %v", old.Len(), err)
	}
}
