package kafka

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func metadataRequest(version int16, names ...string) *kmsg.MetadataRequest {
	req := kmsg.NewPtrMetadataRequest()
	req.Version, req.AllowAutoTopicCreation, req.IncludeTopicAuthorizedOperations, req.IncludeClusterAuthorizedOperations = version, true, true, true
	for i := range names {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &names[i]})
	}
	return req
}

// Metadata for all topics omits the unauthorized ones. A topic requested by name gets
// TOPIC_AUTHORIZATION_FAILED (29), whether or not it exists.
func TestMetadataHidesUnauthorizedTopics(t *testing.T) {
	f := startWithACLs(t)
	c := f.dial(t)
	for _, v := range versions(metadataAPI.max) {
		topics := func(names ...string) (got []string) {
			for _, topic := range roundTrip[*kmsg.MetadataResponse](c, metadataRequest(v, names...)).Topics {
				got = append(got, fmt.Sprint(*topic.Topic, " ", topic.ErrorCode))
			}
			return got
		}
		check := func(want []string, names ...string) {
			t.Helper()
			if got := topics(names...); !slices.Equal(got, want) {
				t.Errorf("v%d of %q: %q, want %q", v, names, got, want)
			}
		}
		f.grant(t)
		check(nil)
		check([]string{"t 29", "none 29"}, "t", "none")
		f.grant(t, onT(acl.Read, acl.Topic), permission{acl.Describe, acl.Topic, "none"})
		check([]string{"t 0"})
		check([]string{"t 0", "none 29"}, "t", "none") // "none" may be described but not created
	}
	if _, ok := f.meta.View().Topic("none"); ok {
		t.Error("a topic was auto-created without the Create permission")
	}
	f.grant(t, permission{acl.Describe, acl.Topic, "none"}, permission{acl.Create, acl.Topic, "none"}, onCluster(acl.Describe))
	got := roundTrip[*kmsg.MetadataResponse](c, metadataRequest(10, "none"))
	if got.Topics[0].ErrorCode != 0 || got.Topics[0].AuthorizedOperations != 1<<acl.Describe|1<<acl.Create&topicOperations || got.AuthorizedOperations != 1<<acl.Describe {
		t.Errorf("%+v", got)
	}
}

// The authorized topics of a request are processed even if others are denied.
func TestPartiallyAuthorizedRequests(t *testing.T) {
	f := startWithACLs(t)
	f.meta.mustApply(t, &statepb.Command{Body: &statepb.Command_CreateTopic{CreateTopic: &statepb.CreateTopic{
		Name: "u", TopicId: []byte("fedcba9876543210"), Assignments: []*statepb.Assignment{{Replicas: []int32{1}}}}}})
	f.grant(t, onT(acl.Write, acl.Topic), onT(acl.Read, acl.Topic), onT(acl.Read, acl.Group), permission{acl.Describe, acl.Topic, "u"})
	c := f.dial(t)
	for _, v := range versions(produceAPI.max)[3:] {
		req := produceRequest(t, v, "u", "t")
		got := roundTrip[*kmsg.ProduceResponse](c, req)
		codes := map[string]int16{}
		for i, topic := range got.Topics {
			codes[fmt.Sprint(topic.Topic, topic.TopicID[:1])] = got.Topics[i].Partitions[0].ErrorCode
		}
		if len(codes) != 2 || got.Topics[0].Partitions[0].ErrorCode != 0 || got.Topics[1].Partitions[0].ErrorCode != kerr.TopicAuthorizationFailed.Code {
			t.Errorf("v%d: %v", v, codes)
		}
	}
	f.parts.mu.Lock()
	if l := f.parts.logs; len(l) != 1 {
		t.Errorf("records are in %v", l)
	}
	f.parts.mu.Unlock()
	commit := kmsg.NewPtrOffsetCommitRequest()
	commit.Version, commit.Group, commit.Generation = 8, "t", -1
	for _, name := range []string{"u", "t"} {
		commit.Topics = append(commit.Topics, kmsg.OffsetCommitRequestTopic{Topic: name, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 7}}})
	}
	if got := roundTrip[*kmsg.OffsetCommitResponse](c, commit); got.Topics[0].Partitions[0].ErrorCode != 0 || got.Topics[1].Partitions[0].ErrorCode != kerr.TopicAuthorizationFailed.Code {
		t.Errorf("%+v", got)
	}
	quiet := produceRequest(t, 7, "u")
	quiet.Acks = 0
	c.send(quiet)
	c.expectClosed()
}

