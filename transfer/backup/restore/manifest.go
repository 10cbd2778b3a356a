package restore

import (
	"context"
	"slices"

	"github.com/barnabas-mq/barnabas/transfer/backup/format"
)

// replaceLostManifest keeps a lost manifest from costing all the segment objects that it lists. A
// chain's manifests only grow at the end, so that of an earlier point locates the older records.
func (c *copier) replaceLostManifest(ctx context.Context) error {
	lost := c.source.Manifest
	if lost.Key == "" {
		return nil
	}
	if _, err := format.ReadManifest(ctx, c.store, lost.Key); !format.IsLost(err) {
		return err
	}
	earlier, err := c.earlierManifest(ctx)
	if err != nil || earlier.Key == "" {
		return err
	}
	patched := *c.source
	patched.Manifest = earlier
	if earlier.End < lost.End {
		// The remaining offsets become a block of the lost object, which fails to load like any other.
		rest := format.Block{Span: lost.Span, Key: lost.Key, Size: 1}
		rest.Base = earlier.End
		patched.Tail = append([]format.Block{rest}, patched.Tail...)
	}
	c.source = &patched
	return nil
}

// earlierManifest returns the newest readable predecessor of the chain's manifest, or one without a key.
func (c *copier) earlierManifest(ctx context.Context) (none format.ManifestRef, _ error) {
	restored, _ := format.ParsePointKey(c.origin.Point)
	points, err := format.ListPoints(ctx, c.store)
	for _, info := range slices.Backward(points) {
		if info.Round.Generation != restored.Round.Generation || info.Round.Compare(restored.Round) >= 0 {
			continue // another generation may have continued the chain with other records
		}
		p, err := format.ReadPoint(ctx, c.store, info.Key())
		if format.IsLost(err) {
			continue
		} else if err != nil {
			return none, err
		}
		t := topicNamed(p, c.origin.SourceName)
		if t == nil || t.ID != c.origin.SourceID || int(c.key.Partition) >= len(t.Partitions) {
			break
		}
		old := &t.Partitions[c.key.Partition]
		sameChain := old.Since != 0 && old.Since == c.source.Since && old.Manifest.End <= c.source.Manifest.End
		if !sameChain || old.Manifest.Key == "" {
			break
		}
		if _, err := format.ReadManifest(ctx, c.store, old.Manifest.Key); !format.IsLost(err) {
			return old.Manifest, err
		}
	}
	return none, err
}
