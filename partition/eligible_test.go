package partition

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// stopAndFence stops and fences brokers in order. Their disks keep all acknowledged records.
func (c *cluster) stopAndFence(brokers ...id.BrokerID) {
	for _, b := range brokers {
		c.brokers[b].keepsISR = true
		c.brokers[b].stop()
		c.fence(b, true)
	}
}

// brokenLog fails all I/O on the log of t-0.
func brokenLog(op vfs.Op) error {
	if strings.HasPrefix(op.Name, "data/t-0") {
		return unix.EIO
	}
	return nil
}

// failLogWrites fails writes to the log of t-0.
func (b *broker) failLogWrites() {
	b.stopCaching()
	fault := func(op vfs.Op) error {
		if op.Kind == vfs.OpWriteAt {
			return brokenLog(op)
		}
		return nil
	}
	b.fault.Store(&fault)
}

// Nothing is committed below min.insync.replicas, so the replica whose departure shrank the ISR
// that far stays eligible (KIP-966). It leads when the last ISR member fails. A replica that left
// earlier does not.
func TestEligibleReplicaLeads(t *testing.T) {
	for _, dead := range []bool{true, false} {
		for _, third := range []bool{true, false} {
			t.Run(fmt.Sprintf("the last one is dead: %v, the third comes back: %v", dead, third), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := newCluster(t, 3, Config{MinISR: 2})
					c.createTopic("t", 1, []int32{1, 2, 3})
					mustProduce(t, c.leader("t", 0), "t", 0, "a")
					c.stopAndFence(3)
					mustProduce(t, c.leader("t", 0), "t", 0, "b")
					c.stopAndFence(2)
					last := c.leader("t", 0)
					if res := last.produce("t", 0, 1, time.Second, batchOf(t, "not committed")); res.Err != nil {
						t.Fatal(res.Err)
					}
					c.stopAndFence(1)
					if !dead {
						broken := brokenLog
						last.fault.Store(&broken)
						last.start()
					}
					if third {
						before := c.partitionState("t", 0).Leader
						c.brokers[3].start()
						time.Sleep(time.Minute)
						if row := c.partitionState("t", 0); row.Leader != before {
							t.Fatalf("a replica that lacks a committed record leads: %+v", row)
						}
					}
					c.brokers[2].start()
					if got, err := c.leader("t", 0).read("t", 0, 0); err != nil || len(got) != 2 || got[1] != "b" || c.partitionState("t", 0).Leader != 2 {
						t.Errorf("%v %v, %+v", got, err, c.partitionState("t", 0))
					}
					last.fault.Store(nil)
					if dead {
						last.start()
					}
					mustProduce(t, c.leader("t", 0), "t", 0, "c")
					if !third {
						c.brokers[3].start()
					}
					c.waitISR("t", 0, 3)
					c.elect("t", 0, 1)
					if got, err := c.leader("t", 0).read("t", 0, 0); err != nil || len(got) != 3 || got[2] != "c" {
						t.Errorf("the old leader has %v %v", got, err)
					}
				})
			})
		}
	}
}

