package round

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
	"github.com/barnabas-mq/barnabas/transfer/backup/store/storetest"
)

var seeds = flag.Uint64("seeds", 8, "number of histories in each seeded test")

// TestRandomHistories checks that every retained point and tier row reads back exactly, and that
// everything else is eventually deleted, whatever happens between and during rounds.
func TestRandomHistories(t *testing.T) {
	for seed := range *seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { runHistory(t, seed) })
		})
	}
}

func runHistory(t *testing.T, seed uint64) {
	c, rng := newCluster(t, "a", storetest.New()), rand.New(rand.NewPCG(seed, 0))
	partitions := slices.Concat(c.createTopic("plain", 1), c.createTopic("tiered", 1), c.createTopic("compacted", 2))
	for range 30 {
		for _, p := range partitions {
			for range rng.IntN(8) {
				p.randomEvent(rng)
			}
			p.disturbReads(rand.New(rand.NewPCG(rng.Uint64(), 0)))
		}
		c.withRandomFault(rng, store.OpPut, func() { c.leader.round(t.Context()) })
		if c.leader.previous != nil {
			c.checkPoint(c.leader.previous)
		}
		time.Sleep(pick(rng, interval, interval, interval, deleteDelay, time.Hour, time.Hour, 25*time.Hour))
		switch rng.IntN(8) {
		case 0:
			c.restart()
		case 1, 2, 3:
			c.withRandomFault(rng, store.OpDelete, func() { _ = c.leader.collect(t.Context()) })
			c.checkStore()
		}
	}
	for _, p := range partitions {
		p.beforeRead = nil
	}
	c.leader.round(t.Context()) // may discard an outdated draft
	c.backUp()
	time.Sleep(retention)
	c.collectAll()
	c.checkNoOrphans()
}

func pick[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }

// withRandomFault may fail the reads or the writes of one kind of object, or lose their responses.
func (c *testCluster) withRandomFault(rng *rand.Rand, write store.Op, fn func()) {
	if rng.IntN(3) == 0 {
		failing, kind := pick(rng, write, write, store.OpGet), pick(rng, "segment", "pack", "manifest", "snapshot", "points/", "generations/")
		install := pick(rng, c.store.Before, c.store.After)
		install(func(_ context.Context, op store.Op, key string) error {
			if op == failing && strings.Contains(key, kind) {
				return &store.Error{Class: store.ErrUnavailable}
			}
			return nil
		})
		defer install(nil)
	}
	fn()
}

// disturbReads may make the next round run out of time, or race with changes to the log.
func (p *testPartition) disturbReads(rng *rand.Rand) {
	p.beforeRead = pick(rng, nil, nil, func() { time.Sleep(interval) }, func() {
		for range rng.IntN(4) {
			p.randomEvent(rng)
		}
	})
}

func (p *testPartition) randomEvent(rng *rand.Rand) {
	switch n := rng.IntN(30); {
	case n < 14:
		producer := rng.Int64N(3)
		for range 1 + rng.IntN(6) {
			p.append(entry{producer: producer, key: fmt.Sprint(rng.IntN(40)), value: pick(rng, "", "x", "y")})
		}
	case n < 21:
		for _, open := range p.replicas[0].Producers().OpenTransactions() {
			if rng.IntN(4) > 0 {
				p.append(entry{producer: open.ProducerID, marker: true, commit: rng.IntN(3) > 0})
			}
		}
	case n == 21:
		p.elect(1 - p.row().Leader)
	case n == 22:
		p.electUncleanly(max(p.end()-id.Offset(rng.IntN(20)), p.truncationFloor()))
	case p.topic == "compacted":
		p.compact(pick(rng, p.row().Leader, p.row().Leader, 1-p.row().Leader))
	case n == 23:
		p.deleteBelow(min(p.start+id.Offset(rng.IntN(50)), p.end()))
	default:
		p.evictBelow(p.tier().End)
	}
}

// truncationFloor keeps unclean elections from undoing what compaction or tiering has relied on,
// which the history cannot express.
func (p *testPartition) truncationFloor() id.Offset {
	floor := max(p.start, p.tier().End, p.replicas[0].ReplacedBy(), p.replicas[1].ReplacedBy())
	for _, e := range p.history[floor:] {
		if e.marker && p.topic != "plain" {
			floor = e.offset + 1
		}
	}
	return floor
}
