package groupcoord

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/coordinator"
	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// These tests run the classic protocol through Client and Driver, on nodes a and b of a fakeCluster
// (driver_test.go). lead makes a node the Raft leader, and thus the coordinator.

func classic() core.Coordinator {
	return coordinator.New(core.Config{InitialDelay: -1, MinSession: time.Millisecond})
}

func joinAs(member string, session time.Duration) *kmsg.JoinGroupRequest {
	req := kmsg.NewPtrJoinGroupRequest()
	req.Version, req.Group, req.MemberID, req.ProtocolType = 2, "g", member, "consumer"
	req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = int32(session.Milliseconds()), 60_000
	req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: []byte("t")}}
	return req
}

func (w *fakeCluster) askAsync(ctx context.Context, req kmsg.Request) <-chan kmsg.Response {
	answer := make(chan kmsg.Response, 1)
	go func() {
		resp, err := w.at("a").Ask(ctx, "cli", acl.Client{Host: "h"}, req) // no RPC while a is the leader
		if err != nil {
			resp = nil
		}
		answer <- resp
	}()
	return answer
}

func (w *fakeCluster) join(ctx context.Context, member string) *kmsg.JoinGroupResponse {
	w.t.Helper()
	resp, ok := (<-w.askAsync(ctx, joinAs(member, time.Minute))).(*kmsg.JoinGroupResponse)
	if !ok || resp.ErrorCode != 0 {
		w.t.Fatalf("join: %+v", resp)
	}
	return resp
}

func (w *fakeCluster) state() string {
	req := kmsg.NewPtrDescribeGroupsRequest()
	req.Groups = []string{"g"}
	resp, ok := (<-w.askAsync(testContext(w.t), req)).(*kmsg.DescribeGroupsResponse)
	if !ok {
		w.t.Fatal("no DescribeGroups response")
	}
	return resp.Groups[0].State
}

func (w *fakeCluster) await(want string) {
	w.t.Helper()
	for end := time.Now().Add(time.Minute); w.state() != want; time.Sleep(2 * time.Millisecond) {
		if time.Now().After(end) {
			w.t.Fatalf("still %s, not %s", w.state(), want)
		}
	}
}

// The client's node retries a pending JoinGroup or SyncGroup after a failover, so members see no error.
func TestParkedMembersSurviveFailover(t *testing.T) {
	w := newFakeCluster(t, classic)
	stop := w.lead("a")
	one := w.join(testContext(t), "")
	second := w.askAsync(testContext(t), joinAs("", time.Minute))
	w.await("PreparingRebalance")
	stop()
	stop = w.lead("b")
	w.await("PreparingRebalance")
	again := w.join(testContext(t), one.MemberID)
	two := (<-second).(*kmsg.JoinGroupResponse)
	if two.ErrorCode != 0 || two.Generation != 2 || again.Generation != 2 || len(again.Members) != 2 {
		t.Fatalf("%+v and %+v", again, two)
	}
	wait := kmsg.NewPtrSyncGroupRequest()
	wait.Group, wait.MemberID, wait.Generation = "g", two.MemberID, 2
	follower := w.askAsync(testContext(t), wait)
	stop()
	stop = w.lead("a")
	defer func() { stop() }()
	lead := kmsg.NewPtrSyncGroupRequest()
	lead.Group, lead.MemberID, lead.Generation = "g", one.MemberID, 2
	lead.GroupAssignment = []kmsg.SyncGroupRequestGroupAssignment{{MemberID: two.MemberID, MemberAssignment: []byte("all")}}
	if got := (<-w.askAsync(testContext(t), lead)).(*kmsg.SyncGroupResponse); got.ErrorCode != 0 {
		t.Fatalf("%+v", got)
	}
	if got := (<-follower).(*kmsg.SyncGroupResponse); got.ErrorCode != 0 || string(got.MemberAssignment) != "all" {
		t.Fatalf("%+v", got)
	}
	w.await("Stable")
}

// The driver's timer expires a silent member, and a pending join ends when its client disconnects.
func TestSilentMembersExpire(t *testing.T) {
	w := newFakeCluster(t, classic)
	defer w.lead("a")()
	if got := (<-w.askAsync(testContext(t), joinAs("", time.Second))).(*kmsg.JoinGroupResponse); got.ErrorCode != 0 {
		t.Fatalf("%+v", got)
	}
	w.await("Empty")
	w.join(testContext(t), "")
	ctx, cancel := context.WithCancel(context.Background())
	gone := w.askAsync(ctx, joinAs("", time.Minute))
	w.await("PreparingRebalance")
	cancel()
	if resp := <-gone; resp != nil {
		t.Fatalf("%+v", resp)
	}
}

// Without a coordinator, Ask times out so that the client tries another broker.
func TestAskGivesUp(t *testing.T) {
	t.Parallel()
	w := newFakeCluster(t, classic)
	begun := time.Now()
	if resp := <-w.askAsync(testContext(t), kmsg.NewPtrHeartbeatRequest()); resp != nil || time.Since(begun) < findCoordinatorTimeout {
		t.Fatalf("%+v after %v", resp, time.Since(begun))
	}
}

