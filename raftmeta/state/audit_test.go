package state

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"reflect"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// exemptCommands are the commands that the history does not describe, by reason.
var exemptCommands = map[string]string{
	"the cluster's own work": `Bootstrap Tick RaiseZxid TermStarted RegisterBroker FenceBroker SetBrokerVisible SetBrokerDemoted
		AlterPartition CompleteReassignments AssignReplicasToDirs ReleaseDeletedReplicas LowerOffsets RecordLoss RecordGrowth
		ExpireSessions RemoveUnused ExpireOffsets PurgeOffsets MarkersWritten RaiseMirrorEpochs CompleteRewind TrackMirrorAcls
		BackupBarrier CommitTiers AdvanceTierStarts ReplicasRestored RecordRestoreGap Annotate`,
	"sessions and applications' znodes": "CreateSession AttachSession CloseSession SetAcl CheckZnode RaiseCounter",
	"consumers": `ClaimOwner PutGroup PublishGeneration CompleteGeneration ReleaseOwners AwaitOffsets FenceFetches ExplainRefusal
		PublishViews ExplainSharedView ReportRebalance WriteSharePartition`,
	"producers":                           "AllocateProducerIds InitTransactionalId AddToTransaction StageOffsets",
	"its contents are recorded":           "Multi Part RecordChanges",
	"a step of a change that is recorded": "PrepareUndelete ForgetDeletedTopics",
}

// A new command must either say what it changes, or why it is no administrative change.
func TestEveryCommandIsAuditedOrExempt(t *testing.T) {
	file, err := parser.ParseFile(token.NewFileSet(), "audit_subjects.go", nil, parser.SkipObjectResolution)
	requireNoError(t, err)
	mentions := map[string]int{}
	for node := range ast.Preorder(file) {
		if selector, ok := node.(*ast.SelectorExpr); ok {
			mentions[selector.Sel.Name]++
		}
	}
	for _, names := range exemptCommands {
		for name := range strings.FieldsSeq(names) {
			mentions["Command_"+name]++
		}
	}
	fields := (&pb.Command{}).ProtoReflect().Descriptor().Oneofs().ByName("body").Fields()
	for i := range fields.Len() {
		c := (&pb.Command{}).ProtoReflect()
		c.Mutable(fields.Get(i))
		if name := reflect.TypeOf(c.Interface().(*pb.Command).Body).Elem().Name(); mentions[name] != 1 {
			t.Errorf("%s needs exactly one of a case in View.subjects and a reason in exemptCommands", name)
		}
	}
}

func by(principal, host, client string, c *pb.Command) *pb.Command {
	if c.Origin == nil {
		c.Origin = &pb.Origin{}
	}
	c.Origin.Author, c.Origin.Run = &pb.Author{Principal: principal, Host: host, Client: client, Port: "kafka"}, 7
	return c
}

func byAdmin(c *pb.Command) *pb.Command { return by("User:admin", "10.0.0.1", "tool", c) }

func configure(typ, name string, keysAndValues ...string) *pb.Command {
	c := &pb.SetConfig{Type: typ, Name: name, ZnodeVersion: -1, Replace: true}
	for kv := range slices.Chunk(keysAndValues, 2) {
		c.Entries = append(c.Entries, &pb.ConfigEntry{Name: kv[0], Value: kv[1]})
	}
	return &pb.Command{Body: &pb.Command_SetConfig{SetConfig: c}}
}

// recordedText describes what the last entry has recorded.
func (f *fixture) recordedText() string {
	var lines []string
	for _, r := range f.last.Recorded {
		c := r.Entry.Change
		line := strings.TrimSpace(fmt.Sprintf("%s %s:%s %s", c.Action, c.ResourceType, c.Resource, c.Topic))
		for _, v := range c.Values {
			line += fmt.Sprintf("; %s: %s>%s", v.Name, v.GetOld(), v.GetNew())
		}
		lines = append(lines, line)
	}
	return strings.Join(lines, "\n")
}

func (f *fixture) wantRecorded(c *pb.Command, want string) {
	f.t.Helper()
	administrative := f.s.View().Administrative(c)
	f.do(byAdmin(c))
	if got := f.recordedText(); got != want {
		f.t.Errorf("recorded %q\nwant     %q", got, want)
	}
	if want != "" && !administrative {
		f.t.Errorf("%v would have got no author", c)
	}
}

