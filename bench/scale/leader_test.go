package scale

import (
	"encoding/binary"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/groupcoord/coordinator"
	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/controller"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

const forever = 400 * time.Hour

// wildcardGroups does not grow with N, because each such group holds a list of all N topics.
const wildcardGroups = 20

// leader drives the state machines of a Raft leader on a virtual clock, without disk or network.
type leader struct {
	tb          testing.TB
	state       *state.State
	coordinator core.Coordinator
	controller  *controller.Controller
	epoch       id.BrokerEpoch
	now         time.Duration
	last        uint64        // of request and topic IDs
	actions     []core.Action // of the coordinator, not yet carried out

	responded func(core.Action) // may be nil
	step      func(run func())  // runs each call of Apply and of the coordinator
}

func newEmptyLeader(tb testing.TB, cfg core.Config) *leader {
	cfg.ConsumerSession, cfg.OffsetsCheck = forever, forever
	l := &leader{tb: tb, state: state.New(), now: time.Hour, coordinator: coordinator.New(cfg), step: func(run func()) { run() }}
	l.controller = controller.New(l.state.View(), l.now, time.Hour, 0)
	l.do(&pb.Command{Body: &pb.Command_Bootstrap{Bootstrap: &pb.Bootstrap{ClusterId: "c", Level: state.MaxLevel}}})
	l.epoch = id.BrokerEpoch(l.do(&pb.Command{Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{
		DirectoryId: "d", Nonce: "n", WantedId: 1, MinLevel: 1, MaxLevel: state.MaxLevel}}}).Epoch)
	return l
}

// newLeader creates n each of topics, restorable topics, abandoned groups, consumer groups,
// ZooKeeper-based groups, sessions and transactional IDs. No operation touches them.
func newLeader(tb testing.TB, n int) *leader {
	l := newEmptyLeader(tb, core.Config{Settle: time.Millisecond})
	l.createTopic("own")
	for i := range n {
		name := fmt.Sprint("unrelated-", i)
		l.createTopic(name)
		l.deleteTopic(name, forever)
		l.createTopic(name)
		l.commit("abandoned-"+name, name)
		l.initTransactionalID(name)
		l.heartbeat("live-"+name, name, 0)
		l.createGroupZnodes("old-"+name, name)
		l.joinByZooKeeper("old-"+name, name)
	}
	for i := range wildcardGroups {
		group := fmt.Sprint("wildcard-", i)
		l.createGroupZnodes(group, "unrelated-0")
		l.register(group, "unrelated-0", "white_list")
	}
	l.createGroupZnodes("old", "own")
	return l
}

func (l *leader) apply(c *pb.Command) *pb.Result {
	c.Version = state.CommandVersion
	entry, err := proto.Marshal(&pb.Entry{Commands: []*pb.Command{c}, ClockStepMs: 1})
	if err != nil {
		l.tb.Fatal(err)
	}
	var a state.Applied
	l.step(func() { a = l.state.Apply(l.state.View().Index()+1, 1, entry) })
	l.step(func() { l.actions = append(l.actions, l.coordinator.Changed(a.View, a.Changes, l.now)...) })
	l.controller.Applied(a.View, a.Changes, l.now)
	return a.Settled[0].Result
}

// do applies a command that must succeed, and all that follow from it.
func (l *leader) do(c *pb.Command) *pb.Result {
	res := l.apply(c)
	if res.Code != pb.Code_OK {
		l.tb.Fatalf("%v: %v", c, res)
	}
	l.pass(0)
	return res
}

// pass advances the clock, and runs the controller and the coordinator.
func (l *leader) pass(d time.Duration) {
	l.now += d
	l.controller.Heard(1, l.epoch, l.state.View().Index(), nil, l.now)
	decisions, _ := l.controller.Decide(l.now)
	for _, d := range decisions {
		l.controller.Settled(d.ID, l.apply(d.Command), l.now)
	}
	if at, _ := l.coordinator.Deadline(); at <= l.now {
		l.step(func() { l.actions = append(l.actions, l.coordinator.Expire(l.state.View(), l.now)...) })
	}
	for len(l.actions) > 0 {
		a := l.actions[0]
		l.actions = l.actions[1:]
		if a.Propose != nil {
			res := l.apply(a.Propose)
			l.step(func() { l.actions = append(l.actions, l.coordinator.Settled(l.state.View(), a.Request, res, l.now)...) })
		} else if l.responded != nil && (a.Reply != nil || a.Answer != nil) {
			l.responded(a)
		}
	}
}

