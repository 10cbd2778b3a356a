package raftmeta

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/raftmeta/internal/storage"
)

const snapshotRetry = 500 * time.Millisecond

// ErrSnapshotCorrupt reports a snapshot file that fails verification.
var ErrSnapshotCorrupt = storage.ErrSnapshotCorrupt

// snapshotter decides when Raft takes a snapshot and compacts its log: by the bytes of the log, where the library
// counts entries. Only run takes snapshots. Any goroutine may request one.
type snapshotter struct {
	n         *Node
	due       chan struct{} // capacity 1
	threshold atomic.Int64  // log growth in bytes that triggers a snapshot
}

func newSnapshotter(n *Node) *snapshotter {
	sn := &snapshotter{n: n, due: make(chan struct{}, 1)}
	sn.threshold.Store(n.cfg.SnapshotBytes)
	return sn
}

// requestIfDue requests a snapshot if the log has grown by the threshold.
func (sn *snapshotter) requestIfDue() {
	if sn.n.fsm.bytes.Load() >= sn.threshold.Load() {
		sn.request()
	}
}

// replace requests a snapshot regardless of the log's size, after one was found corrupt.
func (sn *snapshotter) replace() {
	sn.threshold.Store(0)
	sn.request()
}

func (sn *snapshotter) request() {
	select {
	case sn.due <- struct{}{}:
	default:
	}
}

// run takes a snapshot whenever the log has grown by threshold.
func (sn *snapshotter) run() {
	var again <-chan time.Time // set instead of full while a failed snapshot awaits its retry
	full := sn.due
	for {
		select {
		case <-sn.n.stopped:
			return
		case <-full:
		case <-again:
		}
		full, again = sn.due, nil
		// Stagger the voters by a fifth of the limit each, so that they do not snapshot together. The rank
		// is the number of voters with a lower ID.
		if sn.n.fsm.bytes.Load() < sn.threshold.Load()+sn.threshold.Load()/5*int64(sn.n.rank("")) {
			continue
		}
		if err := sn.take(); err != nil {
			sn.n.cfg.Logger.Warn("failed to take a snapshot; retrying", "error", err)
			full, again = nil, time.After(snapshotRetry) // every further entry signals due
		}
	}
}

// maxTrailingEntries bounds the startup time: every retained entry is verified, and raft-wal reads
// 64 KiB for even the smallest.
const maxTrailingEntries = 50_000

// trailingEntries converts a byte budget to a number of entries, given the size of the recent ones.
func trailingEntries(budget, recentBytes, recentEntries int64) uint64 {
	average := max(recentBytes/max(recentEntries, 1), 1)
	return uint64(min(max(budget/average, 1), maxTrailingEntries))
}

// take has Raft take a snapshot and compact its log, and sets the threshold for the next one.
func (sn *snapshotter) take() error {
	i := sn.n.inst.Load()
	bytes, entries := sn.n.fsm.bytes.Load(), sn.n.fsm.entries.Load()
	if err := i.transport.SetTrailingLogs(trailingEntries(sn.n.cfg.TrailingBytes, bytes, entries)); err != nil {
		return fmt.Errorf("raftmeta: trailing logs: %w", err)
	}
	replacesCorrupt := sn.threshold.Load() == 0 // see replace
	err := i.r.Snapshot().Error()
	latestSuffices := !replacesCorrupt && errors.Is(err, raft.ErrNothingNewToSnapshot)
	if err != nil && !latestSuffices {
		return fmt.Errorf("raftmeta: snapshot: %w", err)
	}
	metas, err := sn.n.stores.Snapshots.List()
	if err != nil {
		return err
	}
	if len(metas) > 0 {
		sn.threshold.Store(max(sn.n.cfg.SnapshotBytes, 2*metas[0].Size))
	}
	return nil
}
