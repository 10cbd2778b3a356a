package partition

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// These tests reassign t-0 from broker 1 to broker 2, while the log directory that has it is offline.

// formerLog is that of t-0 on broker 1.
const formerLog = "b/data/t-0"

// failSecondDirectory returns when the broker has taken its second log directory offline.
func (b *broker) failSecondDirectory(t *testing.T) {
	fault := func(op vfs.Op) error {
		if strings.HasPrefix(op.Name, "b/") {
			return unix.EIO
		}
		return nil
	}
	b.fault.Store(&fault)
	eventually(t, "the directory to be offline", func() bool { return b.m.Disks()[1].Lost != nil })
}

// repairSecondDirectory returns when the broker has had time to scan the directory.
func (b *broker) repairSecondDirectory(t *testing.T) {
	time.Sleep(time.Minute)
	b.fault.Store(nil)
	eventually(t, "the directory to be online", func() bool { return b.m.Disks()[1].Lost == nil })
	time.Sleep(time.Second)
}

// beginReassignmentFromOfflineDirectory puts t-0 into the second log directory of each of its replicas.
func beginReassignmentFromOfflineDirectory(t *testing.T, replicas ...int32) *cluster {
	c := newCluster(t, 2, Config{Dirs: threeDirs, MinISR: 1})
	c.createTopic("first", 2, replicas)
	mustProduce(t, c.leader("first", 0), "first", 0, "v")
	c.createTopic("t", 1, replicas)
	mustProduce(t, c.leader("t", 0), "t", 0, "v")
	_, err := c.brokers[1].disk.Stat(formerLog)
	must(t, err)
	c.brokers[1].failSecondDirectory(t)
	c.reassign("t", 2)
	return c
}

func (b *broker) wantReported(t *testing.T, want ...string) {
	t.Helper()
	var got []string
	for _, u := range b.m.Unknown() {
		got = append(got, u.Path)
	}
	if !slices.Equal(got, want) {
		t.Errorf("the broker reports %v, want %v", got, want)
	}
}

// The new replica may have failed too, in which case an operator can still copy the log.
func TestReassignedLogInAReturnedDirectoryStaysUntilARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := beginReassignmentFromOfflineDirectory(t, 1, 2)
		c.completeReassignment("t")
		b := c.brokers[1]
		b.repairSecondDirectory(t)
		_, err := b.disk.Stat(formerLog)
		must(t, err)
		b.wantReported(t)

		b.stop()
		b.start()
		time.Sleep(time.Minute)
		_, err = b.disk.Stat(formerLog)
		if !errors.Is(err, vfs.ErrNotExist) {
			t.Errorf("the log is still there: %v", err)
		}
	})
}

func TestReturnedDirectoryReportsWhatMayBeTheOnlyCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := beginReassignmentFromOfflineDirectory(t, 1)
		c.electUnclean(2)
		c.completeReassignment("t")
		b := c.brokers[1]
		b.repairSecondDirectory(t)
		b.wantReported(t, formerLog) // only while it exists
	})
}

func TestReturnedDirectoryLeavesTheOthersAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := beginReassignmentFromOfflineDirectory(t, 1, 2)
		c.completeReassignment("t")
		b := c.brokers[1]
		addFile := func(dir string) {
			must(t, b.disk.MkdirAll(dir))
			must(t, vfs.WriteFileAtomic(b.disk, dir+"/00000000000000000000.log", []byte("copied by an operator")))
		}
		addFile("c/data/earlier-0")
		b.m.SelfChanged() // scans all log directories
		time.Sleep(time.Second)
		addFile("c/data/later-0")
		b.repairSecondDirectory(t)
		b.wantReported(t, "c/data/earlier-0")
	})
}

func TestReturnedLogIsReportedOnlyIfTheLeaderLacksItsRecords(t *testing.T) {
	for name, c := range map[string]struct {
		missed, later int // records written while the next leader is away, and after its election
		trimmed       bool
		reported      bool
	}{
		"the election lost nothing":          {},
		"the leader has more":                {later: 2},
		"the election lost a record":         {missed: 1, reported: true},
		"other records have the same offset": {missed: 1, later: 2, reported: true},
		"the leader can no longer tell":      {missed: 1, later: 2, trimmed: true, reported: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cl := reassignAfterUncleanElection(t, c.missed, c.later)
				if c.trimmed {
					must(t, cl.deleteBelow(3))
				}
				var want []string
				if c.reported {
					want = []string{formerLog}
				}
				b := cl.brokers[1]
				b.repairSecondDirectory(t)
				b.wantReported(t, want...)

				b.stop()
				b.start()
				time.Sleep(time.Minute)
				b.wantReported(t, want...)
				_, err := b.disk.Stat(formerLog)
				must(t, err)
			})
		})
	}
}

func TestReturnedLogIsReportedWhileItsRecordsAreInDoubt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := reassignAfterUncleanElection(t, 0, 0)
		b := c.brokers[1]
		c.stopAndFence(2)
		b.repairSecondDirectory(t)
		b.wantReported(t, formerLog)

		c.brokers[2].start()
		time.Sleep(time.Minute)
		b.wantReported(t)

		c.stopAndFence(2)
		c.reassign("t", 3)
		c.electUnclean(3)
		time.Sleep(time.Minute)
		b.wantReported(t, formerLog)
	})
}

// reassignAfterUncleanElection leaves t-0 on broker 2, and its former log in an offline directory of broker 1.
func reassignAfterUncleanElection(t *testing.T, missed, later int) *cluster {
	c := newCluster(t, 3, Config{Dirs: threeDirs, MinISR: 1})
	c.createTopic("first", 2, []int32{1, 2})
	mustProduce(t, c.leader("first", 0), "first", 0, "v")
	c.createTopic("t", 1, []int32{1, 2})
	mustProduce(t, c.leader("t", 0), "t", 0, "v")
	c.stopAndFence(2)
	for range missed {
		mustProduce(t, c.leader("t", 0), "t", 0, "missed")
	}
	c.brokers[1].failSecondDirectory(t)
	c.brokers[2].start()
	time.Sleep(time.Second)
	c.electUnclean(2)
	for range later {
		mustProduce(t, c.leader("t", 0), "t", 0, "later")
	}
	c.reassign("t", 2)
	if row := c.partitionState("t", 0); len(row.Replicas) > 1 {
		c.completeReassignment("t")
	}
	if c.partitionState("t", 0).UncleanEpoch == 0 {
		t.Fatal("the election was clean")
	}
	return c
}