func auditFixture(t testing.TB, level uint32) *fixture {
	f := foundedAt(t, level)
	f.broker(1, "a")
	f.broker(2, "b")
	f.ok(mkTopic("t", 1, []int32{1, 2}, []int32{1, 2}))
	for _, path := range []string{"/kafka-acl", "/kafka-acl/Topic", "/kafka-acl-extended", "/kafka-acl-extended/prefixed",
		"/kafka-acl-extended/prefixed/Group", "/delegation_token", "/delegation_token/tokens"} {
		f.ok(create(path, ""))
	}
	return f
}

func TestChangesAreRecordedWithOldAndNewValues(t *testing.T) {
	f := auditFixture(t, AuditLevel)
	acl := func(permission string) string {
		return `{"version":1,"acls":[{"principal":"User:a","permissionType":"` + permission + `","operation":"Read","host":"*"}]}`
	}
	const topicU = "partitions: %[1]s1%[2]s; replication factor: %[1]s1%[2]s; id: %[1]sAgICAgICAgICAgICAgICAg%[2]s"
	mirror := &Mirror{Name: "m", Servers: []string{"old:9092"}, Topics: ".*", Credentials: "hunter2"}
	for _, step := range []struct {
		command *pb.Command
		want    string
	}{
		{mkTopic("u", 2, []int32{1}), "create topic topic:u; " + fmt.Sprintf(topicU, ">", "")},
		{mkTopic("u", 3, []int32{1}), ""},
		{mkTopic("__consumer_offsets", 4, []int32{1}), ""},
		{&pb.Command{Body: &pb.Command_DeleteTopic{DeleteTopic: &pb.DeleteTopic{Name: "u", DefaultDelayMs: 60_000}}},
			"delete topic topic:u; " + fmt.Sprintf(topicU, "", ">")},
		{&pb.Command{Body: &pb.Command_UndeleteTopic{UndeleteTopic: &pb.UndeleteTopic{TopicId: topicID(2)}}},
			"undelete topic topic:u; " + fmt.Sprintf(topicU, ">", "")},
		{&pb.Command{Body: &pb.Command_CreatePartitions{CreatePartitions: &pb.CreatePartitions{
			Name: "u", From: 1, Assignments: []*pb.Assignment{{Replicas: []int32{1}}}}}}, "add partitions topic:u; partitions: 1>2"},
		{configure("topics", "t", "retention.ms", "5", "segment.ms", "6"), "alter settings topic:t; retention.ms: >5; segment.ms: >6"},
		{configure("topics", "t", "retention.ms", "7"), "alter settings topic:t; retention.ms: 5>7; segment.ms: 6>"},
		{configure("topics", "t", "retention.ms", "7"), ""},
		{configure("brokers", "1", "ssl.key.password", "hunter2", "x.key", "hunter2", "x.token", "hunter2"),
			"alter settings broker:1; ssl.key.password: >[hidden]; x.key: >[hidden]; x.token: >[hidden]"},
		{configure("users", "a%20b", "SCRAM-SHA-256", "hunter2", "producer_byte_rate", "9", "pin", "1234", "x_rate", "hunter2"),
			"alter credentials user:a b; SCRAM-SHA-256: >[hidden]\nalter quotas quota:user=a b; pin: >[hidden]; producer_byte_rate: >9; x_rate: >[hidden]"},
		{configure("users", "c", "SCRAM-SHA-256", "hunter2"), "alter credentials user:c; SCRAM-SHA-256: >[hidden]"},
		{configure("users", "c", "SCRAM-SHA-256", "hunter2!"), "alter credentials user:c; SCRAM-SHA-256: [hidden]>[hidden]"},
		{configure(UserClientConfigs, "c/d", "request_percentage", "5"), "alter quotas quota:user=c,client-id=d; request_percentage: >5"},
		{create("/kafka-acl/Topic/t", acl("Allow")), "alter ACLs acl:Topic:t; User:a Read from *: >Allow"},
		{set("/kafka-acl/Topic/t", acl("Deny"), -1), "alter ACLs acl:Topic:t; User:a Read from *: Allow>Deny"},
		{set("/kafka-acl/Topic/t", "hunter2", -1), "alter ACLs acl:Topic:t; unparsable data: >[hidden]; User:a Read from *: Deny>"},
		{set("/kafka-acl/Topic/t", `{"version":2}`, -1), "alter ACLs acl:Topic:t; unparsable data: [hidden]>[hidden]"},
		{create("/kafka-acl-extended/prefixed/Group/g", acl("Allow")), "alter ACLs acl:prefixed Group:g; User:a Read from *: >Allow"},
		{del("/kafka-acl-extended/prefixed/Group/g", -1), "alter ACLs acl:prefixed Group:g; User:a Read from *: Allow>"},
		{create("/delegation_token/tokens/x", `{"owner":"User:a","expiryTimestamp":0}`),
			"alter token token:x; owner: >User:a; expires: >1970-01-01T00:00:00Z"},
		{create("/app", "data"), ""},
		{commit("g", "t", 0, 5), "reset offsets group:g t; partition 0: >5"},
		{commit("g", "t", 0, 5), ""},
		{&pb.Command{Body: &pb.Command_DeleteGroup{DeleteGroup: &pb.DeleteGroup{Group: "g"}}}, "delete group group:g t; partition 0: 5>"},
		{&pb.Command{Body: &pb.Command_SetShareOffsets{SetShareOffsets: &pb.SetShareOffsets{
			Group: "s", Offsets: []*pb.ShareOffset{{Topic: "t", Offset: 3}, {Topic: "t", Offset: 4}}}}}, "reset offsets group:s t; partition 0: >4"},
		{&pb.Command{Body: &pb.Command_SetShareOffsets{SetShareOffsets: &pb.SetShareOffsets{Group: "s", Forget: []string{"t"}}}},
			"delete offsets group:s t; partition 0: 4>"},
		{&pb.Command{Body: &pb.Command_DeleteGroup{DeleteGroup: &pb.DeleteGroup{Group: "s"}}}, "delete group group:s; exists: true>false"},
		{&pb.Command{Body: &pb.Command_ElectLeaders{ElectLeaders: &pb.ElectLeaders{Elections: []*pb.Election{
			{TopicId: topicID(1), Leader: 2, PartitionEpoch: 99}, {TopicId: topicID(1), Partition: 1, Leader: 2}}}}},
			"elect leaders topic:t; partition 1: 1>2"},
		{&pb.Command{Body: &pb.Command_ReassignPartitions{ReassignPartitions: &pb.ReassignPartitions{Reassignments: []*pb.Reassignment{
			{TopicId: topicID(2), Replicas: []int32{2}}}}}}, "reassign partitions topic:u; partition 0: 1>2"},
		{mirror.Put(), "create mirror mirror:m; from: >old:9092; topics: >.*; credentials: >[hidden]; rate-limit: >0; replication-factor: >0; " +
			"acls: >false; failback: >false; forward: >false; paused: >false; failing over: >false; promoted: >false"},
	} {
		f.wantRecorded(step.command, step.want)
	}
	f.s.View().AuditEntries(func(e *AuditEntry) bool {
		if text := fmt.Sprint(e.Change); strings.Contains(text, "hunter2") || e.Author.Principal != "User:admin" || e.WallMs == 0 {
			t.Errorf("entry %d by %v at %d: %s", e.Number, e.Author, e.WallMs, text)
		}
		return true
	})
	roundTrip(t, f.s)
	saved, err := Restore(strings.NewReader(string(f.s.View().BackupSnapshot())), false)
	requireNoError(t, err)
	if f.s.audit.size() == 0 || saved.audit.size() != 0 {
		t.Errorf("%d entries, of which a recovery point has %d", f.s.audit.size(), saved.audit.size())
	}
}

