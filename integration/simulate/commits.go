package main

import (
	"context"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

const (
	commitGroup    = "commit-probe"
	commitInterval = time.Second
	// fetchTimeout outlasts commitInterval, so that a paused node finds a request when it continues.
	fetchTimeout = 2 * commitInterval
)

// commitLedger numbers a sequence of commits from 1, and records which were acknowledged.
type commitLedger struct {
	mu     sync.Mutex
	acked  map[int]bool
	latest int // the last one that was acknowledged
}

func (l *commitLedger) acknowledge(commit int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.acked[commit], l.latest = true, commit
}

func (l *commitLedger) lastAcknowledged() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.latest
}

// isStale reports whether a fetch has missed a commit. fetched is 0 if it found none, and floor is the last commit
// that was acknowledged before it was sent. A commit without an acknowledgement may be applied after later ones.
func (l *commitLedger) isStale(fetched, floor int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	isOrdered := fetched == 0 || l.acked[fetched]
	return fetched < floor && isOrdered
}

// startCommits checks that no OffsetFetch misses an acknowledged commit. It keeps committing, and asks every node,
// so that a replaced coordinator is asked too. The number of a commit is in its metadata, because the loss of
// records may lower an offset.
func (r *run) startCommits(ctx context.Context, wg *sync.WaitGroup) {
	ledger := &commitLedger{acked: map[int]bool{}}
	nodes, number, coordinator := r.cluster.Nodes, 0, 0
	repeat(ctx, wg, commitInterval, func() {
		for range nodes {
			number++
			if r.commit(ctx, nodes[coordinator], number) {
				ledger.acknowledge(number)
				return
			}
			coordinator = (coordinator + 1) % len(nodes)
		}
	})
	repeat(ctx, wg, commitInterval, func() {
		for _, n := range nodes {
			wg.Go(func() { r.checkFetch(ctx, n, ledger) })
		}
	})
}

// commit reports whether the node has acknowledged the commit.
func (r *run) commit(ctx context.Context, n *harness.Node, number int) bool {
	c := connection{addr: n.Kafka}
	defer c.close()
	partitions := []kmsg.OffsetCommitRequestTopicPartition{{Metadata: new(strconv.Itoa(number))}}
	resp, err := c.roundTrip(ctx, commitInterval, &kmsg.OffsetCommitRequest{
		Version: 5, Group: commitGroup, Generation: -1,
		Topics: []kmsg.OffsetCommitRequestTopic{{Topic: r.groupTopic, Partitions: partitions}},
	})
	return err == nil && resp.(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode == 0
}

func (r *run) checkFetch(ctx context.Context, n *harness.Node, ledger *commitLedger) {
	c := connection{addr: n.Kafka}
	defer c.close()
	floor := ledger.lastAcknowledged()
	resp, err := c.roundTrip(ctx, fetchTimeout, &kmsg.OffsetFetchRequest{
		Version: 5, Group: commitGroup,
		Topics: []kmsg.OffsetFetchRequestTopic{{Topic: r.groupTopic, Partitions: []int32{0}}},
	})
	if err != nil {
		return
	}
	result := resp.(*kmsg.OffsetFetchResponse).Topics[0].Partitions[0]
	if result.ErrorCode != 0 {
		return
	}
	fetched := 0
	if result.Offset >= 0 {
		fetched, err = strconv.Atoi(*result.Metadata)
	}
	if err != nil || ledger.isStale(fetched, floor) {
		r.violate("stale offset", "node %d returned commit %q after commit %d was acknowledged", n.ID, *result.Metadata, floor)
	}
}
