package partition

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// The records are dated next year, which must not keep them on disk.
func TestOnlyCommittedUploadsAreEvicted(t *testing.T) {
	withArchive(t, func(t *testing.T, a *archived) {
		a.tierWith("local.retention.ms", "1")
		a.fill(7, time.Now().AddDate(1, 0, 0))
		cut := a.cutAt(a.barrier())
		a.upload(cut, 5)
		a.wantStarts(0, 0)
		a.commit(cut)
		a.wantStarts(0, 4)

		a.setBackup(statepb.BackupMode_BACKUP_SUPERSEDED, 0)
		a.offload(6)
		a.wantStarts(0, 4)
		a.setBackup(statepb.BackupMode_BACKUP_ACTIVE, 0)
		a.wantStarts(0, 6)

		if cut := a.cutAt(a.barrier()); cut.Sealed != 7 || !cut.Tiered {
			t.Errorf("the expired active segment is not offered for upload: %+v", cut)
		}
		a.offload(7)
		a.wantStarts(0, 7)
		if res := a.leader("t", 0).produce("t", 0, -1, time.Minute, batchOf(t, "v")); res.Err != nil || res.LogStart != 0 {
			t.Errorf("produce: %+v, want log start offset 0", res)
		}
	})
}

func TestRecordsWithDoubtfulObjectsAreNotEvicted(t *testing.T) {
	withArchive(t, func(t *testing.T, a *archived) {
		a.tierWith("local.retention.ms", "1")
		topic, _ := a.view().Topic("t")
		hold := func(unchecked bool, topics ...[]byte) {
			b := a.view().Backup()
			b.Unchecked, b.UnevictableTopics = unchecked, topics
			a.command(&statepb.Command{Body: &statepb.Command_SetBackupState{SetBackupState: &statepb.SetBackupState{State: b}}})
		}
		a.fill(6, time.Now())
		hold(true)
		a.offload(4)
		a.wantStarts(0, 0)
		hold(false, topic.ID[:])
		a.wantStarts(0, 0)
		hold(false, []byte("another topic"))
		a.wantStarts(0, 4)
	})
}

func TestLocalRetentionSettings(t *testing.T) {
	withArchive(t, func(t *testing.T, a *archived) {
		a.tierWith("local.retention.bytes", "-2")
		a.fill(10, time.Now())
		a.offload(10)
		a.wantStarts(0, 0)
		a.tierWith("local.retention.bytes", "1500", "remote.log.copy.disable", "true")
		a.wantStarts(0, 0)
		a.tierWith("local.retention.bytes", "1500", "remote.log.copy.disable", "false")
		a.wantStarts(0, 6)
	})
}

func TestRetentionCountsTieredBytesOnce(t *testing.T) {
	withArchive(t, func(t *testing.T, a *archived) {
		size := len(batchAt(t, time.Now(), 400))
		a.tierWith("retention.bytes", fmt.Sprint(10*size), "local.retention.bytes", fmt.Sprint(6*size))
		a.fill(10, time.Now())
		a.offload(9) // inside a local segment
		for _, leader := range []id.BrokerID{2, 3} {
			a.elect("t", 0, leader)
			a.wantStarts(0, 4)
		}
		must(t, a.deleteBelow(2)) // the row still counts these
		a.fill(3, time.Now())
		a.wantStarts(3, 6)
		if row, _ := a.view().Tier(a.topic, 0); row.Bytes != int64(6*size) {
			t.Errorf("the row has %d bytes, want %d", row.Bytes, 6*size)
		}
	})
}

func TestTieredRecordsExpireInOrder(t *testing.T) {
	withArchive(t, func(t *testing.T, a *archived) {
		a.tierWith("local.retention.bytes", "1500")
		a.fill(3, time.Now().Add(-time.Hour))
		a.fill(1, time.Now())
		a.fill(6, time.Now().Add(-time.Hour))
		a.offload(8)
		a.wantStarts(0, 6)
		a.tierWith("local.retention.bytes", "1500", "retention.ms", "20000")
		a.wantStarts(3, 8)
		time.Sleep(15 * time.Second)
		a.wantStarts(10, 10)
	})
}

