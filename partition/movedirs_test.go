package partition

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// logDir returns the log directory of t-0, or "" while the replica is not open.
func (b *broker) logDir() string {
	for _, l := range b.m.DescribeLogs() {
		if l.Topic == "t" && l.Role != "failed" {
			return l.Dir
		}
	}
	return ""
}

// otherLogDir returns a log directory that does not hold t-0.
func (b *broker) otherLogDir() string {
	for _, d := range b.m.Disks() {
		if d.Dir != b.logDir() {
			return d.Dir
		}
	}
	return ""
}

// Replicas move to other directories of their brokers, leader and followers, while records are written. Nothing is lost, and nothing is left behind.
func TestReplicasMoveBetweenDirectories(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{Dirs: threeDirs, SegmentBytes: 500})
		c.createTopic("t", 1, []int32{1, 2, 3})
		acked, stop := map[id.Offset]string{}, make(chan struct{})
		var writer sync.WaitGroup
		writer.Go(func() {
			for i := 0; ; i++ {
				select {
				case <-stop:
					return
				case <-time.After(20 * time.Millisecond):
				}
				value := fmt.Sprint("v", i)
				if res := c.leader("t", 0).produce("t", 0, -1, time.Minute, batchOf(t, value)); res.Err == nil {
					acked[res.BaseOffset] = value
				}
			}
		})
		time.Sleep(time.Second)
		for range 3 {
			for _, b := range c.brokers {
				from, to := b.logDir(), b.otherLogDir()
				must(t, b.m.MoveReplica("t", 0, to))
				eventually(t, "the replica to be in "+to, func() bool { return b.logDir() == to })
				eventually(t, "the old directory to be gone", func() bool {
					names, err := b.disk.ReadDir(filepath.Join(from, "data"))
					for _, n := range names {
						if _, _, ok := logdir.ParseName(n); ok || filepath.Ext(n) != "" && n != "barnabas.closed" && n != "barnabas.recovery" && n != "barnabas.writecache" && !strings.HasPrefix(n, "barnabas.journal.") {
							return false
						}
					}
					return err == nil
				})
			}
		}
		close(stop)
		writer.Wait()
		eventually(t, "all to be in sync", func() bool { return len(c.partitionState("t", 0).ISR) == 3 })
		got, err := c.leader("t", 0).read("t", 0, 0)
		must(t, err)
		for at, value := range acked {
			if got[at] != value {
				t.Errorf("offset %d was acknowledged with %q and holds %q", at, value, got[at])
			}
		}
		if len(acked) < 40 {
			t.Errorf("only %d records were acknowledged", len(acked))
		}
		b := c.brokers[1]
		if err := b.m.MoveReplica("t", 0, "nowhere"); !errors.Is(err, ErrLogDirNotFound) {
			t.Errorf("unknown directory: %v", err)
		}
		if err := b.m.MoveReplica("other", 0, b.otherLogDir()); !errors.Is(err, ErrUnknownTopicOrPartition) {
			t.Errorf("unknown partition: %v", err)
		}
	})
}

// A log is copied while it is in use, all but its newest segment.
func TestMoveCopiesAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{Dirs: threeDirs, SegmentBytes: 300})
		c.createTopic("t", 1, []int32{1})
		b := c.leader("t", 0)
		for range 20 {
			mustProduce(t, b, "t", 0, "v")
		}
		var mu sync.Mutex
		copies := map[bool][]string{} // keyed by whether the leader was serving
		watch := func(op vfs.Op) error {
			if op.Kind == vfs.OpWriteAt && strings.Contains(op.Name, "-future") && strings.HasSuffix(op.Name, ".log") {
				_, err := b.m.Marks("t", 0)
				mu.Lock()
				defer mu.Unlock()
				copies[err == nil] = append(copies[err == nil], filepath.Base(op.Name))
			}
			return nil
		}
		b.fault.Store(&watch)
		to := b.otherLogDir()
		must(t, b.m.MoveReplica("t", 0, to))
		eventually(t, "the replica to be in "+to, func() bool { return b.logDir() == to })
		mu.Lock()
		defer mu.Unlock()
		if len(copies[true]) < 5 || len(copies[false]) > 0 {
			t.Errorf("copied while the log was in use: %v, and while it was closed: %v", copies[true], copies[false])
		}
	})
}

