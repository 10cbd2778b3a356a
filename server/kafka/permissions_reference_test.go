package kafka

import (
	"bufio"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
)

// dialFrom connects from the given loopback address, so that ACLs can distinguish clients by host.
func dialFrom(t *testing.T, host, addr string) *client {
	t.Helper()
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(host)}}
	c, err := d.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return &client{t: t, c: c, in: bufio.NewReader(c)}
}

// aclBroker is a broker whose ACLs are managed from 127.0.0.1 and tested from clientHost.
type aclBroker struct {
	addr  string
	admin *client
}

// The clients under test connect from clientHost. unusedHost occurs only in ACLs.
const clientHost, unusedHost = "127.0.0.2", "10.0.0.1"

type aclBinding struct {
	acl.Pattern
	acl.Entry
}

func allowed(host string, needs ...permission) (out []aclBinding) {
	for _, n := range needs {
		out = append(out, aclBinding{acl.Pattern{Type: n.typ, Name: n.name}, acl.Entry{Principal: anonymous, Host: host, Operation: n.op, Allow: true}})
	}
	return out
}

// set replaces all ACLs except the administrator's, and waits until the broker has applied them.
func (b *aclBroker) set(t *testing.T, all []aclBinding) {
	t.Helper()
	remove := kmsg.NewPtrDeleteACLsRequest()
	remove.Version = 3
	for _, host := range []string{clientHost, unusedHost, "*"} {
		remove.Filters = append(remove.Filters, kmsg.DeleteACLsRequestFilter{ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny, Host: &host,
			Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny})
	}
	for _, r := range roundTrip[*kmsg.DeleteACLsResponse](b.admin, remove).Results {
		if r.ErrorCode != 0 {
			t.Fatalf("%+v", r)
		}
	}
	b.add(t, all)
	b.admin.awaitKafkaMetadata() // the previous ACLs may equal the new ones, and would pass the check below
	describe := kmsg.NewPtrDescribeACLsRequest()
	describe.Version, describe.ResourceType, describe.ResourcePatternType = 3, kmsg.ACLResourceTypeAny, kmsg.ACLResourcePatternTypeAny
	describe.Operation, describe.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	waitFor(t, func() bool {
		known := map[aclBinding]bool{}
		for _, r := range roundTrip[*kmsg.DescribeACLsResponse](b.admin, describe).Resources {
			for _, a := range r.ACLs {
				if a.Host != "127.0.0.1" {
					known[aclBinding{acl.Pattern{Type: r.ResourceType, Name: r.ResourceName, Prefixed: r.ResourcePatternType == kmsg.ACLResourcePatternTypePrefixed},
						acl.Entry{Principal: a.Principal, Host: a.Host, Operation: a.Operation, Allow: a.PermissionType == kmsg.ACLPermissionTypeAllow}}] = true
				}
			}
		}
		wanted := map[aclBinding]bool{}
		for _, l := range all {
			wanted[l] = true
		}
		return maps.Equal(known, wanted)
	})
}

func (b *aclBroker) add(t *testing.T, all []aclBinding) {
	t.Helper()
	create := kmsg.NewPtrCreateACLsRequest()
	create.Version = 3
	for _, l := range all {
		create.Creations = append(create.Creations, kmsg.CreateACLsRequestCreation{ResourceType: l.Type, ResourceName: l.Name, ResourcePatternType: l.Kind(),
			Principal: l.Principal, Host: l.Host, Operation: l.Operation, PermissionType: l.Permission()})
	}
	for _, r := range roundTrip[*kmsg.CreateACLsResponse](b.admin, create).Results {
		if r.ErrorCode != 0 {
			t.Fatalf("%+v", r)
		}
	}
}

// With the same ACLs, Apache Kafka 4.4 and barnabas make the same authorization decisions.
func TestAuthorizationLikeKafka44(t *testing.T) {
	f := start(t, func(c *Config) { c.Authorizer = authorizer.New(acl.Policy{Open: true}, slog.New(slog.DiscardHandler)) })
	f.raiseLevel(t)
	real := reference.Kafka44(t, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found=true",
		"controller.quorum.append.linger.ms=0") // the test waits for hundreds of metadata writes
	both := []*aclBroker{{real.Addr, dialKafka(t, real)}, {f.addr, f.dial(t)}}
	for _, b := range both {
		b.add(t, allowed("127.0.0.1", onCluster(acl.All))) // first, because Kafka's internal requests need it
		b.add(t, allowed("127.0.0.1", permission{acl.All, acl.Topic, "*"}, permission{acl.All, acl.Group, "*"}, permission{acl.All, acl.TransactionalID, "*"}))
		awaitCoordinators(b.admin)
	}
	t.Run("requests", func(t *testing.T) { compareAPIDenials(t, both) })
	t.Run("lists", func(t *testing.T) { compareRandomACLs(t, both) })
}

