package archiving

import (
	"context"
	"errors"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
)

// flushLimit is how long a shutdown waits for its recovery point.
const flushLimit = 5 * time.Second

// Flush requests a recovery point before this node stops, because the rest of the cluster may be
// stopping too. It does not wait for a backup that is already failing.
func (s *Service) Flush(ctx context.Context) {
	s.stopping.Store(true)
	status := s.Status()
	if status.State != backupapi.Active {
		return
	}
	err := errors.New(status.Error)
	if status.Error == "" {
		ctx, cancel := context.WithTimeout(ctx, flushLimit)
		defer cancel()
		_, err = s.callLeader(ctx, actionCall{Action: backupapi.Flush})
	}
	if err != nil {
		s.Log.Warn("stopping without a final recovery point; if the whole cluster stops, its newest records are only on its disks",
			"error", err)
	}
}

// requestSpacing is the least time from one complete point to a requested one. It bounds the rate
// of points however many brokers request them.
const requestSpacing = 3 * time.Second

// RequestPoint asks for a recovery point that is later than a metadata index, and waits for the
// attempt. It leaves incomplete rounds to the Raft leader, which is already repeating them.
func (s *Service) RequestPoint(ctx context.Context, after id.Index) {
	status := s.Status()
	if status.State != backupapi.Active || status.PartialPartitions > 0 {
		return
	}
	pause := min(time.Until(status.CurrentAt.Add(requestSpacing)), requestSpacing) // clocks may differ
	if !clock.Sleep(ctx, max(pause, 0)) || s.stopping.Load() || s.Raft.View().BackupIndex() > after {
		return
	}
	if _, err := s.Do(ctx, backupapi.Flush, backupapi.Request{}); err != nil { // the status reports a failed round
		s.Log.Debug("the recovery point that compaction requested was not made", "error", err)
	}
}
