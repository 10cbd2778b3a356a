package kafka

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This test sends the request versions that Kafka 1.1.1 lacks to Apache Kafka 4.4 and to barnabas.
// The responses must be equal except for addresses, times, IDs and error messages.
func TestResponsesLikeKafka44(t *testing.T) {
	f := startReal(t, nil)
	f.meta.raise(t, state.MaxLevel)
	kafka, ours := dialKafka(t, reference.Kafka44(t)), f.dial(t)
	for _, c := range []*client{kafka, ours} {
		createTopic(c, 5, "t", 2, 1, nil)
		createTopic(c, 5, "keyed", 1, 1, map[string]string{"cleanup.policy": "compact"})
		awaitCoordinators(c)
	}
	awaitLeader(ours, "t", 2)
	awaitLeader(ours, "keyed", 1)
	compareVersions(kafka, ours)
	for _, s := range script44(t) {
		what := fmt.Sprintf("%s (%s v%d)", s.name, kmsg.NameForKey(s.req.Key()), s.req.GetVersion())
		answer := func(c *client) []string {
			defer c.resolveTopicIDs(s.req)()
			c.send(s.req)
			resp := c.receive(s.req)
			switch resp := resp.(type) {
			case *kmsg.DescribeClientQuotasResponse:
				sortQuotas(resp)
			case *kmsg.AlterClientQuotasResponse, *kmsg.AlterUserSCRAMCredentialsResponse:
				c.awaitKafkaMetadata()
			}
			return slices.DeleteFunc(normalize(resp), func(line string) bool { return strings.Contains(line, "ErrorMessage") })
		}
		want, got := answer(kafka), answer(ours)
		if s.differs == "" && !slices.Equal(want, got) {
			for i := range max(len(want), len(got)) {
				if i >= len(want) || i >= len(got) || want[i] != got[i] {
					t.Errorf("%s\n  Kafka 4.4: %s\n  ours:      %s", what, want[min(i, len(want)):min(i+1, len(want))], got[min(i, len(got)):min(i+1, len(got))])
					break
				}
			}
		}
		if s.differs != "" && slices.Equal(want, got) {
			t.Errorf("%s: equal, although %q", what, s.differs)
		}
	}
}

// notServed44 gives the reason for each Kafka 4.4 API that barnabas does not support.
var notServed44 = map[int16]string{
	80: "voters are managed automatically", 81: "voters are managed automatically",
	83: "inter-broker only", 84: "inter-broker only", 85: "inter-broker only", 86: "inter-broker only", 87: "inter-broker only",
}

// compareVersions checks that each Kafka 4.4 API is supported up to its latest version, or listed in
// notServed44.
func compareVersions(kafka, ours *client) {
	req := kmsg.NewPtrApiVersionsRequest()
	has := map[int16]int16{}
	for _, k := range roundTrip[*kmsg.ApiVersionsResponse](ours, req).ApiKeys {
		has[k.ApiKey] = k.MaxVersion
	}
	for _, k := range roundTrip[*kmsg.ApiVersionsResponse](kafka, req).ApiKeys {
		max, ok := has[k.ApiKey]
		_, known := notServed44[k.ApiKey]
		if ok == known || ok && max < k.MaxVersion && k.ApiKey != addPartitionsToTxnAPI.key {
			ours.t.Errorf("%s: served %t up to version %d, by Kafka 4.4 up to %d", kmsg.NameForKey(k.ApiKey), ok, max, k.MaxVersion)
		}
	}
}

// awaitCoordinators waits for the group and transaction coordinators, whose topics Kafka creates on
// demand.
func awaitCoordinators(c *client) {
	c.t.Helper()
	if c.kafka != nil {
		c.kafka.AwaitCoordinators(c.t)
		return
	}
	waitFor(c.t, func() bool {
		req := kmsg.NewPtrOffsetFetchRequest()
		find := kmsg.NewPtrFindCoordinatorRequest()
		find.Version, find.CoordinatorKeys = 4, []string{"g"}
		for find.CoordinatorType = range 2 {
			if roundTrip[*kmsg.FindCoordinatorResponse](c, find).Coordinators[0].ErrorCode != 0 {
				return false
			}
		}
		req.Version, req.Groups = 8, []kmsg.OffsetFetchRequestGroup{{Group: "g"}}
		return roundTrip[*kmsg.OffsetFetchResponse](c, req).Groups[0].ErrorCode == 0
	})
}

