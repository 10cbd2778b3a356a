package partition

import (
	"fmt"
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/conversion"
	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// grow gives each of the first records of t-0 a growth, by way of a mirror that ends at once.
func (a *archived) grow(records, bytesEach int64) {
	var items []*statepb.PartitionGrowth
	for offset := range records {
		items = append(items, &statepb.PartitionGrowth{TopicId: a.topic[:], From: offset, To: offset + 1, Bytes: bytesEach})
	}
	mirror := &state.Mirror{Name: "m", Servers: []string{"unused"}, Failback: true}
	takeOver := &statepb.MirrorTopic{Mirror: "m", Topic: &statepb.CreateTopic{Name: "t", TopicId: a.topic[:]}}
	promote := &statepb.PromoteTopics{Mirror: "m", Topics: []*statepb.PromotedTopic{{TopicId: a.topic[:]}}}
	a.doAfter(0, mirror.Put(), &statepb.Command{Body: &statepb.Command_MirrorTopic{MirrorTopic: takeOver}},
		state.GrowthCommands(items)[0], &statepb.Command{Body: &statepb.Command_PromoteTopics{PromoteTopics: promote}})
}

// Twelve records have doubled in size, and the limit is what they took in Kafka.
func TestEveryLeaderLeavesGrowthOutOfRetention(t *testing.T) {
	for name, tiered := range map[string]bool{"local": false, "tiered": true} {
		t.Run(name, func(t *testing.T) {
			withArchive(t, func(t *testing.T, a *archived) {
				size := int64(len(batchAt(t, time.Now(), 400)))
				a.fill(12, time.Now())
				a.grow(12, size/2)
				evicted := id.Offset(0)
				if tiered {
					evicted = 4
					a.tierWith("local.retention.bytes", "1")
					a.offload(evicted)
				}
				a.setConfig("t", "retention.bytes", fmt.Sprint(6*size))
				for _, leader := range []id.BrokerID{2, 3} {
					a.elect("t", 0, leader)
					a.wantStarts(0, evicted)
				}
				a.fill(1, time.Now()) // it counts as much as two old ones
				a.wantStarts(2, max(evicted, 2))
				a.fill(9, time.Now())
				time.Sleep(time.Minute)
				if marks, err := a.leader("t", 0).m.Marks("t", 0); err != nil || marks.LogStart < 15 || marks.LogStart > 16 {
					t.Errorf("once the old records are gone, six new ones should remain: %+v, %v", marks, err)
				}
			})
		})
	}
}

// Twelve records have doubled in size. The topic has that ratio, or a lower one that the growth exceeds.
func TestRatioAndGrowthAreAllowedForOnce(t *testing.T) {
	for _, c := range []struct {
		tiered    bool
		converted int64     // of 2 bytes
		laterFrom id.Offset // the log start once there are 24 records
	}{{false, 4, 12}, {true, 4, 12}, {false, 3, 14}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			withArchiveAt(t, state.NewGrowthLevel-1, func(t *testing.T, a *archived) {
				size := int64(len(batchAt(t, time.Now(), 400)))
				a.fill(12, time.Now())
				a.grow(12, size/2)
				evicted := id.Offset(0)
				if c.tiered {
					evicted = 4
					a.tierWith("local.retention.bytes", "1")
					a.offload(evicted)
				}
				a.do(state.RatioCommand(&state.Topic{ID: a.topic}, conversion.Ratio{Kafka: 2, Converted: c.converted}, nil))
				a.setConfig("t", "retention.bytes", fmt.Sprint(6*size))
				a.wantStarts(0, evicted)
				a.fill(2, time.Now())
				if c.converted == 4 {
					a.wantStarts(2, max(evicted, 2))
				}
				a.fill(10, time.Now())
				a.wantStarts(c.laterFrom, c.laterFrom)
			})
		})
	}
}

