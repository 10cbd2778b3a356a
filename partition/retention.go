package partition

import (
	"context"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// RetentionPreview is what a partition's settings would remove now, even if retention is paused.
type RetentionPreview struct {
	Topic            string
	Partition        int32
	From, To         id.Offset // retention would delete [From, To)
	Bytes            int64
	Reason           string
	CompactableBytes int64 // not compacted yet
}

// previewTimeout bounds the time that a preview waits for object storage.
const previewTimeout = 5 * time.Second

// PreviewRetention lists every partition that this broker leads and can read, in no order.
func (m *Manager) PreviewRetention() (all []RetentionPreview) {
	ctx, cancel := context.WithTimeout(context.Background(), previewTimeout)
	defer cancel()
	for _, r := range m.replicas.All() {
		snapshot, err := r.BeginRead(-1)
		if err != nil {
			continue
		}
		conf := m.configOf(m.env.View(), r.ID.Topic, r.TopicID) // the replica's may lag a change
		e, err := m.jobs.Preview(ctx, snapshot, conf)
		if err != nil {
			continue
		}
		p := RetentionPreview{
			Topic:     r.ID.Topic,
			Partition: r.ID.Partition,
			From:      e.From,
			To:        e.To,
			Bytes:     e.Bytes,
			Reason:    e.Reason,
		}
		if conf.Compacts {
			clean, _, _ := snapshot.Log.Dirty(snapshot.HighWatermark, 0)
			p.CompactableBytes = max(snapshot.Log.Size()-clean, 0)
		}
		all = append(all, p)
	}
	return all
}

// PromotionPreview says which limits would delete records of a mirrored partition if it were promoted now.
type PromotionPreview struct {
	Topic          string
	Partition      int32
	ByTime, BySize bool
}

// PreviewPromotion lists the partitions of a mirror that this broker leads and can read, in no order.
func (m *Manager) PreviewPromotion(ctx context.Context, mirror string) (all []PromotionPreview) {
	ctx, cancel := context.WithTimeout(ctx, previewTimeout)
	defer cancel()
	for _, r := range m.replicas.All() {
		if r.Meta.Mirror() != mirror {
			continue
		}
		snapshot, err := r.BeginRead(-1)
		if err != nil {
			continue
		}
		snapshot.HighWatermark = snapshot.Log.LogEnd() // the followers are about to have the rest
		conf := m.configOf(m.env.View(), r.ID.Topic, r.TopicID)
		conf.AsPromoted = true
		timeOnly, sizeOnly := *conf, *conf
		timeOnly.RetentionBytes = -1
		sizeOnly.RetentionMs = -1
		byTime, timeErr := m.jobs.Preview(ctx, snapshot, &timeOnly)
		bySize, sizeErr := m.jobs.Preview(ctx, snapshot, &sizeOnly)
		if timeErr != nil || sizeErr != nil {
			continue
		}
		all = append(all, PromotionPreview{
			Topic:     r.ID.Topic,
			Partition: r.ID.Partition,
			ByTime:    byTime.To > byTime.From,
			BySize:    bySize.To > bySize.From,
		})
	}
	return all
}
