package zookeeper

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/internal/sticky"
	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// fixture drives Groups on the real metadata state machine with a manual clock. Its tests put the group "g"
// into one situation each. Package coordinator simulates whole clients.
type fixture struct {
	t      *testing.T
	state  *state.State
	index  id.Index
	now    time.Duration
	cfg    core.Config
	others *fakeOthers
	groups *Groups // nil while there is no coordinator

	holdPuts     bool          // the coordinator's own proposals wait for settleHeld
	holdRequests bool          // so do those of clients
	held         []core.Action // the proposals that wait
	batching     bool          // see together
	changes      []state.Change

	calls     []*call       // by request ID, from 1
	proposals []*pb.Command // the coordinator's own
	notes     []string
	causes    []string // of the generations, as counted for the metrics
}

// call is a client's request.
type call struct {
	id       core.RequestID
	proposed bool
	reply    *pb.Result
}

// outcome returns the code of the response, or "held".
func (c *call) outcome() string {
	if c.reply == nil {
		return "held"
	}
	return c.reply.Code.String()
}

// fakeOthers stands for the coordinator's knowledge of the Kafka-protocol members.
type fakeOthers struct {
	share           bool
	busy            bool // they have not revoked what the next generation takes from them
	readAllTopics   bool
	awaitsRejoin    bool
	placeholders    []*pb.Placeholder
	placeholdersGet []int32              // partitions of topic t
	targets         []state.PartitionSet // replace the result of the assignor for as many members
	assignors       predict.Assignors    // that the consumers' claims show
	refreshes       int                  // how often any group has read the live tree
}

func (o *fakeOthers) SharePartitions(string) bool                               { return o.share }
func (o *fakeOthers) Assignors(string) int32                                    { return int32(o.assignors) }
func (o *fakeOthers) HaveRevoked(string, time.Duration) bool                    { return !o.busy }
func (o *fakeOthers) ConsumerRefusal(string, string, state.Registration) string { return "" }
func (o *fakeOthers) TargetsStored(string)                                      {}
func (o *fakeOthers) KafkaMembersRead(string, []string) bool                    { return o.readAllTopics }
func (o *fakeOthers) AwaitsRejoin(string) bool                                  { return o.awaitsRejoin }

func (o *fakeOthers) Placeholders(string) []*pb.Placeholder {
	o.refreshes++
	return o.placeholders
}

func (o *fakeOthers) FallsToPlaceholder(_, topic string, partition int32) bool {
	return topic == "t" && slices.Contains(o.placeholdersGet, partition)
}

func (o *fakeOthers) Assign(_ string, c sticky.Consumers) []state.PartitionSet {
	if len(o.targets) == len(c.Members) {
		return o.targets
	}
	return c.Targets()
}

// newFixture returns a cluster in which groups use the shared view.
func newFixture(t *testing.T) *fixture { return newFixtureAt(t, state.MinServedLevel) }

func newFixtureAt(t *testing.T, level uint32) *fixture {
	f := &fixture{t: t, state: state.New(), others: &fakeOthers{}, now: time.Minute}
	f.must(&pb.Command{Body: &pb.Command_Bootstrap{Bootstrap: &pb.Bootstrap{ClusterId: "c", Level: level}}})
	broker := &pb.RegisterBroker{DirectoryId: "d", Nonce: "n", WantedId: 1, MinLevel: 1, MaxLevel: state.MaxLevel}
	f.must(&pb.Command{Body: &pb.Command_RegisterBroker{RegisterBroker: broker}})
	f.failover()
	return f
}

// newViewFixture returns a cluster in which the group gets member views.
func newViewFixture(t *testing.T) *fixture {
	f := newFixture(t)
	f.configure(state.LegacyAssignment, state.AssignByCoordinator)
	return f
}