func produceRequest(t testing.TB, version int16, topics ...string) *kmsg.ProduceRequest {
	req := kmsg.NewPtrProduceRequest()
	req.Version, req.Acks, req.TimeoutMillis = version, 1, 1000
	for _, name := range topics {
		req.Topics = append(req.Topics, kmsg.ProduceRequestTopic{Topic: name, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch(t, "x")}}})
	}
	return req
}

// A waiting fetch, with or without a session, returns no records once Read is revoked.
func TestLongPollIsReauthorized(t *testing.T) {
	f := startWithACLs(t)
	for i, session := range []int32{noSession, beginSession} {
		f.grant(t, onT(acl.Read, acl.Topic))
		req := kmsg.NewPtrFetchRequest()
		req.Version, req.SessionEpoch, req.MaxWaitMillis, req.MinBytes, req.MaxBytes = 12, session, 30_000, 1, 1<<20
		req.Topics = []kmsg.FetchRequestTopic{{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{{FetchOffset: int64(i), CurrentLeaderEpoch: -1, PartitionMaxBytes: 1 << 20}}}}
		c := f.dial(t)
		f.parts.forgetPoll()
		c.send(req)
		waitFor(t, f.parts.polled)
		f.grant(t, onT(acl.Write, acl.Topic))
		if got := roundTrip[*kmsg.ProduceResponse](f.dial(t), produceRequest(t, 7, "t")); got.Topics[0].Partitions[0].ErrorCode != 0 {
			t.Fatalf("%+v", got)
		}
		got := c.receive(req).(*kmsg.FetchResponse)
		if p := got.Topics[0].Partitions[0]; p.ErrorCode != kerr.TopicAuthorizationFailed.Code || len(p.RecordBatches) > 0 {
			t.Errorf("%+v", p)
		}
		if session == noSession {
			continue
		}
		req.SessionID, req.SessionEpoch, req.Topics = got.SessionID, 1, nil // partitions cached in the session are authorized too
		if got := roundTrip[*kmsg.FetchResponse](c, req); len(got.Topics) != 1 || got.Topics[0].Partitions[0].ErrorCode != kerr.TopicAuthorizationFailed.Code {
			t.Errorf("%+v", got)
		}
	}
}

// A member that loses Read on its group while blocked in JoinGroup or SyncGroup receives neither the
// member list nor its assignment.
func TestWaitingMemberIsReauthorized(t *testing.T) {
	for _, waitsFor := range []string{"members", "assignment"} {
		f := startWithACLs(t)
		other := func(req kmsg.Request) kmsg.Response { // calls the coordinator directly, bypassing ACLs
			t.Helper()
			resp, err := f.meta.Ask(t.Context(), "other", acl.Client{Host: "h"}, req)
			if err != nil {
				t.Fatal(err)
			}
			return resp
		}
		send := func(c *client, req kmsg.Request) { // returns once the request is blocked
			c.send(req)
			waitFor(t, func() bool {
				f.meta.groups.mu.Lock()
				defer f.meta.groups.mu.Unlock()
				return len(f.meta.groups.open) == 1
			})
		}
		f.grant(t, permission{acl.Read, acl.Group, "g"})
		leader := other(joinRequest(3, "", nil)).(*kmsg.JoinGroupResponse).MemberID
		c, join := f.dial(t), joinRequest(3, "", nil)
		send(c, join)
		if waitsFor == "members" {
			f.grant(t)
			other(joinRequest(3, leader, nil))
			if got := c.receive(join).(*kmsg.JoinGroupResponse); got.ErrorCode != kerr.GroupAuthorizationFailed.Code || got.LeaderID != "" || len(got.Members) > 0 {
				t.Errorf("%+v", got)
			}
			continue
		}
		generation := other(joinRequest(3, leader, nil)).(*kmsg.JoinGroupResponse).Generation
		joined := c.receive(join).(*kmsg.JoinGroupResponse)
		if joined.ErrorCode != 0 || joined.LeaderID != leader {
			t.Fatalf("%+v", joined)
		}
		sync := func(member string) *kmsg.SyncGroupRequest {
			s := kmsg.NewPtrSyncGroupRequest()
			s.Version, s.Group, s.MemberID, s.Generation = 2, "g", member, generation
			return s
		}
		mine, all := sync(joined.MemberID), sync(leader)
		send(c, mine)
		f.grant(t)
		all.GroupAssignment = []kmsg.SyncGroupRequestGroupAssignment{{MemberID: joined.MemberID, MemberAssignment: []byte("secret")}}
		other(all)
		if got := c.receive(mine).(*kmsg.SyncGroupResponse); got.ErrorCode != kerr.GroupAuthorizationFailed.Code || len(got.MemberAssignment) > 0 {
			t.Errorf("%+v", got)
		}
	}
}

