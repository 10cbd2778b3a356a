package kafka

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/internal/testtool/kafkafields"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/kafka/transport"
)

var tooLongText = strings.Repeat("x", state.MaxText+1)

// eachStringField calls try with a request for each API, version and string field, in which that field is text.
// The body of the frame follows the header's correlation ID.
func eachStringField(f *fixture, text string, try func(a *api, frame *transport.Frame, where string)) {
	for _, key := range slices.Sorted(maps.Keys(f.apis)) {
		a := f.apis[key]
		for version := a.min; version <= a.max; version++ {
			req := kmsg.RequestForKey(key)
			fields := kafkafields.Fill(req)
			req.SetVersion(version)
			for _, path := range slices.Sorted(maps.Keys(fields)) {
				fields[path].SetString(text)
				if body := frameOf(req, 1)[4+transport.HeadSize:]; len(body) > len(text) { // the version has the field
					try(a, &transport.Frame{Key: key, Version: version, Body: body}, fmt.Sprintf("%s v%d %s", a.name, version, path))
				}
				fields[path].SetString("t")
			}
		}
	}
}

func TestRequestsWithALongStringAreRefused(t *testing.T) {
	longest := tooLongText[1:]
	compact := func(s string) []byte { return append(binary.AppendUvarint(nil, uint64(len(s)+1)), s...) }
	tried := 0
	eachStringField(startInMemory(t, nil), longest, func(a *api, frame *transport.Frame, where string) {
		if _, err := decode(a, frame, &call{}); err != nil {
			t.Errorf("%s: the longest string is refused: %v", where, err)
		}
		if !a.newRequest(frame.Version).IsFlexible() {
			return
		}
		tried++
		frame.Body = bytes.Replace(frame.Body, compact(longest), compact(tooLongText), 1)
		_, err := decode(a, frame, &call{})
		isTagged := strings.HasSuffix(where, ".ClusterID") && a.key == kmsg.Fetch.Int16() // the tag's size is now wrong
		if err == nil || !isTagged && !strings.Contains(err.Error(), "32768 bytes") {
			t.Errorf("%s: %v", where, err)
		}
	})
	if tried < 300 {
		t.Errorf("only %d fields were tried", tried)
	}
}

// A string that is just short enough grows if a message quotes it, or if its invalid bytes are replaced.
func TestNoRequestGetsAnUndecodableResponse(t *testing.T) {
	for name, policy := range map[string]acl.Policy{"allowed": {SuperUsers: []string{anonymous}}, "denied": {}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := startInMemory(t, func(c *Config) { c.Authorizer = authorizer.New(policy, slog.New(slog.DiscardHandler)) })
				f.raiseLevel(t)
				for _, letter := range []string{"x", "\xff"} {
					eachStringField(f, strings.Repeat(letter, state.MaxText), func(a *api, frame *transport.Frame, where string) {
						if _, exists := f.meta.View().Topic("t"); !exists && a.key != kmsg.DeleteTopics.Int16() {
							_, _ = f.meta.Propose(t.Context(), createT()) // the name may still be reserved
						}
						if err := f.serveFrame(t, a, frame); err != nil {
							t.Errorf("%s: %v", where, err)
						}
					})
				}
			})
		})
	}
}

// serveFrame handles a request and decodes its response.
func (f *fixture) serveFrame(t *testing.T, a *api, frame *transport.Frame) error {
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	cl := &call{api: a, version: frame.Version, listener: "PLAINTEXT", principal: anonymous, responseMemory: transport.Loan{Pool: f.unsent}}
	defer cl.responseMemory.Drop()
	req, err := decode(a, frame, cl)
	if err != nil {
		return err
	}
	if produce, ok := req.(*kmsg.ProduceRequest); ok {
		produce.Acks = 1
	}
	resp := f.begin(ctx, cl, req).run(ctx)
	head, pieces, _ := appendResponse(nil, nil, cl, resp)
	body := bytes.Join(partition.Buffers(head, pieces), nil)[8:]
	if resp.IsFlexible() && a.key != apiVersionsKey {
		body = body[1:]
	}
	return req.ResponseKind().ReadFrom(body)
}

