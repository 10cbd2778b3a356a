package coordinator

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/groupcoord/topicfilter"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Config.Sees is the authorization hook: a topic is hidden from a client that may not describe it.
// A Kafka-protocol client named x has the principal User:x. The coordinator calls the hook again
// after a change below /kafka-acl, where ACLs are stored.
//
// The tests use three fixtures, each with a manual clock and the real metadata state machine:
//   - consumerScript records the epoch and the partitions of each member of a consumer group
//     (KIP-848). It formats an assignment as "topic:0,1;other:2".
//   - largeGroup (size_test.go) records each client's latest response.
//   - mixedGroup simulates the clients of a group with both kinds of member. Its add creates a
//     ZooKeeper-based ("old") consumer, whose subscription is a pattern if it starts with "~". Its
//     consumer creates a Kafka-protocol member, and pass lets all of them run for some time. Its
//     failover starts a new coordinator, which also puts a changed configuration into effect.

// createZnode returns the command that creates an empty persistent znode.
func createZnode(path string) *pb.Command {
	return &pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: path}}}
}

// skipOwnerCheck turns off the check, after each step, that no partition has two owners.
func (w *mixedGroup) skipOwnerCheck() { w.check = func() {} }

// A regex subscription matches only topics that its member may describe, and follows ACL changes.
func TestRegexesMatchOnlyAuthorizedTopics(t *testing.T) {
	const grant = "/kafka-acl/Topic/secret"
	granted := func(v *state.View) bool {
		_, ok := v.Znode(grant)
		return ok
	}
	sees := func(v *state.View, who acl.Client) func(string) bool {
		return func(topic string) bool { return topic != "secret" || who.Principal == "User:a" || granted(v) }
	}
	s := newConsumerScript(t, core.Config{InitialDelay: -1, Settle: -1, Sees: sees})
	s.grow("open", 2)
	s.grow("secret", 4)
	every := ".*"
	beat := func(name string) {
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Version, req.Group, req.MemberID, req.MemberEpoch, req.RebalanceTimeoutMillis = 1, "g", name, s.epoch[name], -1
		req.Topics = append([]kmsg.ConsumerGroupHeartbeatRequestTopic{}, s.owns[name]...)
		if req.MemberEpoch == 0 {
			req.SubscribedTopicRegex, req.RebalanceTimeoutMillis = &every, 60_000
		}
		s.kafka(name, req)
	}
	wantAssignments := func(when, a, b string) {
		t.Helper()
		for range 50 {
			beat("a")
			beat("b")
			s.advance(400 * time.Millisecond) // often enough that the coordinator never idles
		}
		if got := []string{s.text(s.owns["a"]), s.text(s.owns["b"])}; !slices.Equal(got, []string{a, b}) {
			t.Errorf("%s: a and b have %q, want %q and %q\n%s", when, got, a, b, s.takeOutput())
		}
	}
	wantAssignments("b may not see one topic", "secret:0,1,2,3", "open:0,1")
	for _, path := range []string{"/kafka-acl", "/kafka-acl/Topic", grant} {
		s.apply(createZnode(path))
	}
	wantAssignments("b may see it now", "secret:0,1,2", "open:0,1;secret:3")
	s.apply(&pb.Command{Body: &pb.Command_DeleteZnode{DeleteZnode: &pb.DeleteZnode{Path: grant, Version: -1}}})
	wantAssignments("b may not see it any more", "secret:0,1,2,3", "open:0,1")
}

// Each lookup may parse all ACLs while every group waits, so it must not be repeated per topic.
func TestACLsAreLookedUpOnceForAllTopics(t *testing.T) {
	lookups := 0
	sees := func(*state.View, acl.Client) func(string) bool {
		lookups++
		return func(string) bool { return true }
	}
	s := newConsumerScript(t, core.Config{InitialDelay: -1, Settle: -1, Sees: sees})
	const topics = 100
	for i := range topics {
		s.grow(fmt.Sprint("t", i), 1)
	}
	every := ".*"
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Version, req.Group, req.MemberID, req.RebalanceTimeoutMillis = 1, "g", "a", 60_000
	req.SubscribedTopicRegex, req.Topics = &every, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	s.kafka("a", req)
	if has := s.row().Members[0].Consumer.Target; len(has) != topics || lookups == 0 || lookups >= topics/10 {
		t.Errorf("%d topics were assigned, with %d ACL lookups", len(has), lookups)
	}
}

// costlyFor returns a regex that exceeds the matching budget only for topics with the given prefix.
func costlyFor(prefix string) string { return prefix + strings.Repeat(".?", 12_000) + "x|open" }

// seesNoSecret hides a topic from all but one principal.
func seesNoSecret(_ *state.View, who acl.Client) func(string) bool {
	return func(topic string) bool { return topic != "secret-topic" || who.Principal == "User:a" }
}

// Rejecting a costly regex must not reveal hidden topics, even if an authorized client used the same one.
func TestRegexCostRevealsNoHiddenTopics(t *testing.T) {
	s := newLargeGroupWith(t, core.Config{Sees: seesNoSecret}, "")
	s.grow("open", 1)
	s.grow("secret-topic", 1)
	expression := costlyFor("sec")
	filter, _ := topicfilter.Compile(expression)
	filter.Match("secret-topic") // results are cached process-wide, so both clients find this one
	for name, want := range map[string]int16{"a": kerr.InvalidRegularExpression.Code, "b": 0} {
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Version, req.Group, req.MemberID, req.RebalanceTimeoutMillis = 1, "g", name, 60_000
		req.SubscribedTopicRegex, req.Topics = &expression, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		s.kafka(name, req)
		if code := s.responses[name].(*kmsg.ConsumerGroupHeartbeatResponse).ErrorCode; code != want {
			t.Errorf("%s got %s", name, errName(code))
		}
	}
}

