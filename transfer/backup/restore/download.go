package restore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

// Downloader implements tier.Restorer.
type Downloader struct {
	store store.Store
	view  func() *state.View

	lock   chan struct{}                            // held while a point loads, so that it loads once
	points map[string]map[id.TopicID][]format.Chain // by key
}

// NewDownloader returns a Downloader for the restore targets in the metadata.
func NewDownloader(s store.Store, view func() *state.View) *Downloader {
	return &Downloader{store: s, view: view, lock: make(chan struct{}, 1), points: map[string]map[id.TopicID][]format.Chain{}}
}

// Download implements tier.Restorer.
func (d *Downloader) Download(ctx context.Context, topic id.TopicID, partition int32, to tier.RestoreSink) error {
	v := d.view()
	target, ok := v.RestoreTarget(topic, partition)
	if !ok {
		return errors.New("the partition has no pending restore")
	}
	origin, _ := v.TopicRestore(topic)
	chain, err := d.chain(ctx, origin, partition)
	if format.IsLost(err) {
		return fmt.Errorf("%w; unless the object can be put back, delete the topic and run `barnabas topic restore --at` with another point", err)
	}
	if err != nil {
		return err
	}
	c := &copier{Downloader: d, key: state.TopicIDPartition{Topic: topic, Partition: partition}, origin: origin, source: chain, to: to}
	return c.run(ctx, target.LocalStart)
}

func (d *Downloader) chain(ctx context.Context, origin *state.TopicRestore, partition int32) (*format.Chain, error) {
	select {
	case d.lock <- struct{}{}:
		defer func() { <-d.lock }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	topics, ok := d.points[origin.Point]
	if !ok {
		point, err := format.ReadPoint(ctx, d.store, origin.Point)
		if err != nil {
			return nil, err
		}
		topics = map[id.TopicID][]format.Chain{}
		for _, t := range point.Topics {
			topics[t.ID] = t.Partitions
		}
		pinned := d.view().PinnedPoints()
		maps.DeleteFunc(d.points, func(key string, _ map[id.TopicID][]format.Chain) bool { return !slices.Contains(pinned, key) })
		d.points[origin.Point] = topics
	}
	if int(partition) >= len(topics[origin.SourceID]) {
		return nil, fmt.Errorf("%s lacks the partition: check that all nodes have the same object.storage.url", origin.Point)
	}
	return &topics[origin.SourceID][partition], nil
}