// ACLs are created, described and deleted through the Kafka APIs, and stored in Kafka's znodes.
func TestACLRequests(t *testing.T) {
	f := startWithACLs(t)
	f.grant(t, onCluster(acl.Alter))
	c := f.dial(t)
	create := kmsg.NewPtrCreateACLsRequest()
	create.Version = 3
	add := func(typ kmsg.ACLResourceType, name string, kind kmsg.ACLResourcePatternType, principal string, op kmsg.ACLOperation) {
		create.Creations = append(create.Creations, kmsg.CreateACLsRequestCreation{ResourceType: typ, ResourceName: name, ResourcePatternType: kind, Principal: principal,
			Host: "*", Operation: op, PermissionType: kmsg.ACLPermissionTypeAllow})
	}
	const literal, prefixed = kmsg.ACLResourcePatternTypeLiteral, kmsg.ACLResourcePatternTypePrefixed
	add(acl.Topic, "pay", prefixed, "User:ann", acl.Read)
	add(acl.Topic, "pay", prefixed, "User:ann", acl.Write)
	add(acl.Topic, "pay", prefixed, "User:ann", acl.Write) // a duplicate is ignored
	add(acl.Group, "a/b", literal, "User:ann", acl.Read)
	add(acl.Group, "a", literal, "User:bob", acl.Read)
	add(acl.Topic, "*", literal, "User:ann", acl.Describe)
	good := len(create.Creations)
	add(acl.Topic, "", literal, "User:ann", acl.Read)
	add(acl.Cluster, "mine", literal, "User:ann", acl.Alter)
	add(acl.Topic, "t", kmsg.ACLResourcePatternTypeMatch, "User:ann", acl.Read)
	add(acl.Topic, "t", literal, "ann", acl.Read)
	add(acl.Topic, "t", literal, "User:ann", kmsg.ACLOperationAny)
	for i, r := range roundTrip[*kmsg.CreateACLsResponse](c, create).Results {
		if (r.ErrorCode == 0) != (i < good) || i >= good && r.ErrorCode != kerr.InvalidRequest.Code {
			t.Errorf("creation %d: %d", i, r.ErrorCode)
		}
	}
	z, ok := f.meta.View().Znode("/kafka-acl-extended/prefixed/Topic/pay")
	if want := `{"version":1,"acls":[{"principal":"User:ann","permissionType":"Allow","operation":"Read","host":"*"},{"principal":"User:ann","permissionType":"Allow","operation":"Write","host":"*"}]}`; !ok || string(z.Data) != want {
		t.Errorf("%s", z.Data)
	}
	describe := func(typ kmsg.ACLResourceType, name *string, kind kmsg.ACLResourcePatternType) (got []string) {
		req := kmsg.NewPtrDescribeACLsRequest()
		req.Version, req.ResourceType, req.ResourceName, req.ResourcePatternType, req.Operation, req.PermissionType = 3, typ, name, kind, kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
		for _, r := range roundTrip[*kmsg.DescribeACLsResponse](c, req).Resources {
			for _, a := range r.ACLs {
				got = append(got, fmt.Sprint(r.ResourcePatternType, " ", r.ResourceName, " ", a.Principal, " ", a.Operation))
			}
		}
		return got
	}
	payments := "payments"
	if got, want := describe(acl.Topic, &payments, kmsg.ACLResourcePatternTypeMatch), []string{"PREFIXED pay User:ann READ", "PREFIXED pay User:ann WRITE", "LITERAL * User:ann DESCRIBE"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
	remove := kmsg.NewPtrDeleteACLsRequest()
	remove.Version, remove.Filters = 3, []kmsg.DeleteACLsRequestFilter{
		{ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny, Principal: &create.Creations[0].Principal, Operation: acl.Read, PermissionType: kmsg.ACLPermissionTypeAny},
		{ResourceType: acl.Group, ResourcePatternType: literal, Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny},
		{ResourceType: 99, ResourcePatternType: literal, Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny},
	}
	got := roundTrip[*kmsg.DeleteACLsResponse](c, remove).Results
	if len(got[0].MatchingACLs) != 2 || len(got[1].MatchingACLs) != 2 || got[2].ErrorCode != kerr.InvalidRequest.Code {
		t.Errorf("%+v", got)
	}
	if got, want := describe(kmsg.ACLResourceTypeAny, nil, kmsg.ACLResourcePatternTypeAny), []string{
		"PREFIXED pay User:ann WRITE",
		"LITERAL kafka-cluster " + anonymous + " ALTER",
		"LITERAL * User:ann DESCRIBE",
	}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

// A corrupt ACL znode may have held a Deny entry, so it denies all access to its resource.
func TestCorruptACLDenies(t *testing.T) {
	f := start(t, func(c *Config) { c.Authorizer = authorizer.New(acl.Policy{}, c.Logger) })
	f.meta.mustApply(t, createT())
	f.grant(t, permission{acl.All, acl.Topic, "*"}, onT(acl.All, acl.Topic))
	f.meta.mustApply(t, &statepb.Command{Body: &statepb.Command_SetZnode{SetZnode: &statepb.SetZnode{Path: "/kafka-acl/Topic/t", Data: []byte("{"), Version: -1}}})
	if got := roundTrip[*kmsg.MetadataResponse](f.dial(t), metadataRequest(4, "t")).Topics[0].ErrorCode; got != kerr.TopicAuthorizationFailed.Code {
		t.Error(got)
	}
	if log := strings.Join(f.logs.take(), "\n"); !strings.Contains(log, "/kafka-acl/Topic/t") {
		t.Error("the log does not name the corrupt znode")
	}
}

// A SASL connection is authorized as its user, and ACL changes apply to it immediately.
func TestACLsApplyToSASLPrincipal(t *testing.T) {
	f := startWithACLs(t)
	f.listenSASL(t)
	c := f.dial(t)
	roundTrip[*kmsg.SASLHandshakeResponse](c, handshake(1, "PLAIN"))
	roundTrip[*kmsg.SASLAuthenticateResponse](c, authenticate("\x00ann\x00secret"))
	see := func(want int16) {
		t.Helper()
		if got := roundTrip[*kmsg.MetadataResponse](c, metadataRequest(4, "t")).Topics[0].ErrorCode; got != want {
			t.Errorf("%d, want %d", got, want)
		}
	}
	f.grant(t, onT(acl.Describe, acl.Topic)) // granted to User:ANONYMOUS only
	see(kerr.TopicAuthorizationFailed.Code)
	for _, allow := range []bool{true, false} {
		p := acl.Pattern{Type: acl.Topic, Name: "t"}
		e := acl.Entry{Principal: "User:ann", Host: "*", Operation: acl.Describe, Allow: allow}
		if fault := f.handlers.changeList(context.Background(), p, func(now []acl.Entry) []acl.Entry { return append(now, e) }); fault != nil {
			t.Fatal(fault)
		}
		see(map[bool]int16{true: 0, false: kerr.TopicAuthorizationFailed.Code}[allow])
	}
}

// polled reports whether a long poll has started since the last forgetPoll.
func (f *fakePartitions) polled() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.last.MaxWait > 0
}

func (f *fakePartitions) forgetPoll() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.last = partition.FetchRequest{}
}

