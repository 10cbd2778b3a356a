package partition

import (
	"context"
	"errors"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/tier"
)

func TestRestoreResumesAfterAnOutageAndARestart(t *testing.T) {
	withArchive(t, func(t *testing.T, a *archived) {
		for range 5 {
			mustProduce(t, a.leader("t", 0), "t", 0, "a", "b")
		}
		a.upload(a.cutAt(a.barrier()), 10)
		a.failFrom.Store(4)
		a.setConfig("t", "retention.ms", "1")
		topic := a.restoreAs("copy", tier.RestoreBase{Start: 1, EpochBefore: -1}, 8) // starts inside a batch
		time.Sleep(time.Second)
		b := a.brokers[1]
		if got := b.m.Restores(); len(got) != 1 || got[0].Offset != 4 || got[0].End != 8 || got[0].Error != errStoreDown.Error() {
			t.Errorf("progress: %+v", got)
		}
		if err := b.produce("copy", 0, 1, time.Second, batchOf(t, "early")).Err; !errors.Is(err, ErrNotLeader) {
			t.Errorf("produce during the restore: %v", err)
		}
		if _, err := b.m.Cut(topic, 0, a.barrier()); !errors.Is(err, tier.ErrRestoring) {
			t.Errorf("backup during the restore: %v", err)
		}
		b.stop()
		b.start()
		a.failFrom.Store(0)
		mustProduce(t, a.leader("copy", 0), "copy", 0, "new")
		time.Sleep(3 * time.Second) // retention must leave the records alone
		want := map[id.Offset]string{1: "b", 2: "a", 3: "b", 4: "a", 5: "b", 6: "a", 7: "b", 8: "new"}
		for n, b := range a.brokers {
			a.elect("copy", 0, n)
			a.leader("copy", 0)
			if got, err := b.read("copy", 0, 1); err != nil || !maps.Equal(got, want) || !errors.Is(b.fetch("copy", 0, 0).Err, ErrOffsetOutOfRange) {
				t.Errorf("broker %d has %v, %v; want exactly %v", n, got, err, want)
			}
		}
		if n := a.downloaded.Load(); n != 3*5 {
			t.Errorf("three replicas downloaded %d batches of 5", n)
		}
	})
}

func TestIncompleteBackupIsNotServed(t *testing.T) {
	withArchive(t, func(t *testing.T, a *archived) {
		a.fill(3, time.Now())
		a.upload(a.cutAt(a.barrier()), 2)
		a.restoreAs("copy", tier.RestoreBase{EpochBefore: -1}, 3)
		time.Sleep(time.Second)
		if got := a.brokers[1].m.Restores(); len(got) != 1 || !strings.Contains(got[0].Error, "ends at offset 2 instead of 3") {
			t.Errorf("progress: %+v", got)
		}
		a.brokers[1].m.replicas.Find(id.TopicPartition{Topic: "copy"}).Touch() // as each attempt does
		scan := a.brokers[1].m.OutageScanner()
		scan()
		if got := scanOutagesFor(7*time.Second, scan); len(got) != 1 || !strings.Contains(got[0].Cause, "being restored") {
			t.Errorf("outages: %+v", got)
		}
	})
}

func TestRestoredLogMayEndInACompactionHole(t *testing.T) {
	withArchive(t, func(t *testing.T, a *archived) {
		a.fill(2, time.Now())
		a.upload(a.cutAt(a.barrier()), 2)
		a.restoreAs("copy", tier.RestoreBase{EpochBefore: -1, ReplacedBy: 5}, 5)
		mustProduce(t, a.leader("copy", 0), "copy", 0, "next")
		if got, err := a.leader("copy", 0).read("copy", 0, 2); err != nil || !maps.Equal(got, map[id.Offset]string{5: "next"}) {
			t.Errorf("after the hole: %v, %v", got, err)
		}
	})
}

func TestReplicaThatMissesTheRestoreFollowsTheLeader(t *testing.T) {
	withArchive(t, func(t *testing.T, a *archived) {
		a.fill(6, time.Now())
		a.upload(a.cutAt(a.barrier()), 6)
		a.failFrom.Store(3)
		a.restoreAs("copy", tier.RestoreBase{EpochBefore: -1}, 6)
		time.Sleep(time.Second)
		a.stopAndFence(3)
		a.failFrom.Store(0)
		a.leader("copy", 0)
		a.brokers[3].start()
		eventually(t, "the election", func() bool { return a.elect("copy", 0, 3) })
		if got, err := a.leader("copy", 0).read("copy", 0, 0); err != nil || len(got) != 6 {
			t.Errorf("%d records, %v", len(got), err)
		}
	})
}

// The transaction began in the part that stays remote. Its producer is still running, and commits
// a transaction that includes the restored partition.
func TestRestoreAbortsOpenTransactions(t *testing.T) {
	withArchive(t, func(t *testing.T, a *archived) {
		w := a.writer("w")
		w.add("t", 0)
		must(t, w.write(a.leader("t", 0), "t", 0, "remote"))
		must(t, w.write(a.leader("t", 0), "t", 0, "local"))
		cut := a.cutAt(a.barrier())
		a.upload(cut, 2)
		producers, err := cut.Log.Producers(1)
		must(t, err)
		a.failFrom.Store(1)
		a.restoreAs("copy", tier.RestoreBase{Start: 1, EpochBefore: cut.LeaderEpoch, Producers: producers}, 2)
		w.add("copy", 0)
		w.end(true)
		a.failFrom.Store(0)
		eventually(t, "the markers", w.completed)
		res := a.leader("copy", 0).m.Fetch(context.Background(), &FetchRequest{Version: 12, Isolation: ReadCommitted,
			Items: []FetchItem{{Topic: "copy", Offset: 1, LeaderEpoch: -1, MaxBytes: 1 << 20}}})[0]
		if res.Err != nil || res.LastStable != 3 || len(res.Aborted) != 1 || res.Aborted[0].First != 0 {
			t.Errorf("last stable offset %d, aborted %v, %v; want 3 and a transaction from offset 0", res.LastStable, res.Aborted, res.Err)
		}
	})
}

func TestRestoredRecordsDoNotCountTowardsRetentionBytes(t *testing.T) {
	withArchive(t, func(t *testing.T, a *archived) {
		a.fill(10, time.Now())
		a.upload(a.cutAt(a.barrier()), 10)
		a.setConfig("t", "retention.bytes", "1000")
		a.restoreAs("copy", tier.RestoreBase{EpochBefore: -1}, 10)
		for added, want := range []error{nil, nil, nil, ErrOffsetOutOfRange} {
			b := a.leader("copy", 0)
			time.Sleep(3 * time.Second)
			if err := b.fetch("copy", 0, 0).Err; !errors.Is(err, want) {
				t.Errorf("offset 0 after %d new records of 400 bytes: %v, want %v", added, err, want)
			}
			must(t, b.produce("copy", 0, -1, time.Minute, batchAt(t, time.Now(), 400)).Err)
		}
	})
}
