package partition

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/conversion"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A value of 10 bytes takes 36 in message format 0, 44 in format 1, and 78 as a batch. A segment holds 12.
const (
	smallLimit      = 60 * 36
	keptInFormat0   = 60
	keptInFormat1   = 50
	keptInFormat2   = 28
	smallPerSegment = 12
)

var smallRatio = conversion.Ratio{Kafka: smallLimit, Converted: 60 * 78}

func withSizeLimit(t *testing.T, level uint32, format string, test func(*archived)) {
	synctest.Test(t, func(t *testing.T) {
		a, cfg := &archived{}, fastRetention
		cfg.SegmentBytes, cfg.MinISR, cfg.Cleaner.Off = 1000, 1, true
		a.cluster = newClusterAt(t, level, 3, cfg, func(c *cluster) { c.remote, c.restorer = a, a })
		a.topic = a.createTopic("t", 1, []int32{1, 2, 3})
		a.setBackup(statepb.BackupMode_BACKUP_ACTIVE, 0)
		a.setConfig("t", "retention.bytes", fmt.Sprint(smallLimit))
		if format != "" {
			a.setConfig("t", "message.format.version", format)
		}
		synctest.Wait()
		test(a)
	})
}

func (a *archived) fillSmall(records int) {
	batch := func() []byte {
		out, err := record.NewCodecs(0).Build(nil, record.PlainHeader(), []record.Record{{Timestamp: time.Now().UnixMilli(), Key: []byte("k"), Value: make([]byte, 9)}})
		must(a.t, err)
		return out
	}
	for range records {
		must(a.t, a.leader("t", 0).produce("t", 0, -1, time.Minute, batch()).Err)
	}
}

// wantKept lets retention run. It deletes whole segments, so up to one more may remain.
func (a *archived) wantKept(when string, want int) {
	a.t.Helper()
	time.Sleep(4 * time.Second)
	marks, err := a.leader("t", 0).m.Marks("t", 0)
	must(a.t, err)
	if kept := int(marks.HighWatermark - marks.LogStart); kept < want || kept > want+smallPerSegment {
		a.t.Errorf("%s: %d records remain, want %d and at most a segment more", when, kept, want)
	}
}

func (a *archived) raiseLevel() {
	a.command(&statepb.Command{Body: &statepb.Command_RaiseLevel{RaiseLevel: &statepb.RaiseLevel{Level: state.NewGrowthLevel}}})
	synctest.Wait()
}

func (a *archived) setRatio(r conversion.Ratio) {
	a.command(state.RatioCommand(&state.Topic{ID: a.topic}, r, nil))
	synctest.Wait()
}

func TestSizeLimitKeepsAsManyNewRecordsAsKafka(t *testing.T) {
	for format, want := range map[string]int{"0.8.2": keptInFormat0, "0.10.2": keptInFormat1, "1.1": keptInFormat2} {
		t.Run(format, func(t *testing.T) {
			withSizeLimit(t, state.MaxLevel, format, func(a *archived) {
				a.fillSmall(200)
				a.wantKept("at first", want)
				recorded := a.partitionState("t", 0).Growth
				if isRecorded := len(recorded) > 0; isRecorded != (want > keptInFormat2) {
					a.t.Errorf("the metadata has the growth %v", recorded)
				}
				index := a.view().Index()
				time.Sleep(10 * time.Second)
				if a.view().Index() != index {
					a.t.Error("an idle partition causes proposals")
				}
				a.fillSmall(40) // no retention check records these
				a.elect("t", 0, 2)
				a.wantKept("under another leader", want)
			})
		})
	}
}

func TestRaisedFormatKeepsTheGrowthOfEarlierRecords(t *testing.T) {
	withSizeLimit(t, state.MaxLevel, "0.8.2", func(a *archived) {
		a.fillSmall(keptInFormat0)
		a.setConfig("t", "message.format.version", "1.1")
		a.wantKept("after the change", keptInFormat0)
		a.fillSmall(100)
		a.wantKept("with new records", keptInFormat2)
	})
}

