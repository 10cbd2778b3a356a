package partition

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// reassign starts a reassignment of partition 0.
func (c *cluster) reassign(topic string, replicas ...int32) {
	c.t.Helper()
	t, _ := c.view().Topic(topic)
	r := c.do(&statepb.Command{Body: &statepb.Command_ReassignPartitions{ReassignPartitions: &statepb.ReassignPartitions{
		Reassignments: []*statepb.Reassignment{{TopicId: t.ID[:], Replicas: replicas}}}}})
	if r.Code != statepb.Code_OK || r.Parts[0].Code != statepb.Code_OK {
		c.t.Fatal(r)
	}
}

// completeReassignment acts as the controller once the new replicas are in sync.
func (c *cluster) completeReassignment(topic string) {
	c.t.Helper()
	eventually(c.t, "the new replicas in sync", func() bool { return c.partitionState(topic, 0).Ready() })
	if row := c.partitionState(topic, 0); !slices.Contains(row.Target(), row.Leader) {
		eventually(c.t, "a leader among the target replicas", func() bool { return c.elect(topic, 0, row.Target()[0]) })
	}
	eventually(c.t, "the end of the move", func() bool {
		t, _ := c.view().Topic(topic)
		r := c.do(&statepb.Command{Body: &statepb.Command_CompleteReassignments{CompleteReassignments: &statepb.CompleteReassignments{
			Reassigned: []*statepb.Reassigned{{TopicId: t.ID[:], PartitionEpoch: int32(c.partitionState(topic, 0).Epoch)}}}}})
		return r.Parts[0].Code == statepb.Code_OK
	})
}

// A broker whose epoch exceeds the Raft index still deletes reassigned logs.
func TestEpochAheadOfTheLogKeepsNoLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, Config{})
		c.brokers[1].startAhead()
		c.createTopic("t", 1, []int32{1})
		mustProduce(t, c.leader("t", 0), "t", 0, "a")
		c.reassign("t", 2)
		c.completeReassignment("t")
		eventually(t, "the log to be deleted", func() bool { return len(c.brokers[1].dirs()) == 0 })
	})
}

// A partition is reassigned repeatedly under writes. Removed replicas delete their logs and can be
// added again.
func TestPartitionMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 4, Config{})
		c.createTopic("t", 1, []int32{1, 2})
		written := 0
		write := func(n int) {
			t.Helper()
			for range n {
				mustProduce(t, c.leader("t", 0), "t", 0, fmt.Sprint(written))
				written++
			}
		}
		has := func(b id.BrokerID) bool { _, err := c.brokers[b].disk.Stat("data/t-0"); return err == nil }
		write(20)
		for _, to := range [][]int32{{3, 4}, {1, 3}, {2}, {4, 1, 2}} {
			c.reassign("t", to...)
			write(5)
			c.completeReassignment("t")
			write(5)
			for b := id.BrokerID(1); b <= 4; b++ {
				eventually(t, fmt.Sprintf("%v: the log of broker %d to match the assignment", to, b), func() bool { return has(b) == slices.Contains(to, int32(b)) })
			}
			got, err := c.leader("t", 0).read("t", 0, 0)
			if err != nil || len(got) != written || got[id.Offset(written-1)] != fmt.Sprint(written-1) {
				t.Fatalf("%v: %d of %d records are there: %v", to, len(got), written, err)
			}
		}
	})
}

// A reassigned log is not checkpointed before deletion. Hundreds may be removed at once, and their
// syncs would delay elections and the metadata log.
func TestLeavingLogIsNotWrittenTo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{})
		c.createTopic("t", 1, []int32{1, 2})
		mustProduce(t, c.leader("t", 0), "t", 0, "v")
		watch := func(op vfs.Op) error {
			if op.Kind == vfs.OpCreate && strings.HasPrefix(op.Name, "data/t-0/") {
				t.Errorf("%s is written", op.Name)
			}
			return nil
		}
		c.brokers[2].fault.Store(&watch)
		c.reassign("t", 1, 3)
		c.completeReassignment("t")
		eventually(t, "the log to go", func() bool { _, err := c.brokers[2].disk.Stat("data/t-0"); return err != nil })
	})
}

