package coordinator

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// These tests keep consumers from faring worse than on Kafka 1.1.1 with ZooKeeper.

// twoMembers sets up group g with members a and b, and topic t. p.hold queues proposals until
// p.release. Script lines (zookeeper_script_test.go) include:
//
//	session a, expire a   open or expire a ZooKeeper session
//	register a [as=DATA]  create a's registration; as=t is pykafka's format
//	claim a of=t/0        create the owner znode of partition 0 of t; "delete" releases it
//	start a [reads=~RE]   run a simulated consumer, which acts during "pass DURATION"
//	gates g off=NAME      disable only the named gate

func newScript(t *testing.T) *zkScript {
	return &zkScript{zkGroup: newZKGroupAt(t, state.MinServedLevel), raw: map[string]int64{}}
}

// wantOwners checks the owner znodes, formatted as topic/partition=member-thread.
func (p *zkScript) wantOwners(when, want string) {
	p.t.Helper()
	if got := p.owners(); got != want {
		p.t.Errorf("%s: owners are %q, want %q", when, got, want)
	}
}

func TestPartitionsOfAnExpiredMemberAreTakenOverPromptly(t *testing.T) {
	for _, level := range []uint32{state.MinServedLevel, state.MaxLevel} {
		p := &zkScript{zkGroup: newZKGroupAt(t, level)}
		p.execAll("topic t partitions=3", "start a", "start b", "start c", "pass 5s", "expire b and=dead", "expire c and=dead", "pass 1s")
		p.wantOwners("1 s after the expiry", "t/0=a-0 t/1=a-0 t/2=a-0")
	}
}

// A consumer without an offset starts at the log end, so delaying its generation would skip
// records. unreadTopic creates a topic without committed offsets.
func TestPartitionsWithoutOffsetsAreNotBatched(t *testing.T) {
	p := newScript(t)
	p.unreadTopic("t", 1)
	p.execAll("start a reads=~t.*", "pass 0s")
	p.wantOwners("a new group", "t/0=a-0")
	p.execAll("topic t1 partitions=1", "pass 0s")
	p.wantOwners("a new topic", "t/0=a-0 t1/0=a-0")
	p.execAll("topic t partitions=2", "pass 0s")
	p.wantOwners("a new partition", "t/0=a-0 t/1=a-0 t1/0=a-0")
	p.execAll("start b", "pass 5s", "expire b and=dead", "pass 0s")
	p.wantOwners("the owner died before its first commit", "t/0=a-0 t/1=a-0 t1/0=a-0")
	p.execAll("session idle", "register idle", "pass 2s", "topic t2 partitions=1", "pass 0s")
	p.wantOwners("a new topic during a rebalance", "t/0=a-0 t1/0=a-0 t2/0=a-0")
}

func TestNewGroupBatchesAllButItsFirstMember(t *testing.T) {
	p := newScript(t)
	p.unreadTopic("t", 8)
	for _, name := range "abcdefgh" {
		p.execAll("start "+string(name), "pass 50ms")
	}
	p.pass(2 * time.Second)
	if g, _ := p.s.View().ZooKeeperGroup("g"); g.Number != 2 || len(g.Members) != 8 || !g.Complete || p.failures > 0 {
		t.Errorf("generation %d with %d members, %d failures", g.Number, len(g.Members), p.failures)
	}
}

// No gate applies to members whose registration matches no known library. "sees" lists the members,
// and "write" sets an offset znode.
func TestUnknownLibrariesGetZooKeepersBehavior(t *testing.T) {
	p := newScript(t)
	p.execAll("topic t partitions=1", "start jvm", "pass 1s", "stop jvm", "pass 1s", "session a", "session b")
	got := p.execAll("register a as={}", "register b as={}", "sees a", "sees b", "claim a of=t/0", "claim b of=t/0",
		"write a of=t/0 offset=9", "write b of=t/0 offset=7", "offset of=t/0", "delete b of=t/0", "claim a of=t/0", "unregister a")
	want := "> a: OK > b: OK > [a b] > [a b] > a: OK > b: NODE_EXISTS > OK > OK > 7 > OK > a: OK > OK"
	got = strings.Join(strings.Fields(got), " ")
	if got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if p.advance(time.Minute); !p.lives("a") || !p.lives("b") {
		t.Error("a session was expired")
	}
}

