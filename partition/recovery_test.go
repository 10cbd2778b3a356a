package partition

import (
	"bytes"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// stores reports whether a segment in any of the broker's directories contains a value.
func (b *broker) stores(value string) bool {
	synctest.Wait()
	b.writeCachedRecords()
	for _, dir := range b.dirs() {
		names, err := b.disk.ReadDir(filepath.Join("data", dir))
		must(b.c.t, err)
		for _, name := range names {
			data, err := vfs.ReadFile(b.disk, filepath.Join("data", dir, name))
			must(b.c.t, err)
			if filepath.Ext(name) == ".log" && bytes.Contains(data, []byte(value)) {
				return true
			}
		}
	}
	return false
}

func atBothLevels(t *testing.T, test func(t *testing.T, level uint32)) {
	for _, level := range []uint32{state.MinServedLevel, state.MaxLevel} {
		t.Run(fmt.Sprint("level ", level), func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, level) }) })
	}
}

func (c *cluster) commitOffset(group string, offset int64) {
	c.do(&statepb.Command{Body: &statepb.Command_CommitOffsets{CommitOffsets: &statepb.CommitOffsets{Group: group, Generation: -1,
		From: statepb.OffsetOrigin_ORIGIN_KAFKA, Items: []*statepb.OffsetItem{{Topic: "t", Offset: offset, RetentionMs: -1}}}}})
}

// loseByUncleanElection leaves "precious", at offset 1, only on the stopped broker 1.
func loseByUncleanElection(t *testing.T, level uint32) *cluster {
	c := newClusterAt(t, level, 2, Config{MinISR: 1, SegmentBytes: 100})
	c.createTopic("t", 1, []int32{1, 2})
	mustProduce(t, c.leader("t", 0), "t", 0, "common")
	c.stopAndFence(2)
	mustProduce(t, c.leader("t", 0), "t", 0, "precious")
	c.commitOffset("ahead", 2)
	c.commitOffset("odd/name", 2)
	c.commitOffset("behind", 0)
	c.stopAndFence(1)
	c.brokers[2].start()
	c.electUnclean(2)
	for range 3 {
		mustProduce(t, c.leader("t", 0), "t", 0, "other")
	}
	time.Sleep(time.Minute)
	return c
}

func TestUncleanElectionSetsRecordsAside(t *testing.T) {
	atBothLevels(t, func(t *testing.T, level uint32) {
		c := loseByUncleanElection(t, level)
		b := c.brokers[1]
		b.start()
		c.waitISR("t", 0, 2)
		if !b.stores("precious") || !b.stores("other") || len(b.m.Unknown()) != 1 {
			t.Errorf("directories %v, reported %v", b.dirs(), b.m.Unknown())
		}
	})
}

func TestOnlyCopySurvivesOtherRemovals(t *testing.T) {
	for name, meanwhile := range map[string]func(*cluster){
		"reassignment": func(c *cluster) { c.reassign("t", 2); c.completeReassignment("t") },
		"corruption": func(c *cluster) {
			must(c.t, vfs.WriteFileAtomic(c.brokers[1].disk, segmentAt(0), []byte("garbage")))
		},
		"higher log start": func(c *cluster) { must(c.t, c.deleteBelow(4)) },
		"reassignment while disconnected": func(c *cluster) {
			c.brokers[1].unreachable.Store(id.BrokerID(2), struct{}{})
			c.brokers[1].start()
			c.reassign("t", 2)
			c.completeReassignment("t")
			time.Sleep(time.Minute)
			c.brokers[1].stop()
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := loseByUncleanElection(t, state.MaxLevel)
				meanwhile(c)
				b := c.brokers[1]
				b.start()
				time.Sleep(time.Minute)
				if !b.stores("precious") || len(b.m.Unknown()) != 1 {
					t.Errorf("directories %v, reported %v", b.dirs(), b.m.Unknown())
				}
			})
		})
	}
}

func TestReassignmentDeletesALogThatFollowedTheUncleanLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := loseByUncleanElection(t, state.MaxLevel)
		b := c.brokers[1]
		b.start()
		c.waitISR("t", 0, 2)
		c.stopAndFence(1)
		c.reassign("t", 2)
		c.completeReassignment("t")
		b.start()
		time.Sleep(time.Minute)
		if b.stores("other") || !b.stores("precious") {
			t.Errorf("directories %v", b.dirs())
		}
	})
}

