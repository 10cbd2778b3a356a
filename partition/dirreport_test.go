package partition

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/maintenance"
)

// replicaDirs returns each replica's log directory according to the metadata and the broker.
// Offline directories end in "!".
func (b *broker) replicaDirs() (reported, actual map[id.TopicPartition]string) {
	reported, actual = map[id.TopicPartition]string{}, map[id.TopicPartition]string{}
	v := b.c.view()
	row, _ := v.Broker(b.id)
	for _, r := range b.m.replicas.All() {
		actual[r.ID] = r.Dir.Path
		if r.Dir.Offline() != nil {
			actual[r.ID] += "!"
		}
		reported[r.ID] = "data"
		if row.Dirs != nil {
			reported[r.ID] = strings.TrimPrefix(row.Dirs[v.DirOf(b.id, r.TopicID, r.ID.Partition)].Path+"/data", "./")
		}
		if v.InLostDir(row, r.TopicID, r.ID.Partition) {
			reported[r.ID] += "!"
		}
	}
	return reported, actual
}

// awaitDirsReported waits until the metadata has the broker's directory assignments, and returns
// the number of replicas in offline directories.
func (b *broker) awaitDirsReported() (lost int) {
	b.c.t.Helper()
	eventually(b.c.t, "directory assignments to be reported", func() bool {
		reported, actual := b.replicaDirs()
		lost = 0
		for tp, dir := range actual {
			if reported[tp] != dir {
				return false
			}
			if strings.HasSuffix(dir, "!") {
				lost++
			}
		}
		return true
	})
	return lost
}

// The metadata follows every change of log directories and assignments, even if
// proposals are lost.
func TestMetadataKnowsDirectories(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const partitions = 9
		c := newCluster(t, 3, Config{Dirs: threeDirs})
		c.createTopic("t", 1, rotated(partitions)...)
		for p := range int32(partitions) {
			c.produceAnywhere("t", p)
		}
		b := c.brokers[1]
		c.flaky.Store(true)
		for _, b := range c.brokers {
			b.awaitDirsReported()
		}
		reported, _ := b.replicaDirs()
		if dirs := dirsOf(reported); len(slices.Compact(dirs)) != 3 {
			t.Fatalf("replicas are in %v, want three directories", dirs)
		}

		c.createTopic("u", 2, rotated(partitions)...)
		eventually(t, "the new replicas", func() bool { return b.dirOf("u", partitions-1) != "" })
		b.awaitDirsReported()
		was := b.dirOf("t", 0)
		must(t, b.m.MoveReplica("t", 0, map[string]string{"data": "b", "b/data": "c", "c/data": "."}[was]))
		eventually(t, "the replica to move", func() bool { now := b.dirOf("t", 0); return now != "" && now != was })
		b.awaitDirsReported()

		b.failSecondDirectory(t)
		if b.awaitDirsReported() == 0 {
			t.Error("no replica is lost with its directory")
		}
		b.fault.Store(nil)
		eventually(t, "the directory to work again", func() bool { return b.m.Disks()[1].Lost == nil })
		if n := b.awaitDirsReported(); n != 0 {
			t.Errorf("%d replicas are still offline after their directory recovered", n)
		}

		for _, dirs := range [][]Dir{{threeDirs[0], threeDirs[2], threeDirs[1]}, {threeDirs[0], threeDirs[1]}, {threeDirs[0]}, threeDirs} {
			b.stop()
			c.cfg.Dirs = dirs
			b.start()
			for p := range int32(partitions) {
				c.produceAnywhere("t", p)
			}
			b.awaitDirsReported()
			eventually(t, "the directories to be known", func() bool {
				row, _ := c.view().Broker(1)
				return len(row.Dirs) == len(dirs) || len(row.Dirs) == 0 && len(dirs) == 1
			})
		}
	})
}

func dirsOf(places map[id.TopicPartition]string) (dirs []string) {
	for _, dir := range places {
		dirs = append(dirs, dir)
	}
	slices.Sort(dirs)
	return dirs
}

func TestDirectoryAssignmentsAreBatched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{Dirs: threeDirs[:2]})
		b := c.brokers[1]
		b.awaitDirsReported()
		all := make([][]int32, 2*maintenance.MaxAssignments+200)
		for i := range all {
			all[i] = []int32{1}
		}
		c.createTopic("t", 1, all...)
		eventually(t, "the replicas", func() bool { return len(b.m.replicas.All()) == len(all) })
		b.awaitDirsReported()
		if cmds := maintenance.NewDirReporter(b.m.env, b.m.replicas, b.m.dirs).Corrections(); len(cmds) > 0 {
			t.Errorf("%d commands are left", len(cmds))
		}
	})
}

// While several directories are missing, a replica is in the one that the metadata names.
func TestSeveralMissingDirectories(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const partitions = 9
		c := newCluster(t, 3, Config{Dirs: threeDirs})
		c.createTopic("t", 1, rotated(partitions)...)
		for p := range int32(partitions) {
			c.produceAnywhere("t", p)
		}
		b := c.brokers[1]
		b.awaitDirsReported()
		_, before := b.replicaDirs()
		b.stop()
		away := errors.New("nothing is mounted there")
		c.cfg.Dirs = []Dir{threeDirs[0], {Path: "b/data", Lost: away}, {Path: "c/data", Lost: away}}
		b.start()
		if n := b.awaitDirsReported(); n != 6 {
			t.Errorf("%d replicas are lost, want 6", n)
		}
		_, now := b.replicaDirs()
		for tp, dir := range before {
			if strings.TrimSuffix(now[tp], "!") != dir {
				t.Errorf("%v was in %s, but is now in %s", tp, dir, now[tp])
			}
		}
	})
}

// A broker crashes before checkpointing a log's first records, and restarts without that directory.
// Recreating the replica would reuse offsets and later replace the original.
func TestFirstRecordsAreInAMissingDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{Dirs: threeDirs[:2]})
		b := c.brokers[1]
		b.keepsISR = true
		for i, topic := range []string{"first", "t"} {
			c.createTopic(topic, byte(i+1), []int32{1})
			c.leader(topic, 0)
		}
		b.awaitDirsReported()
		mustProduce(t, b, "t", 0, "acknowledged")
		b.crash(rand.New(rand.NewPCG(1, 1)), 1)
		c.cfg.Dirs = []Dir{threeDirs[0], {Path: "b/data", Lost: errors.New("nothing is mounted there")}}
		b.start()
		synctest.Wait()
		if res := b.produce("t", 0, -1, time.Minute, batchOf(t, "other")); res.Err == nil {
			t.Errorf("offset %d was reused", res.BaseOffset)
		}
		b.stop()
		c.cfg.Dirs = threeDirs[:2]
		b.start()
		if got, err := c.leader("t", 0).read("t", 0, 0); err != nil || got[0] != "acknowledged" {
			t.Errorf("with the directory: %v, %v", got, err)
		}
	})
}