// storeSetting stores a setting without validation, as an earlier release did.
func (f *fixture) storeSetting(t *testing.T, typ, name, key, value string) {
	t.Helper()
	f.meta.mustApply(t, &statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{
		Type: typ, Name: name, ZnodeVersion: -1, Entries: []*statepb.ConfigEntry{{Name: key, Value: value}}}}})
}

// throttledReplicas returns a list of exactly size bytes that begins with 0:1 and 1:1.
func throttledReplicas(size int) string {
	list := "0:1,1:1"
	for partition := 2; len(list) < size-16; partition++ {
		list += fmt.Sprintf(",%d:1", partition)
	}
	return list + ",9:" + strings.Repeat("0", size-len(list)-3)
}

func TestListsDoNotGrowBeyondTheLimit(t *testing.T) {
	key := setting.LeaderReplicationThrottledReplicas.Name
	f := start(t, nil)
	f.meta.mustApply(t, createT())
	for _, c := range []struct {
		stored int
		op     kmsg.IncrementalAlterConfigOp
		item   string
		want   int16
	}{
		{state.MaxText - 4, kmsg.IncrementalAlterConfigOpAppend, "0:2", 0},
		{state.MaxText - 3, kmsg.IncrementalAlterConfigOpAppend, "0:2", kerr.InvalidConfig.Code},
		{40_000, kmsg.IncrementalAlterConfigOpSubtract, "0:1", 0},
	} {
		f.storeSetting(t, "topics", "t", key, throttledReplicas(c.stored))
		got := roundTrip[*kmsg.IncrementalAlterConfigsResponse](f.dial(t), &kmsg.IncrementalAlterConfigsRequest{
			Resources: []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t",
				Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: key, Op: c.op, Value: &c.item}}}}})
		if r := got.Resources[0]; r.ErrorCode != c.want {
			t.Errorf("%s on %d bytes: error %d, want %d", c.op, c.stored, r.ErrorCode, c.want)
		}
	}
}