// offsetByTime asks for an offset of t-0.
func offsetByTime(version int16, ts int64) *kmsg.ListOffsetsRequest {
	req := kmsg.NewPtrListOffsetsRequest()
	rt, rp := kmsg.NewListOffsetsRequestTopic(), kmsg.NewListOffsetsRequestTopicPartition()
	rp.Timestamp, rp.CurrentLeaderEpoch = ts, -1
	rt.Topic, rt.Partitions = "t", []kmsg.ListOffsetsRequestTopicPartition{rp}
	req.Version, req.Topics = version, append(req.Topics, rt)
	return req
}

// cluster44 is the cluster ID of both the reference Kafka and the test broker.
const cluster44 = "AAAAAAAAAAAAAAAAAAAAAQ"

func script44(t *testing.T) []step {
	var out []step
	add := func(name string, req kmsg.Request, differs ...string) {
		out = append(out, step{name, req, strings.Join(differs, "")})
	}
	unknown := [16]byte{1, 2, 3}
	for v := int16(10); v <= 13; v++ {
		add("produce", produceOne(v, -1, "t", 0, batch(t, "one")))
		add("produce to a missing partition", produceOne(v, -1, "t", 9, batch(t, "one")))
		missing := produceOne(v, -1, "missing", 0, batch(t, "one"))
		missing.Topics[0].TopicID = unknown
		add("produce to a missing topic", missing)
	}
	for v := int16(0); v <= 1; v++ {
		add("SASL handshake on a PLAINTEXT listener", handshake(v, "PLAIN"))
	}
	type set = kmsg.AlterUserSCRAMCredentialsRequestUpsertion
	type gone = kmsg.AlterUserSCRAMCredentialsRequestDeletion
	describe := func(users ...string) {
		req := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
		for _, u := range users {
			req.Users = append(req.Users, kmsg.DescribeUserSCRAMCredentialsRequestUser{Name: u})
		}
		add(fmt.Sprint("SCRAM credentials of ", users), req)
	}
	good32 := set{Name: "ann", Mechanism: 1, Iterations: 4096, Salt: []byte("salt"), SaltedPassword: bytes.Repeat([]byte("p"), 32)}
	other := func(change func(*set)) set { s := good32; change(&s); return s }
	for _, alter := range []struct {
		set  []set
		gone []gone
	}{
		{set: []set{good32}},
		{set: []set{good32, other(func(s *set) { s.Mechanism, s.SaltedPassword = 2, bytes.Repeat([]byte("p"), 64) })}},
		{set: []set{good32, good32}},
		{set: []set{other(func(s *set) { s.Name = "" }), other(func(s *set) { s.Name, s.Mechanism = "bob", 9 })}},
		{set: []set{other(func(s *set) { s.Iterations = 4095 })}},
		{set: []set{other(func(s *set) { s.Iterations = 16385 })}},
		{gone: []gone{{Name: "bob", Mechanism: 1}}},
		{gone: []gone{{Name: "ann", Mechanism: 2}}},
	} {
		add(fmt.Sprintf("%+v", alter), &kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: alter.set, Deletions: alter.gone})
		describe("ann", "bob")
	}
	describe()
	describe("ann", "ann")
	scriptQuotas44(add)
	now := time.Now().UnixMilli()
	noKey, future := record.Record{Timestamp: now}, record.Record{Timestamp: now + 48*3_600_000, Key: []byte("k")}
	good := record.Record{Timestamp: now, Key: []byte("k")}
	for _, codec := range []record.Codec{record.None, record.LZ4} {
		for i, records := range [][]record.Record{{good, noKey, good, noKey}, {good, good, future}, {noKey, good, future}, {noKey, noKey}} {
			add(fmt.Sprintf("produce with invalid records, case %d, codec %v", i, codec), produceOne(8, -1, "keyed", 0, batchOf(t, codec, records...)))
		}
	}
	for v := int16(12); v <= 18; v++ {
		for _, at := range []int64{0, 4, 99} {
			add(fmt.Sprintf("fetch from %d", at), fetchOne(v, "t", at, 0, 1))
		}
		missing := fetchOne(v, "missing", 0, 0, 1)
		missing.Topics[0].TopicID = unknown
		add("fetch from a missing topic", missing)
		for _, epoch := range []int32{1, noSession} {
			session := fetchOne(v, "t", 4, 0, 1)
			session.SessionID, session.SessionEpoch = 77, epoch
			add(fmt.Sprintf("fetch in an unknown session, epoch %d", epoch), session)
		}
	}
	for v := int16(1); v <= 11; v++ {
		for ts := int64(-8); ts < 1; ts++ {
			add(fmt.Sprintf("offset of %d", ts), offsetByTime(v, ts))
		}
	}
	for v := int16(9); v <= 10; v++ {
		for _, topic := range []string{"t", "missing"} {
			req := kmsg.NewPtrOffsetCommitRequest()
			req.Version, req.Group, req.Generation = v, "g", -1
			rt, rp := kmsg.NewOffsetCommitRequestTopic(), kmsg.NewOffsetCommitRequestTopicPartition()
			rp.Offset, rp.LeaderEpoch = 3, -1
			rt.Topic, rt.Partitions = topic, []kmsg.OffsetCommitRequestTopicPartition{rp}
			if topic == "missing" {
				rt.TopicID = unknown
			}
			req.Topics = append(req.Topics, rt)
			add("commit for "+topic, req)
			read := kmsg.NewPtrOffsetFetchRequest()
			rg, rgt := kmsg.NewOffsetFetchRequestGroup(), kmsg.NewOffsetFetchRequestGroupTopic()
			rgt.Topic, rgt.TopicID, rgt.Partitions = topic, rt.TopicID, []int32{0, 1, 9}
			rg.Group, rg.Topics = "g", []kmsg.OffsetFetchRequestGroupTopic{rgt}
			read.Version, read.Groups = v, []kmsg.OffsetFetchRequestGroup{rg}
			add("offsets of "+topic, read)
		}
		read := kmsg.NewPtrOffsetFetchRequest()
		rg := kmsg.NewOffsetFetchRequestGroup()
		rg.Group = "g"
		read.Version, read.Groups = v, []kmsg.OffsetFetchRequestGroup{rg}
		add("all offsets", read)
	}
	for v := int16(1); v <= 3; v++ {
		acls := kmsg.NewPtrDescribeACLsRequest()
		acls.Version, acls.ResourceType, acls.ResourcePatternType, acls.Operation, acls.PermissionType = v, 1, 1, 1, 1
		add("ACLs", acls)
	}
	scriptCluster44(add)
	scriptFeatures44(add)
	scriptTopics44(add)
	return out
}

