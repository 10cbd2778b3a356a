package kafka

import (
	"context"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

const anonymous = "User:ANONYMOUS"

// startWithACLs starts a broker with an authorizer, and with the topic t.
func startWithACLs(t testing.TB) *fixture {
	f := start(t, func(c *Config) {
		c.Authorizer = authorizer.New(acl.Policy{SuperUsers: []string{"User:root"}}, slog.New(slog.DiscardHandler))
	})
	f.meta.mustApply(t, createT())
	return f
}

// raiseLevel raises the cluster to the highest feature level.
func (f *fixture) raiseLevel(t testing.TB) {
	t.Helper()
	f.meta.raise(t, state.MaxLevel)
}

// grant replaces all ACLs with the given permissions for User:ANONYMOUS at 127.0.0.1.
func (f *fixture) grant(t testing.TB, needs ...permission) {
	t.Helper()
	lists := map[acl.Pattern][]acl.Entry{}
	for _, l := range f.rules().Chosen(&acl.Filter{Type: kmsg.ACLResourceTypeAny, Kind: kmsg.ACLResourcePatternTypeAny, Operation: kmsg.ACLOperationAny, Permission: kmsg.ACLPermissionTypeAny}) {
		lists[l.Pattern] = nil
	}
	for _, n := range needs {
		p := acl.Pattern{Type: n.typ, Name: n.name}
		lists[p] = append(lists[p], acl.Entry{Principal: anonymous, Host: "127.0.0.1", Operation: n.op, Allow: true})
	}
	for p, entries := range lists {
		if fault := f.handlers.changeList(context.Background(), p, func([]acl.Entry) []acl.Entry { return entries }); fault != nil {
			t.Fatal(fault)
		}
	}
}

// fillRequest sets every string in a request to "t", and adds one item to each list.
func fillRequest(v reflect.Value) {
	switch v.Kind() {
	case reflect.String:
		v.SetString("t")
	case reflect.Pointer:
		if v.Type().Elem().Kind() == reflect.String {
			v.Set(reflect.New(v.Type().Elem()))
			fillRequest(v.Elem())
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			v.SetBytes([]byte("t"))
			return
		}
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		if d, ok := v.Index(0).Addr().Interface().(interface{ Default() }); ok {
			d.Default()
		}
		fillRequest(v.Index(0))
	case reflect.Array:
		reflect.Copy(v, reflect.ValueOf([]byte("0123456789abcdef")))
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).Name != "UnknownTags" {
				fillRequest(v.Field(i))
			}
		}
	}
}

// errorCodes gathers every error in a response.
func errorCodes(v reflect.Value) (codes []int16) {
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			return errorCodes(v.Elem())
		}
	case reflect.Slice:
		for i := range v.Len() {
			codes = append(codes, errorCodes(v.Index(i))...)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).Name == "ErrorCode" {
				codes = append(codes, int16(v.Field(i).Int()))
			} else {
				codes = append(codes, errorCodes(v.Field(i))...)
			}
		}
	}
	return codes
}

func onT(op kmsg.ACLOperation, typ kmsg.ACLResourceType) permission { return permission{op, typ, "t"} }

