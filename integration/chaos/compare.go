package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/integration/harness"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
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
	in.compareLogs()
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

// sameBytes checks that the replicas hold identical batches below end. If rotten is set, leader
// epochs are ignored, because the CRC cannot detect a bit flipped there.
func sameBytes(dirs []string, end id.Offset, rotten bool) error {
	var first []byte
	for _, dir := range dirs {
		sum, next := sha256.New(), id.Offset(0)
		_, err := log.Inspect(log.WithJournals(vfs.OS()), dir, func(_ id.Offset, _ int64, b record.Batch) error {
			if next < end && b.BaseOffset() == next {
				if rotten {
					b.Assign(next, 0)
				}
				sum.Write(b)
				next = b.LastOffset() + 1
			}
			return nil
		})
		switch {
		case err != nil:
			return err
		case next < end:
			return fmt.Errorf("%s is in sync up to offset %d, and lacks offset %d", dir, end, next)
		case first == nil:
			first = sum.Sum(nil)
		case !slices.Equal(first, sum.Sum(nil)):
			return fmt.Errorf("%s and %s differ below offset %d; `barnabas log dump` shows them", dirs[0], dir, end)
		}
	}
	return nil
}
