package kafkawire

import (
	"bytes"
	"reflect"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/testtool/kafkafields"
)

var long = strings.Repeat("x", maxString+1)

// received returns what a client decodes from resp.
func received[R kmsg.Response](t *testing.T, resp R) (got R, lost string) {
	t.Helper()
	out, lost := AppendResponse([]byte("head"), resp)
	body, ok := bytes.CutPrefix(out, []byte("head"))
	got = kmsg.ResponseForKey(resp.Key()).(R)
	got.SetVersion(resp.GetVersion())
	if err := got.ReadFrom(body); err != nil || !ok {
		t.Fatalf("%T v%d: header kept: %v; error: %v", resp, resp.GetVersion(), ok, err)
	}
	return got, lost
}

func TestEveryResponseWithALongStringIsDecodable(t *testing.T) {
	for key := range int16(kmsg.MaxKey + 1) {
		kind := kmsg.ResponseForKey(key)
		for version := int16(0); kind != nil && version <= kind.MaxVersion(); version++ {
			resp := kmsg.ResponseForKey(key)
			fields := kafkafields.Fill(resp)
			resp.SetVersion(version)
			before := resp.AppendTo(nil)
			for path, field := range fields {
				field.SetString(long)
				received(t, resp)
				unchanged := field.String() == long
				field.SetString("t")
				if !unchanged || !bytes.Equal(resp.AppendTo(nil), before) {
					t.Fatalf("%T v%d was modified because of %s", resp, version, path)
				}
			}
		}
	}
}

func TestOnlyTheResourceWithALongStringGetsAnError(t *testing.T) {
	resource := func(name, value string) kmsg.DescribeConfigsResponseResource {
		return kmsg.DescribeConfigsResponseResource{ResourceName: name,
			Configs: []kmsg.DescribeConfigsResponseResourceConfig{{Name: "some.key", Value: &value}}}
	}
	got, lost := received(t, &kmsg.DescribeConfigsResponse{Version: 1,
		Resources: []kmsg.DescribeConfigsResponseResource{resource("a", "1"), resource("b", long), resource("c", long[1:])}})
	a, b, c := got.Resources[0], got.Resources[1], got.Resources[2]
	if a.ErrorCode != 0 || *a.Configs[0].Value != "1" || c.ErrorCode != 0 || *c.Configs[0].Value != long[1:] {
		t.Errorf("the other resources have the errors %d and %d, or other values", a.ErrorCode, c.ErrorCode)
	}
	if b.ErrorCode != kerr.UnknownServerError.Code || len(b.Configs) != 0 || *b.ErrorMessage != lost {
		t.Errorf("%.100v", b)
	}
	if !strings.Contains(lost, `Value of "some.key" has 32768 bytes`) {
		t.Errorf("the reason is %q", lost)
	}
}

func TestItemsWithoutAnErrorCodeAreLeftOut(t *testing.T) {
	acls, lost := received(t, &kmsg.DescribeACLsResponse{Resources: []kmsg.DescribeACLsResponseResource{
		{ResourceName: long, ACLs: []kmsg.DescribeACLsResponseResourceACL{{Principal: "User:a"}}},
		{ResourceName: "t", ACLs: []kmsg.DescribeACLsResponseResourceACL{{Principal: long}, {Principal: "User:b"}}}}})
	if r := acls.Resources; acls.ErrorCode != 0 || lost == "" || len(r) != 1 || len(r[0].ACLs) != 1 || r[0].ACLs[0].Principal != "User:b" {
		t.Errorf("%.100v, with the reason %q", acls, lost)
	}

	type entity = []kmsg.DescribeClientQuotasResponseEntryEntity
	kept := entity{{Type: "user", Name: new("b")}}
	quotas, _ := received(t, &kmsg.DescribeClientQuotasResponse{Entries: []kmsg.DescribeClientQuotasResponseEntry{
		{Entity: entity{{Type: "client-id", Name: &long}, {Type: "user", Name: new("a")}}}, {Entity: kept}}})
	if len(quotas.Entries) != 1 || !reflect.DeepEqual(quotas.Entries[0].Entity, kept) {
		t.Errorf("%.100v", quotas)
	}

	groups, _ := received(t, &kmsg.ConsumerGroupDescribeResponse{Groups: []kmsg.ConsumerGroupDescribeResponseGroup{
		{Members: []kmsg.ConsumerGroupDescribeResponseGroupMember{{SubscribedTopics: []string{"t", long}}}}}})
	if g := groups.Groups[0]; g.ErrorCode == 0 || len(g.Members) != 0 {
		t.Errorf("%.100v", g)
	}
}

func TestLongStringOutsideAnyListFailsTheResponse(t *testing.T) {
	for code, want := range map[int16]int16{0: kerr.UnknownServerError.Code, kerr.InvalidGroupID.Code: kerr.InvalidGroupID.Code} {
		if got, _ := received(t, &kmsg.JoinGroupResponse{ErrorCode: code, MemberID: long}); got.ErrorCode != want {
			t.Errorf("error %d became %d, want %d", code, got.ErrorCode, want)
		}
	}
}

func TestDescriptionsAreOnlyShortened(t *testing.T) {
	text := "cause " + strings.Repeat("€", maxString) + " remedy"
	for path, resp := range map[string]kmsg.Response{
		".Topics.ErrorMessage": &kmsg.CreateTopicsResponse{},
		".Brokers.Rack":        &kmsg.MetadataResponse{},
		".Status.StatusDetail": &kmsg.StreamsGroupHeartbeatResponse{},
	} {
		field := kafkafields.Fill(resp)[path]
		resp.SetVersion(resp.MaxVersion())
		field.SetString(text)
		got, lost := AppendResponse(nil, resp)
		field.SetString(Shorten(text))
		if !bytes.Equal(got, resp.AppendTo(nil)) || lost != "" {
			t.Errorf("more than %s has changed: %q", path, lost)
		}
	}
	if s := Shorten(text); !strings.HasPrefix(s, "cause €") || !strings.HasSuffix(s, "€ remedy") || !utf8.ValidString(s) {
		t.Errorf("shortened to %q", s)
	}
}

func TestAppendRequest(t *testing.T) {
	if _, err := AppendRequest(nil, &kmsg.HeartbeatRequest{Version: 4, Group: long}); err == nil {
		t.Error("a long string was encoded")
	}
	for _, req := range []kmsg.Request{&kmsg.HeartbeatRequest{Version: 4, Group: long[1:]}, &kmsg.ApiVersionsRequest{}} {
		if got, err := AppendRequest(nil, req); err != nil || !bytes.Equal(got, req.AppendTo(nil)) {
			t.Errorf("%T: %d bytes, error %v", req, len(got), err)
		}
	}
}
