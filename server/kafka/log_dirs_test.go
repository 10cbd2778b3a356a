package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/partition"
)

func TestDeleteRecordsAndLogDirsOverEveryVersion(t *testing.T) {
	f := startReal(t, nil)
	f.meta.mustApply(t, createT())
	c := f.dial(t)
	del := func(version int16, p int32, offset int64) kmsg.DeleteRecordsResponseTopicPartition {
		t.Helper()
		req := kmsg.NewPtrDeleteRecordsRequest()
		req.Version, req.TimeoutMillis = version, 10_000
		req.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: p, Offset: offset}}}}
		return roundTrip[*kmsg.DeleteRecordsResponse](c, req).Topics[0].Partitions[0]
	}
	size := func(version int16, topics []kmsg.DescribeLogDirsRequestTopic) int64 {
		t.Helper()
		req := kmsg.NewPtrDescribeLogDirsRequest()
		req.Version, req.Topics = version, topics
		got := roundTrip[*kmsg.DescribeLogDirsResponse](c, req)
		if len(got.Dirs) != 1 || got.Dirs[0].ErrorCode != 0 {
			t.Fatalf("%+v", got)
		}
		if len(got.Dirs[0].Topics) == 0 {
			return -1
		}
		return got.Dirs[0].Topics[0].Partitions[0].Size
	}
	for v := range deleteRecordsAPI.max + 1 {
		for range 3 {
			if got := produceResult(c, produceOne(8, -1, "t", 0, batch(t, "x"))); got.ErrorCode != 0 {
				t.Fatalf("%+v", got)
			}
		}
		end := 3 * int64(v+1)
		if got := del(v, 0, end-1); got.ErrorCode != 0 || got.LowWatermark != end-1 {
			t.Errorf("v%d up to %d: %+v", v, end-1, got)
		}
		if got := del(v, 0, end+1); got.ErrorCode != 1 || got.LowWatermark != -1 {
			t.Errorf("v%d above the end: %+v", v, got)
		}
		if before := size(4, nil); before <= 0 {
			t.Errorf("the log has %d bytes", before)
		}
		if got := del(v, 0, -1); got.ErrorCode != 0 || got.LowWatermark != end {
			t.Errorf("v%d up to the end: %+v", v, got)
		}
		if after := size(4, nil); after != 0 {
			t.Errorf("%d bytes are left", after)
		}
		if got := del(v, 5, -1); got.ErrorCode != 3 {
			t.Errorf("v%d, unknown partition: %+v", v, got)
		}
	}
	for v := range describeLogDirsAPI.max + 1 {
		if got := size(v, []kmsg.DescribeLogDirsRequestTopic{{Topic: "t", Partitions: []int32{0}}}); got != 0 {
			t.Errorf("v%d: %d", v, got)
		}
		if got := size(v, []kmsg.DescribeLogDirsRequestTopic{{Topic: "u", Partitions: []int32{0}}}); got != -1 {
			t.Errorf("v%d of another topic: %d", v, got)
		}
	}
	policy := "compact"
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "cleanup.policy", Value: &policy}}}}
	roundTrip[*kmsg.IncrementalAlterConfigsResponse](c, req)
	waitFor(t, func() bool { return del(2, 0, -1).ErrorCode == 44 }) // a compacted topic keeps its records
}

// DescribeLogDirs lists replicas by directory, and KAFKA_STORAGE_ERROR for a failed directory.
func TestLogDirsOfSeveralDisks(t *testing.T) {
	f := start(t, nil)
	f.parts.disks = []partition.DiskInfo{{Dir: "/a", Total: 9, Usable: 5}, {Dir: "/b", Total: -1, Usable: -1, Lost: partition.ErrStorage}, {Dir: "/c"}}
	got := roundTrip[*kmsg.DescribeLogDirsResponse](f.dial(t), &kmsg.DescribeLogDirsRequest{Version: 4})
	if len(got.Dirs) != 3 || got.Dirs[0].Dir != "/a" || got.Dirs[0].TotalBytes != 9 || got.Dirs[0].UsableBytes != 5 ||
		got.Dirs[1].ErrorCode != kerr.KafkaStorageError.Code || len(got.Dirs[0].Topics) != 0 || len(got.Dirs[2].Topics) != 1 || got.Dirs[2].Topics[0].Partitions[0].OffsetLag != 3 {
		t.Errorf("%+v", got.Dirs)
	}
}
