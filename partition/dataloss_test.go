package partition

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sys/unix"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// diskFaults modify the data of a stopped broker. older is its disk before the newest records.
var diskFaults = map[string]func(t *testing.T, rng *rand.Rand, b *broker, older *vfs.Mem){
	"nothing": func(*testing.T, *rand.Rand, *broker, *vfs.Mem) {},
	"the directory is lost": func(t *testing.T, _ *rand.Rand, b *broker, _ *vfs.Mem) {
		must(t, vfs.RemoveAll(b.disk, "data/t-0"))
	},
	"an older copy of the directory": func(t *testing.T, _ *rand.Rand, b *broker, older *vfs.Mem) {
		must(t, vfs.RemoveAll(b.disk, "data/t-0"))
		copyDir(t, older, b.disk, "data/t-0")
	},
	"the directory of all replicas is lost": func(t *testing.T, _ *rand.Rand, b *broker, _ *vfs.Mem) {
		must(t, vfs.RemoveAll(b.disk, "data"))
	},
	"all but the metadata log is lost": func(t *testing.T, _ *rand.Rand, b *broker, _ *vfs.Mem) {
		names, err := b.disk.ReadDir(".")
		must(t, err)
		for _, n := range names {
			if n != "raft" {
				must(t, vfs.RemoveAll(b.disk, n))
			}
		}
	},
	"barnabas.checkpoint is lost": func(t *testing.T, _ *rand.Rand, b *broker, _ *vfs.Mem) {
		if err := b.disk.Remove("data/t-0/barnabas.checkpoint"); err != nil && !errors.Is(err, vfs.ErrNotExist) {
			t.Fatal(err)
		}
	},
	"an older copy of the directory of all replicas": func(t *testing.T, _ *rand.Rand, b *broker, older *vfs.Mem) {
		must(t, vfs.RemoveAll(b.disk, "data"))
		copyDir(t, older, b.disk, "data")
	},
	"an older copy of everything": func(_ *testing.T, _ *rand.Rand, b *broker, older *vfs.Mem) {
		b.disk, b.rolledBack = older, true
	},
	"everything but the replicas is lost": func(t *testing.T, _ *rand.Rand, b *broker, _ *vfs.Mem) {
		must(t, vfs.RemoveAll(b.disk, "raft"))
	},
	"a changed character in partition.metadata": func(t *testing.T, rng *rand.Rand, b *broker, _ *vfs.Mem) {
		flipRandomBit(t, rng, b.disk, "data/t-0/partition.metadata")
	},
	"a changed byte in any file": func(t *testing.T, rng *rand.Rand, b *broker, _ *vfs.Mem) {
		flipRandomBit(t, rng, b.disk, anyFile(t, rng, b.disk))
	},
	"a random file is truncated": func(t *testing.T, rng *rand.Rand, b *broker, _ *vfs.Mem) {
		f, err := b.disk.OpenRW(anyFile(t, rng, b.disk))
		must(t, err)
		size, _ := f.Size()
		must(t, f.Truncate(rng.Int64N(size+1)))
	},
	"some files are lost": func(t *testing.T, rng *rand.Rand, b *broker, _ *vfs.Mem) {
		for range 1 + rng.IntN(3) {
			if err := b.disk.Remove(fileOf(t, rng, b.disk)); err != nil && !errors.Is(err, vfs.ErrNotExist) {
				t.Fatal(err)
			}
		}
	},
	"older copies of some files": func(t *testing.T, rng *rand.Rand, b *broker, older *vfs.Mem) {
		for range 1 + rng.IntN(3) {
			name := fileOf(t, rng, b.disk)
			data, err := vfs.ReadFile(older, name)
			if err == nil {
				must(t, vfs.WriteFileAtomic(b.disk, name, data))
			}
		}
	},
	"a changed byte in the log": func(t *testing.T, rng *rand.Rand, b *broker, _ *vfs.Mem) {
		flipRandomBit(t, rng, b.disk, segmentOf(t, b.disk))
	},
	"the oldest segment is lost": func(t *testing.T, _ *rand.Rand, b *broker, _ *vfs.Mem) {
		names, err := b.disk.ReadDir("data/t-0")
		must(t, err)
		must(t, b.disk.Remove(filepath.Join("data/t-0", names[slices.IndexFunc(names, func(n string) bool { return filepath.Ext(n) == ".log" })])))
	},
	"a truncated log": func(t *testing.T, rng *rand.Rand, b *broker, _ *vfs.Mem) {
		f, err := b.disk.OpenRW(segmentOf(t, b.disk))
		must(t, err)
		size, _ := f.Size()
		must(t, f.Truncate(rng.Int64N(size+1)))
	},
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func flipRandomBit(t *testing.T, rng *rand.Rand, disk *vfs.Mem, name string) {
	f, err := disk.OpenRW(name)
	must(t, err)
	size, _ := f.Size()
	if size == 0 {
		return
	}
	var b [1]byte
	at := rng.Int64N(size)
	_, err = f.ReadAt(b[:], at)
	must(t, err)
	b[0] ^= 1 << rng.IntN(8)
	_, err = f.WriteAt(b[:], at)
	must(t, err)
}

// anyFile picks one of the replica's files or the log end checkpoint.
func anyFile(t *testing.T, rng *rand.Rand, disk *vfs.Mem) string {
	if rng.IntN(6) == 0 {
		return filepath.Join("raft", logdir.EndsFile)
	}
	return fileOf(t, rng, disk)
}

func fileOf(t *testing.T, rng *rand.Rand, disk *vfs.Mem) string {
	names, err := disk.ReadDir("data/t-0")
	must(t, err)
	if len(names) == 0 {
		return "data/t-0/none"
	}
	return filepath.Join("data/t-0", names[rng.IntN(len(names))])
}

// segmentOf is the newest segment.
func segmentOf(t *testing.T, disk *vfs.Mem) string {
	names, err := disk.ReadDir("data/t-0")
	must(t, err)
	names = slices.DeleteFunc(names, func(n string) bool { return filepath.Ext(n) != ".log" })
	return filepath.Join("data/t-0", names[len(names)-1])
}

func copyDir(t *testing.T, from, to *vfs.Mem, dir string) {
	must(t, to.MkdirAll(dir))
	names, err := from.ReadDir(dir)
	must(t, err)
	for _, n := range names {
		n = filepath.Join(dir, n)
		info, err := from.Stat(n)
		must(t, err)
		if info.IsDir {
			copyDir(t, from, to, n)
			continue
		}
		data, err := vfs.ReadFile(from, n)
		must(t, err)
		must(t, vfs.WriteFileAtomic(to, n, data))
	}
}

// runSeeded runs a test n times with different random streams, and logs the seed of a failure.
func runSeeded(t *testing.T, n uint64, test func(*testing.T, *rand.Rand)) {
	seed := testtool.Seed(t)
	for i := range n {
		synctest.Test(t, func(t *testing.T) { test(t, rand.New(rand.NewPCG(seed, i))) })
		if t.Failed() {
			t.Fatalf("history %d of seed %d", i, seed)
		}
	}
}

// After any fault on one stopped broker's disk, and for any restart order, all acknowledged records
// are readable and the replicas converge.
func TestOneDiskFaultLosesNoRecords(t *testing.T) {
	seed := testtool.Seed(t)
	for name, inject := range diskFaults {
		t.Run(name, func(t *testing.T) {
			i := uint64(0)
			defer func() {
				if t.Failed() {
					t.Logf("history %d of seed %d", i, seed)
				}
			}()
			for ; i < 12; i++ {
				synctest.Test(t, func(t *testing.T) { testDiskFault(t, rand.New(rand.NewPCG(seed, i)), int(i%5), inject) })
			}
		})
	}
}

func testDiskFault(t *testing.T, rng *rand.Rand, how int, inject func(*testing.T, *rand.Rand, *broker, *vfs.Mem)) {
	cfg := shortTimeouts
	cfg.ReplicaFetchBytes, cfg.ReplicaReplyBytes = 1, 1 // a batch at a time
	cfg.MinISR = 1 + rng.IntN(3)                        // above 1, a replica that leaves the ISR may stay eligible
	cfg.SegmentBytes = []int64{200, 1000, 0}[rng.IntN(3)]
	c := newCluster(t, 3, cfg)
	c.latency = time.Duration(rng.IntN(2)) * time.Millisecond
	for _, b := range c.brokers {
		b.keepsISR = true
	}
	c.createTopic("t", 1, []int32{1, 2, 3})
	acked := map[id.Offset]string{}
	older := map[id.BrokerID]*vfs.Mem{}
	all := vfs.Crash{Keep: 1}
	write := func() {
		for range 1 + rng.IntN(20) {
			value := fmt.Sprint("v", len(acked))
			acked[mustProduce(t, c.leader("t", 0), "t", 0, value)] = value
		}
	}
	write()
	if rng.IntN(2) == 0 { // another leader, another epoch
		c.elect("t", 0, id.BrokerID(1+rng.IntN(3)))
		write()
	}
	time.Sleep(time.Duration(rng.IntN(3)) * time.Second)
	for n, b := range c.brokers {
		older[n] = b.disk.CrashClone(rng, all)
	}
	write()
	start, end := id.Offset(0), id.Offset(len(acked))
	victim := c.brokers[id.BrokerID(1+rng.IntN(3))]
	if rng.IntN(2) == 0 {
		victim = c.brokers[c.partitionState("t", 0).Leader]
	}
	if rng.IntN(2) == 0 { // some or all records are deleted, and another replica may never have had them
		start = id.Offset(1 + rng.Int64N(int64(end)))
		must(t, c.leader("t", 0).m.DeleteRecords(t.Context(), []DeleteItem{{Topic: "t", Offset: start}}, time.Minute)[0].Err)
		maps.DeleteFunc(acked, func(at id.Offset, _ string) bool { return at < start })
	}
	if start == end || rng.IntN(6) == 0 {
		b := c.brokers[victim.id%3+1]
		b.stop()
		c.fence(b.id, true)
		must(t, vfs.RemoveAll(b.disk, "data/t-0"))
		b.start()
		eventually(t, "it to be back", func() bool { return len(c.partitionState("t", 0).ISR) == 3 })
	}
	keep := []float64{1, rng.Float64()}[rng.IntN(2)]
	kill := func(also func(*broker) bool) {
		for _, i := range rng.Perm(3) {
			if b := c.brokers[id.BrokerID(i+1)]; also(b) {
				b.crash(rng, keep)
				if how > 0 && c.anyUp() && (how == 1 || rng.IntN(2) == 0) { // fencing needs a live controller
					c.fence(b.id, true)
				}
			}
		}
	}
	others := func(b *broker) bool { return b != victim }
	randomPause := func(most time.Duration) { time.Sleep(time.Duration(rng.Int64N(int64(most)))) }
	if how > 0 { // a broker that restarts alone detects loss by the log end checkpoint, which lags by a second
		time.Sleep(2 * time.Second)
	}
	switch how {
	case 0: // all at once
		kill(func(*broker) bool { return true })
		inject(t, rng, victim, older[victim.id])
	case 1: // the victim is the last in the ISR
		kill(others)
		randomPause(time.Second)
		kill(func(b *broker) bool { return b == victim })
		inject(t, rng, victim, older[victim.id])
	default: // the victim restarts, and the others die before it has caught up
		kill(func(b *broker) bool { return how == 2 || b == victim })
		inject(t, rng, victim, older[victim.id])
		randomPause(time.Second)
		for _, b := range c.brokers {
			if b != victim && !b.up.Load() && rng.IntN(3) > 0 {
				b.start()
			}
		}
		victim.start()
		randomPause(20 * time.Millisecond)
		kill(others)
		randomPause(time.Second)
	}
	for _, i := range rng.Perm(3) {
		if b := c.brokers[id.BrokerID(i+1)]; !b.up.Load() {
			b.start()
			randomPause(200 * time.Millisecond)
		}
	}
	eventually(t, "all replicas to be in sync", func() bool { return len(c.partitionState("t", 0).ISR) == 3 })
	var got map[id.Offset]string
	eventually(t, "the records to be read", func() (ok bool) { // a leader that finds corruption hands over
		var err error
		got, err = c.leader("t", 0).read("t", 0, start)
		return err == nil
	})
	for at, value := range acked {
		if got[at] != value {
			t.Errorf("offset %d was acknowledged with %q and holds %q (victim %d)", at, value, got[at], victim.id)
		}
	}
	if marks, err := c.leader("t", 0).m.Marks("t", 0); err != nil || marks.LogStart < start {
		t.Errorf("records below %d were deleted, and the log starts at %d (victim %d, %v)", start, marks.LogStart, victim.id, err)
	}
	if at := mustProduce(t, c.leader("t", 0), "t", 0, "new"); at < end {
		t.Errorf("the log ended at %d, but continues at %d (victim %d)", end, at, victim.id)
	}
	for n, b := range c.brokers {
		eventually(t, "the replicas to be equal", func() bool {
			l := b.m.replicas.Find(id.TopicPartition{Topic: "t"}).Status().Log
			return l != nil && l.LogEnd() == c.leader("t", 0).m.replicas.Find(id.TopicPartition{Topic: "t"}).Status().Log.LogEnd()
		})
		if row, _ := c.view().Broker(n); row.Liveness != state.Live {
			t.Errorf("broker %d is %v", n, row.Liveness)
		}
	}
}

// Power fails while a replica refetches lost records. Unsynced data must not be trusted just
// because those offsets were durable before.
func TestPowerLossWhileRefetching(t *testing.T) {
	runSeeded(t, 40, testPowerLossWhileRefetching)
}

func testPowerLossWhileRefetching(t *testing.T, rng *rand.Rand) {
	cfg := shortTimeouts
	cfg.ReplicaFetchBytes, cfg.ReplicaReplyBytes = 1, 1 // a batch at a time
	c := newCluster(t, 2, cfg)
	c.latency = time.Duration(rng.IntN(300)) * time.Millisecond
	c.createTopic("t", 1, []int32{1, 2})
	const batches = 10
	for i := range batches {
		mustProduce(t, c.leader("t", 0), "t", 0, strings.Repeat(fmt.Sprint("v", i), 3000))
	}
	c.waitISR("t", 0, 2)
	time.Sleep(2 * time.Second) // wait for the log end checkpoint
	b := c.brokers[2]
	b.keepsISR = true
	b.stop()
	c.fence(b.id, true)
	if rng.IntN(2) == 0 {
		must(t, vfs.RemoveAll(b.disk, "data/t-0"))
	} else {
		f, err := b.disk.OpenRW(segmentOf(t, b.disk))
		must(t, err)
		must(t, errors.Join(f.Truncate(0), f.Sync(), f.Close()))
	}
	lost := make(chan *vfs.Mem, 1)
	var left atomic.Int32
	left.Store(int32(1 + rng.IntN(batches)))
	fault := func(op vfs.Op) error {
		if syncsRecords(op) {
			if left.Add(-1) == 0 {
				lost <- b.disk.CrashClone(rng, vfs.Crash{Keep: 0.8, Torn: true})
				b.unreachable.Store(id.BrokerID(1), true) // later writes must not be acknowledged
			}
		}
		return nil
	}
	b.fault.Store(&fault)
	b.start()
	disk := <-lost
	b.stop()
	b.disk = disk
	b.fault.Store(nil)
	b.unreachable.Clear()
	c.fence(b.id, true)
	b.start()
	c.waitISR("t", 0, 2)
	l := b.m.replicas.Find(id.TopicPartition{Topic: "t"}).Status().Log
	for at := range id.Offset(batches) {
		if got, err := l.Read(log.Fetch{Offset: at, UpTo: log.All, MinOneBatch: true}); err != nil || len(got) == 0 {
			t.Errorf("offset %d: %d bytes, %v", at, len(got), err)
		}
	}
}

// A corrupt leader-epoch-checkpoint on the leader must not truncate followers, which may have the
// only intact logs.
func TestCorruptLeaderEpochsTruncateNoFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{})
		c.latency = 10 * time.Millisecond
		c.createTopic("t", 1, []int32{1, 2, 3})
		for _, leader := range []id.BrokerID{1, 2, 1, 2, 1} {
			if c.partitionState("t", 0).Leader != leader && !c.elect("t", 0, leader) {
				t.Fatal("no election")
			}
			if epoch := c.partitionState("t", 0).LeaderEpoch; epoch == 0 || epoch == 2 {
				mustProduce(t, c.leader("t", 0), "t", 0, "a", "b", "c")
			}
			c.leader("t", 0)
		}
		for _, b := range c.brokers {
			b.keepsISR = true
			b.stop()
		}
		l, _, err := log.Open(c.brokers[1].disk, "data/t-0", log.Config{}, 0) // Log.Close writes the epoch checkpoint
		must(t, err)
		must(t, l.Close())
		const name = "data/t-0/leader-epoch-checkpoint"
		list, err := vfs.ReadFile(c.brokers[1].disk, name)
		must(t, err)
		changed := strings.Replace(string(list), "\n2 3\n", "\n3 3\n", 1)
		if changed == string(list) {
			t.Fatalf("the epochs are %q", list)
		}
		must(t, vfs.WriteFileAtomic(c.brokers[1].disk, name, []byte(changed)))
		for n := id.BrokerID(1); n <= 3; n++ {
			c.brokers[n].start()
		}
		for range 1000 {
			time.Sleep(time.Millisecond)
			for _, b := range c.brokers {
				if logs := b.m.DescribeLogs(); len(logs) == 1 && logs[0].LogEnd < 6 {
					t.Fatalf("the log of broker %d ends at %d of 6", b.id, logs[0].LogEnd)
				}
			}
		}
		if l := c.partitionState("t", 0).Leader; l != 1 {
			t.Errorf("broker %d leads", l)
		}
	})
}