// Only a follower still has the file of an earlier release, and the leader is as good as rebuilt.
func TestGrowthOfAnEarlierMigrationIsRecordedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := fastRetention
		cfg.SegmentBytes = 1000
		a := &archived{cluster: newClusterAt(t, state.MinServedLevel, 3, cfg)}
		a.topic = a.createTopic("t", 1, []int32{1, 2, 3})
		size := int64(len(batchAt(t, time.Now(), 400)))
		a.fill(12, time.Now())
		var file []byte
		var want conversion.Growth
		for base := id.Offset(0); base < 12; base += 2 {
			file = fmt.Appendf(file, "%d %d %d\n", base, 2*size, size)
			want = append(want, conversion.Step{End: base + 2, Bytes: size})
		}
		migrated := a.brokers[2]
		migrated.stop()
		a.fence(2, true)
		must(t, vfs.WriteFileAtomic(migrated.disk, "data/t-0/barnabas.growth", file))
		expect := func(when string, want conversion.Growth) {
			t.Helper()
			time.Sleep(10 * time.Second)
			if got := a.partitionState("t", 0).Growth; !slices.Equal(got, want) {
				t.Fatalf("%s: the growth is %v, want %v", when, got, want)
			}
		}
		migrated.start()
		expect("after the upgrade", want)
		migrated.stop()
		a.fence(2, true)
		migrated.start()
		expect("after a restart", want)

		a.setConfig("t", "retention.bytes", fmt.Sprint(6*size))
		a.wantStarts(0, 0)
		a.elect("t", 0, 2)
		a.fill(1, time.Now()) // it counts as much as two old ones, although this leader has the file too
		a.wantStarts(2, 2)
	})
}

func (f *mirrorFixture) expectGrowth(want int64) {
	f.t.Helper()
	eventually(f.t, fmt.Sprintf("a growth of %d bytes", want), func() bool {
		g := f.partitionState("t", 0).Growth
		return g.End() == f.end && g.From(0) == want
	})
}

func (f *mirrorFixture) serveFormatV1() {
	f.source.Lock()
	defer f.source.Unlock()
	f.servesV1 = true
}

// growthOfValue is what a message of format v1 with a short value and no key gains in format v2.
const growthOfValue = 68 - 34

func TestMirrorRecordsGrowth(t *testing.T) {
	f := newMirrorFixture(t, 0)
	f.serveFormatV1()
	f.put(0, 0, batchOf(t, "a", "b", "c"))
	f.begin()
	f.expectGrowth(3 * growthOfValue)
	f.expect(0, map[id.Offset]string{0: "a", 1: "b", 2: "c"}) // each leader fetches the last message again
	f.put(3, 0, batchOf(t, "d"))
	f.expectGrowth(4 * growthOfValue)
}

func TestMirrorEstimatesGrowthThatWasNotRecorded(t *testing.T) {
	f := newMirrorFixture(t, 0)
	for offset := range id.Offset(3) {
		f.put(offset, 0, batchOf(t, "a"))
	}
	f.begin()
	f.expect(0, map[id.Offset]string{0: "a", 1: "a", 2: "a"})
	if status := f.leader("t", 0).m.MirrorStatus(); len(f.partitionState("t", 0).Growth) > 0 || len(status) == 1 && !status[0].Growth.IsEmpty() {
		t.Fatalf("batches of format v2 have grown: %+v", status)
	}
	f.serveFormatV1()
	f.elect("t", 0, 2)
	f.expectGrowth(3 * growthOfValue)
}

func TestMirrorInheritsGrowthFromBarnabas(t *testing.T) {
	t.Run("known from the start", func(t *testing.T) { copyOfGrownSource(t, false).expectGrowth(47) })
	t.Run("recorded after the copy", func(t *testing.T) { copyOfGrownSource(t, true).expectGrowth(47) })

}

// copyOfGrownSource has three records with a growth of 47 bytes, which a late source reports only after they are copied.
func copyOfGrownSource(t *testing.T, late bool) *mirrorFixture {
	f := newMirrorFixture(t, 0)
	var reports atomic.Bool
	reports.Store(!late)
	f.fake.ControlKey(kmsg.Metadata.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		f.fake.KeepControl()
		addr := netip.MustParseAddrPort(f.fake.ListenAddrs()[0])
		p := kmsg.NewMetadataResponseTopicPartition()
		if reports.Load() {
			kafkaext.SetGrowth(&p.UnknownTags, conversion.Growth{{End: 1, Bytes: 40}, {End: 3, Bytes: 7}, {End: 9, Bytes: 500}}) // the last is not copied yet
		}
		return &kmsg.MetadataResponse{Version: req.GetVersion(),
			Brokers: []kmsg.MetadataResponseBroker{{Host: addr.Addr().String(), Port: int32(addr.Port())}},
			Topics:  []kmsg.MetadataResponseTopic{{Topic: new("t"), TopicID: [16]byte{1}, Partitions: []kmsg.MetadataResponseTopicPartition{p}}}}, nil, true
	})
	for offset := range id.Offset(3) {
		f.put(offset, 0, batchOf(t, "a"))
	}
	f.begin()
	eventually(t, "the copy", func() bool {
		marks, err := f.leader("t", 0).m.Marks("t", 0)
		return err == nil && marks.HighWatermark == 3
	})
	reports.Store(true)
	return f
}