func TestPartsOfZooKeeperRequestsAreRecorded(t *testing.T) {
	f := auditFixture(t, AuditLevel)
	multi := func(m *pb.Multi) *pb.Command { return &pb.Command{Body: &pb.Command_Multi{Multi: m}} }
	retention := func(ms string) *pb.Command { return configure("topics", "t", "retention.ms", ms) }
	f.wantRecorded(multi(&pb.Multi{Parts: []*pb.Command{retention("1"), del("/missing", -1)}}), "")
	if f.s.audit.size()+f.s.auditOrder.size() != 0 {
		t.Error("a failed transaction left an entry")
	}
	f.wantRecorded(multi(&pb.Multi{Parts: []*pb.Command{create("/a", ""), retention("1")}}), "alter settings topic:t; retention.ms: >1")
	f.wantRecorded(multi(&pb.Multi{Pipeline: []*pb.PipelineStep{{Command: retention("2")}, {Command: retention("1")}}}),
		"alter settings topic:t; retention.ms: 1>2\nalter settings topic:t; retention.ms: 2>1")
	if f.s.View().Administrative(multi(&pb.Multi{Parts: []*pb.Command{create("/b", "")}})) {
		t.Error("an application's transaction is administrative")
	}
	f.do(byAdmin(retention("3")), retention("4"))
	if got := f.recordedText(); got != "alter settings topic:t; retention.ms: 1>3" {
		t.Errorf("a command without an author is attributed to the one before: %s", got)
	}
}

