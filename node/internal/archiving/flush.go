package archiving

import (
	"context"
	"errors"
	"time"

	"github.com/barnabas-mq/barnabas/internal/archive/api"
)

// flushLimit is how long a shutdown waits for its recovery point.
const flushLimit = 5 * time.Second

// Flush requests a recovery point before this node stops, because the rest of the cluster may be
// stopping too. It does not wait for a backup that is already failing.
func (s *Service) Flush(ctx context.Context) {
	s.stopping.Store(true)
	status := s.Status()
	if status.State != api.Active {
		return
	}
	err := errors.New(status.Error)
	if status.Error == "" {
		ctx, cancel := context.WithTimeout(ctx, flushLimit)
		defer cancel()
		_, err = s.callLeader(ctx, actionCall{Action: api.Flush})
	}
	if err != nil {
		s.Log.Warn("stopping without a final recovery point; if the whole cluster stops, its newest records are only on its disks", "error", err)
	}
}