// A bit flip raises the leader epoch of a follower's last batch, and crash recovery accepts it. The
// leader's next batches then seem to have a stale epoch.
func TestChangedLastEpochIsRepaired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, shortTimeouts)
		c.createTopic("t", 1, []int32{1, 2, 3})
		mustProduce(t, c.leader("t", 0), "t", 0, "a")
		b := c.brokers[3]
		last := int64(len(segmentBytes(t, b)))
		mustProduce(t, c.leader("t", 0), "t", 0, "b")
		b.crash(rand.New(rand.NewPCG(1, 1)), 1)
		b.emptyJournal()
		c.fence(b.id, true)
		mustProduce(t, c.leader("t", 0), "t", 0, "c")
		c.elect("t", 0, 2)
		mustProduce(t, c.leader("t", 0), "t", 0, "d")
		f, err := b.disk.OpenRW(segmentOf(t, b.disk))
		must(t, err)
		_, err = f.WriteAt([]byte{byte(c.partitionState("t", 0).LeaderEpoch)}, last+15)
		must(t, err)
		b.start()
		c.waitISR("t", 0, 3)
		if !slices.Equal(segmentBytes(t, b), segmentBytes(t, c.brokers[2])) {
			t.Error("the replicas differ")
		}
	})
}

// Two replicas have different batches at one offset, and corruption makes their leader epochs
// equal. The divergence must be detected whichever of them leads.
func TestChangedEpochHidesNoDivergence(t *testing.T) {
	for name, how := range map[string]struct{ ownEpoch, stoppedBefore, stoppedAfter, leads bool }{
		"upwards": {}, "downwards": {ownEpoch: true}, "after a clean start": {stoppedBefore: true},
		"it is stopped in good order before it follows": {stoppedAfter: true}, "it leads next": {ownEpoch: true, leads: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 3, Config{MinISR: 2})
				c.createTopic("t", 1, []int32{1, 2, 3})
				b, other := c.leader("t", 0), c.brokers[2]
				mustProduce(t, b, "t", 0, "a")
				lead := func(x *broker) {
					eventually(t, "an election", func() bool { return c.partitionState("t", 0).Leader == x.id || c.elect("t", 0, x.id) })
					c.leader("t", 0)
				}
				alone := func(x *broker, value string) { // x becomes leader and appends an unreplicated record
					lead(x)
					for _, follower := range c.brokers {
						follower.unreachable.Store(x.id, true)
					}
					time.Sleep(2 * time.Second)
					x.produce("t", 0, -1, 100*time.Millisecond, batchOf(t, value))
				}
				heal := func() {
					for _, x := range c.brokers {
						x.unreachable.Clear()
					}
				}
				if how.stoppedBefore {
					b.stop()
					b.start()
					c.waitISR("t", 0, 3)
				}
				last := int64(len(segmentBytes(t, b)))
				if how.ownEpoch {
					alone(other, "the other")
					other.unreachable.Store(b.id, true)
				}
				alone(b, "never acknowledged")
				b.crash(rand.New(rand.NewPCG(1, 1)), 1)
				b.emptyJournal()
				if len(segmentBytes(t, b)) == int(last) {
					t.Fatal("it has no batch of its own")
				}
				if how.leads {
					c.stopAndFence(2, 3)
				} else {
					c.fence(b.id, true)
					lead(other)
					heal()
					mustProduce(t, c.leader("t", 0), "t", 0, "acknowledged")
				}
				f, err := b.disk.OpenRW(segmentOf(t, b.disk))
				must(t, err)
				_, err = f.WriteAt(segmentBytes(t, other)[last+12:last+16], last+12)
				must(t, err)
				b.unreachable.Store(other.id, true) // it does not follow yet
				b.start()
				switch {
				case how.stoppedAfter:
					b.stop()
					b.start()
				case how.leads:
					c.brokers[3].unreachable.Clear()
					c.brokers[3].start()
					c.leader("t", 0)
					other.start()
				}
				heal()
				c.waitISR("t", 0, 3)
				if leads := c.leader("t", 0) == b; leads != how.leads {
					t.Fatalf("it leads: %v", leads)
				}
				if !slices.Equal(segmentBytes(t, b), segmentBytes(t, other)) {
					t.Error("the replicas differ")
				}
			})
		})
	}
}