// sortQuotas sorts a response, since Kafka's order is unspecified.
func sortQuotas(resp *kmsg.DescribeClientQuotasResponse) {
	for _, e := range resp.Entries {
		slices.SortFunc(e.Entity, func(a, b kmsg.DescribeClientQuotasResponseEntryEntity) int { return cmp.Compare(a.Type, b.Type) })
		slices.SortFunc(e.Values, func(a, b kmsg.DescribeClientQuotasResponseEntryValue) int { return cmp.Compare(a.Key, b.Key) })
	}
	slices.SortFunc(resp.Entries, func(a, b kmsg.DescribeClientQuotasResponseEntry) int {
		return slices.Compare(entityNames(a), entityNames(b))
	})
}

func scriptQuotas44(add func(string, kmsg.Request, ...string)) {
	type entity = kmsg.AlterClientQuotasRequestEntryEntity
	type op = kmsg.AlterClientQuotasRequestEntryOp
	type component = kmsg.DescribeClientQuotasRequestComponent
	ann, app, none, local := "ann", "app", "", "127.0.0.9"
	bytes := []op{{Key: "producer_byte_rate", Value: 1e9}}
	for i, e := range []kmsg.AlterClientQuotasRequestEntry{
		{Entity: []entity{{Type: "user", Name: &ann}}, Ops: bytes},
		{Entity: []entity{{Type: "client-id", Name: &app}, {Type: "user", Name: &ann}}, Ops: []op{{Key: "request_percentage", Value: 1e6 + 0.5}, {Key: "consumer_byte_rate", Value: 2e9}}},
		{Entity: []entity{{Type: "client-id", Name: &app}, {Type: "user"}}, Ops: bytes},
		{Entity: []entity{{Type: "client-id"}}, Ops: []op{{Key: "controller_mutation_rate", Value: 1e9}}},
		{Entity: []entity{{Type: "ip", Name: &local}}, Ops: []op{{Key: "connection_creation_rate", Value: 1e6}}},
		{Entity: []entity{{Type: "ip"}}, Ops: bytes},
		{Entity: []entity{{Type: "user", Name: &ann}, {Type: "ip", Name: &local}}, Ops: bytes},
		{Entity: []entity{{Type: "user", Name: &none}}, Ops: bytes},
		{Entity: []entity{{Type: "planet", Name: &ann}}, Ops: bytes},
		{Ops: bytes},
		{Entity: []entity{{Type: "user", Name: &ann}}, Ops: []op{{Key: "producer_byte_rate", Value: 0.5}}},
		{Entity: []entity{{Type: "user", Name: &ann}}, Ops: []op{{Key: "producer_byte_rate", Value: 0}}},
		{Entity: []entity{{Type: "user", Name: &ann}}, Ops: []op{{Key: "producer_byte_rate", Value: -1}}},
		{Entity: []entity{{Type: "user", Name: &ann}}, Ops: []op{{Key: "connection_creation_rate", Value: 1}}},
		{Entity: []entity{{Type: "user", Name: &ann}}, Ops: []op{{Key: "retention.ms", Value: 1}}},
		{Entity: []entity{{Type: "user", Name: &ann}}, Ops: []op{{Key: "consumer_byte_rate", Remove: true}}},
	} {
		for v := int16(0); v <= 1; v++ {
			add(fmt.Sprintf("quota %d", i), &kmsg.AlterClientQuotasRequest{Version: v, Entries: []kmsg.AlterClientQuotasRequestEntry{e}})
		}
	}
	for i, filter := range [][]component{
		{},
		{{EntityType: "user", MatchType: kmsg.QuotasMatchTypeExact, Match: &ann}},
		{{EntityType: "user", MatchType: kmsg.QuotasMatchTypeDefault}},
		{{EntityType: "user", MatchType: kmsg.QuotasMatchTypeAny}},
		{{EntityType: "client-id", MatchType: kmsg.QuotasMatchTypeAny}},
		{{EntityType: "client-id", MatchType: kmsg.QuotasMatchTypeAny}, {EntityType: "user", MatchType: kmsg.QuotasMatchTypeAny}},
		{{EntityType: "ip", MatchType: kmsg.QuotasMatchTypeAny}},
		{{EntityType: "ip", MatchType: kmsg.QuotasMatchTypeAny}, {EntityType: "user", MatchType: kmsg.QuotasMatchTypeAny}},
		{{EntityType: "user", MatchType: kmsg.QuotasMatchTypeAny}, {EntityType: "user", MatchType: kmsg.QuotasMatchTypeDefault}},
		{{EntityType: "planet", MatchType: kmsg.QuotasMatchTypeAny}},
		{{EntityType: "user", MatchType: kmsg.QuotasMatchTypeExact}},
		{{EntityType: "user", MatchType: 7}},
	} {
		for _, strict := range []bool{false, true} {
			add(fmt.Sprintf("quotas of filter %d, strict %t", i, strict), &kmsg.DescribeClientQuotasRequest{Version: 1, Components: filter, Strict: strict})
		}
	}
}

