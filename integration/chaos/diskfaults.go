package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/cli/verify"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// Corruption and loss of a stopped node's disk. The guarantees cover one bad disk at a time.
//
// The methods that take a step begin or end a fault on the node that it names; kinds.go pairs them.

// wipe kills a node once its data is redundant. The caller or the fault's end action alters the
// disk.
func (x *injector) wipe(s step) {
	x.awaitRedundancy()
	x.Node(s.node).Kill()
}

// replace starts the node with an empty disk and waits until another disk may be lost.
func (x *injector) replace(s step) {
	n := x.Node(s.node)
	n.Replace()
	n.Start()
	x.awaitRedundancy()
}

// awaitRedundancy returns when any one disk may be lost.
func (x *injector) awaitRedundancy() {
	for _, n := range x.running() {
		n.AwaitVoters(x.voters)
	}
	x.mu.Lock()
	corrupted := x.corrupted
	x.mu.Unlock()
	for _, dir := range corrupted {
		testtool.Eventually(x.t, harness.StartLimit, func() error { return repaired(dir) })
	}
	admin := kadm.NewClient(x.client)
	testtool.Eventually(x.t, harness.StartLimit, func() error {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		all, err := admin.ListTopicsWithInternal(ctx)
		if err != nil {
			return err
		}
		for _, t := range all {
			for _, p := range t.Partitions {
				if len(p.ISR) < min(2, len(p.Replicas)) {
					return fmt.Errorf("%s-%d has a single in-sync replica: ISR %v, replicas %v", t.Topic, p.Partition, p.ISR, p.Replicas)
				}
			}
		}
		return nil
	})
}

// repaired returns nil if the replica is free of corruption or has been deleted.
func repaired(dir string) error {
	found, err := log.Inspect(log.WithJournals(vfs.OS()), dir, nil)
	if _, gone := os.Stat(dir); gone != nil {
		return nil
	}
	if err == nil && len(found.Damaged) > 0 {
		return found.Damaged[0]
	}
	return err
}

// rot flips a bit in a segment and makes the node's next scrub due. Otherwise corruption would
// accumulate until no replica is intact.
func (x *injector) rot(s step) {
	n := x.Node(s.node)
	n.Kill()
	if err := os.RemoveAll(filepath.Join(n.LogDirs()[0], "raft", "scrubbed")); err != nil {
		x.t.Fatal(err)
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	segment := x.corrupter.Pick(x.segments(n))
	x.corrupted = append(x.corrupted, filepath.Dir(segment))
	x.corrupter.Flip(segment)
}

// rotMetadata changes one bit of the metadata log, of a snapshot, or of the vote.
func (x *injector) rotMetadata(s step) {
	x.wipe(s)
	dir := filepath.Join(x.Node(s.node).LogDirs()[0], "raft")
	var files []string
	for _, pattern := range []string{"wal/*.wal", "snapshots/*.snap", "vote", "stable.db"} {
		found, _ := filepath.Glob(filepath.Join(dir, pattern)) // the pattern is valid
		files = append(files, found...)
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.corrupter.Flip(x.corrupter.Pick(files))
}

func (x *injector) tear(s step) {
	x.wipe(s)
	x.tearLog(x.Node(s.node))
}

// tearLog truncates the newest segment of a random partition.
func (x *injector) tearLog(n *harness.Node) {
	x.mu.Lock()
	defer x.mu.Unlock()
	all := x.segments(n)
	dir, newest := filepath.Dir(x.corrupter.Pick(all)), ""
	for _, segment := range all {
		if filepath.Dir(segment) == dir {
			newest = segment
		}
	}
	x.corrupter.Tear(newest)
}

// startAndAwaitReady starts a node with corrupt data. It needs both peers to recover, so the next
// fault must wait until it is ready.
func (x *injector) startAndAwaitReady(s step) {
	x.start(s)
	x.awaitReady(x.Node(s.node))
}

// isolateWhenRedundant partitions a node from its peers once its data is redundant.
func (x *injector) isolateWhenRedundant(s step) {
	x.awaitRedundancy()
	x.impose(s)
}

// replaceTorn is killAndStartLate with a truncated partition log.
func (x *injector) replaceTorn(s step) {
	x.kill(s)
	x.tearLog(x.Node(s.node))
	x.startLate(s)
	x.awaitReady(x.Node(s.node))
}

// forceLeader makes a node lead the quorum and its partitions by stopping both peers. The peer that
// stops first misses metadata entries, so it cannot win the election when it returns first.
func (x *injector) forceLeader(s step) {
	for _, n := range x.members() {
		x.awaitReady(n)
	}
	others := x.others(s.node)
	if others[0].ID == harness.Controller(x.t, x.Brokers()) {
		slices.Reverse(others)
	}
	others[0].Stop()
	others[1].Stop()
	others[0].Start()
	testtool.Eventually(x.t, harness.StartLimit, func() error {
		m, err := x.metadataAt(others[0], x.topics...)
		if err == nil && int(m.ControllerID) != s.node {
			err = fmt.Errorf("node %d leads the quorum, not node %d", m.ControllerID, s.node)
		}
		return err
	})
	others[1].Start()
}

// readAll reads the topics that retain every record. It fails if a corrupt batch is served.
func (x *injector) readAll(step) {
	for _, topic := range x.topics {
		if _, err := verify.Read(context.Background(), topic, harness.StartLimit, harness.ClientOptions(x.Brokers())...); err != nil {
			x.t.Fatal(err)
		}
	}
}

// segments returns the node's segment files of the workload topics, sorted.
func (x *injector) segments(n *harness.Node) []string {
	files := inReplicas(n, "verify-*/*.log")
	for _, topic := range x.topics {
		files = append(files, inReplicas(n, topic+"-*/*.log")...)
	}
	slices.Sort(files)
	return slices.Compact(files)
}
