package maintenance

import (
	"math"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/peerwire"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func TestSpareSpace(t *testing.T) {
	for name, c := range map[string]struct {
		diskUse
		want int64
	}{
		"replicas below their limits": {diskUse{total: 1000, usable: 800, limits: 600, toCome: 500}, 200},
		"replicas above their limits": {diskUse{total: 1000, usable: 100, limits: 600, toCome: -50}, 50},
		"limits that exceed the disk": {diskUse{total: 1000, usable: 800, limits: 2 * math.MaxInt64, toCome: 2 * math.MaxInt64}, 700},
	} {
		if got := c.spare(); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

func TestPartitionsShareTheSpaceOfTheirDisk(t *testing.T) {
	a, b, elsewhere := state.TopicIDPartition{}, state.TopicIDPartition{Partition: 1}, state.TopicIDPartition{Partition: 2}
	brokers := []id.BrokerID{1, 2, 3} // 3 has never reported
	spaces := brokerSpaces{
		1: newBrokerSpace([]peerwire.ReplicaSpace{{Key: a, Growth: 30, Spare: 900}, {Key: b, Spare: 900}}),
		2: newBrokerSpace([]peerwire.ReplicaSpace{{Key: a, Growth: 30, Spare: 100}, {Key: b, Spare: 100}, {Key: elsewhere, Device: 1, Spare: 7}}),
	}
	expect := func(key state.TopicIDPartition, want int64) {
		t.Helper()
		if got, scarce := spaces.allowance(key, brokers); got != want || scarce != 2 {
			t.Errorf("partition %d may have %d bytes on broker %d, want %d on broker 2", key.Partition, got, scarce, want)
		}
	}
	expect(a, 130)
	spaces.take(a, brokers, 90)
	expect(b, 40)
	spaces.take(a, brokers, 0)
	expect(b, 130)
	expect(elsewhere, 7)
}
