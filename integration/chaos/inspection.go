package main

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/integration/rig/audit"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// This file has the last checks of a run, on the nodes' disks. C12, C13 and C15 name rows of the report (checks.go).
// The cluster's field earlier means that it was bootstrapped by an earlier build, and zooKeeper that it is Kafka
// 1.1.1.

// inspection checks the nodes after the workload has stopped.
type inspection struct {
	*cluster
	topics    []string // topics that retain every record
	corrupted []string // replica directories in which a bit was flipped
	recovered bool     // the cluster was recovered from quorum loss
	unsynced  bool     // a setting acknowledges records before they are synced
}

// awaitInSync (C13) waits until every replica is in sync again.
func (in *inspection) awaitInSync() (topics kadm.TopicDetails, ends kadm.ListedOffsets) {
	testtool.Eventually(in.t, harness.StartLimit, func() (err error) {
		if len(in.topics) > 0 { // none would mean all
			ends, err = kadm.NewClient(in.client).ListEndOffsets(context.Background(), in.topics...)
		}
		return cmp.Or(err, ends.Error())
	})
	if !in.earlier && !in.zooKeeper { // these have no API for reassignments
		in.awaitMoves(ends.Offsets().TopicsSet())
	}
	return harness.AwaitInSync(in.t, in.addresses()), ends
}

// compareNodes (C12) compares the nodes' disks, and stops the nodes. The files of a running node hold
// only what it has synced, so unsynced replicas are compared after the stop.
func (in *inspection) compareNodes(topics kadm.TopicDetails, ends kadm.ListedOffsets) {
	if in.unsynced {
		for _, dir := range in.corrupted {
			testtool.Eventually(in.t, harness.StartLimit, func() error { return repaired(dir) })
		}
		in.awaitInSync()
	} else {
		in.compareReplicas(topics, ends)
	}
	if err := audit.CompareMetadata(in.running()); err != nil {
		in.t.Fatal(err)
	}
	if in.unsynced {
		in.compareReplicas(topics, ends)
	}
}

func (in *inspection) compareReplicas(topics kadm.TopicDetails, ends kadm.ListedOffsets) {
	ends.Each(func(end kadm.ListedOffset) {
		var replicas []string
		for _, broker := range topics[end.Topic].Partitions[end.Partition].Replicas {
			replicas = append(replicas, in.replicaDir(int(broker), end.Topic, end.Partition))
		}
		rotten := slices.ContainsFunc(in.corrupted, func(dir string) bool { return filepath.Base(dir) == filepath.Base(replicas[0]) })
		compare := func() error { return sameBytes(replicas, id.Offset(end.Offset), rotten) }
		if rotten && !in.unsynced { // the scrub may not have reached it yet
			testtool.Eventually(in.t, harness.StartLimit, compare)
		} else if err := compare(); err != nil {
			in.t.Errorf("C12: %v", err)
		}
	})
}

// nothingLeftOver (C15) checks that deleted and reassigned replicas are gone from disk. After a
// recovery, or once a leader has lost records, a node may keep what could be the only copy,
// provided it logs that.
func (in *inspection) nothingLeftOver(topics kadm.TopicDetails) error {
	wanted := map[string]bool{}
	topics.EachPartition(func(p kadm.PartitionDetail) {
		for _, broker := range p.Replicas {
			wanted[in.replicaDir(int(broker), p.Topic, p.Partition)] = true
		}
	})
	unclean := in.recovered || slices.ContainsFunc(in.Nodes, func(n *harness.Node) bool {
		return n.Alive() && n.Logged("transferring leadership to a replica with a longer log") > 0
	})
	for _, n := range in.running() {
		dirs := inReplicas(n, "verify-*")
		kept := func(dir string) bool {
			return wanted[dir] || unclean && n.Logged(dir+" ", "the partition is not assigned to this broker")+n.Logged(dir, "barnabas log dump") > 0
		}
		dirs = slices.DeleteFunc(dirs, kept)
		if len(dirs) > 0 {
			return fmt.Errorf("stray replica directories remain on disk: %v", dirs)
		}
	}
	return nil
}

// sameBytes is audit.SameBytes for real directories.
func sameBytes(dirs []string, end id.Offset, rotten bool) error {
	var replicas []audit.Replica
	for _, dir := range dirs {
		replicas = append(replicas, audit.Replica{FS: vfs.OS(), Dir: dir})
	}
	return audit.SameBytes(replicas, end, rotten)
}
