package state

import (
	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Backup returns a copy of the backup's state, for SetBackupState. It is never nil.
func (v *View) Backup() *statepb.BackupState {
	if v.meta.Backup == nil {
		return &statepb.BackupState{}
	}
	return proto.CloneOf(v.meta.Backup)
}

// BackupMode returns the cluster's relation to its object store.
func (v *View) BackupMode() statepb.BackupMode { return v.meta.Backup.GetMode() }

// BackupIndex returns the last barrier up to which everything is backed up, or 0.
func (v *View) BackupIndex() id.Index { return id.Index(v.meta.Backup.GetCurrentIndex()) }

// LostTiers returns the BackupState's field of that name, which must not be modified. It is nil
// until the backup has been compared with the metadata of the latest recovery.
func (v *View) LostTiers() *statepb.LostTiers {
	lost, recoveries := v.meta.Backup.GetLostTiers(), v.meta.Recoveries
	if len(recoveries) == 0 || id.Index(lost.GetRecovery()) != recoveries[len(recoveries)-1] {
		return nil
	}
	return lost
}

func (s *State) setBackupState(c *statepb.SetBackupState) *statepb.Result {
	if c.State == nil || c.State.Version != s.meta.Backup.GetVersion() {
		return s.refuse(statepb.Code_STALE, "the backup's state was changed by another request")
	}
	s.putBackupState(c.State)
	return &statepb.Result{Epoch: s.meta.Backup.Version}
}

func (s *State) putBackupState(b *statepb.BackupState) {
	next := proto.CloneOf(b)
	next.Version = max(s.meta.Backup.GetVersion()+1, uint64(s.index))
	s.meta.Backup = next
}
