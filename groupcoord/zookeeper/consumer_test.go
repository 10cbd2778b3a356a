package zookeeper

import (
	"fmt"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Registrations for topic t.
const (
	jvmReader        = `{"version":1,"subscription":{"t":1},"pattern":"static","timestamp":"1"}`
	kafkaNodeReader  = `{"version":1,"subscription":{"t": 1},"pattern":"white_list","timestamp":"1"}`
	wvanbergenReader = `{"version":1,"subscription":{"t":1},"pattern":"static","timestamp":1}`
	kazooGoReader    = `{"pattern":"static","subscription":{"t":1},"timestamp":1,"version":1}`
	lookalikeReader  = `{"version":1,"pattern":"static","subscription":{"t":1},"timestamp":"1"}`
	pykafkaReader    = "t"
	unparsable       = "{"
)

// jvmReaderOf returns a JVM consumer's registration for a subscription like `"t":1,"u":2`.
func jvmReaderOf(subscription string) string {
	return strings.Replace(jvmReader, `"t":1`, subscription, 1)
}

// jvmFilter returns a JVM consumer's registration for a whitelist.
func jvmFilter(expression string) string {
	return strings.Replace(jvmReaderOf(fmt.Sprintf("%q:1", expression)), "static", "white_list", 1)
}

// holdLimit is the longest hold of a test consumer's request: a quarter of its session timeout.
const holdLimit = 1500 * time.Millisecond

// consumer is the ZooKeeper session of a member. It does nothing unless a test tells it to.
type consumer struct {
	f         *fixture
	id        string
	session   id.SessionID
	principal string
}

// connect opens a session for the member g_<name>.
func (f *fixture) connect(name string) *consumer {
	create := &pb.CreateSession{TimeoutMs: 6000, Password: make([]byte, 16), Host: "10.0.0.1"}
	res := f.must(&pb.Command{Body: &pb.Command_CreateSession{CreateSession: create}})
	return &consumer{f: f, id: "g_" + name, session: id.SessionID(res.Value), principal: "User:reader"}
}

// register adds a member without a request to the coordinator.
func (f *fixture) register(name, registration string) *consumer {
	c := f.connect(name)
	c.registerIn("g", registration)
	return c
}

// startPair returns the members a and b of a published generation, who have claimed nothing.
func (f *fixture) startPair(registration string) (a, b *consumer) {
	f.together(func() {
		a = f.register("a", registration)
		b = f.register("b", registration)
	})
	f.pass(SettleAfter)
	return a, b
}

func (c *consumer) origin() *pb.Origin {
	s, _ := c.f.view().Session(c.session)
	return &pb.Origin{Session: int64(c.session), AttachEpoch: s.AttachEpoch}
}

func (c *consumer) path() string { return "/consumers/g/ids/" + c.id }

func (c *consumer) registerIn(group, registration string) {
	path := state.GroupDir(group) + "/ids/" + c.id
	create := &pb.CreateZnode{Path: path, Data: []byte(registration), Ephemeral: true, Principal: c.principal}
	c.f.createZnode(c.origin(), create)
}

func (c *consumer) joinCommand(registration string) *pb.Command {
	c.f.createParents(c.path())
	create := &pb.CreateZnode{Path: c.path(), Data: []byte(registration), Ephemeral: true, Principal: c.principal}
	return &pb.Command{Origin: c.origin(), Body: &pb.Command_CreateZnode{CreateZnode: create}}
}

// join sends a registration to the coordinator.
func (c *consumer) join(registration string) *call {
	return c.f.request(core.Request{Command: c.joinCommand(registration)})
}

// joinInMulti asks for the admission of a registration that the member's node has yet to propose.
func (c *consumer) joinInMulti(registration string) *call {
	multi := &pb.Multi{Parts: []*pb.Command{c.joinCommand(registration)}}
	return c.f.request(core.Request{Command: &pb.Command{Origin: c.origin(), Body: &pb.Command_Multi{Multi: multi}}})
}

func (c *consumer) reconnect() {
	attach := &pb.AttachSession{Session: int64(c.session), Password: make([]byte, 16), Host: "10.0.0.1"}
	c.f.must(&pb.Command{Body: &pb.Command_AttachSession{AttachSession: attach}})
}

func (c *consumer) closeSession() *pb.CloseSession {
	return &pb.CloseSession{Session: int64(c.session), AttachEpoch: c.origin().AttachEpoch}
}

func (c *consumer) leave() {
	c.f.must(&pb.Command{Body: &pb.Command_CloseSession{CloseSession: c.closeSession()}})
}

func (c *consumer) expire() {
	expire := &pb.ExpireSessions{Sessions: []*pb.CloseSession{c.closeSession()}}
	c.f.must(&pb.Command{Body: &pb.Command_ExpireSessions{ExpireSessions: expire}})
}

func (c *consumer) isExpired() bool {
	_, alive := c.f.view().Session(c.session)
	return !alive
}

func ownerPath(topic string, partition int32) string {
	return fmt.Sprint("/consumers/g/owners/", topic, "/", partition)
}

func (c *consumer) claimCommand(topic string, partition int32) *pb.Command {
	c.f.createParents(ownerPath(topic, partition))
	return &pb.Command{Origin: c.origin(), Body: &pb.Command_ClaimOwner{ClaimOwner: &pb.ClaimOwner{
		Group: "g", Topic: topic, Name: fmt.Sprint(partition), Partition: partition,
		Data: []byte(c.id + "-0"), Ephemeral: true}}}
}

// claim sends a claim to the coordinator.
func (c *consumer) claim(topic string, partition int32) *call {
	return c.f.request(core.Request{Command: c.claimCommand(topic, partition)})
}

// own creates owner znodes without a request to the coordinator.
func (c *consumer) own(topic string, partitions ...int32) {
	c.f.t.Helper()
	for _, n := range partitions {
		c.f.must(c.claimCommand(topic, n))
	}
}

func (c *consumer) release(topic string, partition int32) {
	c.f.t.Helper()
	c.f.deleteZnode(ownerPath(topic, partition))
}

// readOffsets asks the coordinator to hold a read of offsets of topic t.
func (c *consumer) readOffsets(partitions ...int32) *call {
	await := &pb.AwaitOffsets{Group: "g"}
	for _, n := range partitions {
		await.Partitions = append(await.Partitions, &pb.OwnedPartition{Topic: "t", Partition: n})
	}
	command := &pb.Command{Origin: c.origin(), Body: &pb.Command_AwaitOffsets{AwaitOffsets: await}}
	return c.f.request(core.Request{Command: command})
}

func (c *consumer) memberView() *state.MemberView {
	c.f.t.Helper()
	view := c.f.row().MemberViewOf(c.id)
	if view == nil {
		c.f.t.Fatalf("%s has no view: %+v", c.id, c.f.row())
	}
	return view
}

// assigned lists the partitions in the member's view.
func (c *consumer) assigned() string {
	c.f.t.Helper()
	return c.f.format(c.memberView().Assigned)
}

// follow is one rebalance in a member view. The member spreads its partitions over two streams for each topic.
func (c *consumer) follow(assignor predict.Assignor) {
	for _, path := range c.f.view().Ephemerals(c.session) {
		if state.ParsePath(path).Kind == state.PathOwner {
			c.f.deleteZnode(path)
		}
	}
	self := predict.Member{ID: c.id, Streams: map[string]int{}}
	partitions := map[string][]int32{}
	for _, assigned := range c.memberView().Assigned {
		t, _ := c.f.view().TopicByID(assigned.TopicID)
		self.Streams[t.Name] = 2
		partitions[t.Name] = assigned.Partitions
	}
	shares, err := assignor.Share([]predict.Member{self}, partitions)
	if err != nil {
		c.f.t.Fatal(err)
	}
	c.f.together(func() {
		for topic, threads := range shares {
			for n, thread := range threads {
				claim := c.claimCommand(topic, n)
				claim.GetClaimOwner().Data = []byte(thread)
				c.f.must(claim)
			}
		}
	})
}
