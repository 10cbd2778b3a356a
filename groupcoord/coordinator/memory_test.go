package coordinator

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

// sessionBudget is the memory limit of sessions when max.metadata.bytes is maxMetadata.
const maxMetadata, sessionBudget = 16 << 20, 1 << 20

// joinAs sends JoinGroup v5, which requires a member ID (KIP-394). The response is nil while pending.
func (s *largeGroup) joinAs(who acl.Client, client, group, member string, data []byte) (core.RequestID, *kmsg.JoinGroupResponse) {
	req := kmsg.NewPtrJoinGroupRequest()
	req.Version, req.Group, req.MemberID, req.ProtocolType, req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = 5, group, member, "consumer", 1_800_000, 60_000
	req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: (&kmsg.ConsumerMemberMetadata{UserData: data}).AppendTo(nil)}}
	s.nonces++
	delete(s.responses, "joins")
	id := s.ask("joins", core.Request{Kafka: &core.KafkaRequest{Body: req, ClientID: client, Client: who, Nonce: fmt.Sprint(s.nonces)}})
	s.expire()
	resp, _ := s.responses["joins"].(*kmsg.JoinGroupResponse)
	return id, resp
}

// Pending member IDs are bounded across groups. Those of the heaviest client are evicted first.
func TestUnusedMemberIDsAreBounded(t *testing.T) {
	long := strings.Repeat("x", 32_000)
	good := acl.Client{Principal: "User:good", Host: "h"}
	for name, c := range map[string]struct {
		kind        string // of the member that group g has
		who         func(i int) acl.Client
		group       func(i int) string
		disconnects bool // the client joins with the ID and then disconnects
	}{
		"in a classic group":  {"", func(int) acl.Client { return acl.Client{Principal: "User:bad", Host: "h"} }, func(int) string { return "g" }, false},
		"in a consumer group": {"consumer", func(int) acl.Client { return acl.Client{Principal: good.Principal, Host: "other"} }, func(int) string { return "g" }, false},
		"in many groups, from many addresses": {"", func(i int) acl.Client { return acl.Client{Principal: "User:bad", Host: fmt.Sprint(i)} },
			func(i int) string { return fmt.Sprint(i) }, false},
		"after canceled joins": {"", func(int) acl.Client { return acl.Client{Principal: "User:bad", Host: "h"} }, func(int) string { return "g" }, true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newLargeGroupWith(t, core.Config{MaxMetadata: maxMetadata}, "")
			s.kind, s.topics = c.kind, []string{"t"}
			if c.kind != "" {
				s.beat("member")
			}
			_, given := s.joinAs(good, long, "g", "", nil)
			const asked = sessionBudget / 32_000 * 3
			for i := range asked {
				_, resp := s.joinAs(c.who(i), long, c.group(i), "", nil)
				if resp.ErrorCode != kerr.MemberIDRequired.Code {
					t.Fatalf("request %d: %s", i, errName(resp.ErrorCode))
				}
				if c.disconnects {
					id, _ := s.joinAs(c.who(i), "c", c.group(i), resp.MemberID, nil)
					s.act(s.coordinator.Cancel(s.s.View(), id, s.now))
				}
				s.out.Reset()
			}
			s.expire()
			bytes := 0
			for _, g := range s.coordinator.All {
				for id := range g.Sessions {
					bytes += len(id)
				}
			}
			if bytes > sessionBudget || len(s.coordinator.All) >= asked {
				t.Errorf("ids of %d bytes are kept, in %d groups", bytes, len(s.coordinator.All))
			}
			if _, resp := s.joinAs(good, long, "g", given.MemberID, nil); resp != nil && resp.ErrorCode != 0 {
				t.Errorf("an unrelated client's pending ID got %s", errName(resp.ErrorCode))
			}
		})
	}
}

// Task offsets reported by Streams members share that bound.
func TestOffsetsOfTasksAreBounded(t *testing.T) {
	const tasks, members = 200, 8
	s := newLargeGroupWith(t, core.Config{MaxMetadata: maxMetadata}, "")
	s.grow("t", tasks)
	name := strings.Repeat("0", 1000)
	offsets := make([]kmsg.TaskOffset, tasks)
	for n := range offsets {
		offsets[n] = kmsg.TaskOffset{SubtopologyID: name, Partition: int32(n)}
		offsets[n].UnknownTags.Set(1, nil)
	}
	for i := range members {
		req, member := kmsg.NewPtrStreamsGroupHeartbeatRequest(), fmt.Sprint(i)
		req.Version, req.Group, req.MemberID, req.RebalanceTimeoutMillis, req.ProcessID, req.TaskOffsets = 1, "g", member, 60_000, &member, offsets
		req.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{{SubtopologyID: name, SourceTopics: []string{"t"}}}}
		s.kafka(member, req)
	}
	bytes, sessions := 0, s.coordinator.All["g"].Sessions
	for _, session := range sessions {
		bytes += len(session.Offsets) * len(name)
		if len(session.Offsets) > 0 && session.Offsets[0].UnknownTags.Len() > 0 {
			t.Error("unknown tags are kept")
		}
	}
	if bytes == 0 || bytes > sessionBudget || len(sessions) != members {
		t.Errorf("%d members have offsets of %d bytes", len(sessions), bytes)
	}
}