// compareRandomACLs compares the authorized operations that Metadata reports under random ACLs.
func compareRandomACLs(t *testing.T, both []*aclBroker) {
	seed := testtool.Seed(t)
	r := rand.New(rand.NewPCG(seed, 0))
	draw := func(from ...string) string { return from[r.IntN(len(from))] }
	names := []string{"a", "ab", "abc", "b"}
	for _, b := range both {
		waitFor(t, func() bool {
			return !slices.ContainsFunc(roundTrip[*kmsg.MetadataResponse](b.admin, metadataRequest(12, names...)).Topics, func(m kmsg.MetadataResponseTopic) bool { return m.ErrorCode != 0 })
		})
	}
	different := map[string]bool{}
	for range 60 {
		var all []aclBinding
		for range r.IntN(7) {
			all = append(all, aclBinding{acl.Pattern{Type: acl.Topic, Name: draw("a", "ab", "abc", "b", "*"), Prefixed: r.IntN(3) == 0},
				acl.Entry{Principal: draw(anonymous, anonymous, "User:*", "User:bob"), Host: draw(clientHost, "*", unusedHost), Operation: acl.All + kmsg.ACLOperation(r.IntN(10)), Allow: r.IntN(4) > 0}})
		}
		var responses [2]string
		for i, b := range both {
			b.set(t, all)
			topics := roundTrip[*kmsg.MetadataResponse](dialFrom(t, clientHost, b.addr), metadataRequest(12, names...)).Topics
			slices.SortFunc(topics, func(a, b kmsg.MetadataResponseTopic) int { return strings.Compare(*a.Topic, *b.Topic) })
			for _, m := range topics {
				responses[i] += fmt.Sprintf("%s: error %d, operations %b; ", *m.Topic, m.ErrorCode, m.AuthorizedOperations)
			}
		}
		different[responses[0]] = true
		if responses[0] != responses[1] {
			t.Fatalf("%+v\nKafka    %s\nbarnabas %s", all, responses[0], responses[1])
		}
	}
	if len(different) < 15 {
		t.Errorf("there were only %d different answers", len(different))
	}
}

// compareAPIDenials compares each API's authorization errors with none, all but one, and all of its
// required permissions.
func compareAPIDenials(t *testing.T, both []*aclBroker) {
	versions := map[int16]int16{}
	for _, k := range roundTrip[*kmsg.ApiVersionsResponse](both[0].admin, kmsg.NewPtrApiVersionsRequest()).ApiKeys {
		versions[k.ApiKey] = k.MaxVersion
	}
	for _, a := range served() {
		newest, known := versions[a.key]
		row := requiredPermissions[a.key]
		if !known || len(row.needs) == 0 {
			continue
		}
		cases := [][]permission{nil, row.needs}
		if len(row.needs) > 1 {
			for i := range row.needs {
				cases = append(cases, slices.Delete(slices.Clone(row.needs), i, i+1))
			}
		}
		for _, granted := range cases {
			var answers [2][]int16
			var responses [2]kmsg.Response
			for i, b := range both {
				b.set(t, allowed(clientHost, granted...))
				topic := b.topic(t)
				req := a.newRequest(min(a.max, newest))
				fillRequest(reflect.ValueOf(req).Elem())
				req.SetVersion(min(a.max, newest))
				if row.change != nil {
					row.change(req)
				}
				setTopicIDs(reflect.ValueOf(req).Elem(), topic)
				c := dialFrom(t, clientHost, b.addr)
				if p, ok := req.(*kmsg.ProduceRequest); ok {
					p.Topics[0].Partitions[0].Records = batch(t, "x")
				}
				c.send(req)
				late := time.AfterFunc(20*time.Second, func() { _ = c.c.Close() })
				_, body, err := c.frame()
				late.Stop()
				if err != nil {
					t.Errorf("%s v%d with %v: %v from %d", a.name, req.GetVersion(), granted, err, i)
					continue
				}
				responses[i] = req.ResponseKind()
				if responses[i].IsFlexible() && a.key != apiVersionsKey {
					body = body[1:]
				}
				if err := responses[i].ReadFrom(body); err != nil {
					t.Errorf("%s v%d with %v: %v from %d", a.name, req.GetVersion(), granted, err, i)
				}
				for _, code := range errorCodes(reflect.ValueOf(responses[i])) {
					switch code {
					case kerr.TopicAuthorizationFailed.Code, kerr.GroupAuthorizationFailed.Code, kerr.ClusterAuthorizationFailed.Code, kerr.TransactionalIDAuthorizationFailed.Code:
						answers[i] = append(answers[i], code)
					}
				}
				slices.Sort(answers[i])
				answers[i] = slices.Compact(answers[i]) // some APIs repeat the top-level error for each item
			}
			if !slices.Equal(answers[0], answers[1]) {
				t.Errorf("%s v%d with %v:\nKafka    %v %+v\nbarnabas %v %+v", a.name, min(a.max, newest), granted, answers[0], responses[0], answers[1], responses[1])
			}
		}
	}
}

// topic returns the ID of topic "t". It recreates the topic and the committed offset of group "t",
// which the previous request may have deleted.
func (b *aclBroker) topic(t *testing.T) (id [16]byte) {
	t.Helper()
	waitFor(t, func() bool {
		got := roundTrip[*kmsg.MetadataResponse](b.admin, metadataRequest(12, "t")).Topics[0]
		id = got.TopicID
		return got.ErrorCode == 0
	})
	commit := kmsg.NewPtrOffsetCommitRequest()
	commit.Version, commit.Group, commit.Generation = 8, "t", -1
	commit.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{LeaderEpoch: -1}}}}
	waitFor(t, func() bool {
		return roundTrip[*kmsg.OffsetCommitResponse](b.admin, commit).Topics[0].Partitions[0].ErrorCode == 0
	})
	return id
}

// setTopicIDs replaces the placeholder topic IDs that fillRequest set.
func setTopicIDs(v reflect.Value, id [16]byte) {
	switch v.Kind() {
	case reflect.Slice:
		for i := range v.Len() {
			setTopicIDs(v.Index(i), id)
		}
	case reflect.Array:
		if !v.IsZero() {
			v.Set(reflect.ValueOf(id).Convert(v.Type()))
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).Name != "UnknownTags" {
				setTopicIDs(v.Field(i), id)
			}
		}
	}
}