// A moved leader continues in a new epoch, even if an unclean close lost its previous one.
func TestMovedLeaderBeginsANewEpoch(t *testing.T) {
	for _, closes := range []bool{true, false} {
		t.Run(fmt.Sprint("clean close: ", closes), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 1, Config{Dirs: threeDirs})
				c.createTopic("t", 1, []int32{1})
				b := c.leader("t", 0)
				mustProduce(t, b, "t", 0, "v")
				epochs, to := filepath.Join(b.dirOf("t", 0), "t-0", "leader-epoch-checkpoint"), b.otherLogDir()
				var copying sync.Once
				var led atomic.Bool
				fault := func(op vfs.Op) error {
					if op.Kind == vfs.OpWriteAt && strings.Contains(op.Name, "-future") {
						copying.Do(func() { // an epoch begins of which the log has no record
							c.elect("t", 0, 1)
							c.leader("t", 0)
							led.Store(true)
						})
					}
					if led.Load() && !closes && op.Kind == vfs.OpWriteAt && strings.HasPrefix(op.Name, epochs) {
						return errors.New("disk error")
					}
					return nil
				}
				b.fault.Store(&fault)
				must(t, b.m.MoveReplica("t", 0, to))
				eventually(t, "the replica to be in "+to, func() bool { return b.logDir() == to })
				c.leader("t", 0)
				if !led.Load() || c.partitionState("t", 0).LeaderEpoch != 2 {
					t.Errorf("new epoch during the copy: %v; final state %+v", led.Load(), c.partitionState("t", 0))
				}
			})
		})
	}
}

// After a power loss or I/O error at a random step of a move, one directory has all acknowledged
// records.
func TestMoveThatFails(t *testing.T) {
	runSeeded(t, 60, testMoveThatFails)
}

// The roll that begins a move is the first to write the cached records. If that fails, the log is reopened at
// once, and not only when a producer's write has failed too.
func TestMoveReportsTheFailureOfItsSourceLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{Dirs: threeDirs})
		c.createTopic("t", 1, []int32{1})
		b := c.leader("t", 0)
		for range 20 {
			mustProduce(t, b, "t", 0, "before")
		}
		var failed atomic.Bool
		fault := func(op vfs.Op) error {
			isSegment := strings.HasSuffix(op.Name, ".log")
			if op.Kind != vfs.OpWriteAt || !isSegment || failed.Load() {
				return nil
			}
			failed.Store(true)
			return errors.New("disk error")
		}
		b.fault.Store(&fault)
		must(t, b.m.MoveReplica("t", 0, b.otherLogDir()))
		time.Sleep(time.Minute)
		if !failed.Load() {
			t.Fatal("the move wrote no segment")
		}
		if at := mustProduce(t, c.leader("t", 0), "t", 0, "after"); at != 20 {
			t.Errorf("the next record has offset %d", at)
		}
	})
}

func testMoveThatFails(t *testing.T, rng *rand.Rand) {
	c := newCluster(t, 1, Config{Dirs: threeDirs, SegmentBytes: 300})
	c.createTopic("t", 1, []int32{1})
	b := c.leader("t", 0)
	acked := map[id.Offset]string{}
	write := func(n int) {
		for range n {
			value := fmt.Sprint("v", len(acked))
			acked[mustProduce(t, c.leader("t", 0), "t", 0, value)] = value
		}
	}
	write(20 + rng.IntN(20))
	var mu sync.Mutex
	var left *vfs.Mem
	steps, power := rng.IntN(150), rng.IntN(2) == 0
	crashRNG, crash := rand.New(rand.NewPCG(rng.Uint64(), 0)), vfs.Crash{Keep: rng.Float64(), Torn: true}
	fault := func(op vfs.Op) error {
		mu.Lock()
		defer mu.Unlock()
		steps--
		switch {
		case steps != 0:
		case power:
			left = b.disk.CrashClone(crashRNG, crash)
		default:
			return errors.New("disk error")
		}
		return nil
	}
	to := b.otherLogDir()
	b.fault.Store(&fault)
	must(t, b.m.MoveReplica("t", 0, to))
	time.Sleep(10 * time.Second)
	b.fault.Store(nil)
	mu.Lock()
	defer mu.Unlock()
	if left == nil { // later, when the old directory is gone
		left = b.disk.CrashClone(rng, vfs.Crash{})
	}
	if rng.IntN(4) > 0 {
		b.keepsISR = true
		b.up.Store(false)
		b.end()
		b.disk = left
		b.start()
	}
	time.Sleep(time.Minute) // allow for retries
	write(5)
	got, err := c.leader("t", 0).read("t", 0, 0)
	must(t, err)
	for at, value := range acked {
		if got[at] != value {
			t.Errorf("offset %d was acknowledged with %q and holds %q", at, value, got[at])
		}
	}
	var dirs []string
	for _, d := range threeDirs {
		if _, err := b.disk.Stat(filepath.Join(d.Path, "t-0")); err == nil {
			dirs = append(dirs, d.Path)
		}
	}
	if len(dirs) != 1 {
		t.Errorf("the replica is in %v, want one directory", dirs)
	}
}

