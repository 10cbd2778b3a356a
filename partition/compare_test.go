package partition

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// recoveredCluster returns three stopped brokers whose metadata was restored from a backup that
// predates the last leaders. The brokers in behind have 1 of the 10 records, and the others have
// all.
func recoveredCluster(t *testing.T, level uint32, behind ...id.BrokerID) *cluster {
	c := newClusterAt(t, level, 3, Config{MinISR: 3 - len(behind)})
	c.createTopic("t", 1, []int32{1, 2, 3})
	mustProduce(t, c.leader("t", 0), "t", 0, "0")
	c.waitISR("t", 0, 3)
	backup := c.backup()

	for _, b := range behind {
		c.brokers[b].stop()
		c.fence(b, true)
	}
	ahead := slices.DeleteFunc([]id.BrokerID{2, 3, 1}, func(b id.BrokerID) bool { return slices.Contains(behind, b) })
	for n := 1; n < 10; n++ {
		c.elect("t", 0, ahead[n%len(ahead)])
		mustProduce(t, c.leader("t", 0), "t", 0, fmt.Sprint(n))
	}
	c.restoreMetadata(backup)
	return c
}

// backup is a copy of the metadata.
func (c *cluster) backup() *state.State {
	var file bytes.Buffer
	c.mu.Lock()
	_, err := c.st.Snapshot().WriteTo(&file)
	c.mu.Unlock()
	must(c.t, err)
	known, err := state.Restore(&file, true)
	must(c.t, err)
	return known
}

// restoreMetadata stops all brokers and replaces the metadata with a backup.
func (c *cluster) restoreMetadata(known *state.State) {
	for _, b := range c.brokers {
		b.stop()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.st, c.index = known, known.Resume(0, 0, time.Now()).Index()
}

func (c *cluster) wantRecords(want int) {
	c.t.Helper()
	if got, err := c.leader("t", 0).read("t", 0, 0); err != nil || len(got) != want {
		c.t.Errorf("%d records are left of %d, %v", len(got), want, err)
	}
}

// After a metadata recovery, a lagging broker starts first. It waits indefinitely for the others,
// and no acknowledged record is truncated.
func TestOldBackupLosesNoRecords(t *testing.T) {
	for _, level := range []uint32{state.MinServedLevel, state.MaxLevel} {
		for _, pause := range []time.Duration{3 * time.Second, time.Hour} {
			for _, restarted := range []bool{false, true} {
				t.Run(fmt.Sprintf("level %d, a broker every %s, the first one restarted: %v", level, pause, restarted), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						c := recoveredCluster(t, level, 1)
						for _, b := range []id.BrokerID{1, 2, 3} {
							c.brokers[b].start()
							if b < 3 {
								time.Sleep(pause)
							}
							if b == 1 && restarted {
								c.brokers[1].stop()
								c.brokers[1].start()
							}
						}
						c.waitISR("t", 0, 3)
						c.wantRecords(10)
						if waiting, brokers := c.leader("t", 0).m.Awaited(); len(waiting)+len(brokers) > 0 {
							t.Errorf("%v wait for %v", waiting, brokers)
						}
					})
				})
			}
		}
	}
}

// After a metadata recovery, the broker with the longest log starts and stops again before the last
// one starts. The partition still waits for it, and reports that for /readyz.
func TestLongestLogIsAwaitedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := recoveredCluster(t, state.MaxLevel, 1, 3)
		c.brokers[1].start()
		c.brokers[2].start()
		time.Sleep(time.Minute)
		c.brokers[2].stop()
		c.fence(2, true)
		c.brokers[3].start()
		time.Sleep(time.Hour)
		if waiting, brokers := c.brokers[c.partitionState("t", 0).Leader].m.Awaited(); len(waiting) != 1 || !slices.Equal(brokers, []id.BrokerID{2}) {
			t.Errorf("%v wait for %v", waiting, brokers)
		}
		c.brokers[2].start()
		c.waitISR("t", 0, 3)
		c.wantRecords(10)
	})
}

// The leader clears the Unsure flag only when the ISR has its entire log. Until then a successor
// must compare logs too.
func TestUnsureUntilTheISRHasAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := recoveredCluster(t, state.MaxLevel, 1, 3)
		c.latency = 100 * time.Millisecond
		for _, b := range []id.BrokerID{1, 2, 3} {
			c.brokers[b].start()
		}
		eventually(t, "the Unsure flag to be cleared", func() bool { return !c.partitionState("t", 0).Unsure })
		for _, b := range c.partitionState("t", 0).ISR {
			if end := c.brokers[b].m.replicas.Find(id.TopicPartition{Topic: "t"}).Status().Log.LogEnd(); end != 10 {
				t.Errorf("broker %d is in the ISR, and has %d of 10 records", b, end)
			}
		}
	})
}

