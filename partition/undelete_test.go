package partition

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// delayedTopic has one record on two brokers, and a delete delay of three minutes.
func delayedTopic(t *testing.T, level uint32, name string, cfg Config) *cluster {
	c := newClusterAt(t, level, 2, cfg)
	c.createTopic(name, 1, []int32{1, 2})
	c.setConfig(name, "file.delete.delay.ms", "180000")
	mustProduce(t, c.leader(name, 0), name, 0, "precious")
	return c
}

// undelete restores the topic that delayedTopic created, whose ID is {1, 1}.
func (c *cluster) undelete() statepb.Code {
	topic := id.TopicID{1, 1}
	return c.do(&statepb.Command{Body: &statepb.Command_UndeleteTopic{UndeleteTopic: &statepb.UndeleteTopic{TopicId: topic[:], Replace: true}}}).Code
}

// passMinutes advances the cluster clock too.
func (c *cluster) passMinutes(n int) {
	for range n {
		c.doAfter(time.Minute, &statepb.Command{Body: &statepb.Command_Tick{Tick: &statepb.Tick{}}})
		time.Sleep(time.Minute)
	}
}

// A deleted topic's logs survive a restart and are removed after the delete delay.
func TestDeletedTopicStaysForTheDelay(t *testing.T) {
	atBothLevels(t, func(t *testing.T, level uint32) {
		name := strings.Repeat("t", 249)
		c := delayedTopic(t, level, name, Config{})
		c.deleteTopic(name)
		time.Sleep(time.Second)
		c.brokers[2].stop()
		c.brokers[2].start()
		for _, want := range []bool{true, false} {
			c.passMinutes(2)
			for _, b := range c.brokers {
				if b.stores("precious") != want || len(b.m.Unknown()) > 0 {
					t.Errorf("broker %d has %v and reports %v; want the log kept: %v", b.id, b.dirs(), b.m.Unknown(), want)
				}
			}
		}
	})
}

// Between a deletion and its undelete, brokers crash or miss entries, and the name is reused.
func TestUndeleteKeepsRecords(t *testing.T) {
	for seed := range uint64(30) {
		synctest.Test(t, func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 0))
			c := delayedTopic(t, state.MaxLevel, "t", Config{Dirs: []Dir{{Path: "data"}, {Path: "more"}}[:1+seed%2]})
			disturb := func() {
				for n := range id.BrokerID(2) {
					b := c.brokers[n+1]
					// The broker stays in the ISR over a power loss that keeps half of the unsynced data.
					b.keepsISR = true
					switch rng.IntN(4) {
					case 0:
						b.crash(rng, 0.5)
						c.fence(b.id, true)
					case 1:
						b.stop()
						b.start()
					case 2:
						time.Sleep(2 * time.Second)
					}
				}
			}
			for round := range byte(2) {
				disturb()
				c.deleteTopic("t")
				disturb()
				if rng.IntN(2) == 0 {
					c.createTopic("t", 2+round, []int32{2, 1})
					disturb()
				}
				if code := c.undelete(); code != statepb.Code_OK {
					t.Fatalf("seed %d: %v", seed, code)
				}
			}
			for n := range id.BrokerID(2) {
				if b := c.brokers[n+1]; !b.up.Load() {
					b.start()
				}
			}
			c.passMinutes(4)
			c.waitISR("t", 0, 2)
			mustProduce(t, c.leader("t", 0), "t", 0, "next")
			c.wantRecords(2)
			for _, b := range c.brokers {
				if u := b.m.Unknown(); len(u) > 0 {
					t.Errorf("seed %d: broker %d reports %v", seed, b.id, u)
				}
			}
		})
	}
}

// A crash while a topic of the same name was being created leaves an empty directory.
func TestUndeleteReplacesAnEmptyDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := delayedTopic(t, state.MaxLevel, "t", Config{})
		c.deleteTopic("t")
		time.Sleep(time.Second)
		b := c.brokers[2]
		b.stop()
		must(t, vfs.EnsureDir(b.disk, "data/t-0"))
		c.undelete()
		b.start()
		c.wantRecords(1)
		if u := b.m.Unknown(); len(u) > 0 {
			t.Errorf("the broker reports %v", u)
		}
	})
}

// A broker low on disk space removes a deleted topic's logs early. short is the number of such
// brokers, out of two: undelete succeeds only while one replica remains.
func TestShortDiskFreesDeletedTopics(t *testing.T) {
	for short, want := range map[id.BrokerID]statepb.Code{1: statepb.Code_OK, 2: statepb.Code_INVALID} {
		synctest.Test(t, func(t *testing.T) {
			c := delayedTopic(t, state.MaxLevel, "t", Config{})
			c.deleteTopic("t")
			for n := range short {
				b := c.brokers[n+1]
				b.usable.Store(300 << 20)
				time.Sleep(5 * time.Second)
				if b.stores("precious") || b.m.dirs.All[0].Full() != nil {
					t.Errorf("broker %d has %v", b.id, b.dirs())
				}
			}
			if got := c.undelete(); got != want {
				t.Fatalf("%d short disks: %v", short, got)
			} else if got == statepb.Code_OK {
				c.wantRecords(1)
				c.waitISR("t", 0, 2)
			}
		})
	}
}

func TestRestoreFindsATopicDeletedAfterTheBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := delayedTopic(t, state.MaxLevel, "t", Config{})
		backup := c.backup()
		c.deleteTopic("t")
		c.passMinutes(1)
		c.restoreMetadata(backup)
		c.brokers[1].start()
		c.brokers[2].start()
		c.wantRecords(1)
	})
}