// moveWhileAway stops broker 1 and reassigns the partition to the others.
func (c *cluster) moveWhileAway() (away *broker) {
	c.brokers[1].stop()
	c.fence(1, true)
	c.reassign("t", 2, 3)
	c.completeReassignment("t")
	return c.brokers[1]
}

// A directory with the same name but another topic ID is kept.
func TestLogReassignedWhileOfflineIsDeleted(t *testing.T) {
	for _, foreign := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 3, Config{})
			c.createTopic("t", 1, []int32{1, 2})
			mustProduce(t, c.leader("t", 0), "t", 0, "v")
			away := c.moveWhileAway()
			if foreign {
				must(t, log.WriteMetadata(away.disk, "data/t-0", id.TopicID{7, 7, 7}))
			}
			away.start()
			time.Sleep(time.Minute)
			if _, err := away.disk.Stat("data/t-0"); (err == nil) != foreign || (len(away.m.Unknown()) > 0) != foreign {
				t.Errorf("of another topic: %v; the directory: %v; it reports %v", foreign, err, away.m.Unknown())
			}
			c.reassign("t", 1)
			c.completeReassignment("t")
			c.wantRecords(1)
		})
	}
}

// Replaying an old reassignment deletes nothing, since a later entry may assign the replica again.
func TestReplayDeletesNoLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{})
		c.createTopic("t", 1, []int32{2, 1})
		mustProduce(t, c.leader("t", 0), "t", 0, "v")
		replaying := c.brokers[1]
		replaying.epoch.Store(1 << 40) // its registration is further on in the log
		c.reassign("t", 2, 3)
		c.completeReassignment("t")
		time.Sleep(time.Minute)
		_, err := replaying.disk.Stat(segmentAt(0))
		must(t, err)
	})
}

// Recovered metadata may lack an assignment, so the broker keeps the log. It reports the directory
// until that is removed or assigned again.
func TestReassignedLogIsKeptAfterARecovery(t *testing.T) {
	testReassignedLogIsKept(t, func(c *cluster) { must(c.t, vfs.RemoveAll(c.brokers[1].disk, "data/t-0")) })
	testReassignedLogIsKept(t, func(c *cluster) { c.reassign("t", 1, 2) })
}

func testReassignedLogIsKept(t *testing.T, then func(*cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := recoveredCluster(t, state.MaxLevel, 1)
		for _, b := range []id.BrokerID{1, 2, 3} {
			c.brokers[b].start()
		}
		time.Sleep(time.Minute)
		away := c.moveWhileAway()
		away.start()
		time.Sleep(time.Minute)
		if _, err := away.disk.Stat("data/t-0"); err != nil {
			t.Errorf("its log is gone: %v", err)
		}
		if u := away.m.Unknown(); len(u) != 1 {
			t.Errorf("it reports %v", u)
		}
		then(c)
		eventually(t, "the report to end", func() bool { return len(away.m.Unknown()) == 0 })
	})
}

// The log start offset may be inside a batch, which a new replica fetches in full.
func TestPartitionMovesAfterADeletionWithinABatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{})
		c.createTopic("t", 1, []int32{1, 2})
		mustProduce(t, c.leader("t", 0), "t", 0, "0", "1", "2", "3", "4", "5", "6", "7", "8", "9")
		must(t, c.leader("t", 0).m.DeleteRecords(t.Context(), []DeleteItem{{Topic: "t", Offset: 5}}, time.Minute)[0].Err)
		mustProduce(t, c.leader("t", 0), "t", 0, "10")
		c.reassign("t", 1, 3)
		c.completeReassignment("t")
		c.elect("t", 0, 3)
		leader := c.leader("t", 0)
		eventually(t, "the log to begin where the former leader's does", func() bool {
			marks, err := leader.m.Marks("t", 0)
			return err == nil && marks.LogStart == 5
		})
		if got, err := leader.read("t", 0, 5); leader.id != 3 || err != nil || got[5] != "5" || got[10] != "10" {
			t.Errorf("broker %d has %v, %v", leader.id, got, err)
		}
	})
}