func (l *leader) await(what string, done func(*state.View) bool) {
	for end := l.now + time.Minute; !done(l.state.View()); l.pass(50 * time.Millisecond) {
		if l.now > end {
			l.tb.Fatalf("timed out waiting for %s", what)
		}
	}
}

func (l *leader) createTopic(name string) { l.createPartitions(name, 1) }

func (l *leader) createPartitions(name string, n int) {
	l.last++
	l.do(&pb.Command{Body: &pb.Command_CreateTopic{CreateTopic: &pb.CreateTopic{Name: name,
		TopicId: binary.BigEndian.AppendUint64(make([]byte, 8), l.last), Assignments: slices.Repeat([]*pb.Assignment{{Replicas: []int32{1}}}, n)}}})
}

func (l *leader) deleteTopic(name string, delay time.Duration) {
	l.do(&pb.Command{Body: &pb.Command_DeleteTopic{DeleteTopic: &pb.DeleteTopic{Name: name, DefaultDelayMs: delay.Milliseconds()}}})
}

func (l *leader) commit(group, topic string) {
	l.do(&pb.Command{Body: &pb.Command_CommitOffsets{CommitOffsets: &pb.CommitOffsets{Group: group, Generation: -1, Items: []*pb.OffsetItem{{Topic: topic, Offset: 5}}}}})
}

func (l *leader) initTransactionalID(name string) {
	l.do(&pb.Command{Body: &pb.Command_InitTransactionalId{InitTransactionalId: &pb.InitTransactionalId{Id: name, Producer: -1, Epoch: -1, TimeoutMs: 60_000}}})
}

func (l *leader) createSession(timeout time.Duration) int64 {
	return l.do(&pb.Command{Body: &pb.Command_CreateSession{CreateSession: &pb.CreateSession{TimeoutMs: int32(timeout.Milliseconds()), Password: make([]byte, 16), Broker: 1}}}).Value
}

func (l *leader) sendHeartbeat(group, topic string, epoch int32) core.RequestID {
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Version, req.Group, req.MemberID, req.MemberEpoch, req.RebalanceTimeoutMillis = 1, group, "m", epoch, 60_000
	req.SubscribedTopicNames, req.Topics = []string{topic}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	l.last++
	r := core.Request{ID: core.RequestID(l.last), Kafka: &core.KafkaRequest{Body: req}}
	l.actions = append(l.actions, l.coordinator.Request(l.state.View(), r, l.now)...)
	return r.ID
}

// heartbeat joins a group with epoch 0, and leaves it with -1.
func (l *leader) heartbeat(group, topic string, epoch int32) {
	l.sendHeartbeat(group, topic, epoch)
	l.await("a change of membership", func(v *state.View) bool {
		g, ok := v.Group(group)
		return ok && len(g.Members) == int(epoch+1)
	})
}

func (l *leader) createGroupZnodes(group, topic string) {
	for _, path := range []string{"", "/ids", "/owners", "/owners/" + topic} {
		l.do(&pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: state.GroupDir(group) + path}}})
	}
}

// joinByZooKeeper registers a consumer, which claims the topic's partition.
func (l *leader) joinByZooKeeper(group, topic string) (session int64) {
	return l.register(group, topic, "static")
}

func (l *leader) register(group, topic, pattern string) (session int64) {
	origin := &pb.Origin{Session: l.createSession(forever), AttachEpoch: 1}
	l.do(&pb.Command{Origin: origin, Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: state.GroupDir(group) + "/ids/m", Ephemeral: true,
		Data: fmt.Appendf(nil, `{"version":1,"subscription":{%q:1},"pattern":%q,"timestamp":"1"}`, topic, pattern)}}})
	l.await("a generation", func(v *state.View) bool { g, _ := v.ZooKeeperGroup(group); return g.Shows("m") != nil })
	l.do(&pb.Command{Origin: origin, Body: &pb.Command_ClaimOwner{ClaimOwner: &pb.ClaimOwner{Group: group, Topic: topic, Name: "0", Ephemeral: true, Data: []byte("m-0")}}})
	l.await("a complete generation", func(v *state.View) bool { g, _ := v.ZooKeeperGroup(group); return g.Complete })
	return origin.Session
}
