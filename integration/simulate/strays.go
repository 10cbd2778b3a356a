package main

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// removeStrays deletes the records that brokers have kept after an unclean election. Health
// checks fail until an operator has dealt with them (docs/guide/disks.md).
//
// A node finds a former replica's log only in a scan of its log directory, which can be in a later episode.
func (r *run) removeStrays() {
	var lossy, everLossy []partitionID
	r.mu.Lock()
	for _, p := range r.probes {
		if r.mayHaveLostLocked(p) {
			lossy = append(lossy, p.partitionID)
		}
		if r.mayHaveLostLocked(p) || len(p.lossy) > 0 {
			everLossy = append(everLossy, p.partitionID)
		}
	}
	r.mu.Unlock()
	for _, n := range r.memberNodes() {
		for _, dir := range r.dirs[n.ID] {
			for _, path := range list(n, filepath.Join(dir, "partitions"), "") {
				setAside := slices.ContainsFunc(lossy, func(p partitionID) bool { return isSetAside(filepath.Base(path), p) })
				if setAside || slices.ContainsFunc(everLossy, func(p partitionID) bool { return r.isKeptLog(n, path, p) }) {
					r.must(vfs.RemoveAll(n.FS(), path))
					r.must(n.FS().SyncDir(filepath.Dir(path)))
				}
			}
		}
	}
}

// isKeptLog reports whether path is the log of a former replica of p that the node has kept and reported.
func (r *run) isKeptLog(n *harness.Node, path string, p partitionID) bool {
	if filepath.Base(path) != p.String() || !leftAfterUncleanElection(r.monitor.row(p), n.ID) {
		return false
	}
	return n.Logged(path+" ", "the partition is not assigned to this broker") > 0
}

func isSetAside(directory string, p partitionID) bool {
	return strings.HasPrefix(directory, p.String()+".") && strings.HasSuffix(directory, "-stray")
}

func leftAfterUncleanElection(row *state.Partition, node int) bool {
	return row.UncleanEpoch > 0 && !slices.Contains(row.Replicas, id.BrokerID(node))
}
