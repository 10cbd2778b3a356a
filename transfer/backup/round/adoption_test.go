package round

import (
	"fmt"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store/storetest"
)

// Tiering adopts the backup's segment objects, unless they may have records that compaction removed.
func TestTieringDoesNotReviveCompactedRecords(t *testing.T) {
	for _, compacted := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, "a", storetest.New())
			p := c.createTopic("tiered", 1)[0]
			p.copyDisabled = true
			for i := range 40 {
				p.append(entry{key: fmt.Sprint(i % 39), value: "v"}) // the last replaces the first
			}
			firstBlock := func(manifest string) format.Block {
				return must(format.ReadManifest(t.Context(), c.store, manifest)).Segments[0].Blocks[0]
			}
			before := firstBlock(c.backUp().Topics[0].Partitions[0].Manifest.Key)
			if compacted {
				p.compact(p.row().Leader)
			}
			p.copyDisabled = false
			c.backUp()
			after := firstBlock(p.tier().Manifest)
			data, _, err := format.ReadBlock(t.Context(), c.store, after, nil)
			if first := p.decode(must(data, err))[0].offset; (first > 0) != compacted || (after != before) != compacted {
				t.Errorf("compacted %v: the tier starts with offset %d in %s, the backup in %s", compacted, first, after.Key, before.Key)
			}
		})
	}
}
