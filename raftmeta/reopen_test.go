package raftmeta

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// An isolated leader with a long uncommitted tail receives a snapshot that ends within that tail.
// Raft is reopened in process, and subscribers are notified of the restore.
func TestReopenAfterConflictingSnapshot(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, func(k *Config) { k.SnapshotBytes, k.TrailingBytes = 4<<10, 1 })
	c.bootstrapState()
	for _, n := range c.up() {
		c.register(n)
	}
	var old *testNode
	var first *instance
	var resets chan Update
	var common, tail uint64
	noop := mustMarshal(&statepb.Entry{Commands: []*statepb.Command{{Version: 1, Body: &statepb.Command_Tick{Tick: &statepb.Tick{}}}}})
	for tail < common+100 { // on a busy machine the lease may end before the tail is long
		c.m.heal()
		c.converge()
		old, resets = c.leader(), make(chan Update, 64)
		first = old.inst.Load()
		old.Subscribe(func(u Update) {
			if u.Reset {
				resets <- u
			}
		})
		c.m.isolate(old.id, c.ids)
		common = uint64(old.View().Index())
		var wg sync.WaitGroup
		for range 512 { // each waits until the lease ends; they share the syncs
			wg.Go(func() {
				if first.r.Apply(noop, time.Second).Error() == nil {
					t.Error("committed without a quorum")
				}
			})
		}
		wg.Wait()
		tail = first.r.LastIndex()
	}

	c.elect(old.id)
	var other *testNode
	rafttest.Eventually(t, "another leader", func() bool {
		for _, n := range c.up() {
			if n.id != old.id && n.leaderTerm() > 0 {
				other = n
			}
		}
		return other != nil
	})
	compacted := func() bool { // so that the common prefix is no longer in the log
		for _, n := range c.up() {
			lo, err := n.stores.Log.FirstIndex()
			rafttest.Must(t, err)
			if n.id != old.id && lo <= common+1 {
				return false
			}
		}
		return true
	}
	for i := 0; i < 50 && !compacted(); i++ {
		c := createZnode(fmt.Sprintf("/after-%d", i), false)
		c.GetCreateZnode().Data = make([]byte, 1<<10)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		_, err := other.Proposer.Propose(ctx, c)
		cancel()
		rafttest.Must(t, err)
		rafttest.WaitBriefly(compacted)
	}
	if !compacted() {
		t.Fatal("the logs of the new leader and its follower were not compacted")
	}
	// Change leaders again, so that replication to the old leader starts from a compacted log.
	rafttest.Eventually(t, "the third node leads", func() bool {
		_ = other.TransferLeadership(c.ctx()) // a busy machine may need several
		for _, n := range c.up() {
			if n.id != old.id && n.id != other.id && n.leaderTerm() > 0 {
				return true
			}
		}
		return false
	})
	if other.inst.Load().r.LastIndex() >= tail {
		t.Fatalf("the old leader's tail ends at %d, the new one's log at %d", tail, other.inst.Load().r.LastIndex())
	}
	c.stop(other.id) // an append still in flight could truncate the tail
	c.m.heal()
	c.converge()
	rafttest.Eventually(t, "raft was opened again", func() bool { return old.inst.Load() != first })
	select {
	case u := <-resets:
		if _, ok := u.View.Znode("/after-0"); !ok || u.Changes != nil {
			t.Errorf("reset without the new state: %v", u)
		}
	default:
		t.Error("the subscriber got no reset")
	}
	if _, err := old.Proposer.Propose(c.ctx(), createZnode("/old-goes-on", false)); err != nil {
		t.Fatal(err)
	}
	c.start(other.id, nil)
	c.converge()
	if err := old.Err(); err != nil {
		t.Fatal(err)
	}
}

// Any write error stops the node, except for a full disk, which may be temporary.
func TestFailedDiskStopsTheNode(t *testing.T) {
	for disk, ends := range map[syscall.Errno]bool{syscall.EIO: true, syscall.EROFS: true, syscall.ENOSPC: false, syscall.EDQUOT: false} {
		n := &Node{cfg: Config{Dir: t.TempDir()}.withDefaults(), failed: make(chan struct{})}
		n.onWriteError(&fs.PathError{Op: "write", Path: "wal", Err: disk})
		if !ends {
			if n.Err() != nil {
				t.Errorf("%v: %v", disk, n.Err())
			}
			continue
		}
		<-n.Failed()
		if err := n.Err(); !errors.Is(err, disk) {
			t.Errorf("%v: %v", disk, err)
		}
	}
}