// DescribeTopicPartitions omits unauthorized topics when it pages through all topics.
func TestTopicPagesHideUnauthorizedTopics(t *testing.T) {
	f := startWithACLs(t)
	for _, name := range []string{"a", "b", "c"} {
		f.meta.mustApply(t, &statepb.Command{Body: &statepb.Command_CreateTopic{CreateTopic: &statepb.CreateTopic{
			Name: name, TopicId: []byte(name + "edcba9876543210"), Assignments: []*statepb.Assignment{{Replicas: []int32{1}}}}}})
	}
	f.grant(t, permission{acl.Describe, acl.Topic, "b"}, onT(acl.Read, acl.Topic))
	c := f.dial(t)
	var seen []string
	req := kmsg.NewPtrDescribeTopicPartitionsRequest()
	req.ResponsePartitionLimit = 1
	for range 5 {
		got := roundTrip[*kmsg.DescribeTopicPartitionsResponse](c, req)
		for _, topic := range got.Topics {
			seen = append(seen, *topic.Topic)
		}
		if got.NextCursor == nil {
			break
		}
		req.Cursor = &kmsg.DescribeTopicPartitionsRequestCursor{Topic: got.NextCursor.Topic, Partition: got.NextCursor.Partition}
	}
	if !slices.Equal(seen, []string{"b", "t"}) {
		t.Errorf("%q", seen)
	}
}
