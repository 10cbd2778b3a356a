package lagwatch

import (
	"context"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/arrival"
	"github.com/barnabas-mq/barnabas/partition"
)

// OffsetByArrival implements kafka.Deps.OffsetByArrival.
func (s *Service) OffsetByArrival(ctx context.Context, q partition.ArrivalLookup) (partition.TimedOffset, arrival.Precision, error) {
	return s.Parts.OffsetByArrival(ctx, q, func(tp id.TopicPartition, topic id.TopicID, age time.Duration) partition.Arrivals {
		now := s.Clock.Boot()
		return s.tracker.arrivalsAround(tp, topic, now, now-age)
	})
}
