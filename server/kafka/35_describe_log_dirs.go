package kafka

import (
	"cmp"
	"context"
	"encoding/binary"
	"maps"
	"path/filepath"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

var describeLogDirsAPI = deduplicated(
	register(35, 5, (*handlers).describeLogDirs, clusterRule(acl.Describe)),
	func(req *kmsg.DescribeLogDirsRequest) {
		req.Topics = distinctPartitions(
			req.Topics,
			func(t *kmsg.DescribeLogDirsRequestTopic) (string, *[]int32) { return t.Topic, &t.Partitions },
			func(p *int32) int32 { return *p },
		)
	},
)

// describeLogDirs reports replica sizes and free space per log directory (KIP-113, KIP-827).
func (h *partitionHandlers) describeLogDirs(_ context.Context, c *call, req *kmsg.DescribeLogDirsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.DescribeLogDirsResponse)
	asked := map[string][]int32{}
	for _, t := range req.Topics {
		asked[t.Topic] = append(asked[t.Topic], t.Partitions...)
	}
	for _, numbers := range asked {
		slices.Sort(numbers)
	}
	wanted := func(tp id.TopicPartition) bool {
		_, found := slices.BinarySearch(asked[tp.Topic], tp.Partition)
		return found || req.Topics == nil
	}
	type size = kmsg.DescribeLogDirsResponseDirTopicPartition
	sizes := map[string]map[string][]size{} // by directory and topic
	add := func(dir, topic string, p size) {
		if sizes[dir] == nil {
			sizes[dir] = map[string][]size{}
		}
		sizes[dir][topic] = append(sizes[dir][topic], p)
	}
	for l := range h.deps.Partitions.Logs(wanted) {
		current := size{Partition: l.Partition, Size: l.Size, OffsetLag: l.Lag}
		// Growth is the bytes by which a new replica would be larger, because it converts old message formats.
		if l.Growth != 0 && c.clientID == kafkaext.CLIID {
			current.UnknownTags.Set(kafkaext.ReplicaGrowthTag, binary.AppendVarint(nil, l.Growth))
		}
		add(l.Dir, l.Topic, current)
		if l.Future != "" && l.Future != l.Dir { // it is being copied there
			add(l.Future, l.Topic, size{
				Partition: l.Partition,
				Size:      l.Copied,
				OffsetLag: int64(l.LogEnd - l.LogStart),
				IsFuture:  true,
			})
		}
	}
	for _, d := range h.deps.Partitions.Disks() {
		dir, topics := kmsg.NewDescribeLogDirsResponseDir(), sizes[d.Dir]
		dir.Dir, dir.TotalBytes, dir.UsableBytes = d.Dir, d.Total, d.Usable
		if absolute, err := filepath.Abs(d.Dir); err == nil { // as in Kafka, also for a relative log.dirs
			dir.Dir = absolute
		}
		if d.Lost != nil {
			dir.ErrorCode, topics = kerr.KafkaStorageError.Code, nil
		}
		for _, name := range slices.Sorted(maps.Keys(topics)) {
			slices.SortFunc(topics[name], func(a, b size) int { return cmp.Compare(a.Partition, b.Partition) })
			dir.Topics = append(dir.Topics, kmsg.DescribeLogDirsResponseDirTopic{Topic: name, Partitions: topics[name]})
		}
		resp.Dirs = append(resp.Dirs, dir)
	}
	return resp
}
