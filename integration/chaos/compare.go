package main

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/integration/harness"
	"github.com/barnabas-mq/barnabas/integration/internal/audit"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// inspection checks the nodes after the workload has stopped.
type inspection struct {
	*cluster
	topics    []string // topics that retain every record
	corrupted []string // replica directories in which a bit was flipped
	recovered bool     // the cluster was recovered from quorum loss
}

// compareNodes (C12, C13) waits until every replica is in sync again. Then it compares the nodes' disks.
func (in *inspection) compareNodes() {
	var ends kadm.ListedOffsets
	testtool.Eventually(in.t, harness.StartLimit, func() (err error) {
		admin := kadm.NewClient(in.client)
		if ends, err = admin.ListEndOffsets(context.Background(), in.topics...); err != nil {
			return err
		}
		return ends.Error()
	})
	if !in.earlier { // the earlier build does not support reassignment
		in.awaitMoves(ends.Offsets().TopicsSet())
	}
	topics := harness.AwaitInSync(in.t, in.Brokers())
	in.checkNoExits()
	if in.kafka {
		return
	}
	if !in.earlier {
		testtool.Eventually(in.t, harness.StartLimit, func() error { return in.nothingLeftOver(topics) })
		in.awaitIdle(topics)
	}
	ends.Each(func(end kadm.ListedOffset) { // the files have what was synced, and maybe a torn end
		var replicas []string
		for _, broker := range topics[end.Topic].Partitions[end.Partition].Replicas {
			replicas = append(replicas, in.replicaDir(int(broker), end.Topic, end.Partition))
		}
		rotten := slices.ContainsFunc(in.corrupted, func(dir string) bool { return filepath.Base(dir) == filepath.Base(replicas[0]) })
		compare := func() error { return sameBytes(replicas, id.Offset(end.Offset), rotten) }
		if rotten { // the scrub may not have reached it yet
			testtool.Eventually(in.t, harness.StartLimit, compare)
		} else if err := compare(); err != nil {
			in.t.Error(err)
		}
	})
	if err := audit.CompareMetadata(in.running()); err != nil {
		in.t.Error(err)
	}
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
		dirs, _ := filepath.Glob(in.replicaDir(n.ID, "verify", "*")) // the pattern is valid
		kept := func(dir string) bool {
			return wanted[dir] || unclean && n.Logged(dir+" ", "the partition is not assigned to this broker")+n.Logged(dir, "barnabas log dump") > 0
		}
		if dirs = slices.DeleteFunc(dirs, kept); len(dirs) > 0 {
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