func TestSizeLimitThatIsSetLaterAllowsForGrowth(t *testing.T) {
	for name, tiered := range map[string]bool{"local": false, "tiered": true} {
		t.Run(name, func(t *testing.T) {
			withSizeLimit(t, state.MaxLevel, "0.8.2", func(a *archived) {
				a.setConfig("t", "retention.bytes", "-1")
				synctest.Wait()
				a.fillSmall(100)
				if tiered {
					a.tierWith("local.retention.bytes", "1")
					a.offload(84)
				}
				a.wantKept("without a limit", 100)
				if g := a.partitionState("t", 0).Growth; len(g) > 0 {
					a.t.Errorf("a topic without a limit has recorded %v", g)
				}
				a.elect("t", 0, 2)
				a.setConfig("t", "retention.bytes", fmt.Sprint(smallLimit))
				a.wantKept("with the limit", keptInFormat0)
			})
		})
	}
}

func TestSizeLimitDoesNotWaitForTheMetadata(t *testing.T) {
	withSizeLimit(t, state.MaxLevel, "0.8.2", func(a *archived) {
		a.leader("t", 0)
		a.refusesGrowth.Store(true)
		a.fillSmall(200)
		a.wantKept("while proposals fail", keptInFormat0)
		a.refusesGrowth.Store(false)
		time.Sleep(2 * time.Second)
		if len(a.partitionState("t", 0).Growth) == 0 {
			a.t.Error("the proposal was not repeated")
		}
	})
}

func TestGrowthOfACompactedTopicIsAllowedForButNotRecorded(t *testing.T) {
	withSizeLimit(t, state.MaxLevel, "0.10.2", func(a *archived) {
		a.setConfig("t", "cleanup.policy", "compact,delete")
		synctest.Wait()
		a.fillSmall(200)
		a.wantKept("at the limit", keptInFormat1)
		if g := a.partitionState("t", 0).Growth; len(g) > 0 {
			a.t.Errorf("compaction cannot lower the recorded growth %v", g)
		}
	})
}

func TestNewGrowthNeedsItsLevel(t *testing.T) {
	withSizeLimit(t, state.NewGrowthLevel-1, "0.8.2", func(a *archived) {
		a.fillSmall(100)
		a.wantKept("below the level", keptInFormat2)
		a.raiseLevel()
		a.fillSmall(100)
		a.wantKept("at the level", keptInFormat0)
	})
}

func TestRaisingTheLevelKeepsWhatARatioKept(t *testing.T) {
	for format, later := range map[string]int{"0.8.2": keptInFormat0, "": keptInFormat1, "1.1": keptInFormat2} {
		t.Run(format, func(t *testing.T) {
			withSizeLimit(t, state.NewGrowthLevel-1, format, func(a *archived) {
				a.setRatio(smallRatio)
				a.fillSmall(200)
				a.wantKept("below the level", keptInFormat0)
				a.elect("t", 0, 2)
				a.brokers[3].setSpace(0) // the records are on the disk already
				a.raiseLevel()
				a.wantKept("at the level", keptInFormat0)
				a.brokers[3].usable.Store(0)
				a.fillSmall(120)
				a.wantKept("with new records", later)
				if g := a.partitionState("t", 0).Growth; g.End() != 320 {
					a.t.Errorf("the next leader would apply the ratio to the records after %v", g)
				}
			})
		})
	}
}

func TestRatioKeepsItsSpaceOnANearlyFullDisk(t *testing.T) {
	withSizeLimit(t, state.NewGrowthLevel-1, "0.8.2", func(a *archived) {
		a.setRatio(smallRatio)
		a.fillSmall(200) // this leader measures them, and estimates nothing
		a.wantKept("below the level", keptInFormat0)
		a.brokers[3].setSpace(0)
		a.raiseLevel()
		a.wantKept("at the level", keptInFormat0)
		a.fillSmall(120)
		a.wantKept("with new records", keptInFormat0)
	})
}

