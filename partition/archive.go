package partition

import (
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/tier"
)

// ArchiveSource returns this broker's replicas as backup and restore see them.
func (m *Manager) ArchiveSource() tier.Source { return archiveSource{m} }

type archiveSource struct{ m *Manager }

func (s archiveSource) Cut(topicID id.TopicID, partition int32, barrier id.Index) (*tier.Cut, error) {
	v := s.m.env.View()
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
	self, _ := s.m.env.Self()
	if row, ok := v.Partition(topic.Name, partition); !ok || row.Leader != self {
		return nil, fmt.Errorf("%w: broker %d does not lead %s-%d", tier.ErrNewBarrier, self, topic.Name, partition)
	}
	r, err := s.m.replicas.LookupID(topic.Name, topicID, partition)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", tier.ErrNotReady, err)
	}
	return r.Backup.Cut(barrier)
}

func (s archiveSource) Restores() []tier.RestoreProgress { return s.m.restores.Progress() }
