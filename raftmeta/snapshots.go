package raftmeta

import (
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/raftmeta/internal/storage"
)

const snapshotRetry = 500 * time.Millisecond

// ErrSnapshotCorrupt reports a snapshot file that fails verification.
var ErrSnapshotCorrupt = storage.ErrSnapshotCorrupt

// replaceSnapshot requests a snapshot regardless of the log's size, after one was found corrupt.
func (n *Node) replaceSnapshot() {
	n.snapshotThreshold.Store(0)
	select {
	case n.snapshotDue <- struct{}{}:
	default:
	}
}

// runSnapshots takes a snapshot whenever the log has grown by snapshotThreshold.
func (n *Node) runSnapshots() {
	var again <-chan time.Time // set instead of full while a failed snapshot awaits its retry
	full := n.snapshotDue
	for {
		select {
		case <-n.stopped:
			return
		case <-full:
		case <-again:
		}
		full, again = n.snapshotDue, nil
		// Stagger the voters by a fifth of the limit each, so that they do not snapshot together. The rank
		// is the number of voters with a lower ID.
		if n.fsm.bytes.Load() < n.snapshotThreshold.Load()+n.snapshotThreshold.Load()/5*int64(n.rank("")) {
			continue
		}
		if err := n.snapshot(); err != nil {
			n.cfg.Logger.Warn("failed to take a snapshot; retrying", "error", err)
			full, again = nil, time.After(snapshotRetry) // every further entry signals n.snapshotDue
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

// snapshot has Raft take a snapshot and compact its log, and sets the threshold for the next one.
func (n *Node) snapshot() error {
	i := n.inst.Load()
	bytes, entries := n.fsm.bytes.Load(), n.fsm.entries.Load()
	if err := i.transport.SetTrailingLogs(trailingEntries(n.cfg.TrailingBytes, bytes, entries)); err != nil {
		return fmt.Errorf("raftmeta: trailing logs: %w", err)
	}
	replacesCorrupt := n.snapshotThreshold.Load() == 0 // see replaceSnapshot
	err := i.r.Snapshot().Error()
	latestSuffices := !replacesCorrupt && errors.Is(err, raft.ErrNothingNewToSnapshot)
	if err != nil && !latestSuffices {
		return fmt.Errorf("raftmeta: snapshot: %w", err)
	}
	metas, err := n.stores.Snapshots.List()
	if err != nil {
		return err
	}
	if len(metas) > 0 {
		n.snapshotThreshold.Store(max(n.cfg.SnapshotBytes, 2*metas[0].Size))
	}
	return nil
}