// pykafka names owner znodes <leader>-<partition>. A claim under a new leader supersedes the old
// one.
func TestPykafkaClaimsUnderANewLeader(t *testing.T) {
	p := newScript(t)
	p.must(&pb.Command{Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{DirectoryId: "e", Nonce: "o", WantedId: 2, MinLevel: 1, MaxLevel: state.MaxLevel}}})
	p.execAll("topic t partitions=1", "session a", "session b", "register a as=t", "register b as=t", "pass 1s")
	p.owner("a", "t/1-0", "a") // abandoned
	p.execAll("commit k of=t/0 offset=5 by=c@10.0.0.1")
	p.owner("b", "t/2-0", "b")
	p.execAll("commit k of=t/0 offset=9 by=c@10.0.0.2")
	v := p.s.View()
	if o, _ := v.Offset("g", "t", 0); v.Holding("g", "t", 0).Consumer != "b" || len(v.Claimed("g")) != 1 || o.Offset != 9 {
		t.Errorf("claims %v, offset %d", v.Claimed("g"), o.Offset)
	}
}

// Holds end after a quarter of a short session timeout.
func TestHoldsFitShortSessions(t *testing.T) {
	p := twoMembers(t)
	p.execAll("claim a of=t/0", "session d", "register d", "pass 1s") // a never releases
	p.raw["c"] = p.openSession(4000)
	for _, c := range [][2]string{{"register c", "c: OK"}, {"claim c of=t/0", "c: NODE_EXISTS"}} {
		p.exec(parse(c[0]))
		p.wantResponseAt(p.now, time.Second, c[1])
	}
}

func TestRegistrationIsNotHeldWithoutPings(t *testing.T) {
	p := twoMembers(t)
	begun := p.now
	p.coordinator.Config.Silence = func(id.SessionID) time.Duration { return p.now - begun }
	p.execAll("session x", "register x as=t")
	p.advance(3200 * time.Millisecond) // the C client disconnects after 4 s
	p.wantResponses("an incompatible library", "x: NODE_EXISTS")
}

// Version 0.2.0 stored fetch blocks, each barring a connection from a partition. A new coordinator
// deletes them.
func TestStoredFetchBlocksAreRemoved(t *testing.T) {
	p := twoMembersAt(t, state.Release02Level)
	p.coordinator = nil
	p.must(&pb.Command{Body: &pb.Command_FenceFetches{FenceFetches: &pb.FenceFetches{Group: "g", Member: "a",
		Fetches: []*pb.FencedFetch{{Broker: 1, Epoch: 1, Conn: 7, Topic: "t"}}}}})
	if p.failover(); p.s.View().AnyFetchBlock() {
		t.Error("a fetch block of version 0.2.0 outlasts its coordinator")
	}
}

func TestConflictOfAssignorsIsRefusedImmediately(t *testing.T) {
	p := newUnclaimedGeneration(t, readsT)
	p.execAll("claim a of=t/0")
	p.exec(parse("claim b of=t/0"))
	p.wantResponses("both follow the same generation", "b: NODE_EXISTS")
}

func TestChangeDuringAPublicationKeepsItsCause(t *testing.T) {
	p := twoMembers(t)
	p.execAll("session c", "session d", "register c")
	p.hold = true
	p.execAll("pass 1s")
	p.must(&pb.Command{Origin: p.origin("d"), Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: "/consumers/g/ids/d", Data: []byte(readsT), Ephemeral: true}}})
	p.release()
	p.advance(2 * time.Second)
	if r := p.row().Rebalances; len(r) != 3 || r[2].Cause != "join" {
		t.Errorf("rebalances: %s", p.execAll("explain"))
	}
}

func TestNewPartitionsAreReadFromTheirStart(t *testing.T) {
	const commit = "commit k of=t/0 offset=7 by=g@10.0.0.1"
	for name, c := range map[string]struct {
		setup []string
		want  string
	}{
		"static":                         {[]string{"start g_a", "pass 1s", commit}, "t/0=7 t/2=0"},
		"wildcard":                       {[]string{"start g_a reads=~t.*", "pass 1s", commit}, "t/0=7 t/2=0 t1/0=0"},
		"never commits":                  {[]string{"start g_a reads=~t.*"}, ""},
		"a predecessor committed":        {[]string{commit, "start g_a"}, "t/0=7"},
		"another topic's reader commits": {[]string{"start g_a", "pass 1s", "commit k of=u/0 offset=7 by=g@10.0.0.1"}, "u/0=7"},
		"not running":                    {[]string{"start g_a", "pass 1s", commit, "stop g_a"}, "t/0=7"},
		"gate off":                       {[]string{"start g_a", "pass 1s", commit, "gates off=offset"}, "t/0=7"},
	} {
		p := newScript(t)
		p.unreadTopic("t", 2)
		p.execAll(c.setup...)
		p.pass(2 * time.Second)
		p.unreadTopic("t", 3)
		p.unreadTopic("t1", 1)
		p.unreadTopic("other", 1)
		var got []string
		p.s.View().Offsets("g", func(topic string, o *state.Offset) bool {
			got = append(got, fmt.Sprintf("%s/%d=%d", topic, o.Partition, o.Offset))
			return true
		})
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: offsets %v, want %s", name, got, c.want)
		}
	}
}
