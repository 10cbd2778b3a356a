package partition

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// The last ISR member is live but cannot lead. With unclean.leader.election.enable a lagging
// replica takes over. Otherwise the partition waits for an operator.
func TestUncleanElectionIsAllowed(t *testing.T) {
	for name, inject := range map[string]func(*testing.T, *broker){
		"its directory cannot be used": func(_ *testing.T, b *broker) {
			broken := func(op vfs.Op) error {
				if strings.HasPrefix(op.Name, "data/t-0") {
					return unix.EIO
				}
				return nil
			}
			b.fault.Store(&broken)
		},
		"its records are gone": func(t *testing.T, b *broker) { must(t, vfs.RemoveAll(b.disk, "data/t-0")) },
	} {
		for _, allowed := range []string{"false", "true"} {
			t.Run(name+", "+allowed, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := newCluster(t, 3, Config{UncleanElection: allowed == "false"}) // the topic setting overrides this
					c.createTopic("t", 1, []int32{1, 2, 3})
					c.setConfig("t", "unclean.leader.election.enable", allowed, "min.insync.replicas", "1")
					c.brokers[1].awaitConfig("t", func(conf *replica.TopicConfig) bool { return conf.MinISR == 1 })
					write := func(n int) {
						for range n {
							mustProduce(t, c.leader("t", 0), "t", 0, "v")
						}
					}
					write(1)
					c.waitISR("t", 0, 3)
					for i, b := range []id.BrokerID{2, 3} { // 2 does not come back, and 3 lacks records
						c.brokers[b].stop()
						c.fence(b, true)
						write(i + 1)
					}
					last := c.brokers[1]
					last.keepsISR = true
					last.stop()
					inject(t, last)
					last.start()
					if name == "its directory cannot be used" {
						eventually(t, "the log failure to be reported", func() bool { n, why := last.m.Failed(); return n == 1 && why != nil })
					}
					c.brokers[3].start()
					if allowed == "false" {
						time.Sleep(time.Minute)
						if _, err := last.read("t", 0, 0); err == nil || c.partitionState("t", 0).Leader != 1 {
							t.Errorf("the partition did not wait: %v, %+v", err, c.partitionState("t", 0))
						}
						row, tid := c.partitionState("t", 0), id.TopicID{1, 1}
						c.do(&statepb.Command{Body: &statepb.Command_ElectLeaders{ElectLeaders: &statepb.ElectLeaders{Elections: []*statepb.Election{
							{TopicId: tid[:], PartitionEpoch: int32(row.Epoch), Leader: 1, Unclean: true}, // as for an operator (server/kafka/43_elect_leaders.go)
						}}}})
					}
					if got, err := c.leader("t", 0).read("t", 0, 0); err != nil || len(got) != 2 || c.partitionState("t", 0).Leader != 3 {
						t.Errorf("%v %v, %+v", got, err, c.partitionState("t", 0))
					}
				})
			})
		}
	}
}

// The controller cannot know which log is longest, so an uncleanly elected leader compares logs
// first, even if it restarts in between.
func TestUncleanLeaderComparesFirst(t *testing.T) {
	t.Run("at once", func(t *testing.T) { testUncleanLeader(t, func(*cluster) {}) })
	for _, keeps := range []bool{true, false} {
		for _, fenced := range []bool{true, false} {
			t.Run(fmt.Sprintf("restarted, its disk keeps what it acknowledged: %v, fenced meanwhile: %v", keeps, fenced), func(t *testing.T) {
				testUncleanLeader(t, func(c *cluster) {
					b := c.brokers[2]
					b.keepsISR = keeps
					b.stop()
					if fenced {
						c.fence(2, true)
					}
					b.start()
				})
			})
		}
	}
}

// testUncleanLeader elects broker 2, which lacks a record that 3 has. meanwhile runs before 3
// fetches from 2.
func testUncleanLeader(t *testing.T, meanwhile func(*cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{MinISR: 1})
		c.createTopic("t", 1, []int32{1, 2, 3})
		leader := c.leader("t", 0)
		mustProduce(t, leader, "t", 0, "a")
		c.waitISR("t", 0, 3)
		for i, b := range []id.BrokerID{2, 3} { // 2 falls behind, then 3 does
			c.brokers[b].unreachable.Store(id.BrokerID(1), struct{}{})
			mustProduce(t, leader, "t", 0, "b")
			c.waitISR("t", 0, 2-i)
		}
		leader.stop()
		c.fence(1, true)
		c.brokers[3].unreachable.Store(id.BrokerID(2), struct{}{})
		row, tid := c.partitionState("t", 0), id.TopicID{1, 1}
		c.do(&statepb.Command{Body: &statepb.Command_ElectLeaders{ElectLeaders: &statepb.ElectLeaders{Elections: []*statepb.Election{
			{TopicId: tid[:], PartitionEpoch: int32(row.Epoch), Leader: 2, Unclean: true},
		}}}})
		synctest.Wait()
		meanwhile(c)
		c.brokers[3].unreachable.Delete(id.BrokerID(2))
		if got, err := c.leader("t", 0).read("t", 0, 0); err != nil || len(got) != 2 || c.partitionState("t", 0).Leader != 3 {
			t.Errorf("%v %v, %+v", got, err, c.partitionState("t", 0))
		}
	})
}
