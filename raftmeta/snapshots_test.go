package raftmeta

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
)

// A snapshot serializes the whole state, so a failing one must not be repeated for every new entry.
func TestFailedSnapshotIsRetriedAfterAPause(t *testing.T) {
	t.Parallel()
	var repaired atomic.Bool
	var failures atomic.Int64
	c := newCluster(t, 1, func(cfg *Config) {
		cfg.SnapshotBytes = 8 << 10
		cfg.FS = vfs.WithFaults(vfs.OS(), func(op vfs.Op) error {
			if op.Kind == vfs.OpCreate && strings.HasSuffix(op.Name, ".snap.tmp") && !repaired.Load() {
				failures.Add(1)
				return syscall.ENOSPC
			}
			return nil
		})
	})
	c.bootstrapState()
	n := c.leader()
	c.register(n)

	start := time.Now()
	for i := range 50 {
		create := createZnode(fmt.Sprint("/", i), false)
		create.GetCreateZnode().Data = make([]byte, 8<<10)
		_, err := n.Proposer.Propose(c.ctx(), create)
		rafttest.Must(t, err)
	}
	rafttest.Eventually(t, "a snapshot fails", func() bool { return failures.Load() > 0 })
	if got, elapsed := failures.Load(), time.Since(start); got > 1+int64(elapsed/snapshotRetry) {
		t.Errorf("%d attempts in %v", got, elapsed)
	}

	repaired.Store(true)
	rafttest.Eventually(t, "a snapshot is taken without further entries", func() bool {
		snapshots, err := n.stores.Snapshots.List()
		return err == nil && len(snapshots) > 0
	})
}

func TestTrailingEntries(t *testing.T) {
	for _, c := range []struct {
		name           string
		bytes, entries int64
		want           uint64
	}{
		{"4 KiB entries fill the budget", 4 << 20, 1024, 8192},
		{"small entries are capped", 4 << 20, 65536, 50_000},
		{"an entry larger than the budget is kept", 64 << 20, 1, 1},
		{"no recent entries", 0, 0, 50_000},
	} {
		if got := trailingEntries(32<<20, c.bytes, c.entries); got != c.want {
			t.Errorf("%s: got %d, want %d", c.name, got, c.want)
		}
	}
}

// A new Raft instance has nothing to snapshot until it applies an entry.
func TestNothingToSnapshotIsAFailureOnlyIfOneIsCorrupt(t *testing.T) {
	withHosts(t, "abc", func(c *virtualCluster) {
		n := c.start("a")
		time.Sleep(settleTime)
		rafttest.Must(c.t, n.snapshots.take())
		n.snapshots.threshold.Store(0) // as snapshotter.replace does
		err := n.snapshots.take()
		if !errors.Is(err, raft.ErrNothingNewToSnapshot) {
			c.t.Errorf("the replacement returned %v", err)
		}
	})
}