// The permissions of ZooKeeper-based consumers may be unknown. With an authorizer, the cost of
// their filters therefore causes no rejection.
func TestFilterCostRevealsNoHiddenTopics(t *testing.T) {
	for _, hides := range []bool{false, true} {
		w := newMixedGroup(t)
		w.skipOwnerCheck()
		if hides {
			w.cfg.Sees = seesNoSecret
			w.failover()
		}
		w.topic("open", 2)
		w.topic("secret-topic", 1)
		old := w.add("g_x", state.DialectJVM, "~"+costlyFor("se"))
		old.start()
		old.paused = true
		w.pass(time.Second)
		w.consumer("M1", "open").start()
		w.pass(time.Second)
		if refused := w.refusals(); (len(refused) == 0) != hides {
			t.Errorf("with hidden topics %t: %.200q", hides, refused)
		}
	}
}

// hide hides topics from the ZooKeeper-based consumers. With principalKnown, their registration
// znodes record their principal, which those from below feature level 4 lack.
func (w *mixedGroup) hide(principalKnown bool, topics ...string) {
	w.hidden = map[string]bool{}
	for _, t := range topics {
		w.hidden[t] = true
	}
	if principalKnown {
		w.principal = "User:old"
	}
	w.cfg.Sees = func(_ *state.View, who acl.Client) func(string) bool {
		if who != (acl.Client{Principal: "User:old", Host: "10.0.0.1"}) {
			return topicfilter.All
		}
		return func(topic string) bool { return !w.hidden[topic] }
	}
	w.failover()
}

// A placeholder is a fake consumer that stands for Kafka-protocol members in the old consumers'
// member list. It must not subscribe to a hidden topic: that would leak its name, fail the old
// consumers' rebalance and shift their round-robin assignment.
func TestPlaceholdersOmitHiddenTopics(t *testing.T) {
	const partitions = 7
	for _, assignor := range predict.AnyAssignor.List() {
		for _, known := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, known %t", assignor, known), func(t *testing.T) {
				w := newMixedGroup(t)
				w.hide(known, "a-secret", "z-secret")
				for _, name := range []string{"a-secret", "open", "z-secret"} {
					w.topic(name, partitions)
				}
				old := w.add("g_x", state.DialectJVM, "~.*")
				old.assignor = assignor
				old.start()
				w.pass(3 * time.Second)
				m := w.consumer("M1", "open")
				if known { // otherwise all members need the same permissions
					m.topics = append(m.topics, "z-secret")
				}
				m.start()
				w.pass(20 * time.Second)
				got := w.assignments()
				allOwned := !strings.Contains(got, "nobody")
				bothKindsRead := len(old.owned) != 0 && len(old.owned) != partitions
				if !allOwned || !w.steady() || w.failures > 0 || !bothKindsRead {
					t.Errorf("%s, %d attempts failed\n%s", got, w.failures, w.out.String())
				}
			})
		}
	}
}

// A topic that becomes hidden from the ZooKeeper-based consumers moves to the other members, even
// after a failover and although its owners directory remains.
func TestMixedGroupsFollowACLChanges(t *testing.T) {
	w := newMixedGroup(t)
	w.hide(true)
	w.topic("open", 2)
	w.topic("small", 1) // the old consumer has it all
	old := w.add("g_x", state.DialectJVM, "~.*")
	old.start()
	w.pass(3 * time.Second)
	w.consumer("M1", "open", "small").start()
	w.pass(20 * time.Second)
	w.failover()
	w.hidden["small"] = true
	old.release([]id.TopicPartition{{Topic: "small"}})
	for _, path := range []string{"/kafka-acl", "/kafka-acl/Topic"} {
		w.apply(createZnode(path))
	}
	w.pass(20 * time.Second)
	w.want(t, "after revocation", "M1 open[1] small[0]; g_x open[0]")
}

// The Describe permission on a group is enough to read its rebalance history, so the reason for a
// slow rebalance must not name a hidden topic.
func TestHistoryNamesNoHiddenTopic(t *testing.T) {
	w := newMixedGroup(t)
	w.skipOwnerCheck()
	w.hide(true, "a-secret")
	w.topic("a-secret", 1)
	w.topic("open", 30)
	old := w.add("g_x", state.DialectJVM, "~.*")
	old.start()
	old.paused = true
	w.apply(createZnode("/consumers/g/owners/open"))
	for n := range int32(30) { // steady claims keep the generation open until its time limit
		claim := &pb.ClaimOwner{Group: "g", Topic: "open", Name: fmt.Sprint(n), Partition: n, Ephemeral: true}
		w.apply(&pb.Command{Origin: old.origin(), Body: &pb.Command_ClaimOwner{ClaimOwner: claim}})
		w.pass(500 * time.Millisecond)
	}
	row, _ := w.s.View().Group("g")
	if why := row.Rebalances[0].WaitedFor; !strings.Contains(why, "were not claimed") || strings.Contains(why, "secret") {
		t.Errorf("WaitedFor = %q", why)
	}
}