// An offline replica that lacks records which the leader has committed or served must not lead. The
// partition waits for the last ISR member.
func TestReplicaLosesEligibility(t *testing.T) {
	commit := func(t *testing.T, c *cluster) { mustProduce(t, c.leader("t", 0), "t", 0, "of one alone") }
	brokers := func(c *cluster, name, minISR string) {
		c.do(&statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{Type: "brokers", Name: name, ZnodeVersion: -1,
			Entries: []*statepb.ConfigEntry{{Name: "min.insync.replicas", Value: minISR}}}}})
	}
	restart := func(c *cluster) {
		c.brokers[1].keepsISR = true
		c.brokers[1].stop()
		c.brokers[1].start()
	}
	for name, it := range map[string]struct {
		minISR int
		inject func(*testing.T, *cluster)
	}{
		"min.insync.replicas was lowered": {2, func(t *testing.T, c *cluster) {
			c.setConfig("t", "min.insync.replicas", "1")
			commit(t, c)
		}},
		"min.insync.replicas was lowered and raised again": {2, func(t *testing.T, c *cluster) {
			c.setConfig("t", "min.insync.replicas", "1")
			commit(t, c)
			c.setConfig("t", "min.insync.replicas", "2")
			c.brokers[1].awaitConfig("t", func(conf *replica.TopicConfig) bool { return conf.MinISR == 2 })
		}},
		"min.insync.replicas was raised": {1, func(t *testing.T, c *cluster) {
			commit(t, c)
			c.setConfig("t", "min.insync.replicas", "2")
			c.brokers[1].awaitConfig("t", func(conf *replica.TopicConfig) bool { return conf.MinISR == 2 })
		}},
		"the cluster default was lowered": {2, func(t *testing.T, c *cluster) {
			brokers(c, "<default>", "1")
			commit(t, c)
		}},
		"the leader's was lowered": {2, func(t *testing.T, c *cluster) {
			brokers(c, "1", "1")
			commit(t, c)
		}},
		"the leader was restarted with a lower one": {2, func(t *testing.T, c *cluster) {
			c.cfg.MinISR = 1
			restart(c)
			commit(t, c)
		}},
		"the leader served inherited records": {2, func(t *testing.T, c *cluster) {
			if res := c.leader("t", 0).produce("t", 0, 1, time.Second, batchOf(t, "not committed")); res.Err != nil {
				t.Fatal(res.Err)
			}
			restart(c)
			if got, err := c.leader("t", 0).read("t", 0, 0); err != nil || len(got) != 11 {
				t.Fatalf("%v, %v", got, err)
			}
		}},
		"the other comes back with a new disk": {2, func(_ *testing.T, c *cluster) { c.brokers[2].disk, c.brokers[2].keepsISR = vfs.NewMem(nil), false }},
		"the other is being filled again on a new disk": {2, func(_ *testing.T, c *cluster) {
			c.latency = time.Second
			c.brokers[2].disk, c.brokers[2].keepsISR = vfs.NewMem(nil), false
			c.brokers[2].start()
			eventually(c.t, "some records on the new disk", func() bool {
				logs := c.brokers[2].m.DescribeLogs()
				return len(logs) == 1 && logs[0].LogEnd > 2
			})
		}},
		"the other's directory is gone": {2, func(t *testing.T, c *cluster) { must(t, vfs.RemoveAll(c.brokers[2].disk, "data/t-0")) }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 2, Config{MinISR: it.minISR, ReplicaFetchBytes: 1})
				c.createTopic("t", 1, []int32{1, 2})
				for range 10 {
					mustProduce(t, c.leader("t", 0), "t", 0, "of both")
				}
				c.stopAndFence(2)
				it.inject(t, c)
				want := c.brokers[1].m.DescribeLogs()[0].LogEnd
				c.stopAndFence(1)
				other := c.brokers[2]
				if !other.up.Load() {
					other.start()
				}
				for range 2 {
					for range 60 {
						time.Sleep(time.Second)
						if got, err := other.read("t", 0, 0); err == nil {
							t.Fatalf("an incomplete replica leads and serves %d of %d records", len(got), want)
						}
					}
					other.stop() // it stays ineligible across a restart
					c.fence(2, true)
					other.start()
				}
				c.brokers[1].start()
				if got, err := c.leader("t", 0).read("t", 0, 0); err != nil || id.Offset(len(got)) != want {
					t.Errorf("%d records of %d, %v", len(got), want, err)
				}
				c.waitISR("t", 0, 2)
			})
		})
	}
}

// An eligible replica never leads with a lower log start offset than the last leader exposed.
func TestEligibleReplicaHasDeletedToo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, Config{MinISR: 2})
		c.createTopic("t", 1, []int32{1, 2})
		for range 10 {
			mustProduce(t, c.leader("t", 0), "t", 0, "a")
		}
		c.stopAndFence(2)
		if err := c.leader("t", 0).m.DeleteRecords(context.Background(), []DeleteItem{{Topic: "t", Offset: 8}}, time.Minute)[0].Err; err != nil {
			t.Fatal(err)
		}
		c.stopAndFence(1)
		c.brokers[2].start()
		for range 60 {
			time.Sleep(time.Second)
			if res := c.brokers[2].fetch("t", 0, 8); res.Err == nil && res.LogStart < 8 {
				t.Fatalf("the log start fell to %d", res.LogStart)
			}
		}
		c.brokers[1].start()
		if res := c.leader("t", 0).fetch("t", 0, 8); res.Err != nil || res.LogStart != 8 {
			t.Errorf("%+v", res)
		}
	})
}

