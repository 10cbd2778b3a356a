package console

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func TestReassignmentProgressFollowsSlowestReplica(t *testing.T) {
	m := move{row: &state.Partition{Leader: 1, Replicas: []id.BrokerID{2, 3, 1}, Adding: []id.BrokerID{2, 3}, Removing: []id.BrokerID{1}}}
	sizes := map[replica]int64{}
	for i, want := range []string{"unknown", "Waiting for broker 2", "Waiting for broker 3", "20 B"} {
		if got := m.copied(sizes); got[0].Text != want {
			t.Errorf("%v: %v, want %s", sizes, got, want)
		}
		sizes[replica{m.TopicPartition, id.BrokerID(i + 1)}] = []int64{90, 20, 50, 0}[i]
	}
}
