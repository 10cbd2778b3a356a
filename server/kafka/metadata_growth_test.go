package kafka

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/conversion"
	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func TestOnlyMirrorsReceiveGrowth(t *testing.T) {
	growth, one := conversion.Growth{{End: 10, Bytes: 440}, {End: 20, Bytes: 7}}, []id.BrokerID{1}
	im := state.NewImporter(state.ImportHeader{ClusterID: "migrated"})
	im.AddBroker(state.Broker{ID: 1})
	err := im.AddTopic("t", id.TopicID{1}, []state.Partition{{Replicas: one, ISR: one}, {Replicas: one, ISR: one, Growth: growth}})
	if err != nil {
		t.Fatal(err)
	}
	v := im.Finish().View()
	topic, _ := v.Topic("t")
	for client, want := range map[string]conversion.Growth{kafkaext.MirrorPrefix + "dr": growth, "app": nil} {
		c := &call{}
		c.clientID = client
		partitions := topicMetadata(v, c, &kmsg.MetadataRequest{Version: 12}, topic).Partitions
		if got := kafkaext.Growth(&partitions[1].UnknownTags); !slices.Equal(got, want) || partitions[0].UnknownTags.Len() > 0 {
			t.Errorf("client %s: growth %v, want %v and none for partition 0", client, got, want)
		}
	}
}
