package kafka

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/kafka/transport"
)

// unusualIDs maps group IDs as clients send them to the IDs that Kafka stores.
var unusualIDs = map[string]string{"": "", "a\x00b": "a\x00b", "\xe4\xb8-\xff": "\ufffd-\ufffd", "\xff\x00": "\ufffd\x00"}

func commitTo(c *client, version int16, group string, offset int64) int16 {
	req := commitRequest(version, "", -1)
	req.Group, req.Topics[0].Partitions[0].Offset = group, offset
	return roundTrip[*kmsg.OffsetCommitResponse](c, req).Topics[0].Partitions[0].ErrorCode
}

func fetchFrom(c *client, group string) int64 {
	req := &kmsg.OffsetFetchRequest{Version: 1, Group: group, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "t", Partitions: []int32{0}}}}
	return roundTrip[*kmsg.OffsetFetchResponse](c, req).Topics[0].Partitions[0].Offset
}

func TestAnyGroupIDKeepsOffsets(t *testing.T) {
	_, c := startWithTopicT(t, nil)
	for sent, stored := range unusualIDs {
		for version := int16(1); version <= 9; version++ {
			offset := int64(10 + version)
			if code := commitTo(c, version, sent, offset); code != 0 || fetchFrom(c, sent) != offset || fetchFrom(c, stored) != offset {
				t.Errorf("%q: commit v%d: error %d, offset %d", sent, version, code, fetchFrom(c, sent))
			}
		}
		all := &kmsg.OffsetFetchRequest{Version: 8, Groups: []kmsg.OffsetFetchRequestGroup{{Group: sent}}}
		if got := roundTrip[*kmsg.OffsetFetchResponse](c, all).Groups[0]; got.Group != sent || len(got.Topics) != 1 {
			t.Errorf("%q: fetched %+v", sent, got)
		}
		if got := roundTrip[*kmsg.ListGroupsResponse](c, &kmsg.ListGroupsRequest{}).Groups; len(got) != 1 || got[0].Group != stored {
			t.Errorf("%q: listed %+v", sent, got)
		}
		described := roundTrip[*kmsg.DescribeGroupsResponse](c, &kmsg.DescribeGroupsRequest{Groups: []string{sent, stored}}).Groups
		if len(described) != 1 || described[0].Group != stored || described[0].State != "Empty" {
			t.Errorf("%q: described %+v", sent, described)
		}
		deleted := roundTrip[*kmsg.DeleteGroupsResponse](c, &kmsg.DeleteGroupsRequest{Groups: []string{sent}}).Groups[0]
		if deleted.Group != stored || deleted.ErrorCode != 0 || fetchFrom(c, sent) != -1 {
			t.Errorf("%q: deleted %+v", sent, deleted)
		}
	}
}

func TestAnyGroupIDKeepsTransactionalOffsets(t *testing.T) {
	f, c := startWithTopicT(t, nil)
	p := newTransactor(t, f, "x")
	for sent := range unusualIDs {
		add := &kmsg.AddOffsetsToTxnRequest{TransactionalID: p.name, ProducerID: p.producer, ProducerEpoch: p.epoch, Group: sent}
		wantTxnCode(t, "AddOffsetsToTxn", roundTrip[*kmsg.AddOffsetsToTxnResponse](c, add).ErrorCode, nil)
		stage := &kmsg.TxnOffsetCommitRequest{TransactionalID: p.name, ProducerID: p.producer, ProducerEpoch: p.epoch, Group: sent,
			Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 7}}}}}
		wantTxnCode(t, "TxnOffsetCommit", roundTrip[*kmsg.TxnOffsetCommitResponse](c, stage).Topics[0].Partitions[0].ErrorCode, nil)
	}
	wantTxnCode(t, "EndTxn", p.commit(0).ErrorCode, nil)
	for sent := range unusualIDs {
		if got := fetchFrom(c, sent); got != 7 {
			t.Errorf("%q is at offset %d", sent, got)
		}
	}
}

func TestEmptyGroupIDIsRefusedWhereKafkaRefusesIt(t *testing.T) {
	_, c := startWithTopicT(t, nil)
	commitTo(c, 2, "", 5)
	join := joinRequest(2, "", nil)
	join.Group = ""
	deletionCode, _ := deleteOffset(c, "", "t")
	for api, code := range map[string]int16{
		"OffsetCommit v0": commitTo(c, 0, "", 6),
		"OffsetDelete":    deletionCode,
		"JoinGroup":       roundTrip[*kmsg.JoinGroupResponse](c, join).ErrorCode,
		"SyncGroup":       roundTrip[*kmsg.SyncGroupResponse](c, &kmsg.SyncGroupRequest{}).ErrorCode,
		"Heartbeat":       roundTrip[*kmsg.HeartbeatResponse](c, &kmsg.HeartbeatRequest{}).ErrorCode,
		"LeaveGroup":      roundTrip[*kmsg.LeaveGroupResponse](c, &kmsg.LeaveGroupRequest{}).ErrorCode,
	} {
		if code != kerr.InvalidGroupID.Code {
			t.Errorf("%s: error %d", api, code)
		}
	}
}