func expect[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

// failover starts a new term.
func (f *fixture) failover() {
	f.held = nil
	f.groups = New(core.NewCall(&f.cfg), &f.cfg, f.others)
	f.run(f.groups.Load)
}

// run makes one call of the coordinator, and executes its actions.
func (f *fixture) run(event func()) {
	f.groups.Begin(f.view(), f.now)
	event()
	for _, a := range f.groups.Actions() {
		f.execute(a)
	}
}

func (f *fixture) execute(a core.Action) {
	switch {
	case a.Count != nil && a.Count.Gate == "":
		f.causes = append(f.causes, a.Count.Reason)
	case a.Note != nil:
		f.notes = append(f.notes, a.Note.Message)
	case a.Reply != nil:
		f.calls[a.Request-1].reply = a.Reply
	case a.Propose != nil:
		hold := f.holdPuts
		if a.Request <= core.RequestID(len(f.calls)) {
			f.calls[a.Request-1].proposed = true
			hold = f.holdRequests
		} else {
			f.proposals = append(f.proposals, a.Propose)
		}
		if hold {
			f.held = append(f.held, a)
		} else {
			f.settle(a.Request, f.apply(a.Propose))
		}
	}
}

func (f *fixture) settle(r core.RequestID, res *pb.Result) {
	f.run(func() { f.groups.Settled(r, res) })
}

// settleHeld applies the waiting proposals, and holds no further ones.
func (f *fixture) settleHeld() {
	held := f.held
	f.held = nil
	f.holdPuts = false
	f.holdRequests = false
	for _, a := range held {
		f.settle(a.Request, f.apply(a.Propose))
	}
}

func (f *fixture) apply(c *pb.Command) *pb.Result {
	c = proto.Clone(c).(*pb.Command)
	c.Version = state.CommandVersion
	entry, err := proto.Marshal(&pb.Entry{Commands: []*pb.Command{c}})
	if err != nil {
		f.t.Fatal(err)
	}
	f.index++
	applied := f.state.Apply(f.index, 1, entry)
	f.changes = append(f.changes, applied.Changes...)
	if !f.batching {
		f.reportChanges()
	}
	return applied.Settled[0].Result
}

func (f *fixture) reportChanges() {
	changes := f.changes
	f.changes = nil
	if f.groups != nil {
		f.run(func() { f.groups.Changed(changes) })
	}
}

func (f *fixture) must(c *pb.Command) *pb.Result {
	f.t.Helper()
	res := f.apply(c)
	if res.Code != pb.Code_OK {
		f.t.Fatalf("%v: %v", c, res)
	}
	return res
}

// together reports all changes of commands in one call, as if they were in one log entry.
func (f *fixture) together(commands func()) {
	f.batching = true
	commands()
	f.batching = false
	f.reportChanges()
}

// pass moves the clock, with a stop at every deadline.
func (f *fixture) pass(d time.Duration) {
	end := f.now + d
	for calls := 0; f.groups.Next <= end; calls++ {
		if calls > 10_000 {
			f.t.Fatal("the coordinator never rests")
		}
		f.now = max(f.now, f.groups.Next)
		f.groups.Next = core.Never
		f.run(f.groups.Expire)
	}
	f.now = end
}

func (f *fixture) request(r core.Request) *call {
	c := &call{id: core.RequestID(len(f.calls) + 1)}
	f.calls = append(f.calls, c)
	r.ID = c.id
	f.run(func() { f.groups.Request(r) })
	return c
}

// report passes on what a member's node has found out about its listener.
func (f *fixture) report(r *pb.ExplainSharedView) *call {
	r.Group = "g"
	return f.request(core.Request{Command: &pb.Command{Body: &pb.Command_ExplainSharedView{ExplainSharedView: r}}})
}

// rebalance tells the group that its Kafka-protocol members have changed.
func (f *fixture) rebalance() { f.run(func() { f.groups.Rebalance("g", "members", "they changed") }) }

func (f *fixture) view() *state.View { return f.state.View() }

func (f *fixture) group() *group { return f.groups.groups["g"] }

// row returns the published generation, or nil.
func (f *fixture) row() *state.ZooKeeperGroup {
	row, _ := f.view().ZooKeeperGroup("g")
	return row
}

// history returns the latest entry of the group's history.
func (f *fixture) history() *state.Rebalance {
	kafkaGroup, _ := f.view().Group("g")
	return kafkaGroup.Rebalances[len(kafkaGroup.Rebalances)-1]
}

// countProposals counts the coordinator's own proposals with a body of type T.
func countProposals[T any](f *fixture) (n int) {
	for _, c := range f.proposals {
		if _, ok := c.Body.(T); ok {
			n++
		}
	}
	return n
}

// configure changes a setting of the group.
func (f *fixture) configure(key, value string) { f.setConfig(state.GroupConfigs, "g", key, value) }

func (f *fixture) setConfig(typ, name, key, value string) {
	set := &pb.SetConfig{Type: typ, Name: name, ZnodeVersion: -1, Entries: []*pb.ConfigEntry{{Name: key, Value: value}}}
	f.must(&pb.Command{Body: &pb.Command_SetConfig{SetConfig: set}})
}

func (f *fixture) disable(gate state.Gate) { f.configure(state.GatesOff, string(gate)) }

// allExcept returns ACLs that deny some topics to every client.
func allExcept(denied ...string) core.Sight {
	return func(*state.View, acl.Client) func(string) bool {
		return func(topic string) bool { return !slices.Contains(denied, topic) }
	}
}

func assignments(n int) []*pb.Assignment {
	return slices.Repeat([]*pb.Assignment{{Replicas: []int32{1}}}, n)
}

func (f *fixture) newTopic(name string, partitions int) *pb.CreateTopic {
	topicID := fmt.Appendf(nil, "%016d", f.index)
	return &pb.CreateTopic{Name: name, TopicId: topicID, Assignments: assignments(partitions)}
}

func (f *fixture) createTopic(name string, partitions int) {
	f.must(&pb.Command{Body: &pb.Command_CreateTopic{CreateTopic: f.newTopic(name, partitions)}})
}

// createReadTopic creates a topic for which the group has offsets, so that its joins are batched.
func (f *fixture) createReadTopic(name string, partitions int) {
	f.createTopic(name, partitions)
	for n := range int32(partitions) {
		f.commit("", name, n, 5)
	}
}

func (f *fixture) addPartition(name string) {
	t := f.topic(name)
	grow := &pb.CreatePartitions{Name: name, From: t.Partitions, Assignments: assignments(1), Mirror: t.Mirror}
	f.must(&pb.Command{Body: &pb.Command_CreatePartitions{CreatePartitions: grow}})
}

func (f *fixture) deleteTopic(name string) {
	f.must(&pb.Command{Body: &pb.Command_DeleteTopic{DeleteTopic: &pb.DeleteTopic{
		Name: name, TopicId: f.topic(name).ID[:]}}})
}

func (f *fixture) topic(name string) *state.Topic {
	t, _ := f.view().Topic(name)
	return t
}

// partitions returns a set of partitions of topic t.
func (f *fixture) partitions(numbers ...int32) state.PartitionSet {
	if len(numbers) == 0 {
		return nil
	}
	return state.PartitionSet{{TopicID: f.topic("t").ID, Partitions: numbers}}
}

// partitionsMessage is partitions for a command.
func (f *fixture) partitionsMessage(numbers ...int32) []*pb.TopicPartitions {
	if len(numbers) == 0 {
		return nil
	}
	return []*pb.TopicPartitions{{TopicId: f.topic("t").ID[:], Partitions: numbers}}
}

// format lists a set as "t/0 t/1".
func (f *fixture) format(set state.PartitionSet) string {
	var names []string
	set.Each(func(p state.TopicIDPartition, _ int32) {
		name := "deleted"
		if t, ok := f.view().TopicByID(p.Topic); ok {
			name = t.Name
		}
		names = append(names, fmt.Sprint(name, "/", p.Partition))
	})
	slices.Sort(names)
	return strings.Join(names, " ")
}

// commit stores an offset. by is the committer, or "" for a tool.
func (f *fixture) commit(by, topic string, partition int32, offset int64) {
	f.must(&pb.Command{Body: &pb.Command_CommitOffsets{CommitOffsets: &pb.CommitOffsets{
		Group: "g", Generation: -1, By: by, From: pb.OffsetOrigin_ORIGIN_KAFKA,
		Items: []*pb.OffsetItem{{Topic: topic, Partition: partition, Offset: offset, RetentionMs: -1}}}}})
}

// offset returns a committed offset, or "none".
func (f *fixture) offset(topic string, partition int32) string {
	if o, ok := f.view().Offset("g", topic, partition); ok {
		return fmt.Sprint(o.Offset)
	}
	return "none"
}

// stageOffsets opens a transaction that commits offsets for partitions of topic t.
func (f *fixture) stageOffsets(partitions ...int32) {
	begin := &pb.InitTransactionalId{Id: "copier", Producer: -1, Epoch: -1, TimeoutMs: 60_000}
	producer := f.must(&pb.Command{Body: &pb.Command_InitTransactionalId{InitTransactionalId: begin}})
	commit := &pb.CommitOffsets{Group: "g", Generation: -1, From: pb.OffsetOrigin_ORIGIN_KAFKA}
	for _, n := range partitions {
		commit.Items = append(commit.Items, &pb.OffsetItem{Topic: "t", Partition: n, Offset: 7, RetentionMs: -1})
	}
	f.must(&pb.Command{Body: &pb.Command_StageOffsets{StageOffsets: &pb.StageOffsets{
		Id: "copier", Producer: producer.Value, Epoch: int32(producer.Epoch), Offsets: commit}}})
}

// kafkaMemberHolds gives the group one KIP-848 member, which holds partitions of topic t.
func (f *fixture) kafkaMemberHolds(partitions ...int32) {
	member := &pb.ConsumerMember{Epoch: 1, Topics: []string{"t"}, Assigned: f.partitionsMessage(partitions...)}
	f.putGroup(&pb.PutGroup{Consumer: true, Members: []*pb.GroupMember{{Id: "K", Consumer: member}}})
}

// classicMemberJoins gives the group one classic member. Its leader assigns, so it may hold any partition.
func (f *fixture) classicMemberJoins() {
	f.putGroup(&pb.PutGroup{Members: []*pb.GroupMember{{Id: "K", Protocols: []*pb.GroupProtocol{{Name: "range"}}}}})
}

// putGroup replaces the Kafka-protocol members.
func (f *fixture) putGroup(put *pb.PutGroup) {
	put.Group = "g"
	put.ProtocolType = "consumer"
	put.Generation = 1
	if kafkaGroup, ok := f.view().Group("g"); ok {
		put.GroupVersion = kafkaGroup.Version
		put.Generation = kafkaGroup.Generation + 1
	}
	if len(put.Members) > 0 {
		put.State = pb.GroupState_GROUP_STABLE
	}
	f.must(&pb.Command{Body: &pb.Command_PutGroup{PutGroup: put}})
}

// publish applies the next shared generation as if a coordinator had proposed it.
func (f *fixture) publish(next *pb.PublishGeneration) {
	next.Group = "g"
	next.Generation = f.row().Generation() + 1
	f.must(&pb.Command{Body: &pb.Command_PublishGeneration{PublishGeneration: next}})
}

// createZnode creates a znode and its missing parents.
func (f *fixture) createZnode(origin *pb.Origin, create *pb.CreateZnode) {
	f.t.Helper()
	f.createParents(create.Path)
	f.must(&pb.Command{Origin: origin, Body: &pb.Command_CreateZnode{CreateZnode: create}})
}

func (f *fixture) createParents(path string) {
	dir, _ := state.SplitPath(path)
	if _, exists := f.view().Znode(dir); !exists && dir != "/consumers" {
		f.createZnode(nil, &pb.CreateZnode{Path: dir, Null: true})
	}
}

// deleteZnode deletes a znode as a tool does.
func (f *fixture) deleteZnode(path string) {
	f.t.Helper()
	f.must(&pb.Command{Body: &pb.Command_DeleteZnode{DeleteZnode: &pb.DeleteZnode{Path: path, Version: -1}}})
}