func TestLimitThatAMigrationRaisedGetsNoMoreGrowth(t *testing.T) {
	published := smallRatio
	published.Published = true
	for _, limit := range []int64{published.Kafka, published.Converted} {
		t.Run(fmt.Sprint(limit), func(t *testing.T) {
			withSizeLimit(t, state.MaxLevel, "0.8.2", func(a *archived) {
				a.setConfig("t", "retention.bytes", fmt.Sprint(limit))
				a.setRatio(published)
				a.wantKept("before any record", 0)
				a.fillSmall(300)
				a.wantKept("at the limit", keptInFormat0)
			})
		})
	}
}

// setSpace leaves so many bytes beyond the reserve and the margin of the broker's disk.
func (b *broker) setSpace(bytes int64) { b.usable.Store(1<<30 + logdir.ReservedBytes + bytes) }

func TestGrowthFitsTheSmallestDisk(t *testing.T) {
	const capacity = smallLimit + 1000 + 1000 // a segment, and two fifths of the growth
	for _, small := range []id.BrokerID{1, 3} {
		t.Run(fmt.Sprint("broker ", small), func(t *testing.T) {
			withSizeLimit(t, state.MaxLevel, "0.8.2", func(a *archived) {
				leader := a.leader("t", 0)
				stored := a.brokers[small].m.replicas.Find(id.TopicPartition{Topic: "t"}).Status().Log
				fill := func(when string) {
					const perCheck = 4 // records, which the margin holds
					for range 40 {
						a.fillSmall(perCheck)
						if size := stored.Size(); size > capacity+perCheck*78 {
							a.t.Fatalf("%s: the partition has %d bytes, and the disk holds %d", when, size, capacity)
						}
						time.Sleep(time.Second)
						synctest.Wait()
					}
					a.wantKept(when, (smallLimit+1000)/78+1)
					if got, want := leader.m.Shortages(), []Shortage{{Topic: "t", Broker: small}}; !slices.Equal(got, want) {
						a.t.Errorf("%s: the shortages are %v, want %v", when, got, want)
					}
				}
				a.brokers[small].setSpace(capacity)
				a.brokers[small].stored.Store(stored)
				a.fillSmall(25)
				a.wantKept("below the limit", 25)
				if got := leader.m.Shortages(); len(got) > 0 {
					a.t.Errorf("nothing is deleted yet, but the shortages are %v", got)
				}
				fill("while it responds")
				leader.unreachable.Store(id.BrokerID(3), true)
				fill("while the follower does not respond")
				leader.unreachable.Clear()

				a.brokers[small].setSpace(1 << 20)
				time.Sleep(2 * time.Second)
				a.fillSmall(100)
				a.wantKept("with more space", keptInFormat0)
				if got := leader.m.Shortages(); len(got) > 0 {
					a.t.Errorf("with more space, the shortages are %v", got)
				}
			})
		})
	}
}

func TestSilentFollowerDeletesNoRecords(t *testing.T) {
	withSizeLimit(t, state.MaxLevel, "0.8.2", func(a *archived) {
		a.brokers[3].stop()
		a.fence(3, true)
		a.fillSmall(200)
		a.wantKept("without its report", keptInFormat0)
	})
}

func TestGrowthOfAllPartitionsIsProposedTogether(t *testing.T) {
	withSizeLimit(t, state.MaxLevel, "", func(a *archived) {
		const partitions = 20
		a.createTopic("wide", 2, slices.Repeat([][]int32{{1}}, partitions)...)
		a.setConfig("wide", "retention.bytes", "1000000", "message.format.version", "0.8.2")
		a.leader("wide", partitions-1)
		time.Sleep(5 * time.Second)
		before := a.view().Index()
		for p := range int32(partitions) {
			must(a.t, a.brokers[1].produce("wide", p, -1, time.Minute, batchAt(a.t, time.Now(), 10)).Err)
		}
		time.Sleep(5 * time.Second)
		for p := range int32(partitions) {
			if g := a.partitionState("wide", p).Growth; g.From(0) != 78-36 {
				a.t.Errorf("partition %d has the growth %v", p, g)
			}
		}
		if commands := a.view().Index() - before; commands > 2 { // a check may fall between the writes
			a.t.Errorf("%d commands", commands)
		}
	})
}