// A tool that describes every listed group fails for all of them at any other error.
func TestToolsCanDescribeTheEmptyGroupID(t *testing.T) {
	_, c := startWithTopicT(t, nil)
	settings := &kmsg.DescribeConfigsRequest{Version: 4, Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig}}}
	if r := roundTrip[*kmsg.DescribeConfigsResponse](c, settings).Resources[0]; r.ErrorCode != kerr.InvalidRequest.Code {
		t.Errorf("DescribeConfigs before the first commit: %+v", r)
	}
	commitTo(c, 2, "", 5)
	g := roundTrip[*kmsg.ConsumerGroupDescribeResponse](c, &kmsg.ConsumerGroupDescribeRequest{Groups: []string{""}}).Groups[0]
	if g.Group != "" || g.ErrorCode != kerr.GroupIDNotFound.Code { // the tool then sends DescribeGroups
		t.Errorf("ConsumerGroupDescribe: %+v", g)
	}
	if r := roundTrip[*kmsg.DescribeConfigsResponse](c, settings).Resources[0]; r.ResourceName != "" || r.ErrorCode != 0 {
		t.Errorf("DescribeConfigs: %+v", r)
	}
}

func TestMemberMayUseAnyBytesInItsNames(t *testing.T) {
	const group, name, decoded = "\xff\x00", "x\xe4\xb8", "x\ufffd"
	_, c := startWithTopicT(t, nil)
	join := joinRequest(8, "", new(name))
	join.Group, join.ProtocolType, join.Protocols[0].Name, join.Reason = group, name, name, new(name)
	joined := roundTrip[*kmsg.JoinGroupResponse](c, join)
	if joined.ErrorCode != 0 || *joined.Protocol != decoded || *joined.Members[0].InstanceID != decoded {
		t.Fatalf("joined: %+v", joined)
	}
	member := strings.Replace(joined.MemberID, decoded, name, 1)
	sync := &kmsg.SyncGroupRequest{Version: 5, Group: group, Generation: joined.Generation, MemberID: member, InstanceID: new(name),
		ProtocolType: new(name), Protocol: new(name),
		GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberID: member, MemberAssignment: []byte("mine")}}}
	if got := roundTrip[*kmsg.SyncGroupResponse](c, sync); got.ErrorCode != 0 || string(got.MemberAssignment) != "mine" {
		t.Errorf("synced: %+v", got)
	}
	beat := &kmsg.HeartbeatRequest{Version: 3, Group: group, Generation: joined.Generation, MemberID: member, InstanceID: new(name)}
	if code := roundTrip[*kmsg.HeartbeatResponse](c, beat).ErrorCode; code != 0 {
		t.Errorf("heartbeat: error %d", code)
	}
	commit := commitRequest(8, member, joined.Generation)
	commit.Group, commit.InstanceID = group, new(name)
	commit.Topics[0].Partitions[0].Metadata = new(strings.Repeat("\xe4\xb8", maxOffsetMetadata)) // within the limit once decoded
	if code := roundTrip[*kmsg.OffsetCommitResponse](c, commit).Topics[0].Partitions[0].ErrorCode; code != 0 {
		t.Errorf("commit: error %d", code)
	}
	leave := &kmsg.LeaveGroupRequest{Version: 5, Group: group,
		Members: []kmsg.LeaveGroupRequestMember{{MemberID: member, InstanceID: new(name), Reason: new(name)}}}
	if got := roundTrip[*kmsg.LeaveGroupResponse](c, leave); got.ErrorCode != 0 || got.Members[0].ErrorCode != 0 {
		t.Errorf("left: %+v", got)
	}
}

// Replacement triples the length, and no response could repeat the result.
func TestGroupIDThatOutgrowsAStringIsRefused(t *testing.T) {
	_, c := startWithTopicT(t, nil)
	fits := strings.Repeat("\xff", state.MaxText/3) + "a"
	if code := commitTo(c, 2, fits, 1); code != 0 {
		t.Errorf("the longest ID: error %d", code)
	}
	for _, sent := range []string{fits + "a", strings.Repeat("\x00", state.MaxText)} {
		got := roundTrip[*kmsg.DescribeGroupsResponse](c, &kmsg.DescribeGroupsRequest{Groups: []string{sent}}).Groups[0]
		if got.Group != sent || got.ErrorCode != kerr.InvalidGroupID.Code {
			t.Errorf("%.5q: error %d, and an ID of %d bytes", sent, got.ErrorCode, len(got.Group))
		}
	}
}