// requiredPermissions lists, by API key, all permissions needed for a request built by fillRequest.
// since is the first version that can return the error, and change makes the request valid.
var requiredPermissions = map[int16]struct {
	needs  []permission
	since  int16
	change func(kmsg.Request)
}{
	0: {needs: []permission{onT(acl.Write, acl.Topic)}, change: func(r kmsg.Request) {
		r.(*kmsg.ProduceRequest).Acks, r.(*kmsg.ProduceRequest).TransactionID = -1, nil
	}},
	1: {needs: []permission{onT(acl.Read, acl.Topic)}, change: func(r kmsg.Request) {
		r.(*kmsg.FetchRequest).SessionEpoch, r.(*kmsg.FetchRequest).ForgottenTopics = -1, nil
	}},
	2: {needs: []permission{onT(acl.Describe, acl.Topic)}},
	3: {needs: []permission{onT(acl.Describe, acl.Topic)}, change: func(r kmsg.Request) {
		if m := r.(*kmsg.MetadataRequest); m.Version >= 12 {
			m.Topics[0].Topic = nil
		}
	}},
	8:  {needs: []permission{onT(acl.Read, acl.Group), onT(acl.Read, acl.Topic)}},
	9:  {needs: []permission{onT(acl.Describe, acl.Group), onT(acl.Describe, acl.Topic)}},
	10: {needs: []permission{onT(acl.Describe, acl.Group)}},
	11: {needs: []permission{onT(acl.Read, acl.Group)}},
	12: {needs: []permission{onT(acl.Read, acl.Group)}},
	13: {needs: []permission{onT(acl.Read, acl.Group)}},
	14: {needs: []permission{onT(acl.Read, acl.Group)}},
	15: {needs: []permission{onT(acl.Describe, acl.Group)}},
	16: {},
	17: {},
	18: {},
	19: {needs: []permission{onT(acl.Create, acl.Topic)}},
	20: {needs: []permission{onT(acl.Delete, acl.Topic)}, change: func(r kmsg.Request) {
		if d := r.(*kmsg.DeleteTopicsRequest); d.Version >= 6 {
			d.Topics[0].Topic, d.Topics[0].TopicID = nil, [16]byte([]byte("0123456789abcdef"))
		}
	}},
	21: {needs: []permission{onT(acl.Delete, acl.Topic)}},
	22: {needs: []permission{onT(acl.Write, acl.TransactionalID)}},
	23: {needs: []permission{onT(acl.Describe, acl.Topic)}},
	24: {needs: []permission{onT(acl.Write, acl.TransactionalID), onT(acl.Write, acl.Topic)}},
	25: {needs: []permission{onT(acl.Write, acl.TransactionalID), onT(acl.Read, acl.Group)}},
	26: {needs: []permission{onT(acl.Write, acl.TransactionalID)}},
	27: {needs: []permission{onCluster(acl.Alter)}},
	28: {needs: []permission{onT(acl.Write, acl.TransactionalID), onT(acl.Read, acl.Group), onT(acl.Read, acl.Topic)}},
	29: {needs: []permission{onCluster(acl.Describe)}, change: func(r kmsg.Request) {
		d := r.(*kmsg.DescribeACLsRequest)
		d.ResourceType, d.ResourcePatternType, d.Operation, d.PermissionType = acl.Topic, kmsg.ACLResourcePatternTypeLiteral, acl.Read, kmsg.ACLPermissionTypeAllow
	}},
	30: {needs: []permission{onCluster(acl.Alter)}, change: func(r kmsg.Request) {
		r.(*kmsg.CreateACLsRequest).Creations = []kmsg.CreateACLsRequestCreation{{ResourceType: acl.Topic, ResourceName: "other", ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
			Principal: "User:t", Host: "*", Operation: acl.Read, PermissionType: kmsg.ACLPermissionTypeAllow}}
	}},
	31: {needs: []permission{onCluster(acl.Alter)}, change: func(r kmsg.Request) {
		r.(*kmsg.DeleteACLsRequest).Filters = []kmsg.DeleteACLsRequestFilter{{ResourceType: acl.Topic, ResourcePatternType: kmsg.ACLResourcePatternTypePrefixed,
			Operation: acl.Read, PermissionType: kmsg.ACLPermissionTypeAllow}}
	}},
	32: {needs: []permission{onT(acl.DescribeConfigs, acl.Topic)}, change: func(r kmsg.Request) {
		r.(*kmsg.DescribeConfigsRequest).Resources[0].ResourceType = kmsg.ConfigResourceTypeTopic
	}},
	33: {needs: []permission{onT(acl.AlterConfigs, acl.Topic)}, change: func(r kmsg.Request) {
		r.(*kmsg.AlterConfigsRequest).Resources[0].ResourceType = kmsg.ConfigResourceTypeTopic
	}},
	34: {needs: []permission{onCluster(acl.Alter)}},
	35: {needs: []permission{onCluster(acl.Describe)}, since: 3},
	36: {},
	37: {needs: []permission{onT(acl.Alter, acl.Topic)}},
	38: {}, // a client's own token needs no ACL; see TestDelegationTokens
	39: {},
	40: {},
	41: {},
	42: {needs: []permission{onT(acl.Delete, acl.Group)}},
	43: {needs: []permission{onCluster(acl.Alter)}},
	44: {needs: []permission{onT(acl.AlterConfigs, acl.Group)}, change: func(r kmsg.Request) {
		r.(*kmsg.IncrementalAlterConfigsRequest).Resources[0].ResourceType = kmsg.ConfigResourceTypeGroupConfig
	}},
	45: {needs: []permission{onCluster(acl.Alter)}},
	46: {needs: []permission{onCluster(acl.Describe)}},
	47: {needs: []permission{onT(acl.Delete, acl.Group), onT(acl.Read, acl.Topic)}},
	48: {needs: []permission{onCluster(acl.DescribeConfigs)}},
	49: {needs: []permission{onCluster(acl.AlterConfigs)}},
	50: {needs: []permission{onCluster(acl.Describe)}},
	51: {needs: []permission{onCluster(acl.Alter)}},
	55: {needs: []permission{onCluster(acl.Describe)}},
	57: {needs: []permission{onCluster(acl.Alter)}},
	60: {},
	61: {needs: []permission{onT(acl.Read, acl.Topic)}},
	64: {needs: []permission{onCluster(acl.Alter)}},
	65: {needs: []permission{onT(acl.Describe, acl.TransactionalID)}},
	66: {},
	68: {needs: []permission{onT(acl.Read, acl.Group), onT(acl.Describe, acl.Topic)}},
	69: {needs: []permission{onT(acl.Describe, acl.Group)}},
	71: {},
	72: {},
	74: {needs: []permission{onCluster(acl.DescribeConfigs)}},
	75: {needs: []permission{onT(acl.Describe, acl.Topic)}},
	76: {needs: []permission{onT(acl.Read, acl.Group), onT(acl.Describe, acl.Topic)}, change: func(r kmsg.Request) {
		r.(*kmsg.ShareGroupHeartbeatRequest).MemberEpoch = 1 // joining would add a subscription that ShareGroupDescribe must authorize
	}},
	77: {needs: []permission{onT(acl.Describe, acl.Group)}},
	78: {needs: []permission{onT(acl.Read, acl.Group), onT(acl.Read, acl.Topic)}, change: func(r kmsg.Request) {
		f := r.(*kmsg.ShareFetchRequest)
		f.Topics[0].Partitions[0].AcknowledgementBatches, f.ForgottenTopicsData, f.MaxRecords = nil, nil, 1
	}},
	79: {needs: []permission{onT(acl.Read, acl.Group)}}, // topics are authorized only within a session
	88: {needs: []permission{onT(acl.Read, acl.Group), onT(acl.Describe, acl.Topic)}, change: func(r kmsg.Request) {
		r.(*kmsg.StreamsGroupHeartbeatRequest).Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{
			Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{{SubtopologyID: "0", SourceTopics: []string{"t"}}}}
	}},
	89: {needs: []permission{onT(acl.Describe, acl.Group)}},
	90: {needs: []permission{onT(acl.Describe, acl.Group), onT(acl.Describe, acl.Topic)}},
	91: {needs: []permission{onT(acl.Read, acl.Group)}}, // topics: see TestShareOffsetPermissions
	92: {needs: []permission{onT(acl.Delete, acl.Group)}},
	93: {needs: []permission{onT(acl.Read, acl.Group)}},
	94: {needs: []permission{onCluster(acl.Alter)}},
}

