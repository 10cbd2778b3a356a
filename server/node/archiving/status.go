package archiving

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/config/objectstore"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

var states = map[statepb.BackupMode]backupapi.State{
	statepb.BackupMode_BACKUP_ACTIVE:     backupapi.Active,
	statepb.BackupMode_BACKUP_DRILL:      backupapi.Drill,
	statepb.BackupMode_BACKUP_SUPERSEDED: backupapi.Superseded,
	statepb.BackupMode_BACKUP_FOREIGN:    backupapi.Foreign,
}

// Status describes the backup according to this node's metadata.
func (s *Service) Status() backupapi.Status {
	now := s.Date.Now()
	return statusOf(s.Raft.View(), s.Config.ObjectStorage, now.Add(-time.Since(s.started)), now)
}

func statusOf(v *state.View, cfg *objectstore.Settings, nodeStarted, now time.Time) backupapi.Status {
	b, s := v.Backup(), backupapi.Status{State: backupapi.Off, RestoringPartitions: v.RestoringPartitions()}
	if cfg == nil {
		if s.RestoringPartitions > 0 || len(tieredBytes(v)) > 0 {
			s.Error = fmt.Sprintf("topics have records in %s, which this node cannot read: set object.storage.url and restart it", b.Store)
		}
		return s
	}
	s.State = cmp.Or(states[b.Mode], backupapi.Starting)
	s.URL = cfg.Store.Location.String()
	s.IntervalMs = cfg.Interval.Milliseconds()
	s.Generation = int64(b.Generation)
	s.PartialPartitions = int(b.Partial)
	s.Error = b.Error
	if b.CurrentMs > 0 {
		s.CurrentAt = time.UnixMilli(b.CurrentMs).UTC()
	}
	since := cmp.Or(b.CurrentMs, b.SinceMs, nodeStarted.UnixMilli())
	s.AgeSeconds = float64(max(now.UnixMilli()-since, 0)) / 1000
	switch err := checkMember(v); {
	case err != nil:
		s.Error = err.Error()
	case b.Mode == statepb.BackupMode_BACKUP_TAKING_OVER:
		s.Error = "a take-over is not complete: unless `barnabas cluster restore --take-over` is still running, run it again"
	}
	return s
}

func checkMember(v *state.View) error {
	if v.ClusterID() == "" {
		return errors.New("this node is not part of a cluster yet: run `barnabas cluster init`, or wait until it has joined")
	}
	return nil
}

// tieredBytes returns the size of the remote records of each topic that has any.
func tieredBytes(v *state.View) map[string]int64 {
	sizes := map[string]int64{}
	v.Tiers(func(p state.TopicIDPartition, row *state.Tier) bool {
		if t, ok := v.TopicByID(p.Topic); ok && row.Start < row.End {
			sizes[t.Name] += row.Bytes
		}
		return true
	})
	return sizes
}