// When a lagging follower returns, the leader reads the batch at its tail once, without blocking
// the partition.
func TestTailIsReadOnceWithoutBlocking(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, Config{MinISR: 1})
		c.createTopic("t", 1, []int32{1, 2})
		b := c.leader("t", 0)
		mustProduce(t, b, "t", 0, "a")
		c.stopAndFence(2)
		r := b.m.replicas.Find(id.TopicPartition{Topic: "t"})
		l, err := r.LeaderLog(-1)
		must(t, err)
		must(t, l.Roll(0))
		mustProduce(t, b, "t", 0, "b")
		synctest.Wait()
		var reads atomic.Int32
		count := func(op vfs.Op) error {
			if op.Kind == vfs.OpReadAt && op.Name == "data/t-0/00000000000000000000.log" {
				reads.Add(1)
				_, _ = r.LeaderLog(-1) // it would hang under the replica's lock
			}
			return nil
		}
		b.fault.Store(&count)
		l.Contradicts(log.LastBatch{End: 1})
		once := reads.Swap(0)
		c.brokers[2].start()
		c.waitISR("t", 0, 2)
		if got := reads.Load(); got != once || once == 0 {
			t.Errorf("%d reads, and one comparison takes %d", got, once)
		}
	})
}

// A bit flips in the sequence of a producer's last batch, whose CRC recovery does not check. The
// next batch must not be dropped as a duplicate.
func TestCorruptSequenceCausesNoFalseDuplicate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, shortTimeouts)
		c.createTopic("t", 1, []int32{1, 2, 3})
		send := func(sequence int32, value string) (res AppendResult) {
			eventually(t, "an acknowledgement", func() bool {
				res = c.leader("t", 0).produce("t", 0, -1, time.Second, batchWith(t, idempotent(7, 0, sequence), value))
				if res.Err != nil && !kerr.IsRetriable(kerr.ErrorForCode(Code(res.Err))) {
					t.Fatal(res.Err)
				}
				return res.Err == nil
			})
			return res
		}
		send(0, "first")
		time.Sleep(2 * time.Second) // wait for the log end checkpoint
		b := c.brokers[1]
		b.crash(rand.New(rand.NewPCG(1, 1)), 1)
		b.emptyJournal()
		c.fence(b.id, true)
		f, err := b.disk.OpenRW(segmentOf(t, b.disk))
		must(t, err)
		_, err = f.WriteAt([]byte{1}, 56)
		must(t, err)
		b.start()
		c.waitISR("t", 0, 3)
		eventually(t, "its election", func() bool { return c.partitionState("t", 0).Leader == b.id || c.elect("t", 0, b.id) })
		if at := send(1, "second").BaseOffset; at != 1 {
			t.Errorf("the second record is acknowledged at offset %d", at)
		}
	})
}