// After min.insync.replicas is lowered, the leader commits alone only once the metadata lists no
// eligible replica, since one could be elected until then.
func TestLeaderWaitsUntilEligibilityIsRevoked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, Config{MinISR: 2})
		c.createTopic("t", 1, []int32{1, 2})
		mustProduce(t, c.leader("t", 0), "t", 0, "a")
		c.stopAndFence(2)
		b := c.leader("t", 0)
		r := b.m.replicas.Find(id.TopicPartition{Topic: "t"})
		b.holdMetadata(true) // its proposals fail
		c.setConfig("t", "min.insync.replicas", "1")
		synctest.Wait()
		conf := *r.Config()
		conf.MinISR = 1
		r.Configure(&conf) // as if it had applied that
		if res := b.produce("t", 0, -1, time.Minute, batchOf(t, "b")); res.Err == nil {
			t.Errorf("acked though %v may lead: %+v", c.partitionState("t", 0).Eligible, res)
		}
		b.holdMetadata(false)
		eventually(t, "the record to be committed", func() bool { return b.fetch("t", 0, 0).HighWatermark == 2 })
		if row := c.partitionState("t", 0); len(row.Eligible) > 0 {
			t.Errorf("the leader committed alone while %v is eligible", row.Eligible)
		}
	})
}

// A follower that cannot write has lost nothing, so it stays eligible unless it is corrupt or
// missed a deletion.
func TestFollowerThatCannotWriteStaysEligible(t *testing.T) {
	littleFree := func(b *broker) {
		b.usable.Store(logdir.ReservedBytes - 1)
		eventually(b.c.t, "the disk to count as full", func() bool { return b.m.dirs.All[0].Full() != nil })
	}
	for name, it := range map[string]struct {
		inject    func(*broker)
		meanwhile func(*testing.T, *cluster)
		start     id.Offset // the next leader's log start offset, or -1 for no leader
	}{
		"its disk is full":                {func(b *broker) { b.setDiskFull(true) }, func(*testing.T, *cluster) {}, 0},
		"its disk refuses records":        {(*broker).failLogWrites, func(*testing.T, *cluster) {}, 0},
		"it deletes what the leader does": {littleFree, func(t *testing.T, c *cluster) { must(t, c.deleteBelow(5)) }, 5},
		"it cannot delete": {littleFree, func(t *testing.T, c *cluster) {
			c.brokers[2].setDiskFull(true)
			_ = c.deleteBelow(5) // it waits for every live replica
			c.wantStart(5)
		}, -1},
		"its log is damaged": {littleFree, func(t *testing.T, c *cluster) {
			r := c.brokers[2].m.replicas.Find(id.TopicPartition{Topic: "t"})
			_ = r.Faults.Check("read", r.Status().Log, &log.CorruptError{Offset: 3, Cause: record.ErrCorrupt})
		}, -1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := tenRecords(t, Config{MinISR: 2})
				c.stopAndFence(3)
				other := c.brokers[2]
				it.inject(other)
				must(t, c.leader("t", 0).produce("t", 0, 1, time.Second, batchOf(t, "not committed")).Err)
				c.waitISR("t", 0, 1)
				it.meanwhile(t, c)
				time.Sleep(2 * time.Second)
				c.stopAndFence(1)
				if it.start < 0 {
					if row := c.partitionState("t", 0); row.Leader != id.NoBroker {
						t.Errorf("it leads: %+v", row)
					}
					return
				}
				if got, err := c.leader("t", 0).read("t", 0, it.start); err != nil || id.Offset(len(got)) != 10-it.start {
					t.Errorf("read %v, %v", got, err)
				}
				c.wantStart(it.start)
				c.brokers[3].start()
				other.fault.Store(nil)
				other.usable.Store(5 << 30)
				c.produceAnywhere("t", 0)
			})
		})
	}
}