func TestCleanFailoverSetsNothingAside(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, Config{MinISR: 1})
		c.createTopic("t", 1, []int32{1, 2})
		b := c.leader("t", 0)
		mustProduce(t, b, "t", 0, "common")
		c.brokers[2].unreachable.Store(b.id, struct{}{})
		if res := b.produce("t", 0, -1, time.Millisecond, batchOf(t, "uncommitted")); res.Err == nil || !b.stores("uncommitted") {
			t.Fatalf("%+v", res)
		}
		c.stopAndFence(1)
		mustProduce(t, c.leader("t", 0), "t", 0, "other")
		b.start()
		c.waitISR("t", 0, 2)
		if b.stores("uncommitted") {
			t.Errorf("directories %v", b.dirs())
		}
	})
}

func TestOffsetsBeyondTheLogEndAreLowered(t *testing.T) {
	atBothLevels(t, func(t *testing.T, level uint32) {
		c := loseByUncleanElection(t, level)
		for group, want := range map[string]id.Offset{"ahead": 1, "odd/name": 1, "behind": 0} {
			if o, ok := c.view().Offset(group, "t", 0); !ok || o.Offset != want {
				t.Errorf("group %s: %+v, want %d", group, o, want)
			}
		}
	})
}

func TestPartitionAddedAgainAfterARestore(t *testing.T) {
	for _, replicas := range [][]int32{{1, 2}, {2, 1}, {2}} {
		atBothLevels(t, func(t *testing.T, level uint32) {
			c := newClusterAt(t, level, 2, Config{})
			grow := func(replicas ...int32) {
				c.do(&statepb.Command{Body: &statepb.Command_CreatePartitions{CreatePartitions: &statepb.CreatePartitions{
					Name: "t", From: 1, Assignments: []*statepb.Assignment{{Replicas: replicas}}}}})
			}
			c.createTopic("t", 1, []int32{1, 2})
			backup := c.backup()
			grow(1)
			b := c.leader("t", 1)
			mustProduce(t, b, "t", 1, "precious")
			c.restoreMetadata(backup)
			b.start()
			c.brokers[2].start()
			grow(replicas...)
			time.Sleep(time.Minute)
			b.stop()
			b.start()
			time.Sleep(time.Minute)
			got, err := c.leader("t", 1).read("t", 1, 0)
			if served := len(replicas) == 2; err != nil || !b.stores("precious") || served && got[0] != "precious" {
				t.Errorf("replicas %v: read %v, %v; directories %v", replicas, got, err, b.dirs())
			}
		})
	}
}

func TestRetentionWaitsAfterARecovery(t *testing.T) {
	atBothLevels(t, func(t *testing.T, level uint32) {
		c := newClusterAt(t, level, 1, Config{})
		c.createTopic("t", 1, []int32{1})
		c.setConfig("t", "retention.ms", "1000")
		backup := c.backup()
		c.setConfig("t", "retention.ms", "-1")
		b := c.leader("t", 0)
		mustProduce(t, b, "t", 0, "precious")
		c.restoreMetadata(backup)
		b.start()
		time.Sleep(20 * time.Minute)
		c.wantRecords(1)
		if p := b.m.PreviewRetention(); len(p) != 1 || p[0].From != 0 || p[0].To != 1 || p[0].Bytes == 0 {
			t.Errorf("preview %+v", p)
		}
		c.resumeRetention()
		time.Sleep(20 * time.Minute)
		if b.stores("precious") {
			t.Error("retention did not resume")
		}
	})
}

func TestCompactionWaitsAfterARecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{SegmentBytes: 100})
		c.createTopic("t", 1, []int32{1})
		c.setConfig("t", "cleanup.policy", "compact")
		backup := c.backup()
		c.setConfig("t", "cleanup.policy", "delete")
		b := c.leader("t", 0)
		for range 4 {
			must(t, b.produce("t", 0, -1, time.Minute, keyValue(t, "k", "v")).Err)
		}
		c.restoreMetadata(backup)
		b.start()
		time.Sleep(time.Minute)
		c.wantRecords(4)
		if p := b.m.PreviewRetention(); len(p) != 1 || p[0].CompactableBytes == 0 {
			t.Errorf("preview %+v", p)
		}
		c.resumeRetention()
		time.Sleep(time.Minute)
		c.wantRecords(2) // the active segment is not compacted
	})
}

func (c *cluster) resumeRetention() {
	c.do(&statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{Type: "brokers", Name: state.AllBrokers,
		Entries: []*statepb.ConfigEntry{{Name: state.RetentionPaused, Remove: true}}}}})
}
