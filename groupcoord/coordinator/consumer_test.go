package coordinator

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/group"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// consumerScript runs scripts for consumer groups (KIP-848), tracking each member's epoch and assignment.
type consumerScript struct {
	*kafkaGroup
	epoch map[string]int32
	owns  map[string][]kmsg.ConsumerGroupHeartbeatRequestTopic
}

func newConsumerScript(t *testing.T, cfg core.Config) *consumerScript {
	f := &kafkaGroup{harness: newHarness(t, cfg), topics: map[string]int32{}, epochs: map[string]int32{}}
	f.broker()
	s := &consumerScript{kafkaGroup: f, epoch: map[string]int32{}, owns: map[string][]kmsg.ConsumerGroupHeartbeatRequestTopic{}}
	f.onReply = s.receive
	return s
}

// text formats partitions as t:0,1;u:2, or - for none.
func (s *consumerScript) text(ps []kmsg.ConsumerGroupHeartbeatRequestTopic) string {
	var out []string
	for _, t := range ps {
		var ns []string
		for _, n := range t.Partitions {
			ns = append(ns, strconv.Itoa(int(n)))
		}
		out = append(out, s.name(t.TopicID)+":"+strings.Join(ns, ","))
	}
	slices.Sort(out)
	if len(out) == 0 {
		return "-"
	}
	return strings.Join(out, ";")
}

func (s *consumerScript) read(text string) []kmsg.ConsumerGroupHeartbeatRequestTopic {
	out := []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	for part := range strings.SplitSeq(text, ";") {
		name, ns, ok := strings.Cut(part, ":")
		if !ok {
			continue
		}
		row, _ := s.s.View().Topic(name)
		t := kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: row.ID}
		for n := range strings.SplitSeq(ns, ",") {
			v, _ := strconv.Atoi(n)
			t.Partitions = append(t.Partitions, int32(v))
		}
		out = append(out, t)
	}
	return out
}

func (s *consumerScript) receive(name string, _ core.Request, resp kmsg.Response, _ *pb.Result) {
	switch resp := resp.(type) {
	case *kmsg.ConsumerGroupHeartbeatResponse:
		if resp.ErrorCode != 0 {
			fmt.Fprintf(&s.out, "> %s: %s\n", name, errName(resp.ErrorCode))
			return
		}
		assigned := ""
		if resp.Assignment != nil {
			var ps []kmsg.ConsumerGroupHeartbeatRequestTopic
			for _, t := range resp.Assignment.Topics {
				ps = append(ps, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: t.TopicID, Partitions: t.Partitions})
			}
			s.owns[name], assigned = ps, " "+s.text(ps)
		}
		s.epoch[name] = resp.MemberEpoch
		if every := resp.HeartbeatIntervalMillis; every != 1000 && every != 0 {
			assigned += fmt.Sprintf(" every %d ms", every)
		}
		fmt.Fprintf(&s.out, "> %s: epoch %d%s\n", name, resp.MemberEpoch, assigned)
	case *kmsg.SyncGroupResponse:
		var a kmsg.ConsumerMemberAssignment
		if len(resp.MemberAssignment) == 0 || a.ReadFrom(resp.MemberAssignment) != nil {
			return
		}
		ps := []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		for _, t := range a.Topics {
			row, _ := s.s.View().Topic(t.Topic)
			ps = append(ps, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: row.ID, Partitions: t.Partitions})
		}
		s.owns[name], resp.MemberAssignment = ps, []byte(s.text(ps))
	case *kmsg.JoinGroupResponse:
		for i := range resp.Members {
			resp.Members[i].ProtocolMetadata = []byte("...")
		}
	}
}

