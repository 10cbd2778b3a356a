package connect

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// This file explains why a producer or consumer makes no progress.

const (
	longWait          = 4 * time.Second // longer than a failover
	waitCheckInterval = 2 * time.Second
)

// ReportLongWaits prints each cause of a long wait once, because the client waits silently for brokers and
// leaders. still returns the time since the last progress; causes are sought once that exceeds
// longWait. The caller must call stop.
func ReportLongWaits(w io.Writer, cl *kgo.Client, topic string, writing bool, still func() time.Duration) (stop func()) {
	reported := map[string]bool{} // causes reported during the current wait
	return clock.Every(waitCheckInterval, func(ctx context.Context) {
		if still() <= longWait {
			clear(reported)
		} else if why := DiagnoseWait(ctx, cl, topic, writing); why != "" && !reported[why] && ctx.Err() == nil {
			fmt.Fprintf(w, "waiting: %s\n", why)
			reported[why] = true
		}
	})
}

// DiagnoseWait returns why the topic cannot be written or read, or "" if it finds no cause. A full
// disk or a small ISR rejects writes, but does not explain why a consumer is idle.
func DiagnoseWait(ctx context.Context, cl *kgo.Client, topic string, writing bool) string {
	ctx, cancel := context.WithTimeout(ctx, 2*ResponseTimeout)
	defer cancel()
	if described, err := DescribeQuorum(ctx, cl); described != nil && err == nil {
		if quorum := display.QuorumOf(described); quorum != nil && quorum.MayFail < 0 { // Metadata would show stale leaders
			return fmt.Sprintf("the cluster has lost its quorum: %s: see `barnabas cluster status`", quorum)
		}
	}
	m, err := kadm.NewClient(cl).Metadata(ctx, topic)
	if err != nil { // err varies between checks, so including it would repeat the report
		return "too few brokers are reachable: see `barnabas cluster status`"
	}
	t := m.Topics[topic]
	if t.Err != nil {
		return fmt.Sprintf("topic %s: %v", topic, t.Err)
	}
	led := map[bool]string{true: "start one of them", false: "there is no controller either: see `barnabas cluster status`"}
	if writing {
		if full := fullDisks(ctx, cl, t.Partitions); full != nil {
			return fmt.Sprintf("the disk is full on brokers %v, which have replicas of %s: they reject writes until space is freed", full, topic)
		}
	}
	short := ""
	for _, p := range t.Partitions.Sorted() {
		switch {
		case p.Leader < 0 || p.Err == kerr.LeaderNotAvailable:
			return fmt.Sprintf("partition %d of %s has no leader, and its replicas are on brokers %v; %s",
				p.Partition, topic, p.Replicas, led[m.Controller >= 0])
		case writing && len(p.ISR) < len(p.Replicas) && short == "":
			short = fmt.Sprintf("partition %d of %s has %d of its %d replicas in sync, which may be fewer than min.insync.replicas",
				p.Partition, topic, len(p.ISR), len(p.Replicas))
		}
	}
	return short
}

// fullDisks returns the brokers that host one of the partitions and have a full log directory.
func fullDisks(ctx context.Context, cl *kgo.Client, partitions kadm.PartitionDetails) (full []int32) {
	req := kmsg.NewPtrDescribeLogDirsRequest()
	req.Topics = []kmsg.DescribeLogDirsRequestTopic{} // no topics; nil would mean all
	for _, answer := range cl.RequestSharded(ctx, req) {
		resp, ok := answer.Resp.(*kmsg.DescribeLogDirsResponse)
		if !ok || answer.Err != nil {
			continue
		}
		has := func(p kadm.PartitionDetail) bool { return slices.Contains(p.Replicas, answer.Meta.NodeID) }
		fills := func(d kmsg.DescribeLogDirsResponseDir) bool { return d.TotalBytes > 0 && d.UsableBytes == 0 }
		if slices.ContainsFunc(partitions.Sorted(), has) && slices.ContainsFunc(resp.Dirs, fills) {
			full = append(full, answer.Meta.NodeID)
		}
	}
	slices.Sort(full)
	return full
}