// Every version of every API succeeds with exactly its required permissions. It is denied if one is
// missing, even if other resources or other operations are granted instead.
func TestEveryAPIRequiresItsPermissions(t *testing.T) {
	f := startWithACLs(t)
	f.raiseLevel(t)
	refused := []int16{kerr.TopicAuthorizationFailed.Code, kerr.GroupAuthorizationFailed.Code, kerr.ClusterAuthorizationFailed.Code, kerr.TransactionalIDAuthorizationFailed.Code}
	implies := map[kmsg.ACLOperation][]kmsg.ACLOperation{acl.Describe: {acl.Read, acl.Write, acl.Delete, acl.Alter}, acl.DescribeConfigs: {acl.AlterConfigs}}
	for _, a := range served() {
		row, ok := requiredPermissions[a.key]
		if !ok || a.rule == nil {
			t.Errorf("%s has no rule, or no row here", a.name)
			continue
		}
		for _, v := range versions(a.max)[a.min:] {
			try := func(what string, want bool, granted ...permission) {
				t.Helper()
				f.grant(t, granted...)
				if _, ok := f.meta.View().Topic("t"); !ok { // the previous request may have deleted it
					f.meta.mustApply(t, createT())
				}
				if a.key == kmsg.OffsetDelete.Int16() { // reports its topics only for a group that exists
					f.meta.mustApply(t, &statepb.Command{Body: &statepb.Command_CommitOffsets{CommitOffsets: &statepb.CommitOffsets{
						Group: "t", Generation: -1, Items: []*statepb.OffsetItem{{Topic: "t"}}}}})
				}
				req := a.newRequest(v)
				fillRequest(reflect.ValueOf(req).Elem())
				req.SetVersion(v)
				if row.change != nil {
					row.change(req)
				}
				resp := roundTrip[kmsg.Response](f.dial(t), req)
				codes := errorCodes(reflect.ValueOf(resp))
				got := slices.ContainsFunc(codes, func(c int16) bool { return slices.Contains(refused, c) })
				if got == want {
					t.Errorf("%s v%d with %s: errors %v of %+v", a.name, v, what, codes, resp)
				}
			}
			try("the required permissions", true, row.needs...)
			if len(row.needs) == 0 || v < row.since {
				continue
			}
			try("nothing", false)
			for i, n := range row.needs {
				others := slices.Delete(slices.Clone(row.needs), i, i+1)
				try(fmt.Sprintf("all but %v", n), false, others...)
				try("a permission on another resource", false, append(others, permission{acl.All, n.typ, "tt"})...)
				for op := acl.Read; op <= acl.IdempotentWrite; op++ {
					if op != n.op && !slices.Contains(implies[n.op], op) && !(a.key == 27 && op == acl.ClusterAction) {
						others = append(others, permission{op, n.typ, n.name})
					}
				}
				try(fmt.Sprintf("everything but %v", n), false, others...)
			}
		}
	}
	lines := strings.Join(f.logs.take(), "\n")
	if n := strings.Count(lines, "request not authorized"); n == 0 || n > 20*len(requiredPermissions) || !strings.Contains(lines, "principal="+anonymous) {
		t.Errorf("%d denials were logged, want a rate-limited number that name the principal", n)
	}
}

