package partition

import (
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/tier"
)

var _ tier.Source = (*Manager)(nil)

// Cut returns the part of a log led here that belongs to the backup at a metadata index. See tier.Source.
func (m *Manager) Cut(topicID id.TopicID, partition int32, barrier id.Index) (*tier.Cut, error) {
	v := m.env.View()
	if v.Index() < barrier {
		return nil, fmt.Errorf("%w: this broker has not applied the barrier", tier.ErrNotReady)
	}
	topic, ok := v.TopicByID(topicID)
	if !ok {
		return nil, fmt.Errorf("%w: topic %s was deleted", tier.ErrNewBarrier, topicID)
	}
	if _, ok := v.RestoreTarget(topicID, partition); ok {
		return nil, fmt.Errorf("%s-%d: %w", topic.Name, partition, tier.ErrRestoring)
	}
	self, _ := m.env.Self()
	if row, ok := v.Partition(topic.Name, partition); !ok || row.Leader != self {
		return nil, fmt.Errorf("%w: broker %d does not lead %s-%d", tier.ErrNewBarrier, self, topic.Name, partition)
	}
	r, err := m.replicas.LookupID(topic.Name, topicID, partition)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", tier.ErrNotReady, err)
	}
	return r.Backup.Cut(barrier)
}

// Restores lists the replicas whose partition has a pending restore, in no order.
func (m *Manager) Restores() []tier.RestoreProgress { return m.restores.Progress() }
