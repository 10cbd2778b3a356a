package main

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/integration/rig/audit"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// Faults that destroy data. They run on the goroutine of the test, before the episode's other events.

// loseData cuts the power of a node. It counts as suspect until the cluster has recovered, because
// it may need all its peers to repair itself.
func (r *run) loseData(f *fault, n *harness.Node) {
	r.powerOff(f, n)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.repairing = n.ID
	r.oracle.setBehind(n.ID, staleReplicas)
	r.oracle.votesMoved = true
}

func (r *run) wipe(f *fault, n *harness.Node) {
	r.loseData(f, n)
	n.Replace()
}

// scheduleScrub makes the node read all its records after its next start.
func (r *run) scheduleScrub(n *harness.Node) {
	r.must(vfs.RemoveAll(n.FS(), filepath.Join(n.LogDirs()[0], "raft", "scrubbed")))
}

// rot flips a bit in a segment, which the node's scrub must find.
func (r *run) rot(f *fault, n *harness.Node) {
	r.loseData(f, n)
	r.scheduleScrub(n)
	if segments := r.segments(n); len(segments) > 0 {
		segment := r.corrupter(n).Pick(segments)
		r.rotten = filepath.Base(filepath.Dir(segment))
		r.corrupter(n).Flip(segment)
	}
}

// breakBlock makes one block of a segment unreadable.
func (r *run) breakBlock(f *fault, n *harness.Node) {
	r.loseData(f, n)
	r.scheduleScrub(n)
	segments := r.segments(n)
	if len(segments) == 0 {
		return
	}
	segment := r.corrupter(n).Pick(segments)
	info, err := n.FS().Stat(segment)
	r.must(err)
	if info.Size == 0 {
		r.logf("no block is unreadable: all segments are empty")
		return
	}
	position := r.random.Int64N(info.Size)
	r.must(n.Machine().SetUnreadable(segment, position))
	r.logf("byte %d of %s is unreadable", position, segment)
}

// tear truncates the newest segment of a random partition.
func (r *run) tear(f *fault, n *harness.Node) {
	r.loseData(f, n)
	if segments := r.segments(n); len(segments) > 0 {
		dir := filepath.Dir(r.corrupter(n).Pick(segments))
		segments = slices.DeleteFunc(segments, func(name string) bool { return filepath.Dir(name) != dir })
		r.corrupter(n).Tear(slices.Max(segments))
	}
}

// rotMetadata flips a bit in one of the node's Raft files.
func (r *run) rotMetadata(f *fault, n *harness.Node) {
	r.loseData(f, n)
	dir := filepath.Join(n.LogDirs()[0], "raft")
	files := slices.Concat(
		list(n, filepath.Join(dir, "wal"), ".wal"),
		list(n, filepath.Join(dir, "snapshots"), ".snap"),
		list(n, dir, "vote"),
		list(n, dir, "stable.db"),
	)
	r.corrupter(n).Flip(r.corrupter(n).Pick(files))
}

func (r *run) corrupter(n *harness.Node) *audit.Corrupter {
	return &audit.Corrupter{T: r.t, FS: n.FS(), Random: r.random, Say: r.logf, Root: r.cluster.Dir}
}

// segments returns the node's segment files of the workload topics that retain every record, or without
// workloads of the topics that are probed with acks=all.
func (r *run) segments(n *harness.Node) (files []string) {
	topics := []string{probePrefix + r.Config.Shapes[0].String()}
	if r.load != nil {
		topics = r.load.Whole()
	}
	for _, dir := range n.LogDirs() {
		for _, replica := range list(n, filepath.Join(dir, "partitions"), "") {
			if slices.ContainsFunc(topics, func(topic string) bool { return strings.HasPrefix(filepath.Base(replica), topic) }) {
				files = append(files, list(n, replica, ".log")...)
			}
		}
	}
	return files
}

// list returns the paths of a directory's entries that end in suffix.
func list(n *harness.Node, dir, suffix string) (paths []string) {
	names, _ := n.FS().ReadDir(dir) // a missing directory has none
	for _, name := range names {
		if strings.HasSuffix(name, suffix) {
			paths = append(paths, filepath.Join(dir, name))
		}
	}
	return paths
}