func TestDeletionsWorkWhileTheStoreHangs(t *testing.T) {
	for key, value := range map[string]string{"retention.ms": "600000", "retention.bytes": "900"} {
		t.Run(key, func(t *testing.T) {
			withArchive(t, func(t *testing.T, a *archived) {
				a.hangs.Store(true)
				a.tierWith("local.retention.bytes", "1", "retention.ms", "86400000")
				a.fill(8, time.Now().Add(-time.Hour))
				a.fill(2, time.Now())
				a.offload(4)
				a.wantStarts(0, 4)
				res := a.leader("t", 0).m.DeleteRecords(context.Background(), []DeleteItem{{Topic: "t", Offset: 1}}, time.Second)[0]
				if res.Err != nil || res.LogStart != 1 {
					t.Errorf("DeleteRecords: %+v, want low watermark 1", res)
				}
				a.wantStarts(1, 4)
				a.tierWith(key, value)
				a.wantStarts(8, 8)
			})
		})
	}
}

func TestFirstUploadDoesNotUndoADeletion(t *testing.T) {
	withArchive(t, func(t *testing.T, a *archived) {
		a.tierWith()
		a.fill(6, time.Now())
		cut := a.cutAt(a.barrier())
		a.upload(cut, 6)
		must(t, a.deleteBelow(3))
		a.commit(cut)
		a.wantStarts(3, 3)
	})
}

func TestNewFollowerDetectsDuplicatesOfEvictedBatches(t *testing.T) {
	withArchive(t, func(t *testing.T, a *archived) {
		a.tierWith("local.retention.bytes", "900")
		a.stopAndFence(3)
		send := func() AppendResult {
			return a.leader("t", 0).produce("t", 0, -1, time.Minute, batchWith(t, idempotent(7, 0, 0), "evicted"))
		}
		must(t, send().Err)
		a.fill(9, time.Now())
		a.offload(7)
		a.wantStarts(0, 7)
		follower := a.brokers[3]
		follower.start()
		a.waitISR("t", 0, 3)
		follower.crash(rand.New(rand.NewPCG(1, 1)), 0)
		follower.start()
		a.wantStarts(0, 7)
		eventually(t, "the election", func() bool { return a.elect("t", 0, 3) })
		if res := send(); res.Err != nil || res.BaseOffset != 0 {
			t.Errorf("the retry got %+v, want its original offset", res)
		}
	})
}

func TestUncleanLeaderContinuesAfterTieredRecords(t *testing.T) {
	for _, diverged := range []int{0, 2, 9} {
		t.Run(fmt.Sprint(diverged, " diverged"), func(t *testing.T) {
			withArchive(t, func(t *testing.T, a *archived) {
				a.tierWith()
				a.fill(2, time.Now())
				a.stopAndFence(2, 3)
				for range diverged {
					mustProduce(t, a.leader("t", 0), "t", 0, "only copy")
				}
				a.stopAndFence(1)
				a.brokers[2].start()
				a.electUnclean(2)
				a.fill(6, time.Now())
				a.offload(6)
				a.stopAndFence(2)
				a.brokers[1].start()
				a.electUnclean(1)
				if at := mustProduce(t, a.leader("t", 0), "t", 0, "next"); at != 6 {
					t.Errorf("the next record has offset %d, want 6", at)
				}
				if diverged > 0 && !a.brokers[1].stores("only copy") {
					t.Error("records that were never uploaded were erased")
				}
				a.brokers[2].start()
				a.brokers[3].start()
				a.waitISR("t", 0, 3)
				a.wantStarts(0, 6)
			})
		})
	}
}

func TestRecoveryThatLosesTheTierRowResetsNoConsumer(t *testing.T) {
	withArchive(t, func(t *testing.T, a *archived) {
		a.tierWith("local.retention.ms", "1")
		withoutRow := a.backup()
		a.fill(6, time.Now())
		a.offload(4)
		a.wantStarts(0, 4)
		a.restoreMetadata(withoutRow)
		for _, b := range a.brokers {
			b.start()
		}
		b := a.leader("t", 0)
		_, earliest := b.m.ListOffset("t", 0, TimestampEarliest, -1, ReadUncommitted)
		_, earliestV0 := b.m.ListOffsetsV0("t", 0, TimestampEarliest, 1)
		for name, err := range map[string]error{"Fetch": b.fetch("t", 0, 0).Err, "ListOffsets": earliest, "ListOffsets v0": earliestV0} {
			if !errors.Is(err, ErrStorage) {
				t.Errorf("%s before the first round: %v, want a retriable error", name, err)
			}
		}
		must(t, b.fetch("t", 0, 4).Err)

		a.setBackup(statepb.BackupMode_BACKUP_ACTIVE, a.barrier()) // the round found no remote records
		eventually(t, "the final log start", func() bool { return errors.Is(b.fetch("t", 0, 0).Err, ErrOffsetOutOfRange) })
	})
}
