package kafkameta

import (
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/export"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func TestAnyGroupIDIsAdoptedAndReturnedToKafka(t *testing.T) {
	for _, groupID := range []string{"", "a\x00b", "\ufffd"} {
		l, commit := NewCoordinatorLog(id.TopicPartition{Topic: OffsetsTopic}), commitRecord(1, groupID, 17)
		l.put(noProducer, &commit)
		decoded := &CoordinatorState{Ends: map[string]id.Offset{}}
		check(t, l.AddTo(decoded))
		in := sourceInput(t, sourceTree(nil))
		in.Coordinators[0].Groups[0].Name = decoded.Groups[0].Name // this group also has a member and a pending offset
		s := adopt(t, in)
		equal(t, fmt.Sprintf("offset of %q", groupID), s.offset(state.GroupName(groupID)).Offset, 17)

		const partitions = 50 // of a topic that the rollback creates
		in.Cluster.Topics = slices.DeleteFunc(in.Cluster.Topics, func(topic Topic) bool { return topic.Name == OffsetsTopic })
		p := s.plan(in.Cluster, "1.1.1")
		var returned []string
		for _, batch := range p.Batches[OffsetsTopic][export.PartitionOf(groupID, partitions)] {
			var key kmsg.GroupMetadataKey // an offset's key begins with the same fields
			check(t, key.ReadFrom(batch.Records[0].Key))
			returned = append(returned, key.Group)
		}
		equal(t, "the groups of the records", returned, []string{groupID, groupID, groupID})
	}
}