func scriptCluster44(add func(string, kmsg.Request, ...string)) {
	for v := int16(4); v <= 6; v++ {
		for typ := int8(0); typ <= 3; typ++ {
			req := kmsg.NewPtrFindCoordinatorRequest()
			req.Version, req.CoordinatorType, req.CoordinatorKeys = v, typ, []string{"g"}
			add(fmt.Sprintf("coordinator of type %d", typ), req)
		}
	}
	right, wrong := cluster44, "AAAAAAAAAAAAAAAAAAAAAg"
	for _, node := range []int32{-2, -1, 1, 2} {
		for _, cluster := range []*string{nil, &wrong, &right} {
			if node == -1 && cluster == nil || node == 1 && cluster == &right {
				continue // succeeds, and the two brokers' API lists differ
			}
			req := kmsg.NewPtrApiVersionsRequest()
			req.Version, req.ClientSoftwareName, req.ClientSoftwareVersion, req.NodeID, req.ClusterID = 5, "test", "1", node, cluster
			add(fmt.Sprintf("versions of node %d of cluster %v", node, cluster), req)
		}
	}
	for v := int16(2); v <= 3; v++ {
		for _, group := range []string{"g", "missing", ""} {
			req := kmsg.NewPtrDeleteGroupsRequest()
			req.Version, req.Groups = v, []string{group}
			add("delete group "+group, req, "")
		}
	}
	for v := int16(0); v <= 2; v++ {
		for typ := int8(0); typ <= 3; typ++ {
			req := kmsg.NewPtrDescribeClusterRequest()
			req.Version, req.EndpointType, req.IncludeFencedBrokers, req.IncludeClusterAuthorizedOperations = v, typ, true, true
			add(fmt.Sprintf("cluster of type %d", typ), req)
		}
	}
	for _, n := range []int32{-1, 99} {
		add(fmt.Sprintf("unregister broker %d", n), &kmsg.UnregisterBrokerRequest{BrokerID: n})
		add(fmt.Sprintf("unregister controller %d", n), &kmsg.UnregisterControllerRequest{ControllerID: n})
	}
	add("unregister this controller", &kmsg.UnregisterControllerRequest{ControllerID: 1})
	req := kmsg.NewPtrMetadataRequest()
	req.Version, req.Topics = 13, []kmsg.MetadataRequestTopic{{Topic: &right}}
	add("metadata", req)
}

