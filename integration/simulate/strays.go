package main

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/integration/harness"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// removeStrays deletes the records that brokers have kept after an unclean election. Health
// checks fail until an operator has dealt with them (docs/guide/disks.md).
func (r *run) removeStrays() {
	var lossy []partitionID
	r.mu.Lock()
	for _, p := range r.probes {
		if r.oracle != nil && r.oracle.partitions[p.partitionID].mayHaveLost {
			lossy = append(lossy, p.partitionID)
		}
	}
	r.mu.Unlock()
	for _, n := range r.memberNodes() {
		for _, dir := range r.dirs[n.ID] {
			for _, path := range list(n, filepath.Join(dir, "partitions"), "") {
				if slices.ContainsFunc(lossy, func(p partitionID) bool { return r.isStray(n, path, p) }) {
					r.must(vfs.RemoveAll(n.FS(), path))
					r.must(n.FS().SyncDir(filepath.Dir(path)))
				}
			}
		}
	}
}

// isStray reports whether path has records of p that were set aside, or is the log of a former
// replica that the node has kept and reported.
func (r *run) isStray(n *harness.Node, path string, p partitionID) bool {
	name := filepath.Base(path)
	if name != p.String() {
		return strings.HasPrefix(name, p.String()+".") && strings.HasSuffix(name, "-stray")
	}
	return r.monitor.leftAfterUncleanElection(p, n.ID) && n.Logged(path+" ", "the partition is not assigned to this broker") > 0
}

func (m *monitor) leftAfterUncleanElection(p partitionID, node int) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	row, ok := m.newest.Partition(p.topic, p.number)
	return ok && row.UncleanEpoch > 0 && !slices.Contains(row.Replicas, id.BrokerID(node))
}