// An ISR member that restarts without committed records leaves immediately, regardless of
// min.insync.replicas, so that it cannot be elected.
func TestMemberWithoutCommittedRecordsLeaves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, Config{MinISR: 2})
		c.createTopic("t", 1, []int32{1, 2})
		leader, other := c.leader("t", 0), c.brokers[2]
		mustProduce(t, leader, "t", 0, "a")
		other.keepsISR = true
		other.crash(rand.New(rand.NewPCG(1, 1)), 1)
		must(t, vfs.RemoveAll(other.disk, "data/t-0"))
		full := func(op vfs.Op) error {
			if op.Kind == vfs.OpWriteAt && filepath.Ext(op.Name) == ".log" {
				return errors.New("no space left")
			}
			return nil
		}
		other.fault.Store(&full)
		began := time.Now()
		other.start()
		eventually(t, "broker 2 to leave the ISR", func() bool { return !slices.Contains(c.partitionState("t", 0).ISR, 2) })
		if waited := time.Since(began); waited > time.Second {
			t.Errorf("it left the ISR after %v, want immediately", waited)
		}
	})
}

// A leader that may not or cannot lead hands over to another in-sync replica, whatever its reason.
func TestLeadersThatCannotLeadHandOver(t *testing.T) {
	for name, inject := range map[string]func(*testing.T, *broker){
		"its log cannot be opened": func(_ *testing.T, b *broker) {
			broken := func(op vfs.Op) error {
				if strings.HasPrefix(op.Name, "data/t-0") {
					return unix.EIO
				}
				return nil
			}
			b.fault.Store(&broken)
		},
		"its log has a newer epoch": func(t *testing.T, b *broker) {
			must(t, vfs.WriteFileAtomic(b.disk, "data/t-0/leader-epoch-checkpoint", []byte("0\n1\n90 0\n")))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 3, shortTimeouts)
				c.createTopic("t", 1, []int32{1, 2, 3})
				mustProduce(t, c.leader("t", 0), "t", 0, "a")
				for _, b := range c.brokers {
					b.keepsISR = true
					b.stop()
				}
				inject(t, c.brokers[1])
				for n := id.BrokerID(1); n <= 3; n++ { // the first gets the leadership
					c.brokers[n].start()
				}
				if got, err := c.leader("t", 0).read("t", 0, 0); err != nil || got[0] != "a" {
					t.Errorf("read %v, %v", got, err)
				}
			})
		})
	}
}