func TestOffsetZnodeWritesAreRecordedOnlyAsResets(t *testing.T) {
	f := auditFixture(t, AuditLevel)
	const offset = "/consumers/g/offsets/t/0"
	for _, dir := range []string{"", "/ids", "/offsets", "/offsets/t"} {
		f.ok(create("/consumers/g"+dir, ""))
	}
	f.wantRecorded(create(offset, "5"), "") // a job that keeps its progress there
	f.wantRecorded(set(offset, "6", -1), "")
	f.wantRecorded(set(offset, "2", -1), "reset offsets group:g t; partition 0 in ZooKeeper: 6>2")

	s := f.ok(session())
	f.ok(ephemeral(s.Value, s.Epoch, "/consumers/g/ids/m"))
	byMember := set(offset, "1", -1)
	byMember.Origin = &pb.Origin{Session: s.Value, AttachEpoch: s.Epoch}
	f.wantRecorded(byMember, "")
	f.wantRecorded(set(offset, "7", -1), "") // the consumer commits through a second session
	f.ok(del("/consumers/g/ids/m", -1))
	f.wantRecorded(set(offset, "50", -1), "reset offsets group:g t; partition 0 in ZooKeeper: 7>50")
	f.wantRecorded(set(offset, "51", -1), "") // a job has taken the group over
	f.wantRecorded(del(offset, -1), "delete offsets group:g t; partition 0 in ZooKeeper: 51>")
}

func TestFirstCommitAfterTheLastMemberLooksLikeAReset(t *testing.T) {
	f := auditFixture(t, AuditLevel)
	want := func(when string, reset bool) {
		t.Helper()
		if got := f.s.View().LooksLikeReset(pb.OffsetOrigin_ORIGIN_KAFKA, "g", "t", 0, 100); got != reset {
			t.Errorf("%s: %t", when, got)
		}
	}
	put := func(generation int32, state pb.GroupState, members ...*pb.GroupMember) {
		g, _ := f.s.View().Group("g")
		f.ok(&pb.Command{Body: &pb.Command_PutGroup{PutGroup: &pb.PutGroup{
			Group: "g", GroupVersion: g.Version, Generation: generation, State: state, ProtocolType: "consumer", Members: members}}})
	}
	f.ok(commit("g", "t", 0, 5))
	want("never had members", false)
	put(1, pb.GroupState_GROUP_STABLE, &pb.GroupMember{Id: "m"})
	want("has a member", false)
	put(2, pb.GroupState_GROUP_EMPTY)
	want("deserted", true)
	f.ok(commit("g", "t", 0, 6))
	want("written since", false)
}

// Older builds ignore the author, so it must leave no trace in the state.
func TestAuthorsChangeNoStateBelowTheLevel(t *testing.T) {
	with, without := auditFixture(t, AuditLevel-1), auditFixture(t, AuditLevel-1)
	with.wantRecorded(configure("topics", "t", "retention.ms", "5"), "alter settings topic:t; retention.ms: >5")
	without.ok(configure("topics", "t", "retention.ms", "5"))
	if with.s.Hash() != without.s.Hash() {
		t.Error("the state hashes differ")
	}
	with.want(pb.Code_LEVEL, byAdmin(reported("t")))
}

func reported(topic string) *pb.Command {
	return &pb.Command{Body: &pb.Command_RecordChanges{RecordChanges: &pb.RecordChanges{Changes: []*pb.AuditChange{
		{Action: "trim", ResourceType: AuditTopic, Resource: topic, Values: []*pb.AuditValue{{Name: "partition 0", New: new("5")}}}}}}}
}

// Describing a command must neither fail nor alter its outcome, whatever the command is.
func TestAnyCommandMayHaveAnAuthor(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		with, without := newFixture(t), newFixture(t)
		with.begin()
		without.begin()
		for range 40 {
			c := drawer{rt, without.s.View()}.command()
			if c.GetRecordChanges() != nil {
				continue
			}
			got := with.do(byAdmin(proto.CloneOf(c)))[0]
			if want := without.do(c)[0]; !proto.Equal(got, want) {
				rt.Fatalf("%v: %v, but without an author %v", c, got, want)
			}
		}
		roundTrip(t, with.s)
	})
}

