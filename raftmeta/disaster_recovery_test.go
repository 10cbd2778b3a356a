package raftmeta

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/storage"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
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

// restoreBackup takes a backup on a node and returns its state.
func (c *virtualCluster) restoreBackup(name id.DirectoryID) (*state.View, error) {
	var file bytes.Buffer
	err := c.node(name).Backup(c.t.Context(), &file)
	if err != nil {
		return nil, err
	}
	fs := vfs.NewMem(nil)
	rafttest.Must(c.t, vfs.WriteFileAtomic(fs, "/backup", file.Bytes()))
	st, _, err := restore(fs, "/backup", false)
	rafttest.Must(c.t, err)
	return st.View(), nil
}

func TestBackupHasNoMirrorCredentials(t *testing.T) {
	settings := state.MirrorSettings{Servers: []string{"source:9092"}, Credentials: "secret"}
	create := (&state.Mirror{Name: "m", MirrorSettings: settings}).Put()
	remove := &statepb.Command{Body: &statepb.Command_DeleteMirror{DeleteMirror: &statepb.DeleteMirror{Name: "m"}}}
	for _, removed := range []bool{false, true} {
		withHosts(t, "abc", func(c *virtualCluster) {
			c.tune = func(k *Config) {
				k.FS = vfs.WithFaults(k.FS, func(op vfs.Op) error {
					if removed && op.Kind == vfs.OpOpen && filepath.Ext(op.Name) == ".snap" {
						c.commit(remove) // after the snapshot was taken
						time.Sleep(settleTime)
					}
					return nil
				})
			}
			c.startAll()
			if removed {
				c.commit(create)
				time.Sleep(settleTime)
			} else {
				c.before(MethodRaw, func() { c.commit(create) }) // after the backup has begun
			}
			v, err := c.restoreBackup("b")
			rafttest.Must(c.t, err)
			if mirrors := v.Mirrors(); len(mirrors) != 1 || mirrors[0].Credentials == settings.Credentials {
				c.t.Errorf("removed %t: the backup has the mirrors %+v", removed, mirrors)
			}
		})
	}
}

// reopenDuringBackup reopens the Raft instance of node b after it has applied the backup's own command.
func (c *virtualCluster) reopenDuringBackup(beforeReopen func()) {
	c.intercept(MethodRaw, func(call rpc) ([]byte, error) {
		response, err := call.deliver()
		time.Sleep(settleTime)
		beforeReopen()
		c.isolate("b")
		c.node("b").requestReopen()
		time.Sleep(settleTime)
		return response, err
	})
}

// A reopened Raft instance has nothing to snapshot until it applies an entry.
func TestBackupUsesASnapshotThatIsCurrent(t *testing.T) {
	withLeader(t, "abc", func(c *virtualCluster) {
		c.commit(createZnode("/acknowledged", false))
		c.reopenDuringBackup(func() { rafttest.Must(c.t, c.node("b").snapshots.take()) })
		v, err := c.restoreBackup("b")
		rafttest.Must(c.t, err)
		if _, ok := v.Znode("/acknowledged"); !ok {
			c.t.Error("the backup lacks an acknowledged write")
		}
	})
}

func TestBackupRejectsASnapshotThatIsOutdated(t *testing.T) {
	withLeader(t, "abc", func(c *virtualCluster) {
		rafttest.Must(c.t, c.node("b").snapshots.take())
		c.commit(createZnode("/acknowledged", false))
		c.reopenDuringBackup(func() {})
		v, err := c.restoreBackup("b")
		if err == nil {
			_, ok := v.Znode("/acknowledged")
			c.t.Errorf("the backup succeeded; it has the acknowledged write: %t", ok)
		}
	})
}

// seeded returns a directory whose log begins with the state of a new cluster.
func seeded(t *testing.T, cluster string) string {
	command, err := encodeCommand(bootstrapCommand(cluster), entryMax)
	rafttest.Must(t, err)
	st := state.New()
	st.Apply(1, 1, appendCommand(nil, command, 0))
	var snapshot bytes.Buffer
	_, err = st.Snapshot().WriteTo(&snapshot)
	rafttest.Must(t, err)
	dir := t.TempDir()
	members := []Member{{Server{"a", "a:1"}, true}, {Server{"b", "b:1"}, false}}
	rafttest.Must(t, Seed(dir, bytes.NewReader(snapshot.Bytes()), members, rafttest.DiscardLogger()))
	err = Seed(dir, &snapshot, members, rafttest.DiscardLogger())
	if err == nil {
		t.Error("an existing log was seeded again")
	}
	return dir
}

func TestBackupOfAnotherClusterIsRejected(t *testing.T) {
	const ours, theirs = "AAAAAAAAAAAAAAAAAAAAAA", "BBBBBBBBBBBBBBBBBBBBBA"
	r, err := OpenRemains(seeded(t, ours), rafttest.DiscardLogger())
	rafttest.Must(t, err)
	defer r.Close()
	if voters := r.Voters(); len(voters) != 1 || voters[0] != "a" {
		t.Errorf("voters %v", voters)
	}
	for cluster, accepted := range map[string]bool{ours: true, theirs: false} {
		files, err := filepath.Glob(filepath.Join(seeded(t, cluster), "snapshots", "*.snap"))
		rafttest.Must(t, err)
		err = r.TakeBackup(files[0])
		if (err == nil) != accepted {
			t.Errorf("a backup of %s: %v", cluster, err)
		}
	}
}

func TestIncompleteLogIsNotReplayed(t *testing.T) {
	withLeader(t, "a", func(c *virtualCluster) {
		n := c.node("a")
		rafttest.Must(c.t, n.stores.State.Update(func(r *storage.Record) { r.Lost = "test" }))
		_, err := n.Stored()
		if err == nil {
			c.t.Error("Stored returned a state")
		}
	})
}
