package partition

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func TestCutExcludesTransactionsCommittedAfterTheBarrier(t *testing.T) {
	withArchive(t, func(t *testing.T, a *archived) {
		w := a.writer("w")
		w.add("t", 0)
		must(t, w.write(a.leader("t", 0), "t", 0, "aborted"))
		w.end(false)
		eventually(t, "the abort", w.completed)
		w.add("t", 0)
		must(t, w.write(a.leader("t", 0), "t", 0, "late", "commit"))
		barrier := a.barrier()
		w.end(true)
		eventually(t, "the commit", w.completed)

		cut := a.cutAt(barrier)
		if cut.Stable != 2 || cut.End != 4 {
			t.Errorf("before the commit: %+v, want Stable 2 and End 4", cut)
		}
		read, err := cut.Log.Read(0, cut.Stable, 1, nil)
		if want := []tier.RemoteAbort{{ProducerID: w.producer.ID, Marker: 1}}; err != nil || read.End != 1 || !slices.Equal(read.Aborted, want) {
			t.Errorf("first batch: %+v, %v", read, err)
		}
		if cut := a.cutAt(a.barrier()); cut.Stable != 5 || cut.End != 5 {
			t.Errorf("after the commit: %+v, want Stable and End 5", cut)
		}
	})
}

func TestCutEndsWithItsLeaderEpoch(t *testing.T) {
	withArchive(t, func(t *testing.T, a *archived) {
		a.fill(3, time.Now())
		barrier := a.barrier()
		cut := a.cutAt(barrier)
		a.elect("t", 0, 2)
		if _, err := cut.Log.Read(0, cut.End, 1<<20, nil); !errors.Is(err, tier.ErrNewBarrier) {
			t.Errorf("read from the former leader: %v", err)
		}
		if _, err := a.tryCut(barrier); !errors.Is(err, tier.ErrNewBarrier) {
			t.Errorf("old barrier at the new leader: %v", err)
		}
	})
}

func TestDeleteRecordsAfterTheBarrier(t *testing.T) {
	withArchive(t, func(t *testing.T, a *archived) {
		a.fill(4, time.Now())
		barrier := a.barrier()
		first := a.cutAt(barrier)
		must(t, a.deleteBelow(2))
		if cut := a.cutAt(barrier); cut.Start != 2 || cut.End != 4 {
			t.Errorf("cut after the deletion: %+v", cut)
		}
		if _, err := first.Log.Read(0, 4, 1, nil); !errors.Is(err, tier.ErrDeleted) {
			t.Errorf("read of deleted records: %v", err)
		}
	})
}

func TestCompactionWaitsForTheBackup(t *testing.T) {
	for name, release := range map[string]func(*archived){
		"until a round completes": func(a *archived) { a.setBackup(statepb.BackupMode_BACKUP_ACTIVE, a.barrier()) },
		"for an hour":             func(a *archived) { a.clock.jump.Add(int64(time.Hour)) },
	} {
		t.Run(name, func(t *testing.T) {
			withArchive(t, func(t *testing.T, a *archived) {
				compacted := func() (replicas int) {
					time.Sleep(3 * time.Second)
					for _, b := range a.brokers {
						if b.m.replicas.Find(id.TopicPartition{Topic: "t"}).Status().Log.ReplacedBy() > 0 {
							replicas++
						}
					}
					return replicas
				}
				a.overwrite()
				a.setConfig("t", "cleanup.policy", "compact")
				if n := compacted(); n != 0 {
					t.Errorf("%d replicas compacted records that are not backed up", n)
				}
				release(a)
				if n := compacted(); n != 3 {
					t.Errorf("%d of 3 replicas resumed compaction", n)
				}
			})
		})
	}
}
