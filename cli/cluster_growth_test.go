package cli

import (
	"encoding/binary"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/balance"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
)

func TestPlanShowsGrowthOnlyForNewReplicas(t *testing.T) {
	linked := kmsg.DescribeLogDirsResponseDirTopicPartition{Size: 500}
	linked.UnknownTags.Set(kafkaext.ReplicaGrowthTag, binary.AppendVarint(nil, 180))
	disk := []kmsg.DescribeLogDirsResponseDir{{Topics: []kmsg.DescribeLogDirsResponseDirTopic{{Topic: "t", Partitions: []kmsg.DescribeLogDirsResponseDirTopicPartition{linked}}}}}
	p := balance.Partition{Topic: "t", Replicas: []int32{1, 2}, Bytes: linked.Size + growthOf(linked)}
	var out strings.Builder
	err := showPlan(output.New(&out, &out), []balance.Partition{p}, []balance.Broker{{ID: 1}, {ID: 2}, {ID: 3}}, brokerDirs{1: disk, 2: disk},
		[]balance.Move{{Partition: p, To: []int32{1, 3}}}, nil)
	for _, want := range []string{"500 B -> 500 B", "500 B -> 0 B", "0 B -> 680 B", "1 replica to copy, 680 B"} {
		if err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("the plan lacks %q, %v:\n%s", want, err, &out)
		}
	}
}