// A failed leader does not hand over to a broker that is dead but not yet fenced, since the
// partition would then wait for that broker.
func TestNoLeadershipTransferToDeadBroker(t *testing.T) {
	for name, why := range map[string]error{"its disk fails": unix.EIO, "its disk is full": unix.ENOSPC} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 2, shortTimeouts)
				c.createTopic("t", 1, []int32{1, 2})
				mustProduce(t, c.leader("t", 0), "t", 0, "a")
				c.waitISR("t", 0, 2)
				c.brokers[2].crash(rand.New(rand.NewPCG(1, 1)), 1)
				fault := func(op vfs.Op) error {
					if op.Kind == vfs.OpWriteAt || op.Kind == vfs.OpCreate {
						return why
					}
					return nil
				}
				c.brokers[1].fault.Store(&fault)
				_ = c.brokers[1].produce("t", 0, 1, time.Second, batchOf(t, "no"))
				time.Sleep(shortTimeouts.ReplicaLagMax / 4)
				if l := c.partitionState("t", 0).Leader; l != 1 {
					t.Errorf("leadership moved to broker %d", l)
				}
				c.fence(2, true)
				time.Sleep(time.Second)
				c.brokers[1].fault.Store(nil)
				if got, err := c.leader("t", 0).read("t", 0, 0); err != nil || got[0] != "a" {
					t.Errorf("read %v, %v", got, err)
				}
			})
		})
	}
}