func TestChangeOfManyPartitionsIsOneBoundedEntry(t *testing.T) {
	f := auditFixture(t, AuditLevel)
	f.ok(mkTopic("wide", 9, slices.Repeat([][]int32{{1}}, 3000)...))
	moves := &pb.ReassignPartitions{}
	for n := range int32(3000) {
		moves.Reassignments = append(moves.Reassignments, &pb.Reassignment{TopicId: topicID(9), Partition: n, Replicas: []int32{2}})
	}
	f.ok(byAdmin(&pb.Command{Body: &pb.Command_ReassignPartitions{ReassignPartitions: moves}}))
	e := f.last.Recorded[0].Entry
	if len(f.last.Recorded) != 1 || len(e.Change.Values)+int(e.Change.Omitted) != 3000 || e.size() > 2*maxAuditValuesBytes {
		t.Errorf("%d entries; the first has %d values, omits %d and takes %d bytes", len(f.last.Recorded), len(e.Change.Values), e.Change.Omitted, e.size())
	}
}

func TestOneClientCannotPushOutTheOthersEntries(t *testing.T) {
	for name, loop := range map[string]func(i int) *pb.Command{
		"another principal on many hosts": func(i int) *pb.Command { return by("User:loop", fmt.Sprint(i), "tool", reported(fmt.Sprint(i))) },
		"another host":                    func(i int) *pb.Command { return by("User:admin", "10.0.0.2", "tool", reported(fmt.Sprint(i))) },
		"another client": func(i int) *pb.Command {
			return by("User:admin", "10.0.0.1", fmt.Sprint("c-", i), reported(fmt.Sprint(i)))
		},
		"the same client": func(int) *pb.Command { return byAdmin(reported("loop")) },
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			const others, loops = 2000, 12_000
			f.recordMany(others, func(i int) *pb.Command { return byAdmin(reported(fmt.Sprint("other-", i))) })
			f.recordMany(loops, loop)
			f.s = roundTrip(t, f.s) // the shares are derived again
			f.recordMany(100, loop)
			f.ok(byAdmin(reported("other-last")))
			dropped, latestMs := f.s.View().AuditDropped()
			if kept := f.countEntries("other-"); kept != others+1 {
				t.Errorf("%d of %d entries are left", kept, others+1)
			}
			if f.s.audit.weight > MaxAuditBytes || int(dropped)+f.s.audit.size() != others+loops+101 || latestMs == 0 {
				t.Errorf("%d entries of %d bytes, and %d dropped up to %d", f.s.audit.size(), f.s.audit.weight, dropped, latestMs)
			}
		})
	}
}

func TestFullHistoryDropsTheOldestEntries(t *testing.T) {
	f := newFixture(t)
	f.recordMany(12_000, func(i int) *pb.Command { return by(fmt.Sprint("User:", i), "h", "c", reported(fmt.Sprint("t", i))) })
	dropped, _ := f.s.View().AuditDropped()
	if _, oldest, _ := firstRow(f.s.audit.rows); dropped == 0 || oldest.Number != dropped+1 {
		t.Errorf("entry %d is the oldest after %d were dropped", oldest.Number, dropped)
	}
	before := f.countEntries("t")
	f.recordMany(3000, func(int) *pb.Command { return byAdmin(reported("loop")) })
	if after := f.countEntries("t"); after < before*98/100 {
		t.Errorf("a loop has left %d of %d entries", after, before)
	}
}

func (f *fixture) recordMany(n int, command func(i int) *pb.Command) {
	var commands []*pb.Command
	for i := range n {
		commands = append(commands, command(i))
	}
	f.do(commands...)
}

func (f *fixture) countEntries(prefix string) (n int) {
	f.s.View().AuditEntries(func(e *AuditEntry) bool {
		if strings.HasPrefix(e.Change.Resource, prefix) {
			n++
		}
		return true
	})
	return n
}

func TestPartsOfARecordedChangeHaveAllItsValues(t *testing.T) {
	whole := &pb.AuditChange{Resource: "t"}
	for i := range 2000 {
		whole.Values = append(whole.Values, &pb.AuditValue{Name: fmt.Sprint(i), New: new("granted")})
	}
	first := BoundedChange(whole)
	parts := Recorded{Entry: &AuditEntry{Change: first}, Omitted: whole.Values[len(first.Values):]}.Parts()
	values := 0
	for _, part := range parts {
		values += len(part.Change.Values)
	}
	if len(parts) < 2 || values != len(whole.Values) {
		t.Errorf("%d parts have %d values, want %d in several", len(parts), values, len(whole.Values))
	}
}
