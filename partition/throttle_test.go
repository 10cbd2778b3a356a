package partition

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Leader and follower throttles limit the catch-up of listed replicas, but not producers or in-sync
// replicas.
func TestReplicationThrottle(t *testing.T) {
	const rate, size = 100_000, 1_000_000
	for name, c := range map[string]struct {
		list, rate string
		slow       bool
	}{
		"not listed":      {"follower.replication.throttled.replicas=9:3", "follower.replication.throttled.rate", false},
		"another's rate":  {"follower.replication.throttled.replicas=0:3", "leader.replication.throttled.rate", false},
		"by the follower": {"follower.replication.throttled.replicas=0:3", "follower.replication.throttled.rate", true},
		"by the leader":   {"leader.replication.throttled.replicas=0:1,0:2", "leader.replication.throttled.rate", true},
		"every replica":   {"leader.replication.throttled.replicas=*", "leader.replication.throttled.rate", true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := newCluster(t, 3, shortTimeouts)
				cluster.createTopic("t", 1, []int32{1, 2, 3})
				key, list, _ := bytes.Cut([]byte(c.list), []byte("="))
				cluster.setConfig("t", string(key), string(list))
				cluster.do(&statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{Type: "brokers", Name: "<default>", ZnodeVersion: -1,
					Entries: []*statepb.ConfigEntry{{Name: c.rate, Value: fmt.Sprint(rate)}}}}})
				begun := time.Now()
				for range size / 10_000 {
					mustProduce(t, cluster.leader("t", 0), "t", 0, string(make([]byte, 10_000)))
				}
				if took := time.Since(begun); took > time.Second {
					t.Errorf("writes took %v", took)
				}
				other := cluster.brokers[3]
				other.stop()
				must(t, vfs.RemoveAll(other.disk, "data/t-0"))
				other.start()
				begun = time.Now()
				eventually(t, "the new replica to be in sync", func() bool { return len(cluster.partitionState("t", 0).ISR) == 3 })
				if took := time.Since(begun); c.slow != (took > size/rate*time.Second*8/10) || took > size/rate*time.Second*3/2 {
					t.Errorf("the copy of %d bytes took %v, at %d bytes a second", size, took, rate)
				}
			})
		})
	}
}

// The debt of a batch that was sent at one byte a second does not outlast that rate.
func TestRaisedThrottleAppliesAtOnce(t *testing.T) {
	for _, side := range []string{"leader", "follower"} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 3, shortTimeouts)
			c.createTopic("t", 1, []int32{1, 2, 3})
			c.setConfig("t", side+".replication.throttled.replicas", "*")
			setRate := func(rate string) {
				c.do(&statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{Type: "brokers", Name: "<default>", ZnodeVersion: -1,
					Entries: []*statepb.ConfigEntry{{Name: side + ".replication.throttled.rate", Value: rate}}}}})
			}
			setRate("1")
			for range 3 {
				mustProduce(t, c.leader("t", 0), "t", 0, string(make([]byte, 10_000)))
			}
			c.brokers[3].stop()
			must(t, vfs.RemoveAll(c.brokers[3].disk, "data/t-0"))
			c.brokers[3].start()
			time.Sleep(10 * time.Second)
			before := c.partitionState("t", 0).ISR
			setRate("1000000")
			time.Sleep(5 * time.Second)
			if after := c.partitionState("t", 0).ISR; len(before) != 2 || len(after) != 3 {
				t.Errorf("%s throttle: the ISR is %v at the low rate and %v at the high one", side, before, after)
			}
		})
	}
}