func scriptFeatures44(add func(string, kmsg.Request, ...string)) {
	for v := int16(0); v <= 2; v++ {
		for _, u := range []kmsg.UpdateFeaturesRequestFeatureUpdate{
			{Feature: "group.version", MaxVersionLevel: 1, UpgradeType: 1},
			{Feature: "group.version", MaxVersionLevel: 2, UpgradeType: 1},
			{Feature: "group.version", MaxVersionLevel: 0, UpgradeType: 1},
			{Feature: "group.version", MaxVersionLevel: -1, UpgradeType: 2},
			{Feature: "group.version", MaxVersionLevel: 1, UpgradeType: 4},
			{Feature: "metadata.version", MaxVersionLevel: 99, UpgradeType: 1},
			{Feature: "metadata.version", MaxVersionLevel: 20, UpgradeType: 1},
			{Feature: "none", MaxVersionLevel: 1, UpgradeType: 1},
		} {
			req := kmsg.NewPtrUpdateFeaturesRequest()
			req.Version, req.ValidateOnly = v, true
			if v == 0 {
				u.UpgradeType = 0
			}
			req.FeatureUpdates = append(req.FeatureUpdates, u)
			add(fmt.Sprintf("%s to %d with upgrade type %d", u.Feature, u.MaxVersionLevel, u.UpgradeType), req)
		}
	}
}

func scriptTopics44(add func(string, kmsg.Request, ...string)) {
	for v := int16(0); v <= 1; v++ {
		for _, types := range [][]int8{{4}, {16}, {32}, {1}, {99}, {4, 99}} {
			req := kmsg.NewPtrListConfigResourcesRequest()
			req.Version, req.ResourceTypes = v, types
			add(fmt.Sprintf("config resources of type %d", types), req)
		}
	}
	for _, limit := range []int32{-1, 0, 1, 2, 3, 2000} {
		for _, from := range []*kmsg.DescribeTopicPartitionsRequestCursor{
			nil, {Topic: "t"}, {Topic: "t", Partition: 1}, {Topic: "t", Partition: 5}, {Topic: "missing"}, {Topic: "s", Partition: 1}, {Topic: "u"},
			{Topic: "t", Partition: -1},
		} {
			for _, topics := range []string{"t", "t missing a/b", "u t"} {
				req := kmsg.NewPtrDescribeTopicPartitionsRequest()
				req.ResponsePartitionLimit, req.Cursor = limit, from
				for name := range strings.FieldsSeq(topics) {
					req.Topics = append(req.Topics, kmsg.DescribeTopicPartitionsRequestTopic{Topic: name})
				}
				add(fmt.Sprintf("%d partitions of %s from %v", limit, topics, from), req)
			}
		}
	}
}