// With flush.on.ack=false, all brokers lose power and one loses its newest records. Whichever it
// is, the records that survive elsewhere are kept.
func TestLongestLogLeadsAfterAPowerLoss(t *testing.T) {
	for _, shortest := range []id.BrokerID{1, 2, 3} {
		for _, minISR := range []int{1, 2} {
			t.Run(fmt.Sprintf("broker %d has least, min.insync.replicas %d", shortest, minISR), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := newCluster(t, 3, Config{UnsyncedAcks: true, MinISR: minISR})
					c.createTopic("t", 1, []int32{1, 2, 3})
					mustProduce(t, c.leader("t", 0), "t", 0, "0")
					c.waitISR("t", 0, 3)
					for n := 1; n < 10; n++ {
						mustProduce(t, c.leader("t", 0), "t", 0, fmt.Sprint(n))
					}
					for n, b := range c.brokers {
						keep := 1.0
						if n == shortest {
							keep = 0
						}
						b.crash(rand.New(rand.NewPCG(1, 2)), keep)
					}
					for _, b := range []id.BrokerID{1, 2, 3} {
						c.brokers[b].start()
					}
					c.waitISR("t", 0, 3)
					c.wantRecords(10)
				})
			})
		}
	}
}

// The last ISR member loses power and may lack acknowledged records. It does not wait for dead
// replicas, which left the ISR earlier.
func TestPowerLossWaitsForNoDeadReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{UnsyncedAcks: true, MinISR: 1})
		c.createTopic("t", 1, []int32{1, 2, 3})
		mustProduce(t, c.leader("t", 0), "t", 0, "0")
		for _, b := range []id.BrokerID{2, 3} {
			c.brokers[b].stop()
			c.fence(b, true)
		}
		c.brokers[1].crash(rand.New(rand.NewPCG(1, 2)), 1)
		var unsure atomic.Bool // set only briefly, as there is no log to compare with
		c.mu.Lock()
		c.applied = func(v *state.View) {
			if row, _ := v.Partition("t", 0); row.Unsure {
				unsure.Store(true)
			}
		}
		c.mu.Unlock()
		c.brokers[1].start()
		if !unsure.Load() {
			t.Error("the partition was never marked Unsure")
		}
		c.wantRecords(1)
	})
}

// One disk is permanently lost along with the metadata. The partition reports that it is waiting
// until an operator accepts the loss. Then the longest remaining log leads.
func TestOperatorAcceptsLostDisk(t *testing.T) {
	unregister := &statepb.Command{Body: &statepb.Command_UnregisterBroker{UnregisterBroker: &statepb.UnregisterBroker{Broker: 3}}}
	for name, decide := range map[string]func(*cluster) *statepb.Command{
		"by an unclean election":      uncleanElection,
		"by unregistering its broker": func(*cluster) *statepb.Command { return unregister },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := recoveredCluster(t, state.MaxLevel, 1)
				c.brokers[1].start()
				synctest.Wait()
				if waiting, brokers := c.brokers[1].m.Awaited(); len(waiting) != 1 || !slices.Equal(brokers, []id.BrokerID{2, 3}) {
					t.Errorf("%v wait for %v", waiting, brokers)
				}
				c.brokers[2].start()
				time.Sleep(time.Hour)
				leads := c.brokers[c.partitionState("t", 0).Leader]
				if _, err := leads.read("t", 0, 0); err == nil {
					t.Error("a leader serves without having compared its log with broker 3")
				}
				if waiting, brokers := leads.m.Awaited(); len(waiting) != 1 || !slices.Equal(brokers, []id.BrokerID{3}) {
					t.Errorf("%v wait for %v", waiting, brokers)
				}
				if res := c.do(decide(c)); res.Code != statepb.Code_OK {
					t.Fatal(res)
				}
				c.wantRecords(10)
				leads = c.leader("t", 0)
				eventually(t, "the Unsure flag to be cleared", func() bool { return !c.partitionState("t", 0).Unsure })
				leads.stop()
				leads.start()
				c.wantRecords(10) // it is not waited for again
			})
		})
	}
}

// A metadata backup predates a reassignment and lists only brokers that have deleted their logs.
// The partition stays offline until an operator accepts an empty log or reassigns it to the brokers
// with the records.
func TestBackupFromBeforeAMove(t *testing.T) {
	for _, from := range [][]int32{{1}, {1, 2}} {
		for _, found := range []bool{true, false} {
			t.Run(fmt.Sprintf("from %v, the records are found: %v", from, found), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := newCluster(t, 4, Config{})
					c.createTopic("t", 1, from)
					mustProduce(t, c.leader("t", 0), "t", 0, "0")
					backup := c.backup()
					c.reassign("t", 3, 4)
					c.completeReassignment("t")
					mustProduce(t, c.leader("t", 0), "t", 0, "1")
					time.Sleep(time.Minute)
					c.restoreMetadata(backup)
					for range 2 { // the second start finds the directories that the first has made
						for b := range id.BrokerID(4) {
							c.brokers[b+1].stop()
							c.brokers[b+1].start()
						}
						time.Sleep(time.Hour)
						leads := c.brokers[c.partitionState("t", 0).Leader]
						if _, err := leads.read("t", 0, 0); err == nil || len(leads.m.Astray()) != 1 {
							t.Fatalf("read error %v, Astray %v; want an error and one partition", err, leads.m.Astray())
						}
					}
					if found {
						c.reassign("t", 3, 4)
						c.completeReassignment("t")
						c.wantRecords(2)
					} else {
						c.do(uncleanElection(c))
						c.wantRecords(0)
					}
					mustProduce(t, c.leader("t", 0), "t", 0, "next")
				})
			})
		}
	}
}

