package replica

import (
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func TestOutdatedRebuildRequestKeepsTheLog(t *testing.T) {
	const self, epoch = 1, 7
	s := &Set{shared: &shared{env: &env.Env{Self: func() (id.BrokerID, id.BrokerEpoch) { return self, 1 }}}}
	for name, row := range map[string]*state.Partition{
		"the leader has changed":     {LeaderEpoch: epoch + 1, ISR: []id.BrokerID{2}},
		"the replica is in sync":     {LeaderEpoch: epoch, ISR: []id.BrokerID{2, self}},
		"the replica can be elected": {LeaderEpoch: epoch, ISR: []id.BrokerID{2}, Eligible: []id.BrokerID{self}},
	} {
		t.Run(name, func(t *testing.T) {
			r := &Replica{shared: s.shared}
			r.Repair.rebuild = &rebuild{epoch: epoch}
			closed := s.RebuildIfRequested(r, row, func(id.TopicPartition) { t.Fatal("the rebuild has begun") })
			if closed || r.Repair.rebuild != nil {
				t.Errorf("closed = %t with the request %v, want an open replica and no request", closed, r.Repair.rebuild)
			}
		})
	}
}

func TestRepairsOfAReplicaDoNotOverlap(t *testing.T) {
	r := &Replica{}
	r.Repair.r = r
	r.Repair.startDrop()
	for range 2 { // a refusal must not end the running repair
		_, err := r.Repair.DropCorrupt(t.Context(), adminapi.RepairRequest{Force: true})
		if err == nil || !strings.Contains(err.Error(), "another repair") {
			t.Fatalf("got %v, want a refusal", err)
		}
	}
}
