package coordinator

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// twoMembers returns a group whose sessions a and b are in a complete generation, and own nothing.
func twoMembers(t *testing.T) *zkScript { return twoMembersAt(t, state.MinServedLevel) }

func twoMembersAt(t *testing.T, level uint32) *zkScript { return pairAt(t, level, "a", "b") }

// twoJVMConsumers is twoMembers with the IDs g_a and g_b, whose prefix identifies the JVM consumer.
func twoJVMConsumers(t *testing.T) *zkScript { return pairAt(t, state.MinServedLevel, "g_a", "g_b") }

func pairAt(t *testing.T, level uint32, a, b string) *zkScript {
	t.Helper()
	p := &zkScript{zkGroup: newZKGroupAt(t, level), raw: map[string]int64{}}
	p.topic("t", 2)
	for _, text := range []string{"session " + a, "session " + b, "register " + a, "register " + b} {
		p.exec(parse(text))
	}
	p.pass(12 * time.Second)
	p.out.Reset()
	return p
}

// A claim waits for a concurrent claim's outcome and then for the release. Rejecting it would cost
// the consumer a rebalance attempt.
func TestClaimBehindAClaimUnderWay(t *testing.T) {
	p := twoMembers(t)
	p.hold = true                   // queue proposals until release
	p.exec(parse("claim a of=t/0")) // a creates the owner znode of partition 0 of t
	p.exec(parse("claim b of=t/0"))
	if out := p.out.String(); strings.Contains(out, "NODE_EXISTS") {
		t.Fatal(out)
	}
	p.release()
	p.pass(time.Second)
	if out := p.out.String(); strings.Contains(out, "NODE_EXISTS") || !strings.Contains(out, "a: OK") {
		t.Fatal(out)
	}
	p.apply(&pb.Command{Origin: p.origin("a"), Body: &pb.Command_DeleteZnode{DeleteZnode: &pb.DeleteZnode{Path: "/consumers/g/owners/t/0", Version: -1}}})
	if out := p.out.String(); !strings.Contains(out, "b: OK") {
		t.Fatal(out)
	}
}

// The limit on consumer threads applies to the total over all matching topics.
func TestStreamsOfAllTopicsAreBounded(t *testing.T) {
	topics := make([]string, 1000)
	for i := range topics {
		topics[i] = "t" + strconv.Itoa(i)
	}
	reg, ok := state.ParseRegistration([]byte(`{"version":1,"subscription":{".*":9999},"pattern":"white_list","timestamp":"1"}`))
	if !ok {
		t.Fatal("not a registration")
	}
	if _, err := predict.MembersOf([]predict.Consumer{{ID: "g_a", Registration: reg}}, topics); err == nil || !strings.Contains(err.Error(), "streams") {
		t.Errorf("ten million threads were not rejected: %v", err)
	}
}

// Only a retried commit yields to newer ones. A first attempt must not be dropped because its node lags.
func TestOnlyARepeatedCommitIsConditional(t *testing.T) {
	c, v := New(core.Config{}), state.New().View()
	for _, repeat := range []bool{false, true} {
		cmd := &pb.Command{Body: &pb.Command_CommitOffsets{CommitOffsets: &pb.CommitOffsets{Group: "g", NotSince: 7}}}
		acts := c.Request(v, core.Request{ID: 1, Repeat: repeat, Command: cmd}, time.Second)
		if got := acts[0].Propose.GetCommitOffsets().NotSince; got != map[bool]int64{true: 7}[repeat] {
			t.Errorf("retry %v: NotSince = %d", repeat, got)
		}
	}
}

// OffsetCommit v0 passes through the coordinator, and is also counted when dropped as stale.
func TestLateCommitsByTheCoordinatorAreCounted(t *testing.T) {
	c, v := New(core.Config{}), state.New().View()
	c.Request(v, core.Request{ID: 1, Command: &pb.Command{Body: &pb.Command_CommitOffsets{CommitOffsets: &pb.CommitOffsets{Group: "g"}}}}, time.Second)
	acts := c.Settled(v, 1, &pb.Result{Parts: []*pb.Result{{}, {Code: pb.Code_OFFSET_STALE}}}, time.Second)
	counted := slices.ContainsFunc(acts, func(a core.Action) bool { return a.Count != nil && a.Count.Gate == string(state.GateCommit) })
	answered := slices.ContainsFunc(acts, func(a core.Action) bool { return a.Request == 1 && a.Reply != nil })
	if !counted || !answered {
		t.Errorf("counted %v, answered %v: %+v", counted, answered, acts)
	}
}

// twoMembersOnTwoHosts has member a at 10.0.0.2, and b at 10.0.0.1.
func twoMembersOnTwoHosts(t *testing.T) *zkScript {
	return pairAt(t, state.MinServedLevel, "a host=10.0.0.2", "b")
}
