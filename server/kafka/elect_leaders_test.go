package kafka

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func TestElectLeadersOverEveryVersion(t *testing.T) {
	f := start(t, nil)
	f.meta.register(t, 2, "127.0.0.1:2")
	c := f.dial(t)
	cmd := createT()
	cmd.GetCreateTopic().Assignments = []*statepb.Assignment{{Replicas: []int32{1, 2}}, {Replicas: []int32{2, 1}}}
	f.meta.mustApply(t, cmd)
	elect := func(version int16, unclean bool, topics ...kmsg.ElectLeadersRequestTopic) map[int32]int16 {
		t.Helper()
		req := kmsg.NewPtrElectLeadersRequest()
		req.Version, req.Topics = version, topics
		if unclean {
			req.ElectionType = uncleanElection
		}
		got := roundTrip[*kmsg.ElectLeadersResponse](c, req)
		codes := map[int32]int16{}
		for _, t := range got.Topics {
			for _, p := range t.Partitions {
				codes[p.Partition] = p.ErrorCode
			}
		}
		if got.ErrorCode != 0 {
			t.Fatalf("%+v", got)
		}
		return codes
	}
	row := func() (id.BrokerID, id.LeaderEpoch) {
		r, _ := f.meta.View().Partition("t", 0)
		return r.Leader, r.LeaderEpoch
	}
	named := kmsg.ElectLeadersRequestTopic{Topic: "t", Partitions: []int32{0, 7}}
	for v := range electLeadersAPI.max + 1 {
		r, _ := f.meta.View().Partition("t", 0)
		f.meta.mustApply(t, &statepb.Command{Body: &statepb.Command_ElectLeaders{ElectLeaders: &statepb.ElectLeaders{Elections: []*statepb.Election{
			{TopicId: cmd.GetCreateTopic().TopicId, PartitionEpoch: int32(r.Epoch), Leader: 2}}}}})
		if got := elect(v, false); len(got) != 1 || got[0] != 0 {
			t.Errorf("v%d: all preferred leaders: %v", v, got)
		}
		if leader, _ := row(); leader != 1 {
			t.Errorf("v%d: broker %d leads", v, leader)
		}
		if got := elect(v, false, named); len(got) != 2 || got[0] != 84 || got[7] != 3 {
			t.Errorf("v%d: want ELECTION_NOT_NEEDED and UNKNOWN_TOPIC_OR_PARTITION, got %v", v, got)
		}
		if v == 0 {
			continue
		}
		_, before := row()
		if got := elect(v, true); len(got) != 0 {
			t.Errorf("v%d: unclean elections of partitions with leaders: %v", v, got)
		}
		if got := elect(v, true, named); got[0] != 84 || got[7] != 3 {
			t.Errorf("v%d: an unclean election of a partition whose leader serves: %v", v, got)
		}
		f.parts.unserved.Store(true)
		if got := elect(v, true, named); got[0] != 0 {
			t.Errorf("v%d: an unclean election of a partition whose leader does not serve: %v", v, got)
		}
		f.parts.unserved.Store(false)
		if leader, epoch := row(); leader != 1 || epoch != before+1 {
			t.Errorf("v%d: broker %d leads at epoch %d after %d", v, leader, epoch, before)
		}
	}
}

// After a metadata recovery, leaders wait for the missing replicas. An unclean election of all
// partitions includes these, although they have a leader.
func TestElectLeadersAfterARecovery(t *testing.T) {
	m := newMeta(t)
	m.register(t, 1, "127.0.0.1:1")
	m.register(t, 2, "127.0.0.1:2")
	cmd := createT()
	cmd.GetCreateTopic().Assignments = []*statepb.Assignment{{Replicas: []int32{1, 2}}}
	m.mustApply(t, cmd)
	if _, f := election(m.View(), "t", 0, true, true); f == nil || f.code != kerr.ElectionNotNeeded.Code {
		t.Errorf("before: %+v", f)
	}
	m.index = m.st.Resume(0, 0, time.Now()).Index()
	m.register(t, 1, "127.0.0.1:1")
	if row, _ := m.View().Partition("t", 0); row.Leader != 1 {
		t.Fatalf("broker %d leads", row.Leader)
	}
	if e, f := election(m.View(), "t", 0, true, true); f != nil || e.Leader != 1 {
		t.Errorf("%+v, %+v", e, f)
	}
}

// An election that races with a partition epoch change is retried without returning an error.
func TestElectLeadersWhileISRsChange(t *testing.T) {
	f := start(t, nil)
	f.meta.register(t, 2, "127.0.0.1:2")
	cmd := createT()
	cmd.GetCreateTopic().Assignments = []*statepb.Assignment{{Replicas: []int32{1, 2}}}
	f.meta.mustApply(t, cmd)
	c := f.dial(t)
	elect := func(to int32) *statepb.Command {
		r, _ := f.meta.View().Partition("t", 0)
		return &statepb.Command{Body: &statepb.Command_ElectLeaders{ElectLeaders: &statepb.ElectLeaders{Elections: []*statepb.Election{
			{TopicId: cmd.GetCreateTopic().TopicId, PartitionEpoch: int32(r.Epoch), Leader: to}}}}}
	}
	f.meta.mustApply(t, elect(2))
	changes := electionTries - 1
	f.meta.racingCommand = func() *statepb.Command {
		if changes--; changes < 0 {
			return nil
		}
		return elect(2)
	}
	req := kmsg.NewPtrElectLeadersRequest()
	req.Version, req.Topics = 2, []kmsg.ElectLeadersRequestTopic{{Topic: "t", Partitions: []int32{0}}}
	got := roundTrip[*kmsg.ElectLeadersResponse](c, req).Topics[0].Partitions[0]
	if row, _ := f.meta.View().Partition("t", 0); got.ErrorCode != 0 || row.Leader != 1 || changes >= 0 {
		t.Errorf("%+v; broker %d leads", got, row.Leader)
	}
}