// A move does not transfer leadership or lose acks=1 writes.
func TestMovedLeaderStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{Dirs: threeDirs})
		c.createTopic("t", 1, []int32{1, 2, 3})
		b := c.leader("t", 0)
		mustProduce(t, b, "t", 0, "first")
		c.brokers[2].unreachable.Store(b.id, struct{}{})
		must(t, b.produce("t", 0, 1, 0, batchOf(t, "second")).Err)
		must(t, b.m.MoveReplica("t", 0, b.otherLogDir()))
		eventually(t, "a new epoch", func() bool { return c.partitionState("t", 0).LeaderEpoch > 0 })
		if row := c.partitionState("t", 0); row.Leader != b.id || len(row.ISR) != 3 {
			t.Errorf("after the move: %+v", row)
		}
		c.brokers[2].unreachable.Clear()
		if at := mustProduce(t, c.leader("t", 0), "t", 0, "third"); at != 2 {
			t.Errorf("the third record is at offset %d", at)
		}
	})
}

// A move obeys its throttle, and a new rate applies immediately.
func TestMoveBetweenDirectoriesIsThrottled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{Dirs: threeDirs})
		c.createTopic("t", 1, []int32{1})
		b := c.leader("t", 0)
		mustProduce(t, b, "t", 0, string(make([]byte, 100_000)))
		throttle := func(rate string) {
			c.do(&statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{Type: "brokers", Name: "1", ZnodeVersion: -1,
				Entries: []*statepb.ConfigEntry{{Name: "replica.alter.log.dirs.io.max.bytes.per.second", Value: rate}}}}})
			synctest.Wait()
		}
		throttle("1")
		to := b.otherLogDir()
		must(t, b.m.MoveReplica("t", 0, to))
		time.Sleep(time.Minute)
		throttle("10000")
		began := time.Now()
		eventually(t, "the replica to arrive", func() bool { return b.logDir() == to })
		if took := time.Since(began); took < 9*time.Second || took > 13*time.Second {
			t.Errorf("100 kB at 10 kB a second took %v", took)
		}
	})
}

func TestFailedMoveDoesNotCancelNewerRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{Dirs: threeDirs})
		c.createTopic("t", 1, []int32{1})
		b := c.leader("t", 0)
		mustProduce(t, b, "t", 0, "v")
		var others []string
		for _, d := range b.m.Disks() {
			if d.Dir != b.logDir() {
				others = append(others, d.Dir)
			}
		}
		var redirected atomic.Bool
		fault := func(op vfs.Op) error {
			if op.Kind == vfs.OpWriteAt && strings.Contains(op.Name, "-future") && !redirected.Swap(true) {
				return errors.Join(errors.New("disk error"), b.m.MoveReplica("t", 0, others[1]))
			}
			return nil
		}
		b.fault.Store(&fault)
		must(t, b.m.MoveReplica("t", 0, others[0]))
		eventually(t, "the second move to complete", func() bool { return b.logDir() == others[1] })
	})
}

func TestDirectoryIsChosenBeforeTheTopicExists(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{Dirs: threeDirs})
		want := map[*broker]string{}
		for _, b := range c.brokers {
			want[b] = b.m.Disks()[len(want)].Dir
			if err := b.m.MoveReplica("t", 0, want[b]); !errors.Is(err, ErrUnknownTopicOrPartition) {
				t.Fatal(err)
			}
		}
		c.createTopic("t", 1, []int32{1, 2, 3})
		for b, dir := range want {
			eventually(t, "the replica to be in "+dir, func() bool { return b.logDir() == dir })
		}
	})
}

func TestMoveRequestedWhileTheReplicaOpens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{Dirs: []Dir{{Path: "a/partitions"}, {Path: "b/partitions"}}})
		b := c.brokers[1]
		release := b.hang(vfs.OpSync, "t-0/")
		c.createTopic("t", 1, []int32{1})
		synctest.Wait()
		if err := b.m.MoveReplica("t", 0, "b"); !errors.Is(err, ErrReplicaNotAvailable) {
			t.Errorf("before the replica is open: %v", err)
		}
		release()
		eventually(t, "the move", func() bool {
			logs := b.m.DescribeLogs()
			return len(logs) == 1 && logs[0].Dir == "b"
		})
	})
}