// With metadata full, an existing member cannot grow its metadata, even if that needs no rebalance.
func TestMembersCannotGrowWhenMetadataIsFull(t *testing.T) {
	long := strings.Repeat("x", 10_000)
	full := func(s *largeGroup) { s.coordinator.Config.MaxMetadata = s.s.View().ClientBytes() / 2 }
	t.Run("a consumer's rack", func(t *testing.T) {
		s := newLargeGroupWith(t, core.Config{}, "")
		s.kind, s.topics = "consumer", []string{"t"}
		s.beat("a")
		full(s)
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Version, req.Group, req.MemberID, req.MemberEpoch, req.RebalanceTimeoutMillis, req.RackID = 1, "g", "a", s.row().Generation, -1, &long
		s.kafka("grows", req)
		if code := s.responses["grows"].(*kmsg.ConsumerGroupHeartbeatResponse).ErrorCode; code != kerr.GroupMaxSizeReached.Code {
			t.Errorf("larger metadata: %s", errName(code))
		}
		if code, _ := s.beat("a"); code != 0 {
			t.Errorf("unchanged metadata: %s", errName(code))
		}
	})
	t.Run("a classic member of a consumer group", func(t *testing.T) {
		s := newLargeGroupWith(t, core.Config{}, "")
		s.kind, s.topics = "consumer", []string{"t"}
		s.beat("a")
		_, given := s.joinAs(acl.Client{}, "c", "g", "", nil)
		s.joinAs(acl.Client{}, "c", "g", given.MemberID, nil)
		full(s)
		if _, resp := s.joinAs(acl.Client{}, "c", "g", given.MemberID, []byte(long)); resp.ErrorCode != kerr.GroupMaxSizeReached.Code {
			t.Errorf("larger metadata: %s", errName(resp.ErrorCode))
		}
		if _, resp := s.joinAs(acl.Client{}, "c", "g", given.MemberID, nil); resp.ErrorCode != 0 {
			t.Errorf("unchanged metadata: %s", errName(resp.ErrorCode))
		}
	})
	t.Run("a topology's description", func(t *testing.T) {
		s := newLargeGroupWith(t, core.Config{}, "")
		s.grow("t", 1)
		s.kind = "streams"
		s.beat("a")
		full(s)
		req := kmsg.NewPtrStreamsGroupTopologyDescriptionUpdateRequest()
		req.Group, req.MemberID = "g", "a"
		s.kafka("describes", req)
		if code := s.responses["describes"].(*kmsg.StreamsGroupTopologyDescriptionUpdateResponse).ErrorCode; code != kerr.StreamsTopologyDescriptionUpdateFailed.Code {
			t.Errorf("got %s", errName(code))
		}
	})
}

// The rebalance history truncates long IDs, and stops growing when metadata is full.
func TestHistoryIsBounded(t *testing.T) {
	s := newLargeGroupWith(t, core.Config{}, "")
	long := strings.Repeat("x", 10_000)
	_, given := s.joinAs(acl.Client{}, long, "g", "", []byte{0})
	s.joinAs(acl.Client{}, long, "g", given.MemberID, []byte{0})
	if r := s.row().Rebalances[0]; len(r.WaitedFor) >= len(long) {
		t.Errorf("an id of %d bytes is kept", len(r.WaitedFor))
	}
	before := s.s.View().ClientBytes()
	s.cfg.MaxMetadata = before / 2
	s.failover()
	for i := range byte(5) {
		if _, resp := s.joinAs(acl.Client{}, long, "g", given.MemberID, []byte{i + 1}); resp.ErrorCode != 0 || resp.Generation != int32(i)+2 {
			t.Fatalf("a rebalance: %s in generation %d", errName(resp.ErrorCode), resp.Generation)
		}
		s.joinAs(acl.Client{}, fmt.Sprint(i), "g", "", nil) // refused
	}
	if now := s.s.View().ClientBytes(); now > before {
		t.Errorf("the group has grown from %d to %d bytes", before, now)
	}
}
