package controller

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

const importedSession = 7

// adoptedFixture has a partition that broker 2 led in Kafka, and a session of two seconds. Broker 1
// has registered, after a long start.
func adoptedFixture(t *testing.T) *fixture {
	im := state.NewImporter(state.ImportHeader{ClusterID: "c", Term: 1})
	im.AddBroker(state.Broker{ID: 1, Directory: "d1"})
	im.AddBroker(state.Broker{ID: 2, Directory: "d2"})
	if err := im.AddTopic("t", id.TopicID{1}, []state.Partition{{Replicas: []id.BrokerID{1, 2}, ISR: []id.BrokerID{2, 1}}}); err != nil {
		t.Fatal(err)
	}
	im.AddSession(importedSession, make([]byte, 16), 2000)
	f := &fixture{t: t, st: im.Finish(), index: 1, now: 1000 * second, last: 1000 * second, epoch: map[id.BrokerID]id.BrokerEpoch{}}
	f.v = f.st.View()
	f.begin(0)
	f.run(2 * firstStartWait)
	f.registerAdopted(1, "d1")
	return f
}

func (f *fixture) registerAdopted(b id.BrokerID, directory string) {
	register := &statepb.RegisterBroker{DirectoryId: directory, Nonce: "n", WantedId: int32(b), MinLevel: 1, MaxLevel: state.MaxLevel, KeepsLog: true}
	f.epoch[b] = id.BrokerEpoch(f.apply(&statepb.Command{Body: &statepb.Command_RegisterBroker{RegisterBroker: register}}).Epoch)
}

func (f *fixture) expectAdopted(leader id.BrokerID, sessionLives bool) {
	p, _ := f.v.Partition("t", 0)
	if _, lives := f.v.Session(importedSession); p.Leader != leader || lives != sessionLives {
		f.t.Fatalf("the leader is %d and the session lives: %v; want %d and %v", p.Leader, lives, leader, sessionLives)
	}
}

func TestFirstStartKeepsLeadersAndSessions(t *testing.T) {
	f := adoptedFixture(t)
	f.run(firstStartWait/2, 1)
	f.expectAdopted(id.NoBroker, true)
	f.registerAdopted(2, "d2")
	f.run(second, 1, 2)
	f.expectAdopted(2, true)
	f.run(2*second, 1, 2)
	f.expectAdopted(2, false)
}

func TestFirstStartProceedsWithoutAnAbsentLeader(t *testing.T) {
	f := adoptedFixture(t)
	f.run(firstStartWait+3*second, 1)
	f.expectAdopted(1, false)
}