// A leader with a full disk hands over. Writes fail only if all disks are full.
func TestLeadersWithFullDisksHandOver(t *testing.T) {
	full := func(op vfs.Op) error {
		if op.Kind == vfs.OpWriteAt && op.Name != "raft/"+logdir.EndsFile {
			return unix.ENOSPC
		}
		return nil
	}
	for name, before := range map[string]bool{"the topic is older": false, "the topic is made on the full disk": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 3, shortTimeouts)
				for _, b := range c.brokers {
					b.stopCaching()
				}
				if before {
					c.brokers[1].fault.Store(&full)
				}
				c.createTopic("t", 1, []int32{1, 2, 3})
				write := func() error {
					row := c.partitionState("t", 0)
					return c.brokers[row.Leader].produce("t", 0, -1, time.Second, batchOf(t, "a")).Err
				}
				if !before {
					mustProduce(t, c.leader("t", 0), "t", 0, "a")
					c.brokers[1].fault.Store(&full)
				}
				eventually(t, "a leader that writes", func() bool { return write() == nil })
				if l := c.partitionState("t", 0).Leader; l == 1 {
					t.Errorf("broker %d leads", l)
				}
				// With all disks full, leadership stops moving and reads still work.
				for _, b := range c.brokers {
					b.fault.Store(&full)
				}
				for range 100 {
					_ = write()
					time.Sleep(time.Second)
				}
				epoch := c.partitionState("t", 0).LeaderEpoch
				for range 100 {
					if write() == nil {
						t.Fatal("written to a full disk")
					}
					time.Sleep(time.Second)
				}
				if now := c.partitionState("t", 0).LeaderEpoch; now != epoch {
					t.Errorf("leadership keeps moving: epoch %d, then %d", epoch, now)
				}
				if res := c.leader("t", 0).fetch("t", 0, 0); res.Err != nil {
					t.Errorf("fetch: %v", res.Err)
				}
				for _, b := range c.brokers {
					b.fault.Store(nil)
				}
				eventually(t, "a leader that writes", func() bool { return write() == nil })
				c.waitISR("t", 0, 3)
			})
		})
	}
}

