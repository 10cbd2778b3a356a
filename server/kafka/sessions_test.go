package kafka

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

var (
	annAtHost1 = acl.Client{Principal: "User:ann", Host: "10.0.0.1"}
	annAtHost2 = acl.Client{Principal: "User:ann", Host: "10.0.0.2"}
	bobAtHost1 = acl.Client{Principal: "User:bob", Host: "10.0.0.1"}
)

func askAs[R kmsg.Response](t *testing.T, f *fixture, who acl.Client, req kmsg.Request) R {
	t.Helper()
	resp, err := f.Ask(t.Context(), who, "cli", req)
	if err != nil {
		t.Fatal(err)
	}
	return resp.(R)
}

// A client with another principal or host can neither use nor close a fetch session.
func TestFetchSessionsAreBoundToOwner(t *testing.T) {
	f := start(t, nil)
	f.raiseLevel(t)
	f.meta.mustApply(t, createT())
	f.listenSASLWith(t, &SASL{Mechanisms: []string{"PLAIN"}, Passwords: map[string]string{"ann": "secret", "bob": "secret"}})
	request := func(id, epoch int32) *kmsg.FetchRequest {
		req := fetchOne(12, "t", 0, 0, 0)
		req.SessionID, req.SessionEpoch = id, epoch
		return req
	}
	fetch := func(user string, id, epoch int32) *kmsg.FetchResponse { // each on a new connection
		c := f.dial(t)
		saslExchange(c, "PLAIN", "\x00"+user+"\x00secret")
		return roundTrip[*kmsg.FetchResponse](c, request(id, epoch))
	}
	id := fetch("ann", 0, beginSession).SessionID
	for _, epoch := range []int32{1, 2, noSession, beginSession} {
		for _, got := range []*kmsg.FetchResponse{fetch("bob", id, epoch), askAs[*kmsg.FetchResponse](t, f, annAtHost2, request(id, epoch))} {
			if epoch > 0 && got.ErrorCode != kerr.FetchSessionIDNotFound.Code {
				t.Errorf("epoch %d: %+v", epoch, got)
			}
		}
	}
	if got := fetch("ann", id, 1); got.ErrorCode != 0 || got.SessionID != id {
		t.Errorf("the session's owner: %+v", got)
	}
}

// shareFetchOf returns a ShareFetch that adds consecutive partitions and requests no records.
func shareFetchOf(member string, epoch int32, first, partitions int) *kmsg.ShareFetchRequest {
	req := &kmsg.ShareFetchRequest{Version: 1, GroupID: new("g"), MemberID: &member, ShareSessionEpoch: epoch, Topics: make([]kmsg.ShareFetchRequestTopic, 1)}
	for p := range partitions {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ShareFetchRequestTopicPartition{Partition: int32(first + p)})
	}
	return req
}

func TestShareSessionsAreBoundToOwner(t *testing.T) {
	f := start(t, nil)
	f.raiseLevel(t)
	askAs[kmsg.Response](t, f, annAtHost1, shareFetchOf("m", beginSession, 0, 1))
	for _, other := range []acl.Client{annAtHost2, bobAtHost1} {
		for _, epoch := range []int32{1, lastShareEpoch} {
			fetched := askAs[*shareFetchResponse](t, f, other, shareFetchOf("m", epoch, 0, 0))
			acked := askAs[*kmsg.ShareAcknowledgeResponse](t, f, other, &kmsg.ShareAcknowledgeRequest{Version: 1, GroupID: new("g"), MemberID: new("m"), ShareSessionEpoch: epoch})
			if want := kerr.ShareSessionNotFound.Code; fetched.ErrorCode != want || acked.ErrorCode != want {
				t.Errorf("%v, epoch %d: errors %d and %d", other, epoch, fetched.ErrorCode, acked.ErrorCode)
			}
		}
	}
	if got := askAs[*shareFetchResponse](t, f, annAtHost1, shareFetchOf("m", 1, 0, 0)); got.ErrorCode != 0 {
		t.Errorf("the session's owner: %+v", got)
	}
}

// One principal, or one host of anonymous clients, cannot use up all share sessions.
func TestShareSessionLimitIsFair(t *testing.T) {
	for _, c := range []struct{ greedy, same, other acl.Client }{
		{annAtHost1, annAtHost2, bobAtHost1},
		{acl.Client{Principal: anonymous, Host: "a"}, acl.Client{Principal: anonymous, Host: "a"}, acl.Client{Principal: anonymous, Host: "b"}},
	} {
		f := start(t, nil)
		f.raiseLevel(t)
		begins := func(who acl.Client, member string) bool {
			return askAs[*shareFetchResponse](t, f, who, shareFetchOf(member, beginSession, 0, 1)).ErrorCode == 0
		}
		n := 0
		for n < 10_000 && begins(c.greedy, fmt.Sprint(n)) {
			n++
		}
		if same, other := begins(c.same, "same"), begins(c.other, "other"); n != 2000 || same || !other {
			t.Errorf("%v opened %d sessions, want 2000; it can open more: %t; another client can: %t", c.greedy, n, same, other)
		}
		if log := strings.Join(f.logs.take(), "\n"); !strings.Contains(log, "share session rejected") || !strings.Contains(log, c.greedy.Principal) {
			t.Errorf("the log does not say who is refused, and why: %s", log)
		}
		askAs[kmsg.Response](t, f, c.greedy, shareFetchOf("0", lastShareEpoch, 0, 0))
		askAs[kmsg.Response](t, f, c.other, shareFetchOf("other", lastShareEpoch, 0, 0))
		if !begins(c.same, "same") {
			t.Error("closed sessions did not free their slots")
		}
	}
}

// One principal cannot use up the share session memory. Its existing sessions survive when other
// clients open theirs.
func TestShareSessionMemoryIsFair(t *testing.T) {
	f := start(t, nil)
	f.raiseLevel(t)
	long := strings.Repeat("m", 32_000)
	fetch := func(who acl.Client, n int, epoch int32) int16 {
		return askAs[*shareFetchResponse](t, f, who, shareFetchOf(fmt.Sprint(long, n), epoch, 0, 1)).ErrorCode
	}
	n := 0
	for n < 2000 && fetch(annAtHost1, n, beginSession) == 0 {
		n++
	}
	if n*len(long) > 32<<20 {
		t.Errorf("%d sessions", n)
	}
	if other, first := fetch(bobAtHost1, n, beginSession), fetch(annAtHost1, 0, 1); other != 0 || first != 0 {
		t.Errorf("another user's new session: error %d; the first existing session: error %d", other, first)
	}
}

// shareGroup makes the topic t and the share group g, and returns a member's first request for records.
func (f *fixture) shareGroup(t *testing.T) *kmsg.ShareFetchRequest {
	t.Helper()
	f.meta.mustApply(t, createT())
	f.meta.mustApply(t, &statepb.Command{Body: &statepb.Command_PutGroup{PutGroup: &statepb.PutGroup{Group: "g", Generation: 1, ProtocolType: "share", Share: true}}})
	topic, _ := f.meta.View().Topic("t")
	req := shareFetchOf("m", beginSession, 0, 1)
	req.Topics[0].TopicID, req.MaxBytes, req.MaxRecords = topic.ID, 1<<20, 1
	return req
}