// exec adds these commands to those of harness.exec:
//
//	topic t n=4            create or grow a topic
//	unheard t n=4          the same while there is no coordinator
//	config k is=v          set a group configuration
//	beat a [reads=t,u] [regex=...] [owns=t:0,1] [epoch=1] [as=instance] [assignor=range]   a heartbeat; owns=told: its latest assignment
//	enter d reads=t [owns=t:0]   a classic member joins, in version 9
//	row                    print the group's metadata
func (s *consumerScript) exec(l line) {
	switch l.command {
	case "topic":
		s.grow(l.name, int32(l.num("n", 1)))
	case "unheard":
		coordinator := s.coordinator
		s.coordinator = nil
		s.grow(l.name, int32(l.num("n", 1)))
		s.coordinator = coordinator
	case "config": // of the group
		s.must(&pb.Command{Body: &pb.Command_SetConfig{SetConfig: &pb.SetConfig{Type: state.GroupConfigs, Name: "g", ZnodeVersion: -1,
			Entries: []*pb.ConfigEntry{{Name: l.name, Value: l.kv["is"]}}}}})
	case "beat":
		s.beatOnce(l)
	case "enter":
		req := kmsg.NewPtrJoinGroupRequest()
		req.Version, req.Group, req.MemberID, req.InstanceID, req.ProtocolType = int16(l.num("v", 9)), "g", s.member(l), l.instance(), "consumer"
		req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = 10_000, 60_000
		meta := kmsg.NewConsumerMemberMetadata()
		meta.Version, meta.Topics = 3, strings.Split(l.str("reads", "t"), ",")
		for _, t := range s.read(l.str("owns", "")) {
			meta.OwnedPartitions = append(meta.OwnedPartitions, kmsg.ConsumerMemberMetadataOwnedPartition{Topic: s.name(t.TopicID), Partitions: t.Partitions})
		}
		req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: l.str("protocol", "range"), Metadata: meta.AppendTo(nil)}}
		s.kafka(l.name, req)
	case "row":
		s.show()
	default:
		s.harness.exec(l)
	}
}

func (s *consumerScript) beatOnce(l line) {
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Version, req.Group, req.MemberID, req.RebalanceTimeoutMillis = 1, "g", l.str("id", l.name), -1
	req.MemberEpoch = int32(l.num("epoch", int(s.epoch[l.name])))
	req.InstanceID = l.instance()
	if reads, ok := l.kv["reads"]; ok {
		req.SubscribedTopicNames = strings.Split(reads, ",")
	}
	if re, ok := l.kv["regex"]; ok {
		req.SubscribedTopicRegex = &re
	}
	if a, ok := l.kv["assignor"]; ok {
		req.ServerAssignor = &a
	}
	if req.MemberEpoch == 0 {
		req.RebalanceTimeoutMillis, req.Topics = int32(l.num("rebalance", 60)*1000), []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	}
	switch owns := l.str("owns", ""); owns {
	case "":
	case "told":
		req.Topics = append([]kmsg.ConsumerGroupHeartbeatRequestTopic{}, s.owns[l.name]...)
	default:
		req.Topics = s.read(owns)
	}
	s.kafka(l.name, req)
}

func (s *consumerScript) show() {
	row := s.row()
	if row == nil {
		s.out.WriteString("> no group\n")
		return
	}
	if !row.Consumer {
		fmt.Fprintf(&s.out, "> classic group of %d in generation %d\n", len(row.Members), row.Generation)
		return
	}
	fmt.Fprintf(&s.out, "> consumer group in epoch %d, %s\n", row.Generation, (&group.Group{Row: row}).State())
	list := func(ps []state.TopicPartitions) string {
		var out []kmsg.ConsumerGroupHeartbeatRequestTopic
		for _, t := range ps {
			out = append(out, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: t.TopicID, Partitions: t.Partitions})
		}
		return s.text(out)
	}
	for _, m := range row.Members {
		fmt.Fprintf(&s.out, ">   %s epoch %d has %s, gives up %s, target %s\n", m.ID, m.Consumer.Epoch, list(m.Consumer.Assigned), list(m.Consumer.Revoking), list(m.Consumer.Target))
	}
}

// See runScripts for the file format.
func TestConsumerScripts(t *testing.T) {
	runScripts(t, "testdata/consumer/*.txt", func(t *testing.T, text string) func(line) string {
		cfg := core.Config{InitialDelay: -1, Settle: -1}
		if strings.Contains(text, "# members are awaited") {
			cfg.Settle = 0
		}
		if strings.Contains(text, "# no upgrade") {
			cfg.Migration = core.MigrateNone
		}
		s := newConsumerScript(t, cfg)
		return func(l line) string { s.exec(l); return s.takeOutput() }
	})
}

