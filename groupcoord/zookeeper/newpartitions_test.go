package zookeeper

import (
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// committer is how OffsetCommit identifies a client.
const committer = "client@10.0.0.1"

func TestNewPartitionStartsAtZeroOnlyForAMemberThatReadsAndCommits(t *testing.T) {
	for name, tc := range map[string]struct {
		registration string
		sees         core.Sight
		anonymous    bool
		byTool       bool // the only commit
		gateOff      state.Gate
		want         string
	}{
		"named topic":           {registration: jvmReader, want: "0"},
		"filter":                {registration: jvmFilter("t.*"), want: "0"},
		"filter with ACLs":      {registration: jvmFilter("t.*"), sees: allExcept(), want: "0"},
		"hidden topic":          {registration: jvmFilter("t.*"), sees: allExcept("t"), want: "none"},
		"unknown principal":     {registration: jvmFilter("t.*"), sees: allExcept(), anonymous: true, want: "none"},
		"no principal or ACLs":  {registration: jvmFilter("t.*"), anonymous: true, want: "0"},
		"unsupported filter":    {registration: jvmFilter("(?!x).*"), want: "none"},
		"no commit of a member": {registration: jvmReader, byTool: true, want: "none"},
		"the gate is off":       {registration: jvmReader, gateOff: state.GateOffset, want: "none"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.cfg.Sees = tc.sees
			f.disable(tc.gateOff)
			f.createTopic("t", 1)
			a := f.connect("a")
			if tc.anonymous {
				a.principal = ""
			}
			a.registerIn("g", tc.registration)
			f.pass(SettleAfter)
			f.commit(map[bool]string{false: committer}[tc.byTool], "t", 0, 5)
			f.addPartition("t")
			expect(t, "old partition", f.offset("t", 0), "5")
			expect(t, "new partition", f.offset("t", 1), tc.want)
		})
	}
}

// A library that stores its last processed offset would resume at offset 1.
func TestNewPartitionStartsAtZeroOnlyForLibrariesThatStoreTheNextOffset(t *testing.T) {
	const uuid = "0f8fad5b-d9cb-469f-a165-70867728950e"
	type members map[string]string // registrations by ID
	for name, tc := range map[string]struct {
		members members
		want    string
	}{
		"JVM":                          {members{"g_a": jvmReader}, "0"},
		"kafka-node with its own ID":   {members{"a": kafkaNodeReader}, "0"},
		"wvanbergen/kafka":             {members{"host:" + uuid: kazooGoReader}, "0"},
		"JVM's format, another ID":     {members{uuid: jvmReader}, "none"},
		"JVM's ID, another format":     {members{"g_a": lookalikeReader}, "none"},
		"resembles kafka-node":         {members{"g_a": `{"pattern": "white_list", "subscription": {"t": 1}}`}, "none"},
		"wvanbergen's ID only":         {members{"host:" + uuid: wvanbergenReader}, "none"},
		"wvanbergen's format only":     {members{uuid: kazooGoReader}, "none"},
		"pykafka of any release":       {members{"host:" + uuid: pykafkaReader}, "none"},
		"JVM beside an unknown reader": {members{"g_a": jvmReader, uuid: jvmReader}, "none"},
		"JVM beside an unknown filter": {members{"g_a": jvmReader, uuid: jvmFilter("u")}, "none"},
		"unknown reader of another":    {members{"g_a": jvmReader, uuid: jvmReaderOf(`"u":1`)}, "0"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.createTopic("t", 1)
			for memberID, registration := range tc.members {
				c := f.connect("")
				c.id = memberID
				c.registerIn("g", registration)
			}
			f.pass(CompleteWithin)
			f.commit(committer, "t", 0, 5)
			f.addPartition("t")
			expect(t, "new partition", f.offset("t", 1), tc.want)
		})
	}
}

func TestNewPartitionKeepsAnOffsetThatWasCommittedFirst(t *testing.T) {
	for _, assignment := range []string{state.AssignByClient, state.AssignByCoordinator} {
		f := newFixture(t)
		f.configure(state.LegacyAssignment, assignment)
		f.createTopic("t", 1)
		f.register("a", jvmReader)
		f.commit(committer, "t", 0, 5)
		f.together(func() {
			f.addPartition("t")
			f.commit("", "t", 1, 9)
		})
		expect(t, assignment, f.offset("t", 1), "9")
	}
}

