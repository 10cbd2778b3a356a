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
			clean, _, _ := snapshot.Log.Cleaner().Dirty(snapshot.HighWatermark, 0)
			p.CompactableBytes = max(snapshot.Log.Size()-clean, 0)
		}
		all = append(all, p)
	}
	return all
}