// Altering or deleting share group offsets requires Read on the topic.
func TestShareOffsetPermissions(t *testing.T) {
	f := startWithACLs(t)
	f.raiseLevel(t)
	alter, forget := kmsg.NewPtrAlterShareGroupOffsetsRequest(), kmsg.NewPtrDeleteShareGroupOffsetsRequest()
	alter.GroupID, alter.Topics = "t", []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: "t", Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{}}}}
	forget.GroupID, forget.Topics = "t", []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: "t"}}
	for _, may := range []bool{true, false} {
		needs, want := []permission{onT(acl.Read, acl.Group), onT(acl.Delete, acl.Group)}, kerr.TopicAuthorizationFailed.Code
		if may {
			needs, want = append(needs, onT(acl.Read, acl.Topic)), 0
		}
		f.grant(t, needs...)
		if got := roundTrip[*kmsg.AlterShareGroupOffsetsResponse](f.dial(t), alter); got.ErrorCode != 0 || got.Topics[0].Partitions[0].ErrorCode != want {
			t.Errorf("alter, may read %v: %+v", may, got)
		}
		if got := roundTrip[*kmsg.DeleteShareGroupOffsetsResponse](f.dial(t), forget); got.ErrorCode != 0 || got.Topics[0].ErrorCode != want {
			t.Errorf("delete, may read %v: %+v", may, got)
		}
	}
}

