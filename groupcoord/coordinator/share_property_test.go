package coordinator

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A property test of share groups. The harness injects faults into proposals: hold queues them
// until release, and lose gives the next one an unknown outcome.

// shareConsumer simulates Kafka's share consumer.
type shareConsumer struct {
	name, id string
	epoch    int32
	reads    []string
	assigned int                              // number of partitions
	asked    *kmsg.ShareGroupHeartbeatRequest // request in flight
}

// shareGroup simulates a share group under random faults.
type shareGroup struct {
	*kafkaGroup
	all    []*shareConsumer
	lastID int
}

func newShareGroup(t *testing.T, rt *rapid.T) *shareGroup {
	cfg := core.Config{InitialDelay: -1, Settle: -1}
	if rapid.Bool().Draw(rt, "settle") {
		cfg.Settle = 0
	}
	s := &shareGroup{kafkaGroup: &kafkaGroup{harness: newHarness(t, cfg), rt: rt, topics: map[string]int32{}, epochs: map[string]int32{}}}
	s.onReply = s.receive
	s.must(&pb.Command{Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{DirectoryId: "d", Nonce: "n", WantedId: 1, MinLevel: 1, MaxLevel: state.MaxLevel,
		Endpoints: []*pb.Endpoint{{Listener: "PLAINTEXT", Host: "h", Port: 1}}}}})
	for _, topic := range []string{"t", "u"} {
		s.grow(topic, int32(rapid.IntRange(1, 5).Draw(rt, "partitions")))
	}
	for i := range rapid.IntRange(1, 8).Draw(rt, "members") {
		m := &shareConsumer{name: string(rune('a' + i)), reads: []string{"t", "u"}[:rapid.IntRange(1, 2).Draw(rt, "reads")]}
		s.restart(m)
		s.all = append(s.all, m)
	}
	return s
}

func (s *shareGroup) restart(m *shareConsumer) {
	s.lastID++
	m.id, m.epoch, m.asked, m.assigned = fmt.Sprintf("%s~%d", m.name, s.lastID), 0, nil, 0
}

func (s *shareGroup) beat(m *shareConsumer, epoch int32) {
	if m.asked != nil {
		return // one request at a time
	}
	req := kmsg.NewPtrShareGroupHeartbeatRequest()
	req.Version, req.GroupID, req.MemberID, req.MemberEpoch = 1, "g", m.id, epoch
	if epoch == 0 {
		req.SubscribedTopicNames = m.reads
	}
	m.asked = req
	s.kafka(m.name, req)
}

func (s *shareGroup) receive(name string, r core.Request, resp kmsg.Response, _ *pb.Result) {
	i := slices.IndexFunc(s.all, func(m *shareConsumer) bool { return m.name == name })
	if i < 0 || r.Kafka == nil || s.all[i].asked != r.Kafka.Body {
		return // sent before a restart
	}
	m := s.all[i]
	m.asked = nil
	switch resp := resp.(*kmsg.ShareGroupHeartbeatResponse); resp.ErrorCode {
	case 0:
		if resp.MemberEpoch >= 0 && resp.MemberEpoch < s.epochs[m.id] {
			s.rt.Fatalf("%s got epoch %d after %d", m.id, resp.MemberEpoch, s.epochs[m.id])
		}
		m.epoch, s.epochs[m.id] = resp.MemberEpoch, resp.MemberEpoch
		if resp.Assignment != nil {
			m.assigned = 0
			for _, t := range resp.Assignment.TopicPartitions {
				m.assigned += len(t.Partitions)
			}
		}
	case kerr.UnknownMemberID.Code, kerr.FencedMemberEpoch.Code:
		m.epoch, m.assigned = 0, 0
	case kerr.CoordinatorNotAvailable.Code:
	default:
		s.rt.Fatalf("%s got %s: %s", name, errName(resp.ErrorCode), *resp.ErrorMessage)
	}
}

func (s *shareGroup) randomStep() {
	m := rapid.SampledFrom(s.all).Draw(s.rt, "who")
	switch rapid.IntRange(0, 14).Draw(s.rt, "fate") {
	case 0: // crash and restart
		s.exec(line{command: "cancel", name: m.name})
		s.restart(m)
	case 1:
		if m.asked == nil && m.epoch > 0 {
			s.beat(m, -1)
			s.restart(m)
		}
	case 2:
		s.failover()
	case 3:
		s.harness.hold = true
	case 4:
		s.release()
	case 5:
		s.lose = rapid.SampledFrom([]string{"applied", "dropped"}).Draw(s.rt, "outcome")
	case 6:
		s.advance(time.Duration(rapid.IntRange(1, 60_000).Draw(s.rt, "ms")) * time.Millisecond)
	case 7, 8:
		s.advance(time.Duration(rapid.IntRange(1, 1500).Draw(s.rt, "ms")) * time.Millisecond)
	case 9:
		if n := s.topics["u"]; n < 8 {
			s.grow("u", n+1)
		}
	default:
		s.beat(m, m.epoch)
	}
	s.out.Reset()
}

// Under random faults, epochs never decrease. Once the faults stop, each member has its stored
// assignment and each subscribed partition has a member.
func TestShareGroups(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		s := newShareGroup(t, rt)
		for range rapid.IntRange(1, 100).Draw(rt, "steps") {
			s.randomStep()
		}
		s.release()
		s.lose = ""
		why := ""
		for range 120 {
			for _, m := range s.all {
				s.beat(m, m.epoch)
			}
			s.advance(time.Second)
			s.out.Reset()
			why = s.unsettled()
			if why == "" {
				return
			}
		}
		rt.Fatalf("not settled after two minutes: %s; %+v", why, *s.row())
	})
}

func (s *shareGroup) unsettled() string {
	row := s.row()
	if row == nil || len(row.Members) != len(s.all) || len(s.open) > 0 || slices.ContainsFunc(s.all, func(m *shareConsumer) bool { return row.Member(m.id) == nil }) {
		return "members are missing"
	}
	given, read := map[state.TopicIDPartition]bool{}, map[string]bool{}
	for _, m := range s.all {
		has := 0
		row.Member(m.id).Share.Assigned.Each(func(p state.TopicIDPartition, _ int32) { has++; given[p] = true })
		if m.epoch != row.Generation || m.assigned != has || has == 0 {
			return fmt.Sprintf("%s is in epoch %d of %d, and has %d partitions of %d", m.id, m.epoch, row.Generation, m.assigned, has)
		}
		for _, t := range m.reads {
			read[t] = true
		}
	}
	want := 0
	for t := range read {
		want += int(s.topics[t])
	}
	if len(given) != want {
		return fmt.Sprintf("%d of %d partitions are assigned", len(given), want)
	}
	return ""
}
