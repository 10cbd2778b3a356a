//go:build compat

package kafka

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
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

// aclSet is the ACLs of one client. Each set has a host of its own, so all are in force at once.
type aclSet struct {
	host, name string
	bindings   []aclBinding
}

// aclSets returns no ACLs, all of them and random ones. For each operation and resource type it adds
// three sets: only that, that and all of the other types, and everything but that.
func aclSets(r *rand.Rand) (sets []aclSet) {
	type grant struct {
		typ   kmsg.ACLResourceType
		op    kmsg.ACLOperation
		allow bool
	}
	add := func(grants ...grant) {
		set := aclSet{host: fmt.Sprintf("127.0.1.%d", len(sets)+1)}
		for _, g := range grants {
			p := acl.Pattern{Type: g.typ, Name: "t", Prefixed: true}
			if g.typ == acl.Cluster {
				p = acl.Pattern{Type: acl.Cluster, Name: acl.ClusterName}
			}
			set.bindings = append(set.bindings, aclBinding{p, acl.Entry{Principal: anonymous, Host: set.host, Operation: g.op, Allow: g.allow}})
			set.name += fmt.Sprintf("%s%s:%s ", map[bool]string{true: "+", false: "-"}[g.allow], g.typ, g.op)
		}
		sets = append(sets, set)
	}
	everything := []grant{{acl.Topic, acl.All, true}, {acl.Group, acl.All, true}, {acl.TransactionalID, acl.All, true}, {acl.Cluster, acl.All, true}}
	add()
	add(everything...)
	var single []grant
	for i, all := range everything {
		for op := acl.All; op <= acl.IdempotentWrite; op++ {
			one := grant{all.typ, op, true}
			single = append(single, one)
			others := slices.Delete(slices.Clone(everything), i, i+1)
			add(one)
			add(append(others, one)...)
			add(append(slices.Clone(everything[:max(i+1, 3)]), grant{all.typ, op, false})...) // All on the cluster would hide some denials
		}
	}
	for range 30 {
		var grants []grant
		for _, i := range r.Perm(len(single))[:12] {
			grants = append(grants, grant{single[i].typ, single[i].op, r.IntN(5) > 0})
		}
		add(grants...)
	}
	return sets
}

// requestVariant changes a request of requiredPermissions so that other permissions decide.
type requestVariant struct {
	name   string
	change func(kmsg.Request)
	lists  bool // the response names only what the client may see
}

func variant[R kmsg.Request](name string, change func(R)) requestVariant {
	return requestVariant{name: name, change: func(r kmsg.Request) { change(r.(R)) }}
}

func listing(v requestVariant) requestVariant {
	v.lists = true
	return v
}

func configVariants[R kmsg.Request](set func(R, kmsg.ConfigResourceType, string)) (all []requestVariant) {
	for typ, name := range map[kmsg.ConfigResourceType]string{kmsg.ConfigResourceTypeTopic: "t", kmsg.ConfigResourceTypeGroupConfig: "t",
		kmsg.ConfigResourceTypeBroker: "", kmsg.ConfigResourceTypeBrokerLogger: "1", kmsg.ConfigResourceTypeClientMetrics: "t"} {
		all = append(all, variant(typ.String(), func(r R) { set(r, typ, name) }))
	}
	return all
}

