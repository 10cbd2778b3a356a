package state

import (
	"bytes"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// The backup uploads the cluster to an object store in rounds. A round begins at a barrier, an entry without
// effect whose index names the state that the round covers. The backup's state is one value in meta, which is
// replaced whole, by compare-and-set on its Version. A cluster claims the store before it writes to it, and is
// superseded once a later cluster has.

// backupTables are written only by backupOwner.
type backupTables struct {
	tiers          table[*Tier]          // by topicPartitionKey
	topicRestores  table[*TopicRestore]  // by topic ID; Pending counts the topic's restoreTargets
	restoreTargets table[*RestoreTarget] // by topicPartitionKey
	restoreGaps    table[*RestoreGap]    // by topicPartitionKey and keyU64(From)
}

// backupOwner owns the backup's state and every reference to object storage. A topic's rows outlive
// its deletion until that is final. A restore imports rows through nearly all other owners.
type backupOwner struct {
	*applying
	*backupTables

	envelope interface {
		savepoint() (undo func())
	}
	clusterOwner interface {
		importDefaults(src *View)
		raiseControllerEpoch(epoch int32)
	}
	topicsOwner interface {
		createTopic(c *statepb.CreateTopic) *statepb.Result
		partitionByID(topic []byte, n int32) (*Topic, *Partition, *statepb.Result)
		putPartition(t *Topic, n int32, p *Partition, zx id.ZXID)
		putTopic(t *Topic)
		setLeader(p *Partition, to id.BrokerID, resigned bool)
	}
	configsOwner interface {
		importConfig(c *Config)
		importSides(group string)
		pauseRetention()
	}
	znodesOwner interface {
		importZnodes(src *View)
		raiseNextSession(next int64)
	}
	groupsOwner interface {
		convertSides(group string, chosen []*statepb.OffsetItem)
		putGroupRow(g *Group)
	}
	offsetsOwner interface {
		importOffset(group, topic string, o Offset, keepStat bool)
		importZooKeeperSide(src *View, group string, topics map[string]*statepb.RestoredTopic)
		importShare(group string, t *statepb.RestoredTopic, p SharePartition)
	}
	transactionsOwner interface {
		initTransactionalID(c *statepb.InitTransactionalId) *statepb.Result
		raiseNextProducer(next int64)
	}
	mirrorsOwner interface {
		importMirrors(src *View)
	}
}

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

func (s *backupOwner) setBackupState(c *statepb.SetBackupState) *statepb.Result {
	if c.State == nil || c.State.Version != s.meta.Backup.GetVersion() {
		return s.refuse(statepb.Code_STALE, "the backup's state was changed by another request")
	}
	s.putBackupState(c.State)
	return &statepb.Result{Epoch: s.meta.Backup.Version}
}

func (s *backupOwner) putBackupState(b *statepb.BackupState) {
	next := proto.CloneOf(b)
	next.Version = max(s.meta.Backup.GetVersion()+1, uint64(s.index))
	s.meta.Backup = next
}

// EvictionHeld reports whether a topic's local records may be their only copy although a tier row
// covers them: their objects are lost, or the store has changed and is not checked yet.
func (v *View) EvictionHeld(topic id.TopicID) bool {
	_, lost := slices.BinarySearchFunc(v.meta.Backup.GetUnevictableTopics(), topic[:], bytes.Compare)
	return lost || v.meta.Backup.GetUnchecked()
}

func (s *backupOwner) resumeBackup(before *View) {
	if b := before.Backup(); b.Mode == statepb.BackupMode_BACKUP_SUPERSEDED { // a recovered cluster may claim the store again
		b.Mode = statepb.BackupMode_BACKUP_UNCLAIMED
		s.putBackupState(b)
	}
}