// groupFields returns the group IDs in a message, after giving each empty list one element. It takes every
// resource with a configuration for a group.
func groupFields(v reflect.Value, field string) (found []*string) {
	switch v.Kind() {
	case reflect.String:
		if slices.Contains([]string{"Group", "Groups", "GroupID", "GroupIDs", "ConfigResource"}, field) {
			return []*string{v.Addr().Interface().(*string)}
		}
	case reflect.Pointer:
		if v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
		}
		return groupFields(v.Elem(), field)
	case reflect.Slice:
		if v.Len() == 0 {
			v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		}
		return groupFields(v.Index(0), field)
	case reflect.Struct:
		if typ := v.FieldByName("ResourceType"); typ.IsValid() && typ.Type() == reflect.TypeFor[kmsg.ConfigResourceType]() {
			typ.SetInt(int64(kmsg.ConfigResourceTypeGroupConfig))
			return groupFields(v.FieldByName("ResourceName"), "ConfigResource")
		}
		for f, value := range v.Fields() {
			if f.IsExported() {
				found = append(found, groupFields(value, f.Name)...)
			}
		}
	}
	return found
}

// A new API with a group ID fails this test until groupids.go converts it.
func TestEveryAPIConvertsItsGroupIDs(t *testing.T) {
	const groupID = "a\x00"
	converted := 0
	for _, a := range served() {
		c, req := &call{}, a.newRequest(min(a.max, 7)) // OffsetFetch has a single group up to v7
		requested := groupFields(reflect.ValueOf(req), "")
		for _, field := range requested {
			*field = groupID
		}
		c.resolveGroups(req)
		for _, field := range requested {
			converted++
			if *field != state.GroupName(groupID) {
				t.Errorf("the handler of %s gets the group %q", a.name, *field)
			}
		}
		resp := req.ResponseKind()
		returned := groupFields(reflect.ValueOf(resp), "")
		for _, field := range returned {
			*field = state.GroupName(groupID)
		}
		c.restoreGroupIDs(resp)
		for _, field := range returned {
			if *field != groupID {
				t.Errorf("%s returns the group %q", a.name, *field)
			}
		}
	}
	if converted == 0 {
		t.Error("no request has a group ID")
	}
}

func TestOnlyGroupsAmongConfigResourcesHaveAliases(t *testing.T) {
	const groupID = "a\x00"
	const group, other = kmsg.ConfigResourceTypeGroupConfig, kmsg.ConfigResourceTypeClientMetrics
	c, alias := &call{}, state.GroupName(groupID)
	req := &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{
		{ResourceType: group, ResourceName: groupID}, {ResourceType: other, ResourceName: groupID}}}
	c.resolveGroups(req)
	described := &kmsg.DescribeConfigsResponse{Resources: []kmsg.DescribeConfigsResponseResource{{ResourceType: other, ResourceName: alias}}}
	c.restoreGroupIDs(described)
	listed := &kmsg.ListConfigResourcesResponse{ConfigResources: []kmsg.ListConfigResourcesResponseConfigResource{
		{Type: int8(group), Name: alias}, {Type: int8(other), Name: alias}}}
	c.restoreGroupIDs(listed)
	got := []string{req.Resources[1].ResourceName, described.Resources[0].ResourceName, listed.ConfigResources[0].Name, listed.ConfigResources[1].Name}
	if want := []string{groupID, alias, groupID, alias}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestCommandLineListsAndUsesAliases(t *testing.T) {
	alias := state.GroupName("")
	listed := &kmsg.ListGroupsResponse{Groups: []kmsg.ListGroupsResponseGroup{{Group: alias}}}
	(&call{clientID: kafkaext.CLIID}).restoreGroupIDs(listed)
	if got := listed.Groups[0].Group; got != alias {
		t.Errorf("listed %q", got)
	}
	_, c := startWithTopicT(t, nil)
	commitTo(c, 2, "", 5)
	got := roundTrip[*kmsg.DescribeGroupsResponse](c, &kmsg.DescribeGroupsRequest{Groups: []string{alias}}).Groups[0]
	if got.Group != alias || got.State != "Empty" {
		t.Errorf("described %+v", got)
	}
}

// Quotas and member IDs are based on the decoded client ID.
func TestClientIDIsDecodedAsInKafka(t *testing.T) {
	frame := kmsg.NewRequestFormatter(kmsg.FormatterClientID("c\xe4\xb8")).AppendRequest(nil, &kmsg.HeartbeatRequest{}, 1)
	c := &call{}
	if _, err := decode(new(heartbeatAPI), &transport.Frame{Body: frame[4+transport.HeadSize:]}, c); err != nil || c.clientID != "c\ufffd" {
		t.Errorf("the client ID is %q: %v", c.clientID, err)
	}
}
