package health

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// viewWith returns metadata in which t-0 is on brokers 1 to 3, and broker 1 leads.
func viewWith(t *testing.T, isr []id.BrokerID, demoted bool) *state.View {
	s := state.New()
	apply := func(c *pb.Command) {
		c.Version = state.CommandVersion
		data, err := proto.Marshal(&pb.Entry{Commands: []*pb.Command{c}})
		if err != nil {
			t.Fatal(err)
		}
		if res := s.Apply(s.View().Index()+1, 1, data).Settled[0].Result; res.Code != pb.Code_OK {
			t.Fatal(res)
		}
	}
	apply(&pb.Command{Body: &pb.Command_Bootstrap{Bootstrap: &pb.Bootstrap{ClusterId: "c", Level: state.MinServedLevel}}})
	for b := int32(1); b <= 3; b++ {
		apply(&pb.Command{Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{DirectoryId: fmt.Sprint("d", b), Nonce: "n", WantedId: b, MinLevel: 1, MaxLevel: state.MinServedLevel,
			Endpoints: []*pb.Endpoint{{Listener: "L", Host: "h", Port: b}}}}})
	}
	apply(&pb.Command{Body: &pb.Command_CreateTopic{CreateTopic: &pb.CreateTopic{Name: "t", TopicId: []byte("0123456789abcdef"), Assignments: []*pb.Assignment{{Replicas: []int32{1, 2, 3}}}}}})
	v := s.View() // no one else has this view
	p, _ := v.Partition("t", 0)
	b, _ := v.Broker(3)
	p.ISR, b.Demoted = isr, demoted
	return v
}

func TestInSyncProbeSaysWhatItWaitsFor(t *testing.T) {
	all, others, leader := []id.BrokerID{1, 2, 3}, []id.BrokerID{1, 2}, []id.BrokerID{1}
	upToDate, full := partition.Standing{CaughtUp: true}, partition.Standing{CaughtUp: true, Fault: errors.New("the disk is full")}
	for _, c := range []struct {
		name     string
		isr      []id.BrokerID
		demoted  bool
		standing partition.Standing
		says     string
		passes   bool
	}{
		{"in sync", all, false, upToDate, "", true},
		{"about to join", others, false, upToDate, "catching up with broker 1", false},
		{"in the ISR on a full disk", all, false, full, "space is freed: the disk is full", false},
		{"demoted and up to date", others, true, upToDate, "another broker may stop", true},
		{"demoted and behind", others, true, partition.Standing{}, "catching up", false},
		{"demoted and needed", leader, true, upToDate, "catching up", false},
		{"demoted on a full disk", others, true, full, "cannot replicate", false},
	} {
		says, passes := "", true
		for _, r := range replicasBehind(viewWith(t, c.isr, c.demoted), 3, func(id.TopicPartition) partition.Standing { return c.standing }) {
			says, passes = says+r.Detail, passes && r.Serves
		}
		if passes != c.passes || !strings.Contains(says, c.says) {
			t.Errorf("%s: passes: %v, %q", c.name, passes, says)
		}
	}
}