func TestStoredLongSettingFailsOnlyItsResource(t *testing.T) {
	leaders, followers := setting.LeaderReplicationThrottledReplicas.Name, setting.FollowerReplicationThrottledReplicas.Name
	f := start(t, nil)
	f.meta.mustApply(t, createT())
	f.storeSetting(t, "topics", "t", leaders, throttledReplicas(40_000))
	req := &kmsg.DescribeConfigsRequest{IncludeSynonyms: true, Resources: []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t"}, {ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "1"}}}
	for _, req.Version = range versions(describeConfigsAPI.max) {
		got := roundTrip[*kmsg.DescribeConfigsResponse](f.dial(t), req).Resources
		if got[0].ErrorCode == 0 || !strings.Contains(*got[0].ErrorMessage, leaders) || got[1].ErrorCode != 0 || len(got[1].Configs) == 0 {
			t.Errorf("v%d: errors %d and %d", req.Version, got[0].ErrorCode, got[1].ErrorCode)
		}
	}
	if lines := f.logs.take(); !strings.Contains(strings.Join(lines, ""), "a response is incomplete") {
		t.Errorf("logged %q", lines)
	}

	// The command line and mirrors get a summary of such a list, but of no other value.
	describeAs := func(clientID string) (values map[string]string, encodable bool) {
		resp, err := f.Ask(t.Context(), acl.Client{}, clientID, req)
		if err != nil {
			t.Fatal(err)
		}
		values = map[string]string{}
		for _, c := range resp.(*kmsg.DescribeConfigsResponse).Resources[0].Configs {
			values[c.Name] = *c.Value
		}
		return values, resp.AppendTo(nil) != nil
	}
	for _, lists := range [][2]string{{leaders, followers}, {followers, leaders}} {
		f.storeSetting(t, "topics", "t", lists[0], throttledReplicas(40_000))
		f.storeSetting(t, "topics", "t", lists[1], "0:1,1:1")
		for _, clientID := range []string{kafkaext.CLIID, kafkaext.VerifierID} {
			got, encodable := describeAs(clientID)
			if !encodable || got[lists[0]] != "0:1,... (40000 bytes)" || got[lists[1]] != "0:1,1:1" {
				t.Errorf("%s gets %.50q and %.50q", clientID, got[lists[0]], got[lists[1]])
			}
			if CheckTopicSetting(lists[0], got[lists[0]]) == nil {
				t.Error("the summary can be written back")
			}
		}
	}
	f.storeSetting(t, "topics", "t", setting.CleanupPolicy.Name, tooLongText)
	if got, _ := describeAs(kafkaext.CLIID); got[setting.CleanupPolicy.Name] != tooLongText {
		t.Error("another setting was summarized")
	}
}

func TestStoredLongNamesHideNoOthers(t *testing.T) {
	f := start(t, nil)
	f.raiseLevel(t)
	user, err := NewUser("ann", "secret")
	if err != nil {
		t.Fatal(err)
	}
	credential := user.GetSetConfig().Entries[0]
	for _, name := range []string{"ann", tooLongText} {
		f.storeSetting(t, "users", name, credential.Name, credential.Value)
		f.storeSetting(t, "users", name, "producer_byte_rate", "1000000")
	}
	c := f.dial(t)
	users := roundTrip[*kmsg.DescribeUserSCRAMCredentialsResponse](c, &kmsg.DescribeUserSCRAMCredentialsRequest{}).Results
	if len(users) != 2 || users[0].User != "ann" || users[0].ErrorCode != 0 || users[1].ErrorCode == 0 {
		t.Errorf("users: %.100v", users)
	}
	quotas := roundTrip[*kmsg.DescribeClientQuotasResponse](c, &kmsg.DescribeClientQuotasRequest{}).Entries
	if len(quotas) != 1 || *quotas[0].Entity[0].Name != "ann" {
		t.Errorf("quotas: %.100v", quotas)
	}
	if _, err := NewUser(tooLongText, "secret"); err == nil {
		t.Error("a user with a long name was created")
	}
}

func TestLongACLs(t *testing.T) {
	f := startWithACLs(t)
	f.grant(t, onCluster(acl.Alter))
	c := f.dial(t)
	growing := strings.Repeat("\xff", state.MaxText/3+1)
	for i, names := range [][3]string{{growing, "User:a", "*"}, {"t", "User:" + growing, "*"}, {"t", "User:a", growing}} {
		got := roundTrip[*kmsg.CreateACLsResponse](c, &kmsg.CreateACLsRequest{Version: 1, Creations: []kmsg.CreateACLsRequestCreation{{
			ResourceType: acl.Topic, ResourceName: names[0], ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
			Principal: names[1], Host: names[2], Operation: acl.Read, PermissionType: kmsg.ACLPermissionTypeAllow}}})
		if code := got.Results[0].ErrorCode; code != kerr.InvalidRequest.Code {
			t.Errorf("ACL %d: error %d", i, code)
		}
	}

	stored := []acl.Entry{{Principal: tooLongText, Host: tooLongText, Operation: acl.Read}}
	pattern := acl.Pattern{Type: acl.Topic, Name: tooLongText}
	if fault := f.handlers.changeList(t.Context(), pattern, func([]acl.Entry) []acl.Entry { return stored }); fault != nil {
		t.Fatal(fault)
	}
	listed := roundTrip[*kmsg.DescribeACLsResponse](c, &kmsg.DescribeACLsRequest{Version: 1, ResourceType: kmsg.ACLResourceTypeAny,
		ResourcePatternType: kmsg.ACLResourcePatternTypeAny, Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny})
	if listed.ErrorCode != 0 || len(listed.Resources) != 1 || listed.Resources[0].ResourceName != acl.ClusterName {
		t.Errorf("listed %.100v", listed)
	}
	deleted := roundTrip[*kmsg.DeleteACLsResponse](c, &kmsg.DeleteACLsRequest{Version: 1, Filters: []kmsg.DeleteACLsRequestFilter{{
		ResourceType: acl.Topic, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
		Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny}}}).Results[0]
	if len(deleted.MatchingACLs) != 1 || deleted.MatchingACLs[0].ErrorCode != 0 {
		t.Errorf("deleted %.100v", deleted)
	}
}