var requestVariants = map[int16][]requestVariant{
	3: {
		variant("by name", func(r *kmsg.MetadataRequest) {
			r.Topics, r.IncludeTopicAuthorizedOperations = []kmsg.MetadataRequestTopic{{Topic: new("t")}}, true
		}),
		variant("automatic creation", func(r *kmsg.MetadataRequest) {
			r.Topics, r.AllowAutoTopicCreation = []kmsg.MetadataRequestTopic{{Topic: new("t invalid")}}, true
		}),
		listing(variant("all", func(r *kmsg.MetadataRequest) { r.Topics = nil })),
	},
	9: {listing(variant("all", func(r *kmsg.OffsetFetchRequest) {
		if r.Version >= 8 {
			r.Groups[0].Topics, r.Groups[0].MemberID = nil, nil
		}
	}))},
	10: {
		variant("transaction", func(r *kmsg.FindCoordinatorRequest) { r.CoordinatorType = 1 }),
		variant("share", func(r *kmsg.FindCoordinatorRequest) { r.CoordinatorType = 2 }),
	},
	15: {variant("operations", func(r *kmsg.DescribeGroupsRequest) { r.IncludeAuthorizedOperations = true })},
	16: {listing(variant("all", func(r *kmsg.ListGroupsRequest) { r.StatesFilter, r.TypesFilter = nil, nil }))},
	19: {variant("valid", func(r *kmsg.CreateTopicsRequest) {
		r.Topics, r.ValidateOnly = []kmsg.CreateTopicsRequestTopic{{Topic: "t-new", NumPartitions: 1, ReplicationFactor: 1}}, true
	})},
	20: {
		variant("by name", func(r *kmsg.DeleteTopicsRequest) { r.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: new("t")}} }),
	},
	22: {variant("idempotent", func(r *kmsg.InitProducerIDRequest) { r.TransactionalID = nil })},
	32: configVariants(func(r *kmsg.DescribeConfigsRequest, typ kmsg.ConfigResourceType, name string) {
		r.Resources[0].ResourceType, r.Resources[0].ResourceName = typ, name
	}),
	33: configVariants(func(r *kmsg.AlterConfigsRequest, typ kmsg.ConfigResourceType, name string) {
		r.Resources, r.ValidateOnly = []kmsg.AlterConfigsRequestResource{{ResourceType: typ, ResourceName: name}}, true
	}),
	44: configVariants(func(r *kmsg.IncrementalAlterConfigsRequest, typ kmsg.ConfigResourceType, name string) {
		r.Resources, r.ValidateOnly = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: typ, ResourceName: name}}, true
	}),
	60: {variant("operations", func(r *kmsg.DescribeClusterRequest) { r.IncludeClusterAuthorizedOperations = true })},
	66: {listing(variant("all", func(r *kmsg.ListTransactionsRequest) {
		r.StateFilters, r.ProducerIDFilters, r.TransactionalIDPattern = nil, nil, nil
	}))},
	75: {listing(variant("all", func(r *kmsg.DescribeTopicPartitionsRequest) { r.Topics = nil }))},
}

// Every API gives Apache Kafka 4.4's authorization errors and authorized operations under each set of
// ACLs: in its oldest and newest version, and for resources that exist and that do not.
func TestEveryAPIUnderManyACLsLikeKafka44(t *testing.T) {
	f := start(t, func(c *Config) { c.Authorizer = authorizer.New(acl.Policy{Open: true}, slog.New(slog.DiscardHandler)) })
	f.raiseLevel(t)
	real := reference.Kafka44(t, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found=true",
		"controller.quorum.append.linger.ms=0")
	sets := aclSets(rand.New(rand.NewPCG(testtool.Seed(t), 0)))
	both := []*aclBroker{{real.Addr, dialKafka(t, real)}, {f.addr, f.dial(t)}}
	clients := map[*aclBroker][]*client{}
	for _, b := range both {
		b.add(t, allowed("127.0.0.1", onCluster(acl.All))) // first, because Kafka's internal requests need it
		b.add(t, allowed("127.0.0.1", permission{acl.All, acl.Topic, "*"}, permission{acl.All, acl.Group, "*"}, permission{acl.All, acl.TransactionalID, "*"}))
		awaitCoordinators(b.admin)
		for _, set := range sets {
			b.add(t, set.bindings)
			clients[b] = append(clients[b], dialFrom(t, set.host, b.addr))
		}
		b.admin.awaitKafkaMetadata()
		begin := kmsg.NewPtrInitProducerIDRequest()
		begin.TransactionalID, begin.TransactionTimeoutMillis = new("t"), 60_000
		waitFor(t, func() bool { return roundTrip[*kmsg.InitProducerIDResponse](b.admin, begin).ErrorCode == 0 })
	}
	known := map[int16]kmsg.ApiVersionsResponseApiKey{}
	for _, k := range roundTrip[*kmsg.ApiVersionsResponse](both[0].admin, kmsg.NewPtrApiVersionsRequest()).ApiKeys {
		known[k.ApiKey] = k
	}
	compared, denied := 0, 0
	outer := t // connections outlive the subtests
	compare := func(t *testing.T, a api, version int16, v requestVariant, name string) {
		var outcomes [2][]string
		for n, b := range both {
			topic := b.topic(t)
			for i, set := range sets {
				req := variantRequest(t, a, version, v, name, topic)
				resp := tryRequest(clients[b][i], req)
				if resp == nil {
					clients[b][i] = dialFrom(outer, set.host, b.addr)
				}
				outcome := authorizationOutcome(resp, v.lists)
				outcomes[n] = append(outcomes[n], outcome)
				if deletes := a.key == 20 || a.key == 42 || a.key == 47; deletes && outcome == "" && name == "t" {
					b.admin.awaitKafkaMetadata()
					topic = b.topic(t)
				}
			}
		}
		var differences []string
		for i, set := range sets {
			if compared++; strings.Contains(outcomes[0][i], "AUTHORIZATION") {
				denied++
			}
			if outcomes[0][i] != outcomes[1][i] {
				differences = append(differences, fmt.Sprintf("%s\n  Kafka %q, barnabas %q", set.name, outcomes[0][i], outcomes[1][i]))
			}
		}
		if len(differences) > 0 {
			t.Errorf("%s v%d (%s) on %q differs under %d sets, such as\n%s", a.name, version, v.name, name, len(differences),
				strings.Join(differences[:min(len(differences), 2)], "\n"))
		}
	}
	for _, a := range served() {
		k, ok := known[a.key]
		if !ok || a.key == saslHandshakeKey || a.key == saslAuthenticateKey {
			continue
		}
		oldest, newest := max(a.min, k.MinVersion, requiredPermissions[a.key].since), min(a.max, k.MaxVersion)
		if a.key == produceKey {
			oldest = 3 // Kafka advertises older versions, but rejects them
		}
		t.Run(a.name, func(t *testing.T) {
			for _, version := range slices.Compact([]int16{oldest, newest}) {
				compare(t, a, version, requestVariant{}, "t")
				if a.key != 3 || version == newest { // old versions of Metadata would create the topic
					compare(t, a, version, requestVariant{}, fmt.Sprintf("t-missing-%d-%d", a.key, version))
				}
			}
			for _, v := range requestVariants[a.key] {
				compare(t, a, newest, v, "t")
			}
		})
	}
	if t.Logf("compared %d responses, of which Kafka denied %d", compared, denied); denied < compared/4 || denied > compared*9/10 {
		t.Error("the ACLs do not decide the responses")
	}
}