// A small disk gets small log segments, which fit in the space that records leave free. A full disk
// is reported.
func TestFullDisk(t *testing.T) {
	var full atomic.Bool
	c := newCluster(t, 1, func(cfg *Config) {
		cfg.SegmentBytes = 0
		cfg.Disk = func(string) (int64, int64) {
			if full.Load() {
				return 400 << 20, 19 << 20
			}
			return 400 << 20, 20 << 20
		}
		cfg.FS = vfs.WithFaults(vfs.OS(), func(op vfs.Op) error {
			if full.Load() && op.Kind == vfs.OpWriteAt && filepath.Ext(op.Name) == ".wal" {
				return syscall.ENOSPC
			}
			return nil
		})
	})
	n := c.leader()
	c.bootstrapState()
	files, err := filepath.Glob(filepath.Join(n.cfg.Dir, "wal", "*.wal"))
	rafttest.Must(t, err)
	if info, err := os.Stat(files[0]); err != nil || info.Size() != 10<<20 {
		t.Errorf("on a disk of 400 MiB: %v, %v", info, err)
	}
	full.Store(true)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() { _, _ = n.Proposer.ProposeRaw(ctx, createZnode("/x", false)) }()
	rafttest.Eventually(t, "the full disk is reported", func() bool {
		return strings.Contains(n.Full(), "19 MiB free") && strings.HasSuffix(n.Full(), "20 MiB needed to resume")
	})
	term := n.inst.Load().r.CurrentTerm()
	rafttest.Eventually(t, "the node retries in later terms", func() bool { return n.inst.Load().r.CurrentTerm() > term+1 })
	if err := n.Err(); err != nil {
		t.Errorf("the node stopped before space was freed: %v", err)
	}
	full.Store(false)
	c.register(n)
	if err := n.Err(); err != nil || n.Full() != "" {
		t.Errorf("after space was freed: %v, %q", err, n.Full())
	}
}

// After a failed segment rotation, raft-wal accepts no entries until it is reopened.
func TestFailedRotationRestartsTheNode(t *testing.T) {
	t.Parallel()
	var full atomic.Bool
	c := newCluster(t, 1, func(cfg *Config) {
		cfg.SegmentBytes = 8 << 10
		cfg.FS = vfs.WithFaults(vfs.OS(), func(op vfs.Op) error {
			if op.Kind == vfs.OpWriteAt && filepath.Base(op.Name) == "segments" && full.Swap(false) {
				return syscall.ENOSPC
			}
			return nil
		})
	})
	c.bootstrapState()
	n := c.leader()
	full.Store(true)
	rafttest.Eventually(t, "the node fails", func() bool {
		_, _ = n.Proposer.ProposeInTerm(t.Context(), n.Leader().Term, createZnode("/x", true))
		return n.Err() != nil
	})
	if !errors.Is(n.Err(), ErrStartAgain) {
		t.Error(n.Err())
	}
	c.stop(n.id)
	c.register(c.start(n.id, nil))
}

func TestReplayLeavesTheStateUnchanged(t *testing.T) {
	n, err := New(Config{Dir: "unused", ID: "n0", Stream: rafttest.TCPLayer{}, Peers: mutePeers{}})
	rafttest.Must(t, err)
	apply := func(index uint64) { n.fsm.Apply(&raft.Log{Index: index, Term: 1, Data: tickChunk}) }
	apply(1)
	var snapshot bytes.Buffer
	_, err = n.fsm.st.Snapshot().WriteTo(&snapshot)
	rafttest.Must(t, err)
	apply(2)
	apply(3)
	n.Subscribe(func(u Update) { t.Errorf("the replay published index %d", u.View.Index()) })
	rafttest.Must(t, n.fsm.Restore(io.NopCloser(&snapshot)))
	apply(2)
	if _, err := n.fsm.Snapshot(); err == nil || n.applied() != 3 {
		t.Errorf("during the replay: snapshot error %v, applied index %d", err, n.applied())
	}
	apply(3)
	_, err = n.fsm.Snapshot()
	rafttest.Must(t, err)
}

// A node that cannot store Raft's term stops cleanly, where the library would panic.
func TestTermThatCannotBeSaved(t *testing.T) {
	var broken atomic.Bool
	c := newCluster(t, 3, func(cfg *Config) {
		cfg.FS = vfs.WithFaults(vfs.OS(), func(op vfs.Op) error {
			if broken.Load() && op.Kind == vfs.OpWriteAt && strings.HasPrefix(filepath.Base(op.Name), "vote") {
				return syscall.EIO
			}
			return nil
		})
	})
	gone := c.leader().id
	broken.Store(true)
	c.stop(gone) // so that one of the others begins a new term
	rafttest.Eventually(t, "a survivor stops with EIO", func() bool {
		return slices.ContainsFunc(c.up(), func(n *testNode) bool { return errors.Is(n.Err(), syscall.EIO) })
	})
	c.stopAll()
}