// A follower with a full disk leaves the ISR promptly, and rejoins once space is freed.
func TestFullFollowerDoesNotBlockWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{})
		c.createTopic("t", 1, []int32{1, 2, 3})
		b := c.leader("t", 0)
		mustProduce(t, b, "t", 0, "a")
		full := func(op vfs.Op) error {
			if op.Kind == vfs.OpWriteAt && filepath.Ext(op.Name) == ".log" {
				return unix.ENOSPC
			}
			return nil
		}
		other := c.brokers[b.id%3+1]
		other.fault.Store(&full)
		began := time.Now()
		mustProduce(t, b, "t", 0, "b")
		if waited := time.Since(began); waited > time.Second {
			t.Errorf("a write waited %v for the full disk", waited)
		}
		other.fault.Store(nil)
		eventually(t, "the follower to be in sync again", func() bool { return len(c.partitionState("t", 0).ISR) == 3 })
	})
}

// Unsynced records that survive a kill in the page cache are synced before they are served.
func TestRecordsOfAKilledProcessAreSynced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, shortTimeouts)
		c.createTopic("t", 1, []int32{1})
		b := c.leader("t", 0)
		mustProduce(t, b, "t", 0, "a", "b")
		b.stop()
		const name = "data/t-0/00000000000000000000.log" // the same bytes, in the page cache only
		data, err := vfs.ReadFile(b.disk, name)
		must(t, err)
		f, err := b.disk.Create(name + ".new")
		must(t, err)
		_, err = f.WriteAt(data, 0)
		must(t, errors.Join(err, f.Close(), b.disk.Rename(name+".new", name), b.disk.SyncDir("data/t-0")))
		b.start()
		c.leader("t", 0)
		b.crash(rand.New(rand.NewPCG(1, 1)), 0)
		b.start()
		c.leader("t", 0)
		if end := b.m.replicas.Find(id.TopicPartition{Topic: "t"}).Status().Log.LogEnd(); end != 2 {
			t.Errorf("after a power loss the log ends at %d, want 2", end)
		}
	})
}