// variantRequest returns a request about the topic, group and transactional ID of one name.
func variantRequest(t *testing.T, a api, version int16, v requestVariant, name string, topic [16]byte) kmsg.Request {
	req := a.newRequest(version)
	fillRequest(reflect.ValueOf(req).Elem())
	req.SetVersion(version)
	if change := requiredPermissions[a.key].change; change != nil {
		change(req)
	}
	if name == "t" {
		setTopicIDs(reflect.ValueOf(req).Elem(), topic)
	}
	switch r := req.(type) {
	case *kmsg.ProduceRequest:
		r.Topics[0].Partitions[0].Records = batch(t, "x")
	case *kmsg.DeleteACLsRequest:
		r.Filters[0].Principal = new("User:nobody") // keeps the sets
	}
	if v.change != nil {
		v.change(req)
	}
	eachField(reflect.ValueOf(req), "", func(fieldName string, field reflect.Value) {
		if field.Kind() == reflect.String && field.String() == "t" {
			field.SetString(name)
		} else if fieldName == "ProducerID" && field.Int() == 0 {
			field.SetInt(1 << 40) // nobody's, so that no transaction begins
		}
	})
	return req
}

// eachField calls fn for each number and string in a message, with the name of its field.
func eachField(v reflect.Value, name string, fn func(name string, field reflect.Value)) {
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			eachField(v.Elem(), name, fn)
		}
	case reflect.Slice:
		for i := range v.Len() {
			eachField(v.Index(i), name, fn)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if field := v.Type().Field(i); field.Name != "UnknownTags" {
				eachField(v.Field(i), field.Name, fn)
			}
		}
	default:
		fn(name, v)
	}
}

// tryRequest returns nil if the broker closes the connection or sends no valid response.
func tryRequest(c *client, req kmsg.Request) kmsg.Response {
	c.send(req)
	late := time.AfterFunc(20*time.Second, func() { _ = c.c.Close() })
	defer late.Stop()
	_, body, err := c.frame()
	if err != nil {
		return nil
	}
	resp := req.ResponseKind()
	if resp.IsFlexible() && req.Key() != apiVersionsKey {
		body = body[1:]
	}
	if resp.ReadFrom(body) != nil {
		return nil
	}
	return resp
}

// authorizationOutcome reduces a response to what depends on permissions.
func authorizationOutcome(resp kmsg.Response, lists bool) string {
	if resp == nil {
		return "no response"
	}
	var facts []string
	eachField(reflect.ValueOf(resp), "", func(name string, field reflect.Value) {
		switch {
		case strings.HasSuffix(name, "ErrorCode"):
			if err := kerr.TypedErrorForCode(int16(field.Int())); err != nil && strings.HasSuffix(err.Message, "AUTHORIZATION_FAILED") {
				facts = append(facts, err.Message)
			}
		case strings.HasSuffix(name, "AuthorizedOperations") && field.Int() > 0 && !lists:
			facts = append(facts, fmt.Sprintf("operations %b", field.Int()))
		case lists && field.Kind() == reflect.String && field.String() == "t":
			facts = append(facts, "lists "+name)
		}
	})
	slices.Sort(facts)
	return strings.Join(slices.Compact(facts), ", ") // some APIs repeat the top-level error for each item
}
