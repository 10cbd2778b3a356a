package groupcoord

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/topicfilter"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// matchProbe is a fake coordinator that records whether expression was matched before a request arrived.
type matchProbe struct {
	*parker
	expression string
	matched    bool
}

func (e *matchProbe) Request(_ *state.View, r core.Request, _ time.Duration) []core.Action {
	e.matched = topicfilter.Check(e.expression, topicfilter.All) != nil // only matching reveals that it is too complex
	if r.Kafka != nil {
		return []core.Action{{Request: r.ID, Answer: r.Kafka.Body.ResponseKind()}}
	}
	return []core.Action{{Request: r.ID, Reply: &pb.Result{}}}
}

// Matching on the coordinator's goroutine would block all groups. Callers match their regexes
// first, and a new coordinator matches the stored ones in the background.
func TestExpressionsAreMatchedBeforeTheCoordinator(t *testing.T) {
	coordinator := &matchProbe{parker: newParker(time.Hour)}
	w := newFakeCluster(t, func() core.Coordinator { return coordinator })
	w.apply(&pb.Command{Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{DirectoryId: "d", Nonce: "d", WantedId: 1, MinLevel: 1, MaxLevel: state.MinServedLevel,
		Endpoints: []*pb.Endpoint{{Listener: "PLAINTEXT", Host: "h", Port: 1}}}}})
	if r := w.apply(&pb.Command{Body: &pb.Command_CreateTopic{CreateTopic: &pb.CreateTopic{Name: strings.Repeat("a", 200), TopicId: []byte("0123456789abcdef"),
		Assignments: []*pb.Assignment{{Replicas: []int32{1}}}}}}); r.Code != pb.Code_OK {
		t.Fatal(r)
	}
	complex := func(n int) string { return strings.Repeat("a?", 15_000+n) }
	registration := func(re string) []byte {
		return fmt.Appendf(nil, `{"version":1,"subscription":{"%s":1},"pattern":"white_list","timestamp":"1"}`, re)
	}
	stop := w.lead("a")
	for i, send := range []func(re string) error{
		func(re string) error {
			req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
			req.Version, req.Group, req.MemberID, req.SubscribedTopicRegex = 1, "g", "m", &re
			_, err := w.client().Ask(testContext(t), "c", acl.Client{Host: "h"}, req)
			return err
		},
		func(re string) error {
			_, err := w.client().Do(testContext(t), &pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: "/consumers/g/ids/m", Data: registration(re)}}})
			return err
		},
		func(re string) error {
			_, err := w.client().Do(testContext(t), &pb.Command{Body: &pb.Command_SetZnode{SetZnode: &pb.SetZnode{Path: "/consumers/g/ids/m", Data: registration(re)}}})
			return err
		},
	} {
		coordinator.expression = complex(i)
		if err := send(coordinator.expression); err != nil || !coordinator.matched {
			t.Errorf("%d: the expression was not matched in advance (%v)", i, err)
		}
	}
	stop()

	stored := complex(100)
	origin := &pb.Origin{Session: w.session(), AttachEpoch: 1}
	for _, path := range []string{"/consumers/g/ids", "/consumers/g/ids/m"} {
		create := &pb.CreateZnode{Path: path, Data: registration(stored), Ephemeral: strings.HasSuffix(path, "/m")}
		if r := w.apply(&pb.Command{Origin: origin, Body: &pb.Command_CreateZnode{CreateZnode: create}}); r.Code != pb.Code_OK {
			t.Fatal(path, r)
		}
	}
	defer w.lead("b")()
	for end := time.Now().Add(time.Minute); topicfilter.Check(stored, topicfilter.All) == nil; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("the new coordinator has not matched the stored expression")
		}
	}
}

// Hidden topics are skipped, because the matching time could reveal their names.
func TestHiddenTopicsAreNotMatched(t *testing.T) {
	w := newFakeCluster(t, nil)
	w.apply(&pb.Command{Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{DirectoryId: "d", Nonce: "d", WantedId: 1, MinLevel: 1, MaxLevel: state.MinServedLevel,
		Endpoints: []*pb.Endpoint{{Listener: "PLAINTEXT", Host: "h", Port: 1}}}}})
	const hidden, open = "hidden-topic-abc", "open-topic-abcde"
	for _, name := range []string{hidden, open} {
		w.apply(&pb.Command{Body: &pb.Command_CreateTopic{CreateTopic: &pb.CreateTopic{Name: name, TopicId: []byte(name), Assignments: []*pb.Assignment{{Replicas: []int32{1}}}}}})
	}
	expression := strings.Repeat(".?", 12_000)
	sight := func(*state.View, acl.Client) func(string) bool {
		return func(topic string) bool { return topic != hidden }
	}
	learnTopics(t.Context(), w.View(), sight, &core.Request{Kafka: &core.KafkaRequest{Principal: "User:a",
		Body: &kmsg.ConsumerGroupHeartbeatRequest{SubscribedTopicRegex: &expression}}})
	if f, _ := topicfilter.Compile(expression); f.GaveUp(hidden) || !f.GaveUp(open) {
		t.Errorf("the hidden one was matched: %t, the open one: %t", f.GaveUp(hidden), f.GaveUp(open))
	}
}