// The mirror copies the group's offsets from its source.
func TestPartitionOfAMirroredTopicGetsNoStartOffset(t *testing.T) {
	f := newFixture(t)
	f.createTopic("t", 1)
	f.register("a", jvmFilter(".*"))
	f.commit(committer, "t", 0, 5)
	f.must(&pb.Command{Body: &pb.Command_PutMirror{PutMirror: &pb.PutMirror{Name: "m", Servers: []string{"source:1"}}}})
	mirrored := &pb.MirrorTopic{Mirror: "m", Topic: f.newTopic("u", 1)}
	f.must(&pb.Command{Body: &pb.Command_MirrorTopic{MirrorTopic: mirrored}})
	f.addPartition("u")
	expect(t, "first partition", f.offset("u", 0), "none")
	expect(t, "added partition", f.offset("u", 1), "none")
}

func TestPositionInADeletedTopicIsReplaced(t *testing.T) {
	for name, tc := range map[string]struct {
		claimsAgain bool
		want        string
	}{
		"claim of the deleted topic": {false, "0"},
		"claim of the new topic":     {true, "77"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.disable(state.GateCommit) // or Apply would drop such a commit
			f.createTopic("t", 1)
			a := f.register("a", jvmReader)
			a.own("t", 0)
			f.commit(committer, "t", 0, 5)
			f.together(func() {
				f.deleteTopic("t")
				f.createTopic("t", 1)
				if tc.claimsAgain {
					a.release("t", 0)
					a.own("t", 0)
				}
				f.commit(committer, "t", 0, 77)
			})
			expect(t, "offset", f.offset("t", 0), tc.want)
		})
	}
}

func TestTopicMayBeDeletedBeforeTheFirstGeneration(t *testing.T) {
	f := newFixture(t)
	f.createReadTopic("t", 1)
	f.register("a", jvmReader)
	f.deleteTopic("t")
	f.pass(maxDelay)
	expect(t, "history", strings.HasSuffix(f.history().Text, "joined"), true)
}

func TestNewCoordinatorCommitsTheStartOffsetsThatWereMissed(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*fixture)
		want   string // the offsets of t/0, t/1 and t/2
	}{
		"nothing": {func(*fixture) {}, "none none none"},
		"grown":   {func(f *fixture) { f.addPartition("t") }, "none none 0"},
		"recreated": {func(f *fixture) {
			f.deleteTopic("t")
			f.createTopic("t", 2)
		}, "0 0 none"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.createTopic("t", 2)
			f.createTopic("u", 1)
			f.register("a", jvmReaderOf(`"t":1,"u":1`))
			f.commit(committer, "u", 0, 5)
			f.groups = nil
			tc.change(f)
			f.failover()
			expect(t, "offsets", f.offset("t", 0)+" "+f.offset("t", 1)+" "+f.offset("t", 2), tc.want)
		})
	}
}

// A member that never commits would return to offset 0 at every rebalance.
func TestStartOffsetNeedsACommitOfTheTopicsOwnReader(t *testing.T) {
	for name, tc := range map[string]struct {
		before, after string // the topics with a commit before and after the registrations
		want          string
	}{
		"its commit":            {before: "u", after: "t", want: "0"},
		"before it registered":  {before: "t", after: "v", want: "none"},
		"another member's only": {before: "v", after: "u", want: "none"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			for _, topic := range []string{"t", "u", "v"} {
				f.createTopic(topic, 1)
			}
			f.commit(committer, tc.before, 0, 5)
			f.together(func() {
				f.register("a", jvmReader)
				f.register("b", jvmReaderOf(`"u":1`))
			})
			f.commit(committer, tc.after, 0, 5)
			f.addPartition("t")
			expect(t, "offset", f.offset("t", 1), tc.want)
		})
	}
}