// A waiting ShareFetch returns no records once Read on the topic is revoked. They stay available.
func TestShareFetchReauthorizesTopic(t *testing.T) {
	testShareFetchReauthorizes(t, permission{acl.Write, acl.Topic, "t"}, kerr.TopicAuthorizationFailed.Code)
}

// Revoking Read on the group fails a waiting ShareFetch too.
func TestShareFetchReauthorizesGroup(t *testing.T) {
	testShareFetchReauthorizes(t, permission{acl.Describe, acl.Group, "g"}, kerr.GroupAuthorizationFailed.Code)
}

// left is the only permission that remains on the topic or group.
func testShareFetchReauthorizes(t *testing.T, left permission, want int16) {
	f := start(t, func(c *Config) { c.Authorizer = authorizer.New(acl.Policy{Open: true}, slog.New(slog.DiscardHandler)) })
	f.raiseLevel(t)
	e := newShareScenario(t, f.addr)
	e.topic = createTopic(e.conn("tool"), 7, "t", 1, 1, nil).TopicID
	e.begin("g")
	e.beat("a", "joins", e.joining)
	e.awaitAssignment("a", 1)
	e.fetch("a", "begins", nil, nil)
	f.parts.forgetPoll()
	answer := make(chan *kmsg.ShareFetchResponse)
	go func() {
		answer <- e.fetch("a", "", nil, func(r *kmsg.ShareFetchRequest) { r.MaxWaitMillis = 60_000 })
	}()
	waitFor(t, f.parts.polled)
	f.grant(t, left)
	if p := produceResult(e.conn("tool"), produceOne(9, -1, "t", 0, batch(t, "secret"))); p.ErrorCode != 0 {
		t.Fatal(p.ErrorCode)
	}
	got := <-answer
	for _, topic := range got.Topics {
		if p := topic.Partitions[0]; p.ErrorCode != want || len(p.Records) > 0 || len(p.AcquiredRecords) > 0 {
			t.Errorf("%+v", p)
		}
	}
	if left.typ == acl.Group { // a top-level error, after which clients open a new session
		if got.ErrorCode != want {
			t.Errorf("error %d", got.ErrorCode)
		}
		return
	}
	if len(got.Topics) != 1 {
		t.Fatalf("%+v", got)
	}
	f.grant(t, permission{acl.Read, acl.Topic, "t"})
	e.sessionEpoch["a"]++
	again := e.fetch("a", "", nil, nil)
	if len(again.Topics) != 1 || len(again.Topics[0].Partitions[0].AcquiredRecords) != 1 {
		t.Errorf("after Read was restored: %+v", again)
	}
}

