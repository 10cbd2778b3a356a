package state

import (
	"fmt"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// issuedNumbers returns the last value that the cluster issues from each counter in one run.
func issuedNumbers(f *fixture, run int) map[string]int64 {
	f.term++
	epoch := f.broker(1, fmt.Sprint(f.term, run)).Epoch
	ids := f.ok(&pb.Command{Body: &pb.Command_AllocateProducerIds{AllocateProducerIds: &pb.AllocateProducerIds{Count: 1000}}})
	controller := f.ok(&pb.Command{Body: &pb.Command_TermStarted{TermStarted: &pb.TermStarted{Broker: 1}}})
	group, _ := f.s.View().Group("g")
	generation := group.Generation + 1
	f.ok(consumerGroup(f, group.Version, generation, false, nil, consumerMember("a", generation, 0)))
	return map[string]int64{"broker epoch": int64(epoch), "producer id": ids.Value, "session": f.ok(session()).Value, "controller epoch": controller.Value,
		"zxid": int64(f.s.View().ZXID()), "leader epoch": int64(f.part("a", 0).LeaderEpoch), "partition epoch": int64(f.part("a", 0).Epoch), "generation": int64(generation)}
}

// Clients still hold IDs and epochs issued by lost entries. None may be reissued, however often the
// same backup is restored.
func TestResumeNeverReusesNumbers(t *testing.T) {
	f := newFixture(t)
	f.broker(1, "first")
	f.ok(mkTopic("a", 1, []int32{1}))
	f.ok(consumerGroup(f, 0, 2, false, nil, consumerMember("a", 2, 0)))
	first := f.ok(&pb.Command{Body: &pb.Command_InitTransactionalId{InitTransactionalId: &pb.InitTransactionalId{Id: "x", Producer: -1, TimeoutMs: 1000}}}).Value
	f.ok(&pb.Command{Body: &pb.Command_AddToTransaction{AddToTransaction: &pb.AddToTransaction{Id: "x", Producer: first,
		Partitions: []*pb.TopicPartitions{{TopicId: topicID(1), Partitions: []int32{0}}}}}})
	lock := f.ok(session()).Value
	backup := f.s
	f = &fixture{t: t, s: roundTrip(t, backup), index: f.index, term: f.term}

	now := time.Date(2026, 12, 24, 14, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		name  string
		knows bool // the node has the most recent log
		now   time.Time
	}{
		{"the first time", true, now},
		{"again at once", true, now},
		{"on a node that was away since the backup", false, now.Add(24 * time.Hour)},
		{"on another such node", false, now.Add(25 * time.Hour)},
		{"with a clock that is years behind", true, now.AddDate(-20, 0, 0)},
		{"with a clock that is decades ahead", true, now.AddDate(200, 0, 0)},
		{"and again", true, now.AddDate(200, 0, 0)},
	} {
		t.Run(c.name, func(t *testing.T) {
			f.t = t
			var lost map[string]int64
			for run := range 100 {
				lost = issuedNumbers(f, run)
			}
			after, term := f.index, f.term
			if !c.knows {
				after, term = 0, 0
			}
			known := roundTrip(t, backup)
			next := known.Resume(after, term, c.now)
			if next.Index() <= f.index || next.Term() <= f.term {
				t.Errorf("resumed at entry %d of term %d, but entry %d of term %d existed", next.Index(), next.Term(), f.index, f.term)
			}
			f = &fixture{t: t, s: roundTrip(t, known), index: next.Index(), term: next.Term()}
			if p := f.part("a", 0); p.Leader != id.NoBroker {
				t.Errorf("broker %d leads before it has registered", p.Leader)
			}
			if !f.s.View().Awaited(1) {
				t.Error("a broker that has not registered is not waited for")
			}
			if x, _ := f.s.View().Transaction("x"); x.Producer.ID == first || x.Phase == Ongoing {
				t.Errorf("a producer whose epochs may be reused was not fenced: %+v", x)
			}
			if _, ok := f.s.View().Session(id.SessionID(lock)); ok {
				t.Error("a session that may have lost a lock is still open")
			}
			for what, now := range issuedNumbers(f, -1) {
				if now <= lost[what] {
					t.Errorf("%s %d is not above %d, which was issued before the loss", what, now, lost[what])
				}
			}
		})
	}
}

// Raft treats snapshots with equal index and term as identical, so recoveries in the same second
// must resume at different indexes.
func TestResumeTwiceInOneSecond(t *testing.T) {
	f := newFixture(t)
	f.broker(1, "first")
	now := time.Date(2026, 12, 24, 14, 0, 0, 0, time.UTC)
	one, other := roundTrip(t, f.s).Resume(0, 0, now), roundTrip(t, f.s).Resume(0, 0, now.Add(3*time.Millisecond))
	if one.Index() == other.Index() {
		t.Errorf("both resume at entry %d", one.Index())
	}
}
