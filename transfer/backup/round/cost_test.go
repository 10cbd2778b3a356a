package round

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
	"github.com/barnabas-mq/barnabas/transfer/backup/store/storetest"
)

// The goal, in bytes per byte produced, from 10 kB a minute per partition.
const maxUploaded, maxRetained = 2.5, 2.0

type costWorkload struct {
	name     string
	rates    []int // of each partition, in bytes per minute
	interval time.Duration
}

// cost counts every object, including points, snapshots and manifests.
type cost struct {
	uploaded, retained float64 // per byte produced
	putsPerHour        float64
}

// measure runs the Leader with the default retention and delete delay.
func (w costWorkload) measure(t *testing.T, duration time.Duration) (result cost) {
	synctest.Test(t, func(t *testing.T) {
		const batchesPerMinute, batchOverhead = 10, 70
		c, rng := newCluster(t, "a", storetest.New()), rand.New(rand.NewPCG(1, 0))
		c.createTopic("plain", int32(len(w.rates)))
		var logs generatedTopic
		for _, rate := range w.rates {
			logs = append(logs, &generatedLog{value: make([]byte, rate/batchesPerMinute-batchOverhead), codecs: record.NewCodecs(0)})
		}
		metered, cfg := &meteredStore{Memory: c.store, sizes: map[string]int64{}}, c.leader.cfg
		cfg.Store, cfg.Interval, cfg.Retention, cfg.DeleteDelay = metered, w.interval, 7*24*time.Hour, time.Hour
		c.leader = New(cfg)
		c.useFullSizeObjects()
		for _, u := range c.uploaders {
			u.Store, u.Retention, u.Source = metered, cfg.Retention, func() tier.Source { return logs }
		}
		c.run()
		betweenRounds := func(fn func()) {
			check(c.leader.Exclusive(t.Context(), func() error { fn(); return nil }))
		}
		time.Sleep(time.Second)
		for range duration / time.Minute {
			betweenRounds(func() {
				for _, l := range logs {
					l.produce(batchesPerMinute/2+rng.IntN(batchesPerMinute+1), time.Now().Add(-time.Duration(rng.IntN(6000))*time.Millisecond))
				}
			})
			time.Sleep(time.Minute)
		}
		produced := 0.0
		for i, chain := range c.backUp().Topics[0].Partitions {
			produced += float64(logs[i].bytes())
			if chain.Bytes() != logs[i].bytes() {
				t.Errorf("the backup has %d of partition %d's %d bytes", chain.Bytes(), i, logs[i].bytes())
			}
		}
		betweenRounds(func() {
			result = cost{float64(metered.uploaded) / produced, float64(metered.retained()) / produced, float64(c.store.Requests(store.OpPut)) / duration.Hours()}
		})
	})
	if slices.Max(w.rates) >= 10e3 && (result.uploaded > maxUploaded || result.retained > maxRetained) {
		t.Errorf("%s: %.2f bytes uploaded and %.2f retained per byte produced", w.name, result.uploaded, result.retained)
	}
	return result
}

// The slowest partition shares packs with the first, and must not keep them from being deleted.
func TestCostFollowsTheData(t *testing.T) {
	costWorkload{"slow partitions", []int{20e3, 10e3, 1e3}, time.Minute}.measure(t, 6*time.Hour)
}

func TestNewRecordsGoBeforeRewrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "a", storetest.New())
		partitions := c.createTopic("plain", 40)
		produce := func(records int) {
			for _, p := range partitions {
				for range records {
					p.append(entry{key: "k", value: strings.Repeat("x", 3000)})
				}
			}
		}
		for _, u := range c.uploaders {
			u.SegmentBytes = 60_000
		}
		produce(9) // one more makes every tail due for a segment object
		c.backUp()
		for _, u := range c.uploaders {
			u.BytesPerSecond = 15_000 // a round can upload the new records, but not the tails
		}
		for range 10 {
			produce(1)
			c.checkPoint(c.backUp())
			time.Sleep(interval)
		}
		for n, chain := range c.leader.previous.Topics[0].Partitions {
			if chain.Manifest.Key == "" {
				t.Errorf("partition %d was never sealed", n)
			}
		}
	})
}

func TestFrequentRoundsKeepTheTailBounded(t *testing.T) {
	for _, producer := range []int64{0, 1} { // an open transaction cannot be sealed
		withPartition(t, "plain", func(t *testing.T, c *testCluster, p *testPartition) {
			c.useFullSizeObjects()
			for range 100 {
				p.append(entry{producer: producer, key: "k", value: strings.Repeat("x", 3000)})
				if tail := firstChain(c.backUp()).Tail; len(tail) > 64 {
					t.Fatalf("the tail has %d blocks", len(tail))
				}
			}
			c.checkPoint(c.leader.previous)
		})
	}
}