// The expected codes are Apache Kafka 4.4's.
func TestDeleteTopicsPermissions(t *testing.T) {
	f := startWithACLs(t)
	denied, unknown := kerr.TopicAuthorizationFailed.Code, kerr.UnknownTopicOrPartition.Code
	for _, c := range []struct {
		granted        permission
		denyDescribe   bool
		topic          string
		byName, withID int16
	}{
		{onCluster(acl.Delete), true, "t", 0, 0},
		{onT(acl.All, acl.Topic), true, "t", denied, 0},
		{onT(acl.Describe, acl.Topic), false, "t", denied, denied},
		{permission{acl.Describe, acl.Topic, "*"}, false, "missing", unknown, denied},
		{onCluster(acl.Alter), false, "missing", denied, denied},
	} {
		f.grant(t, c.granted)
		if c.denyDescribe {
			f.handlers.changeList(t.Context(), acl.Pattern{Type: acl.Topic, Name: "*"}, func([]acl.Entry) []acl.Entry {
				return []acl.Entry{{Principal: anonymous, Host: "*", Operation: acl.Describe}}
			})
		}
		for i, want := range []int16{c.byName, c.withID} {
			if _, ok := f.meta.View().Topic("t"); !ok {
				f.meta.mustApply(t, createT())
			}
			topic, _ := f.meta.View().Topic("t")
			req := kmsg.NewPtrDeleteTopicsRequest()
			req.Version, req.Topics = 6, []kmsg.DeleteTopicsRequestTopic{{Topic: &c.topic}, {TopicID: topic.ID}}[i:i+1]
			if got := roundTrip[*kmsg.DeleteTopicsResponse](f.dial(t), req).Topics[0].ErrorCode; got != want {
				t.Errorf("%+v, request %d: error %d", c, i, got)
			}
		}
	}
}

// KRaft-based Kafka accepts any name in an ACL, also one that is not a znode path.
func TestACLsOnAnyResourceName(t *testing.T) {
	f := startWithACLs(t)
	f.grant(t, onCluster(acl.Alter))
	names := []string{"sales/", "/", "/abs", "app://billing", ".", "a/../b", "tab\t", "\uf8ff", "sales%2F", "sales/app"}
	create := kmsg.NewPtrCreateACLsRequest()
	create.Version = 3
	for _, name := range names {
		for _, kind := range []kmsg.ACLResourcePatternType{kmsg.ACLResourcePatternTypeLiteral, kmsg.ACLResourcePatternTypePrefixed} {
			create.Creations = append(create.Creations, kmsg.CreateACLsRequestCreation{ResourceType: acl.Group, ResourceName: name, ResourcePatternType: kind,
				Principal: anonymous, Host: "*", Operation: acl.Read, PermissionType: kmsg.ACLPermissionTypeAllow})
		}
	}
	f.raiseLevel(t)
	if codes := errorCodes(reflect.ValueOf(roundTrip[*kmsg.CreateACLsResponse](f.dial(t), create))); slices.Max(codes) != 0 {
		t.Fatalf("errors %v", codes)
	}
	mayRead := func(group string) bool {
		return f.cfg.Authorizer.Allowed(f.rules(), acl.Client{Principal: anonymous, Host: "127.0.0.1"}, acl.Read, acl.Group, group)
	}
	if !mayRead("sales/web") || mayRead("salesforce") || mayRead("sales") {
		t.Error("the prefix sales/ does not select exactly its groups")
	}
	remove := kmsg.NewPtrDeleteACLsRequest()
	remove.Version, remove.Filters = 3, []kmsg.DeleteACLsRequestFilter{{ResourceType: acl.Group, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
		Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny}}
	var removed []string
	for _, m := range roundTrip[*kmsg.DeleteACLsResponse](f.dial(t), remove).Results[0].MatchingACLs {
		removed = append(removed, m.ResourceName)
	}
	if slices.Sort(removed); !slices.Equal(removed, slices.Sorted(slices.Values(slices.Repeat(names, 2)))) || slices.ContainsFunc(names, mayRead) {
		t.Errorf("deleted the ACLs of %q", removed)
	}
}

// joining sets the fields of a member's first heartbeat.
func joining(req *kmsg.ConsumerGroupHeartbeatRequest) {
	req.MemberEpoch, req.RebalanceTimeoutMillis = 0, 60_000
	req.SubscribedTopicNames, req.Topics = []string{"t"}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
}