// Two of three disks fill up at random times, and the third node is lost before space is freed.
// Every partition recovers with all acknowledged records.
func TestThirdNodeIsLostAfterTwoFullDisks(t *testing.T) {
	for seed := range uint64(12) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rng := rand.New(rand.NewPCG(seed, 0))
				c := newCluster(t, 3, Config{MinISR: 2})
				c.latency = time.Millisecond
				c.createTopic("t", 1, []int32{1, 2, 3}, []int32{2, 3, 1}, []int32{3, 1, 2}, []int32{1, 3, 2}, []int32{2, 1, 3}, []int32{3, 2, 1})
				var acked [6]id.Offset
				var producers sync.WaitGroup
				end := time.Now().Add(20 * time.Second)
				for p := range int32(len(acked)) {
					c.produceAnywhere("t", p)
					producers.Go(func() {
						for ; time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
							if res := c.brokers[c.partitionState("t", p).Leader].produce("t", p, -1, time.Second, batchOf(t, "acked")); res.Err == nil {
								acked[p] = res.BaseOffset
							}
						}
					})
				}
				time.Sleep(time.Second)
				if seed%2 == 1 { // broker 2 reports its full disk late and misses the last records
					c.brokers[2].unreachable.Store(id.BrokerID(1), true)
					c.brokers[2].unreachable.Store(id.BrokerID(3), true)
				}
				for _, b := range []id.BrokerID{2, 3} {
					time.Sleep(time.Duration(rng.Int64N(int64(time.Second) >> rng.IntN(12))))
					c.brokers[b].setDiskFull(true)
				}
				time.Sleep(2 * time.Second)
				c.brokers[2].unreachable.Clear()
				producers.Wait()
				c.stopAndFence(1)
				c.brokers[2].setDiskFull(false)
				c.brokers[3].setDiskFull(false)
				for p, last := range acked {
					if row := c.partitionState("t", int32(p)); row.Leader == id.NoBroker {
						t.Fatalf("partition %d has no leader: %+v", p, row)
					}
					c.produceAnywhere("t", int32(p))
					if got, err := c.leader("t", int32(p)).read("t", int32(p), 0); err != nil || got[last] != "acked" {
						t.Errorf("partition %d lacks record %d: %v, %v", p, last, got, err)
					}
				}
			})
		})
	}
}

// A replica that cannot write hands over whether an operator elected it or it was the eligible one.
func TestUnwritableReplicaHandsOverAfterEachElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := tenRecords(t, Config{MinISR: 2})
		c.stopAndFence(3)
		c.brokers[1].failLogWrites()
		fails := func() {
			if c.leader("t", 0).produce("t", 0, -1, time.Second, batchOf(t, "not committed")).Err == nil {
				t.Fatal("a write is acknowledged")
			}
		}
		for range 2 {
			fails()
			eventually(t, "broker 2 to lead", func() bool { return c.partitionState("t", 0).Leader == 2 })
			time.Sleep(time.Minute)
			if !c.elect("t", 0, 1) {
				t.Fatalf("broker 1 cannot be elected: %+v", c.partitionState("t", 0))
			}
		}
		fails()
		eventually(t, "broker 2 to lead", func() bool { return c.partitionState("t", 0).Leader == 2 })
		fails()
		c.waitISR("t", 0, 1)
		c.stopAndFence(2)
		c.brokers[2].start()
		c.brokers[3].start()
		c.produceAnywhere("t", 0)
	})
}

// Two former leaders cannot write. One of them leads when the third broker is lost.
func TestUnwritableLeaderStaysEligible(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := tenRecords(t, Config{MinISR: 2})
		c.brokers[1].failLogWrites()
		c.brokers[2].failLogWrites()
		eventually(t, "broker 3 to be alone", func() bool {
			row := c.partitionState("t", 0)
			c.brokers[row.Leader].produce("t", 0, -1, time.Second, batchOf(t, "not committed"))
			return slices.Equal(row.ISR, []id.BrokerID{3})
		})
		c.stopAndFence(3)
		if got, err := c.leader("t", 0).read("t", 0, 0); err != nil || len(got) != 10 {
			t.Errorf("%v, %v", got, err)
		}
	})
}