// An empty partition is not mistaken for one that was reassigned.
func TestEmptyPartitionBeginsAfterARecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, Config{})
		c.createTopic("t", 1, []int32{1, 2})
		c.wantRecords(0)
		c.restoreMetadata(c.backup())
		c.brokers[1].start()
		c.brokers[2].start()
		mustProduce(t, c.leader("t", 0), "t", 0, "0")
	})
}

// uncleanElection returns the command for an operator's unclean ElectLeaders request.
func uncleanElection(c *cluster) *statepb.Command {
	row, tid := c.partitionState("t", 0), id.TopicID{1, 1}
	return &statepb.Command{Body: &statepb.Command_ElectLeaders{ElectLeaders: &statepb.ElectLeaders{Elections: []*statepb.Election{
		{TopicId: tid[:], PartitionEpoch: int32(row.Epoch), Leader: int32(row.Leader), Unclean: true},
	}}}}
}

// After a metadata recovery, a partition continues with a stale or empty log. When it is reassigned
// to the broker with the newer records, that log is set aside rather than truncated.
func TestReassignmentSetsAsidePreRecoveryLog(t *testing.T) {
	for _, with := range []struct {
		stale            bool // an old log leads
		written, deleted int  // records, before the reassignment
	}{{true, 0, 0}, {true, 1, 0}, {true, 5, 4}, {false, 0, 0}, {false, 1, 0}, {false, 5, 2}, {false, 5, 5}} {
		stale := with.stale
		t.Run(fmt.Sprintf("%+v", with), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 3, Config{MinISR: 1})
				c.createTopic("t", 1, []int32{1, 2})
				mustProduce(t, c.leader("t", 0), "t", 0, "0")
				c.waitISR("t", 0, 2)
				backup := c.backup()
				if stale {
					c.stopAndFence(2)
				}
				c.reassign("t", 3)
				c.completeReassignment("t")
				mustProduce(t, c.leader("t", 0), "t", 0, "only here")
				time.Sleep(time.Minute)
				c.restoreMetadata(backup)
				for b := range id.BrokerID(3) {
					c.brokers[b+1].start()
				}
				time.Sleep(time.Minute)
				if !stale {
					c.do(uncleanElection(c))
				}
				for range with.written {
					mustProduce(t, c.leader("t", 0), "t", 0, "it has begun")
				}
				time.Sleep(time.Minute)
				if with.deleted > 0 {
					must(t, c.deleteBelow(id.Offset(with.deleted)))
				}
				c.reassign("t", 3)
				c.completeReassignment("t")
				mustProduce(t, c.leader("t", 0), "t", 0, "next")

				b := c.brokers[3]
				aside := b.m.Unknown()
				if len(aside) != 1 {
					t.Fatalf("set aside: %v", aside)
				}
				segment, err := vfs.ReadFile(b.disk, aside[0].Path+"/00000000000000000000.log")
				if !bytes.Contains(segment, []byte("only here")) {
					t.Errorf("the record is gone: %v", err)
				}
			})
		})
	}
}

// The reconciler sees an election before the replica receives its new partition state. The new
// leader must serve its records without a write or fetch to prompt it.
func TestReconcilerSeesElectionBeforeReplica(t *testing.T) {
	for name, elect := range map[string]func(*cluster){
		"a follower takes over": func(c *cluster) {
			c.stopAndFence(2)
			c.brokers[3].holdMetadata(true)
			c.stopAndFence(1)
		},
		"an unclean election": func(c *cluster) {
			c.stopAndFence(3, 2, 1)
			c.brokers[3].start()
			synctest.Wait()
			c.brokers[3].holdMetadata(true)
			c.electUnclean(3)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 3, Config{MinISR: 1})
				c.createTopic("t", 1, []int32{1, 2, 3})
				mustProduce(t, c.leader("t", 0), "t", 0, "0")
				elect(c)
				b := c.brokers[3]
				b.m.env.SetView(b.held[len(b.held)-1].View) // the first step of ApplyChanges
				b.m.SelfChanged()
				synctest.Wait()
				b.holdMetadata(false)
				c.wantRecords(1)
			})
		})
	}
}