// An operator removes the oldest segment file on every replica. The partition recovers once
// DeleteRecords moves the log start offset past it.
func TestOldestSegmentIsLostEverywhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{SegmentBytes: 500, MinISR: 2})
		c.createTopic("t", 1, []int32{1, 2, 3})
		for n := range 30 {
			mustProduce(t, c.leader("t", 0), "t", 0, fmt.Sprint("value ", n))
		}
		c.waitISR("t", 0, 3)
		time.Sleep(2 * time.Second) // wait for the log end checkpoint
		segments, err := c.leader("t", 0).m.replicas.Find(id.TopicPartition{Topic: "t"}).Status().Log.Segments()
		must(t, err)
		for _, b := range c.brokers {
			b.stop()
			must(t, b.disk.Remove("data/t-0/00000000000000000000.log"))
		}
		for _, b := range c.brokers {
			b.start()
		}
		time.Sleep(time.Minute)
		// The corrupt leader resigns if a follower finishes the deletion first. A client then retries.
		eventually(t, "a leader to finish the deletion", func() bool {
			err = c.leader("t", 0).m.DeleteRecords(t.Context(), []DeleteItem{{Topic: "t", Offset: segments[1].Base}}, time.Minute)[0].Err
			return !errors.Is(err, ErrNotLeader)
		})
		must(t, err)
		c.waitISR("t", 0, 3)
		mustProduce(t, c.leader("t", 0), "t", 0, "more")
		c.waitISR("t", 0, 3)
		if got, err := c.leader("t", 0).read("t", 0, segments[1].Base); err != nil || len(got) != 31-int(segments[1].Base) {
			t.Errorf("%d records, %v", len(got), err)
		}
	})
}

func TestMismatchedTailIsReadOutsideReplicaLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, Config{MinISR: 1})
		c.createTopic("t", 1, []int32{1, 2})
		b := c.leader("t", 0)
		c.stopAndFence(2)
		mustProduce(t, b, "t", 0, "a")
		r := b.m.replicas.Find(id.TopicPartition{Topic: "t"})
		l, err := r.LeaderLog(-1)
		must(t, err)
		pos := replication.Position{Epoch: r.Row().LeaderEpoch, Offset: 1, LastEpoch: l.EpochAt(0), Tail: replication.Tail{End: 1, Sum: l.LastBatch().Sum + 1}}
		must(t, l.Roll(0))
		mustProduce(t, b, "t", 0, "b")
		synctest.Wait()
		var read atomic.Bool
		probe := func(op vfs.Op) error {
			if op.Kind == vfs.OpReadAt {
				read.Store(true)
				_, _ = r.LeaderLog(-1) // deadlocks if the reader holds the replica's lock
			}
			return nil
		}
		b.fault.Store(&probe)
		defer b.fault.Store(nil)
		matches, err := replica.MatchesTail(r, &pos)
		must(t, err)
		if !read.Load() || matches {
			t.Errorf("read from disk: %t, matches: %t; want a read that finds the mismatch", read.Load(), matches)
		}
	})
}