// With default settings, thirty members that start together converge within three seconds.
func TestThirtyMembersSettle(t *testing.T) {
	for _, classic := range []bool{true, false} {
		t.Run(fmt.Sprintf("classic %v", classic), func(t *testing.T) {
			rapid.Check(t, func(rt *rapid.T) {
				f := &kafkaGroup{harness: newHarness(t, core.Config{}), rt: rt, topics: map[string]int32{}, epochs: map[string]int32{}}
				f.onReply = f.receive
				f.broker()
				f.grow("t", 60)
				for i := range 30 {
					x := &rollingConsumer{name: fmt.Sprintf("m%02d", i), classic: classic}
					x.reset()
					x.id = f.newID(x)
					f.readers = append(f.readers, x)
				}
				for _, x := range f.readers { // one after the other within half a second
					f.do(x)
					if x.classic && x.phase == isIdle {
						f.do(x) // with the id that it was given
					}
					f.advance(time.Duration(rapid.IntRange(0, 16).Draw(rt, "ms")) * time.Millisecond)
				}
				for !f.settled() {
					if f.now > 3*time.Second {
						rt.Fatalf("not settled after %v: %d members", f.now, len(f.row().Members))
					}
					for _, x := range f.readers {
						if x.asked == nil && (x.phase != isStable || len(x.reads) != len(x.assigned)) {
							f.do(x)
						}
					}
					f.advance(50 * time.Millisecond)
					f.out.Reset()
				}
				t.Logf("settled after %v", f.now)
				if n := len(f.row().Rebalances); n > 1 {
					rt.Fatalf("%d rebalances", n)
				}
			})
		})
	}
}

// Strings that are invalid UTF-8 or too long for DescribeGroups are rejected before they can break
// a group update or a response.
func TestInvalidStringsAreRejected(t *testing.T) {
	long := strings.Repeat("x", state.MaxText+1)
	for _, bad := range []string{"\xff", long} {
		s := newConsumerScript(t, core.Config{InitialDelay: -1, Settle: -1})
		s.grow("t", 1)
		s.exec(parse("beat a reads=t"))
		beat := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		beat.Version, beat.Group, beat.MemberID, beat.RebalanceTimeoutMillis = 1, "g", bad, 1000
		beat.SubscribedTopicNames, beat.Topics = []string{"t"}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		s.kafka("b", beat)
		meta := kmsg.NewConsumerMemberMetadata()
		meta.Topics = []string{bad}
		fine := kmsg.NewConsumerMemberMetadata()
		joins := make([]*kmsg.JoinGroupRequest, 5)
		for i := range joins {
			joins[i] = kmsg.NewPtrJoinGroupRequest()
			joins[i].Version, joins[i].Group, joins[i].ProtocolType, joins[i].SessionTimeoutMillis = 2, "g", "consumer", 10_000
			joins[i].Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: fine.AppendTo(nil)}}
		}
		joins[0].Protocols[0].Metadata = meta.AppendTo(nil)
		joins[1].ProtocolType = bad
		joins[2].Group = bad
		joins[3].InstanceID = &bad
		for _, join := range joins[:4] {
			s.kafka("c", join)
		}
		s.ask("d", core.Request{Kafka: &core.KafkaRequest{Body: joins[4], ClientID: long}}) // becomes part of the member ID
		every, matches := ".*", *beat
		matches.MemberID, matches.SubscribedTopicNames, matches.SubscribedTopicRegex = "e", nil, &every
		s.ask("e", core.Request{Kafka: &core.KafkaRequest{Body: &matches, Principal: bad}}) // stored with a regex subscription
		if row := s.row(); len(row.Members) != 1 || len(s.open) > 0 {
			t.Fatalf("%.5q: %d members, %d requests open\n%s", bad, len(row.Members), len(s.open), s.out.String())
		}
	}
}

// noOthers offers all partitions to Kafka-protocol members, ignoring ZooKeeper-based owners.
type noOthers struct{ examined int } // number of topics examined

