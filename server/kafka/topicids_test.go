package kafka

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// After a topic is recreated, Produce, Fetch and offset requests with the old ID get
// UNKNOWN_TOPIC_ID.
func TestRecreatedTopicHasANewID(t *testing.T) {
	f := startReal(t, nil)
	c := f.dial(t)
	createTopic(c, 7, "t", 1, 1, nil)
	old, _ := f.meta.View().Topic("t")
	codes := func() (out [4]int16) {
		produce := produceOne(13, -1, "t", 0, batch(t, "one"))
		produce.Topics[0].TopicID = old.ID
		out[0] = produceResult(c, produce).ErrorCode
		fetch := fetchOne(13, "t", 0, 0, 1)
		fetch.Topics[0].TopicID = old.ID
		out[1] = roundTrip[*kmsg.FetchResponse](c, fetch).Topics[0].Partitions[0].ErrorCode
		commit := kmsg.NewPtrOffsetCommitRequest()
		commit.Version, commit.Group, commit.Generation = 10, "g", -1
		commit.Topics = []kmsg.OffsetCommitRequestTopic{{TopicID: old.ID, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 7}}}}
		out[2] = roundTrip[*kmsg.OffsetCommitResponse](c, commit).Topics[0].Partitions[0].ErrorCode
		read := kmsg.NewPtrOffsetFetchRequest()
		read.Version, read.Groups = 10, []kmsg.OffsetFetchRequestGroup{{Group: "g", Topics: []kmsg.OffsetFetchRequestGroupTopic{{TopicID: old.ID, Partitions: []int32{0}}}}}
		out[3] = roundTrip[*kmsg.OffsetFetchResponse](c, read).Groups[0].Topics[0].Partitions[0].ErrorCode
		return out
	}
	if got := codes(); got != [4]int16{} {
		t.Fatalf("before deletion: %v", got)
	}
	drop := kmsg.NewPtrDeleteTopicsRequest()
	drop.Version, drop.TopicNames, drop.TimeoutMillis = 5, []string{"t"}, 5000
	if got := roundTrip[*kmsg.DeleteTopicsResponse](c, drop).Topics[0].ErrorCode; got != 0 {
		t.Fatal(got)
	}
	createTopic(c, 7, "t", 1, 1, nil)
	gone := kerr.UnknownTopicID.Code
	if got := codes(); got != [4]int16{gone, gone, gone, gone} {
		t.Errorf("after recreation: %v", got)
	}
	if got := produceResult(c, produceOne(13, -1, "t", 0, batch(t, "one"))); got.ErrorCode != 0 || got.BaseOffset != 0 {
		t.Errorf("the new one: %+v", got)
	}
	if _, ok := f.meta.View().Offset("g", "t", 0); ok {
		t.Error("the new one has an offset of the old one")
	}
}

// NOT_LEADER_OR_FOLLOWER includes the current leader (KIP-951), if there is one and the version
// supports it.
func TestLeaderHints(t *testing.T) {
	f := startReal(t, nil)
	f.meta.register(t, 2, "127.0.0.1:22")
	f.meta.mustApply(t, &statepb.Command{Body: &statepb.Command_CreateTopic{CreateTopic: &statepb.CreateTopic{
		Name: "t", TopicId: []byte("0123456789abcdef"), Assignments: []*statepb.Assignment{{Replicas: []int32{2}}},
	}}})
	c := f.dial(t)
	check := func(what string, code int16, leader, epoch int32, brokers int, port int32, named bool) {
		t.Helper()
		want := int32(-1)
		if named {
			want = 2
		}
		if code != kerr.NotLeaderForPartition.Code || leader != want || (epoch >= 0) != named || (brokers == 1 && port == 22) != named {
			t.Errorf("%s: error %d, leader %d in epoch %d, %d brokers", what, code, leader, epoch, brokers)
		}
	}
	both := func(produceVersion, fetchVersion int16, named bool) {
		t.Helper()
		p := roundTrip[*kmsg.ProduceResponse](c, produceOne(produceVersion, -1, "t", 0, batch(t, "one")))
		port := int32(0)
		if len(p.Brokers) > 0 {
			port = p.Brokers[0].Port
		}
		pp := p.Topics[0].Partitions[0]
		check("Produce", pp.ErrorCode, pp.CurrentLeader.LeaderID, pp.CurrentLeader.LeaderEpoch, len(p.Brokers), port, named)
		r := roundTrip[*kmsg.FetchResponse](c, fetchOne(fetchVersion, "t", 0, 0, 1))
		port = 0
		if len(r.Brokers) > 0 {
			port = r.Brokers[0].Port
		}
		rp := r.Topics[0].Partitions[0]
		check("Fetch", rp.ErrorCode, rp.CurrentLeader.LeaderID, rp.CurrentLeader.LeaderEpoch, len(r.Brokers), port, named)
	}
	both(9, 15, false)
	both(10, 16, true)
	both(13, 18, true)
	f.meta.mustApply(t, fence(f.meta.View(), 2))
	both(13, 18, false)
}

// From Fetch v16, a former leader returns NOT_LEADER_OR_FOLLOWER instead of FENCED_LEADER_EPOCH,
// because all clients follow the leader hint with that error.
func TestFormerLeaderRedirectsConsumers(t *testing.T) {
	f := startReal(t, nil)
	f.meta.register(t, 2, "127.0.0.1:22")
	topic := []byte("0123456789abcdef")
	f.meta.mustApply(t, &statepb.Command{Body: &statepb.Command_CreateTopic{CreateTopic: &statepb.CreateTopic{
		Name: "t", TopicId: topic, Assignments: []*statepb.Assignment{{Replicas: []int32{1, 2}}},
	}}})
	f.meta.mustApply(t, &statepb.Command{Body: &statepb.Command_ElectLeaders{ElectLeaders: &statepb.ElectLeaders{Elections: []*statepb.Election{{TopicId: topic, Leader: 2}}}}})
	c := f.dial(t)
	fetch := func(version int16) kmsg.FetchResponseTopicPartition {
		req := fetchOne(version, "t", 0, 0, 1)
		req.Topics[0].Partitions[0].CurrentLeaderEpoch = 0
		return roundTrip[*kmsg.FetchResponse](c, req).Topics[0].Partitions[0]
	}
	testtool.Eventually(t, time.Minute, func() error { // until the replica is open
		if p := fetch(15); p.ErrorCode != kerr.FencedLeaderEpoch.Code {
			return fmt.Errorf("without KIP-951: error %d", p.ErrorCode)
		}
		return nil
	})
	if p := fetch(16); p.ErrorCode != kerr.NotLeaderForPartition.Code || p.CurrentLeader.LeaderID != 2 {
		t.Errorf("error %d, leader %d", p.ErrorCode, p.CurrentLeader.LeaderID)
	}
}