// Commits that race with their member's leave either succeed or fail with UNKNOWN_MEMBER.
func TestCommitsWhileRebalancing(t *testing.T) {
	w := newFakeCluster(t, classic)
	defer w.lead("a")()
	one := w.join(testContext(t), "")
	assign := kmsg.NewPtrSyncGroupRequest()
	assign.Group, assign.MemberID, assign.Generation = "g", one.MemberID, one.Generation
	<-w.askAsync(testContext(t), assign)
	c := w.at("a")
	var wg sync.WaitGroup
	for i := range 50 {
		wg.Go(func() {
			res, err := c.Commit(testContext(t), time.Minute, &pb.CommitOffsets{
				Group: "g", Member: one.MemberID, Generation: one.Generation, From: pb.OffsetOrigin_ORIGIN_KAFKA,
				Items: []*pb.OffsetItem{{Topic: "t", Offset: int64(i)}}})
			if err != nil || res.Code != pb.Code_OK && res.Code != pb.Code_UNKNOWN_MEMBER {
				t.Errorf("%v, %v", res, err)
			}
		})
	}
	leave := kmsg.NewPtrLeaveGroupRequest()
	leave.Group, leave.MemberID = "g", one.MemberID
	if got := (<-w.askAsync(testContext(t), leave)).(*kmsg.LeaveGroupResponse); got.ErrorCode != 0 {
		t.Fatalf("%+v", got)
	}
	wg.Wait()
	beat := kmsg.NewPtrHeartbeatRequest()
	beat.Group, beat.MemberID, beat.Generation = "g", one.MemberID, one.Generation
	if got := (<-w.askAsync(testContext(t), beat)).(*kmsg.HeartbeatResponse); got.ErrorCode != kerr.UnknownMemberID.Code {
		t.Fatalf("%+v", got)
	}
	if g, _ := w.View().Group("g"); g.State != state.GroupEmpty {
		t.Fatalf("%+v", g)
	}
}

// fromBuffer returns a copy of req that aliases buf, like one decoded from a connection.
func fromBuffer(t *testing.T, req kmsg.Request, buf []byte) kmsg.Request {
	t.Helper()
	buf = req.AppendTo(buf[:0])
	again := kmsg.RequestForKey(req.Key())
	again.SetVersion(req.GetVersion())
	if err := again.ReadFrom(buf); err != nil {
		t.Fatal(err)
	}
	return again
}

// A request on the coordinator's node needs no RPC, and its buffer may be reused after the response.
func TestLocalRequestsSkipRPC(t *testing.T) {
	w := newFakeCluster(t, classic)
	stop := w.lead("a")
	defer stop()
	c := NewClient(ClientConfig{Leaders: w, Views: w, Self: "a", Local: w.drivers["a"]}) // no Caller
	buf := make([]byte, 1000)
	ask := func(req kmsg.Request) kmsg.Response {
		resp, err := c.Ask(testContext(t), "cli", acl.Client{Host: "h"}, fromBuffer(t, req, buf))
		if err != nil {
			t.Fatal(err)
		}
		clear(buf)
		return resp
	}
	joined := ask(joinAs("", time.Minute)).(*kmsg.JoinGroupResponse)
	sync := kmsg.NewPtrSyncGroupRequest()
	sync.Version, sync.Group, sync.MemberID, sync.Generation = 2, "g", joined.MemberID, joined.Generation
	sync.GroupAssignment = []kmsg.SyncGroupRequestGroupAssignment{{MemberID: joined.MemberID, MemberAssignment: []byte("all")}}
	if got := ask(sync).(*kmsg.SyncGroupResponse); got.ErrorCode != 0 || string(got.MemberAssignment) != "all" {
		t.Fatalf("%+v", got)
	}
	g, _ := w.View().Group("g")
	if m := g.Members[0]; string(m.Protocols[0].Metadata) != "t" || string(m.Assignment) != "all" {
		t.Fatalf("%+v", m)
	}
	beat := kmsg.NewPtrHeartbeatRequest()
	beat.Group, beat.MemberID, beat.Generation = "g", joined.MemberID, joined.Generation
	if got := ask(beat).(*kmsg.HeartbeatResponse); got.ErrorCode != 0 {
		t.Fatalf("%+v", got)
	}
	if _, err := c.Do(testContext(t), claim(1)); err != nil {
		t.Fatal(err)
	}
	bad := claim(1)
	bad.GetClaimOwner().Name = "\xff"
	if _, err := c.Do(testContext(t), bad); peer.CodeOf(err) != codeMalformed {
		t.Fatalf("invalid UTF-8: %v", err)
	}
}

// Truncating an oversized principal could turn it into another one.
func TestLongPrincipalIsNotTruncated(t *testing.T) {
	who := acl.Client{Principal: "User:admin" + strings.Repeat("x", 1<<16)}
	if _, err := encodeRequest(&core.Request{Kafka: &core.KafkaRequest{Body: joinAs("m", time.Minute), Client: who}}); err == nil {
		t.Error("an oversized principal was encoded")
	}
}

func FuzzDecodeRequest(f *testing.F) {
	k := &core.KafkaRequest{Body: joinAs("m", time.Minute), ClientID: "cli", Principal: "User:a", Host: "h", Nonce: "n"}
	for _, r := range []core.Request{{Kafka: k, Repeat: true}, {Command: claim(1), Waited: time.Second}} {
		b, err := encodeRequest(&r)
		if err != nil {
			f.Fatal(err)
		}
		if got, err := decodeRequest(b); err != nil || r.Kafka != nil && (got.Kafka.Client != k.Client || got.Kafka.ClientID != k.ClientID || got.Kafka.Nonce != k.Nonce) {
			f.Fatalf("%+v was decoded as %+v (%v)", r, got, err)
		}
		f.Add(b)
	}
	f.Add([]byte{flagKafka, 0, 0, 0, 0, 0, 12, 0, 4, 0, 0})
	f.Fuzz(func(t *testing.T, b []byte) {
		if r, err := decodeRequest(b); err == nil {
			if _, err := encodeRequest(&r); err != nil {
				t.Fatal(err)
			}
		}
	})
}
