package round

import (
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store/storetest"
)

// TestHealthyMeansRestorable combines short listings, lost objects, incomplete moves and copies of the
// cluster. After each check, and each round that follows one, a restore is exact or the status is not
// healthy. The backups are small enough for one sample.
func TestHealthyMeansRestorable(t *testing.T) {
	for seed := range *seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { runStoreFaults(t, seed) })
		})
	}
}

func runStoreFaults(t *testing.T, seed uint64) {
	cryptotest.SetGlobalRandom(t, seed) // for object keys
	c, rng := newCluster(t, "a", storetest.New()), rand.New(rand.NewPCG(seed, 1))
	plain, tiered := c.createTopic("plain", 1)[0], c.createTopic("tiered", 1)[0]
	versions := storetest.New() // every object as it was written
	saveVersions := func() {
		for _, key := range c.store.Keys(format.ObjectPrefix) {
			_ = versions.Create(t.Context(), key, must(c.store.Get(t.Context(), key))) // the first version stays
		}
	}
	c.backUp()
	for range 20 {
		plain.produce(rng.IntN(12))
		tiered.produce(rng.IntN(12))
		c.leader.round(t.Context())
		saveVersions()
		c.store.Hide(nil)
		for range rng.IntN(4) {
			c.randomStoreFault(rng)
			saveVersions()
		}
		time.Sleep(pick(rng, interval, deleteDelay, retention))
		_ = c.leader.collect(t.Context())
		if c.leader.check(t.Context()); c.healthy() {
			c.expectRestorable()
		}
		if rng.IntN(4) == 0 && !tiered.evictionHeld() {
			tiered.evictBelow(tiered.tier().End)
		}
		if c.leader.round(t.Context()); c.healthy() {
			c.expectRestorable()
		}
	}
	// The status must also recover. Only evicted records need the operator.
	c.store.Hide(nil)
	for range 3 {
		c.leader.check(t.Context())
		c.leader.round(t.Context())
		for _, key := range c.view.Load().Backup().LostObjects {
			if data, err := versions.Get(t.Context(), key); err == nil && tiered.replicas[0].LogStart() > 0 {
				check(c.store.Put(t.Context(), key, data))
			}
		}
	}
	must(c.leader.Create(t.Context()))
	c.expectRestorable()
}

func (c *testCluster) randomStoreFault(rng *rand.Rand) {
	ctx, salt := c.t.Context(), rng.Uint32()
	some := func(key string) bool { return crc32.Update(salt, crc32.IEEETable, []byte(key))%8 == 0 }
	switch rng.IntN(8) {
	case 0:
		prefix := pick(rng, "", format.PointPrefix, format.ObjectPrefix)
		c.store.Hide(pick(rng, some, func(key string) bool { return strings.HasPrefix(key, prefix) }))
	case 1:
		moved := storetest.New()
		for _, key := range c.store.Keys("") {
			if !some(key) || strings.HasPrefix(key, "generations/") {
				check(moved.Put(ctx, key, must(c.store.Get(ctx, key))))
			}
		}
		c.useStore(moved)
		c.leader.round(ctx)
	case 2:
		c.restart()
		c.leader.round(ctx)
	case 3:
		other := c.clone()
		if rng.IntN(2) == 0 {
			other.recoverMetadata()
		}
		c.whileAnswering(func() { other.expectHarmless() })
	default:
		keys := slices.Concat(c.store.Keys(format.ObjectPrefix), c.store.Keys(format.PointPrefix), c.store.Keys(format.HeadKey))
		pick(rng, c.remove, c.corrupt, c.truncate)(pick(rng, keys...))
	}
}
