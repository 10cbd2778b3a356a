package main

import (
	"errors"
	"fmt"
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
// It returns an error if a node has neither deleted nor reported the log of a former replica. A node finds
// such a log only after its log directory has returned, so it can pass a health check in between.
func (r *run) removeStrays() (unreported error) {
	var lossy []partitionID
	r.mu.Lock()
	for _, p := range r.probes {
		if r.mayHaveLostLocked(p) {
			lossy = append(lossy, p.partitionID)
		}
	}
	r.mu.Unlock()
	for _, n := range r.memberNodes() {
		for _, dir := range r.dirs[n.ID] {
			for _, path := range list(n, filepath.Join(dir, "partitions"), "") {
				for _, p := range lossy {
					unreported = errors.Join(unreported, r.removeStray(n, path, p))
				}
			}
		}
	}
	return unreported
}

// removeStray deletes path if it has records of p that were set aside, or is the log of a former replica that the
// node has reported. It returns an error for such a log that the node has not reported.
func (r *run) removeStray(n *harness.Node, path string, p partitionID) error {
	name := filepath.Base(path)
	formerReplica := name == p.String() && leftAfterUncleanElection(r.monitor.row(p), n.ID)
	if formerReplica && n.Logged(path+" ", "the partition is not assigned to this broker") == 0 {
		return fmt.Errorf("node %d has neither deleted nor reported %s", n.ID, path)
	}
	if formerReplica || isSetAside(name, p) {
		r.must(vfs.RemoveAll(n.FS(), path))
		r.must(n.FS().SyncDir(filepath.Dir(path)))
	}
	return nil
}

func isSetAside(directory string, p partitionID) bool {
	return strings.HasPrefix(directory, p.String()+".") && strings.HasSuffix(directory, "-stray")
}

func leftAfterUncleanElection(row *state.Partition, node int) bool {
	return row.UncleanEpoch > 0 && !slices.Contains(row.Replicas, id.BrokerID(node))
}