func TestPlaceholderCausesNoStartOffset(t *testing.T) {
	f := newFixture(t)
	f.createTopic("t", 1)
	f.others.placeholders = placeholders(1)
	f.register("a", jvmReader)
	f.commit(committer, "t", 0, 5)
	f.register("b", jvmReader)
	f.together(func() {
		f.deleteZnode("/consumers/g/ids/g_a")
		f.publish(&pb.PublishGeneration{Members: []string{"g_b"}, Placeholders: placeholders(1), Topics: []string{"t"}})
	})
	f.addPartition("t")
	expect(t, "offset", f.offset("t", 1), "none")
}

func TestStartOffsetDoesNotReplaceACommitThatOvertakesIt(t *testing.T) {
	f := newFixture(t)
	f.createTopic("t", 1)
	f.register("a", jvmReader)
	f.commit(committer, "t", 0, 5)
	f.holdPuts = true
	f.addPartition("t")
	f.commit(committer, "t", 1, 9)
	f.settleHeld()
	expect(t, "proposed", countProposals[*pb.Command_CommitOffsets](f), 1)
	expect(t, "offset", f.offset("t", 1), "9")
}

func TestStartOffsetOfARecreatedPartitionInAView(t *testing.T) {
	f := newFixture(t)
	f.configure(state.LegacyAssignment, state.AssignByCoordinator)
	f.createTopic("t", 1)
	a := f.register("a", jvmReader)
	a.follow(predict.Range)
	f.commit(committer, "t", 0, 5)
	f.deleteTopic("t")
	f.createTopic("t", 1)
	expect(t, "before the release", f.offset("t", 0), "0")
	a.release("t", 0)
	expect(t, "after the release", f.offset("t", 0), "0")
}

func TestStartOffsetIsCommittedAtOnce(t *testing.T) {
	for assignment, owned := range map[string]bool{state.AssignByClient: true, state.AssignByCoordinator: false} {
		f := newFixture(t)
		f.configure(state.LegacyAssignment, assignment)
		f.createTopic("t", 1)
		a := f.register("a", jvmReader)
		if owned {
			a.own("t", 0)
		}
		f.commit(state.ClientKey(a.id), "t", 0, 5) // as a write of the offset's znode records it
		f.deleteTopic("t")
		f.createTopic("t", 1)
		expect(t, assignment, f.offset("t", 0), "0")
	}
}

func TestOffsetFromBeforeItsTopicIsReplaced(t *testing.T) {
	f := newFixture(t)
	f.createTopic("t", 1)
	a := f.register("a", twoTopics)
	f.commit(committer, "t", 0, 5)
	f.createZnode(a.origin(), &pb.CreateZnode{Path: "/consumers/g/offsets/u/0", Data: []byte("77")})
	expect(t, "before the topic exists", f.offset("u", 0), "77")
	f.createTopic("u", 1)
	expect(t, "afterward", f.offset("u", 0), "0")
}

func TestUndeletedTopicKeepsItsOffsets(t *testing.T) {
	f := newFixture(t)
	f.createTopic("t", 2)
	f.register("a", jvmReader).own("t", 0, 1)
	f.commit(committer, "t", 0, 5)
	topicID := f.topic("t").ID[:]
	f.must(&pb.Command{Body: &pb.Command_DeleteTopic{DeleteTopic: &pb.DeleteTopic{Name: "t", DefaultDelayMs: 60_000}}})
	f.pass(maxDelay)
	f.must(&pb.Command{Body: &pb.Command_UndeleteTopic{UndeleteTopic: &pb.UndeleteTopic{TopicId: topicID}}})
	expect(t, "offsets", f.offset("t", 0)+" "+f.offset("t", 1), "5 none")
}

func TestStartOffsetNeedsAReaderThatIsPublishedAndRegistered(t *testing.T) {
	t.Run("not yet published", func(t *testing.T) {
		f := newFixture(t)
		f.createReadTopic("t", 1)
		f.register("a", jvmReader)
		f.commit(committer, "t", 0, 5)
		f.addPartition("t")
		expect(t, "offset", f.offset("t", 1), "none")
	})
	t.Run("no longer registered", func(t *testing.T) {
		f := newFixture(t)
		f.createTopic("t", 1)
		a := f.register("a", jvmReader)
		f.commit(committer, "t", 0, 5)
		a.leave()
		f.addPartition("t")
		expect(t, "offset", f.offset("t", 1), "none")
	})
}