func (a *noOthers) Partitions(_ string, t *state.Topic) []int32 {
	a.examined++
	return state.AllPartitions(t.Partitions)
}
func (*noOthers) Free(string, id.TopicID, int32) bool { return true }
func (*noOthers) Refusal(string) string               { return "" }
func (*noOthers) Assigns(string) bool                 { return false }

// A topic change replans only the groups that subscribe to it, since planning is expensive.
func TestTopicChangeReplansOnlySubscribers(t *testing.T) {
	s := newConsumerScript(t, core.Config{InitialDelay: -1, Settle: -1})
	others := &noOthers{}
	s.coordinator.Others = others
	for _, name := range []string{"a1", "a2", "b1"} {
		s.grow(name, 1)
	}
	regex := "a.*"
	beat := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	beat.Version, beat.Group, beat.MemberID, beat.RebalanceTimeoutMillis = 1, "g", "m", 1000
	beat.SubscribedTopicNames, beat.SubscribedTopicRegex, beat.Topics = []string{"b1", "b3"}, &regex, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	s.kafka("m", beat)
	for _, c := range []struct {
		topic      string
		subscribed bool
	}{{"c1", false}, {"b2", false}, {"a3", true}, {"b3", true}, {"b1", true}, {"a1", true}, {"c2", false}} {
		epoch := s.row().Generation
		others.examined = 0
		s.grow(c.topic, 2)
		if again := s.row().Generation > epoch; again != c.subscribed || (others.examined > 0) != c.subscribed {
			t.Errorf("%s was created or grew: replanned %v, %d topics examined", c.topic, again, others.examined)
		}
	}
}

// A group update that Apply keeps rejecting is retried with back-off, until the member gets
// COORDINATOR_NOT_AVAILABLE. noOthers provokes that by assigning a partition that has an owner
// znode.
func TestRejectedUpdateHasBoundedRetries(t *testing.T) {
	s := newConsumerScript(t, core.Config{InitialDelay: -1, Settle: -1})
	s.coordinator.Others = &noOthers{}
	s.grow("t", 1)
	for _, path := range []string{"/consumers/g", "/consumers/g/owners", "/consumers/g/owners/t"} {
		s.must(&pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: path}}})
	}
	s.createEphemeral("/consumers/g/owners/t/0", "x-0")
	before := s.index
	s.exec(parse("beat a reads=t"))
	s.advance(5 * time.Second)
	if tries := int(s.index - before); tries < 2 || tries > 2*maxRetries {
		t.Errorf("%d proposals in 5 s", tries)
	}
	if got := s.takeOutput(); !strings.Contains(got, "> a: COORDINATOR_NOT_AVAILABLE") {
		t.Errorf("the member got %q", got)
	}
}

// Stalls of the coordinator's process never expire a live member. A dead one expires within its
// session timeout plus a heartbeat interval and the stalls.
func TestSessionsDuringAProcessStall(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		w := newMixedGroup(t)
		w.topic("t", 4)
		live, dead := w.consumer("M1", "t"), w.consumer("M2", "t")
		live.classic = rapid.Bool().Draw(rt, "classic")
		dead.classic = live.classic
		session := map[bool]time.Duration{false: 45 * time.Second, true: 10 * time.Second}[live.classic]
		live.start()
		dead.start()
		w.pass(5 * time.Second)
		was, gone := live.id, dead.id
		dead.kill()
		begun, stalled := w.now, time.Duration(0)
		for w.row().Member(gone) != nil {
			w.pass(time.Duration(rapid.IntRange(1, 5000).Draw(rt, "runs for ms")) * time.Millisecond)
			d := time.Duration(rapid.IntRange(0, 20_000).Draw(rt, "stalls for ms")) * time.Millisecond
			stalled += d
			w.now += d
			w.expire() // timers fire before any heartbeat arrives
			if w.row().Member(was) == nil {
				rt.Fatalf("a live member was removed after a stall of %s\n%s", d, w.out.String())
			}
			if limit := session + session/3 + stalled + 5*time.Second; w.now-begun > limit {
				rt.Fatalf("a dead member remains after %s, including %s of stalls", w.now-begun, stalled)
			}
		}
	})
}
