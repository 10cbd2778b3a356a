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
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// hang blocks one kind of operation on the paths that contain text.
func (b *broker) hang(kind vfs.OpKind, text string) (release func()) {
	released := make(chan struct{})
	b.fault.Store(new(func(op vfs.Op) error {
		if op.Kind == kind && strings.Contains(op.Name, text) {
			<-released
		}
		return nil
	}))
	return func() { close(released) }
}

// promptly checks that a partition commits a record within a second.
func (c *cluster) promptly(what, topic string) {
	c.t.Helper()
	began := time.Now()
	if err := c.leader(topic, 0).produce(topic, 0, -1, time.Minute, batchOf(c.t, "v")).Err; err != nil || time.Since(began) > time.Second {
		c.t.Errorf("%s: %v after %v", what, err, time.Since(began))
	}
}

func TestHungPartitionDelaysNoOther(t *testing.T) {
	for name, tc := range map[string]struct {
		broker id.BrokerID
		kind   vfs.OpKind
	}{"leader reads": {1, vfs.OpReadAt}, "leader syncs": {1, vfs.OpSync}, "follower writes": {2, vfs.OpWriteAt}, "follower syncs": {2, vfs.OpSync}} {
		for _, dirs := range [][]Dir{{{Path: "a"}}, {{Path: "a"}, {Path: "b"}}} {
			t.Run(fmt.Sprintf("%s in %d directories", name, len(dirs)), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := newCluster(t, 2, Config{Dirs: dirs, MinISR: 2})
					for i, topic := range []string{"other", "slow"} {
						c.createTopic(topic, byte(i+1), []int32{1, 2})
						c.promptly("at first", topic)
					}
					func() {
						defer c.brokers[tc.broker].hang(tc.kind, "slow-0/")()
						uncachedAndUnjournaled := batchOf(t, strings.Repeat("x", 300<<10))
						must(t, c.brokers[1].produce("slow", 0, 0, 0, uncachedAndUnjournaled).Err)
						synctest.Wait()
						c.promptly("beside the hung partition", "other")
						c.deleteTopic("slow")
						synctest.Wait()
						c.elect("other", 0, 2)
						c.promptly("after an election", "other")
						c.createTopic("new", 3, []int32{1, 2})
						c.promptly("in a new topic", "new")
						c.createTopic("slow", 4, []int32{1, 2})
						synctest.Wait()
					}()
					c.promptly("after the fault", "slow")
					if got, err := c.leader("slow", 0).read("slow", 0, 0); len(got) != 1 {
						t.Errorf("the recreated topic has %d records: %v", len(got), err)
					}
				})
			})
		}
	}
}

func TestFollowerCatchesUpFromOverdueReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, Config{MinISR: 1, ReplicaReplyBytes: 700 << 10})
		const partitions = 10
		c.createTopic("t", 1, slices.Repeat([][]int32{{1, 2}}, partitions)...)
		for p := range int32(partitions) {
			mustProduce(t, c.leader("t", p), "t", p, "a tail to compare")
		}
		c.stopAndFence(2)
		for i := range int32(2 * partitions) {
			mustProduce(t, c.brokers[1], "t", i/2, strings.Repeat("x", 300<<10))
		}
		c.brokers[1].fault.Store(new(func(op vfs.Op) error {
			if op.Kind == vfs.OpReadAt {
				time.Sleep(200 * time.Millisecond)
			}
			return nil
		}))
		c.brokers[2].start()
		for p := range int32(partitions) {
			c.waitISR("t", p, 2)
		}
	})
}

func TestEachDirectoryOfAFollowerHasASession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClusterAt(t, state.MinServedLevel, 2, Config{Dirs: []Dir{{Path: "a"}, {Path: "b"}}, MinISR: 2})
		for i, topic := range []string{"first", "second"} {
			c.createTopic(topic, byte(i+1), []int32{1, 2})
			c.promptly("a write", topic)
		}
		if got := len(c.brokers[1].m.sessions.Heartbeats()); got != 2 {
			t.Errorf("the leader has %d sessions, want 2", got)
		}
	})
}
