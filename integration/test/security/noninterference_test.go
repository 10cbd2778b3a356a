package security

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// A team sends the same seeded requests to two clusters, on the Kafka and ZooKeeper ports, and gets the
// same responses. In one of them, another team has topics, groups and transactions, and keeps changing
// them. The requests avoid the exceptions in SECURITY.md.
func TestResponsesDoNotDependOnHiddenResources(t *testing.T) {
	seed := testtool.Seed(t)
	var transcripts [2][]string
	for i, name := range []string{"alone", "beside another team"} {
		t.Run(name, func(t *testing.T) {
			harness.Run(t, func(t *testing.T) { transcripts[i] = observe(t, seed, i == 1) })
		})
	}
	if t.Failed() {
		return
	}
	if len(transcripts[0]) == 0 || len(transcripts[0]) != len(transcripts[1]) {
		t.Errorf("the transcripts have %d and %d lines", len(transcripts[0]), len(transcripts[1]))
	}
	for i, alone := range transcripts[0][:min(len(transcripts[0]), len(transcripts[1]))] {
		if beside := transcripts[1][i]; beside != alone {
			t.Fatalf("line %d differs, after\n%.600s\nalone:  %.3000s\nbeside: %.3000s", i, transcripts[0][max(i-1, 0)], alone, beside)
		}
	}
}

// observer records what the team learns about one cluster.
type observer struct {
	*tenant
	generator
	zooKeeper string
	admin     *kgo.Client
	other     *rand.Rand // of the other team; nil if there is none
	lines     []string
}

func observe(t *testing.T, seed uint64, otherTeam bool) []string {
	c, admin := startTenantCluster(t, 1)
	o := &observer{tenant: &tenant{t: t, addr: c.Nodes[0].Kafka, user: "alice"}, zooKeeper: c.ZooKeeper(), admin: admin}
	o.Rand = rand.New(rand.NewPCG(seed, 0))
	o.createOwnTopics()
	if otherTeam {
		o.other = rand.New(rand.NewPCG(seed, 1))
		o.createHiddenResources()
	}
	for round := range 24 {
		o.runMixedGroup(fmt.Sprint("a-mixed", round))
	}
	apis, session := o.apis(), fixture.DialZK(t, o.zooKeeper)
	for range 6 {
		o.letOtherTeamAct()
		for _, i := range o.Perm(len(apis)) {
			o.send(o.request(apis[i]))
			o.accessZnode(session)
		}
	}
	return o.lines
}

func (o *observer) must(_ any, err error) {
	o.t.Helper()
	if err != nil {
		o.t.Fatal(err)
	}
}

func (o *observer) record(what string, results ...any) {
	for i, r := range results {
		if err, ok := r.(error); ok {
			results[i] = err.Error()
		}
		what += " " + render(reflect.ValueOf(results[i]), "")
	}
	o.lines = append(o.lines, what)
}

func (o *observer) send(req kmsg.Request) kmsg.Response {
	resp := o.ask(req)
	o.record(fmt.Sprintf("%s %.400s:", kmsg.NameForKey(req.Key()), render(reflect.ValueOf(req), "")), resp)
	return resp
}

// createOwnTopics gives the topics ascending IDs, because assignments depend on their order.
func (o *observer) createOwnTopics() {
	admin := kadm.NewClient(o.admin)
	for _, name := range topicNames[:2] {
		for {
			created, err := admin.CreateTopic(o.t.Context(), 4, 1, nil, name)
			o.must(nil, err)
			if inLowerHalf := created.ID[0] < 0x80; inLowerHalf == (name == topicNames[0]) {
				o.topicIDs = append(o.topicIDs, created.ID)
				break
			}
			o.must(admin.DeleteTopic(o.t.Context(), name))
		}
	}
	o.topicIDs = append(o.topicIDs, [16]byte{}, [16]byte{1})
}

func (o *observer) createHiddenResources() {
	ctx, admin := o.t.Context(), kadm.NewClient(o.admin)
	grantPrefix(o.t, o.admin, "b-", "User:bob")
	o.must(admin.CreateTopic(ctx, 3, 1, map[string]*string{"retention.ms": new("86400000")}, "b-merger"))
	for i := range 25 { // with the most streams per topic, these exceed the limit for a group
		o.must(admin.CreateTopic(ctx, 1, 1, nil, fmt.Sprint("b-more", i)))
	}
	o.must(o.admin.ProduceSync(ctx, &kgo.Record{Topic: "b-merger", Value: []byte("secret")}).First())
	offsets := kadm.Offsets{}
	offsets.AddOffset("b-merger", 0, 1, -1)
	offsets.AddOffset("a-one", 0, 1, -1)
	o.must(nil, admin.CommitAllOffsets(ctx, "b-old", offsets))
	o.must(admin.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{{User: "bob", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "x"}}))
	other := &tenant{t: o.t, addr: o.addr, user: "admin"}
	joined := other.ask(consumerJoin("b-group", ".*")).(*kmsg.ConsumerGroupHeartbeatResponse)
	producer := other.ask(&kmsg.InitProducerIDRequest{TransactionalID: new("b-txn"), TransactionTimeoutMillis: 900_000}).(*kmsg.InitProducerIDResponse)
	o.must(nil, errors.Join(kerr.ErrorForCode(joined.ErrorCode), kerr.ErrorForCode(producer.ErrorCode)))
}

// letOtherTeamAct takes the same time in both clusters.
func (o *observer) letOtherTeamAct() {
	end := time.Now().Add(370 * time.Millisecond)
	if o.other != nil {
		ctx, admin, topic := o.t.Context(), kadm.NewClient(o.admin), oneOf(o.other, "b-payroll", "b-x")
		if _, err := admin.CreateTopic(ctx, 2, 1, nil, topic); err != nil && o.other.IntN(2) == 0 {
			o.must(admin.DeleteTopic(ctx, topic))
		} else if err != nil {
			o.must(admin.CreatePartitions(ctx, 1, topic))
		}
	}
	time.Sleep(time.Until(end))
}

func consumerJoin(group, regex string) kmsg.Request {
	return &kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: group, MemberID: "member", RebalanceTimeoutMillis: 60_000, SubscribedTopicRegex: &regex,
		Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{}}
}

// runMixedGroup lets ZooKeeper-based consumers and a Kafka-protocol member join a group in any order.
func (o *observer) runMixedGroup(group string) {
	dir := "/consumers/" + group
	var sessions []*zk.Conn
	var events []<-chan zk.Event
	steps := []func(){func() { o.joinByKafka(group) }}
	for i := range 1 + o.IntN(2) {
		steps = append(steps, func() {
			session := fixture.DialZK(o.t, o.zooKeeper)
			sessions = append(sessions, session)
			o.register(session, dir, group+oneOf(o.Rand, fmt.Sprint("_fixed", i), fmt.Sprintf("_host%d-1700000000000-0123abcd", i)))
			for _, path := range []string{dir + "/ids", "/brokers/topics/a-one"} {
				_, _, changed, err := session.ChildrenW(path)
				o.must(nil, err)
				events = append(events, changed)
			}
		})
	}
	o.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
	for _, step := range append(steps, func() { time.Sleep(2 * time.Second) }) {
		step()
		o.letOtherTeamAct()
		o.send(&kmsg.DescribeGroupsRequest{Version: 5, Groups: []string{group}})
		o.send(&kmsg.ConsumerGroupDescribeRequest{Version: 1, Groups: []string{group}})
		for _, session := range sessions {
			members, _, err := session.Children(dir + "/ids")
			topics, _, _ := session.Children("/brokers/topics")
			partitions, _, _ := session.Get("/brokers/topics/a-one")
			o.record(dir, members, err, topics, partitions)
			slices.Sort(members)
			for _, m := range members {
				data, _, err := session.Get(dir + "/ids/" + m)
				o.record(m, data[:min(len(data), 200)], err)
			}
		}
		for _, changed := range events {
			o.record(dir+" events", len(changed))
		}
	}
	for _, session := range sessions {
		session.Close()
	}
}

func (o *observer) register(session *zk.Conn, dir, member string) {
	for _, path := range []string{dir, dir + "/ids"} {
		_, _ = session.Create(path, nil, 0, zk.WorldACL(zk.PermAll))
	}
	kind, subscription := oneOf(o.Rand, "white_list", "white_list", "black_list", "static"), oneOf(o.Rand, patterns...)
	if kind == "static" {
		subscription = "a-one"
	}
	data := fmt.Sprintf(`{"version":1,"subscription":{%q:%d},"pattern":%q,"timestamp":"1"}`, subscription, oneOf(o.Rand, 1, 1, 1, 2, 0, 10_000), kind)
	_, err := session.Create(dir+"/ids/"+member, []byte(data), zk.FlagEphemeral, zk.WorldACL(zk.PermAll))
	o.record(fmt.Sprintf("register %s %.100s", member, data), err)
}

func (o *observer) joinByKafka(group string) {
	if o.IntN(3) > 0 {
		o.send(consumerJoin(group, oneOf(o.Rand, patterns...)))
		return
	}
	metadata := kmsg.ConsumerMemberMetadata{Topics: []string{oneOf(o.Rand, "a-one", "a-two"), oneOf(o.Rand, topicNames...)}}
	joined := o.send(&kmsg.JoinGroupRequest{Version: 3, Group: group, ProtocolType: "consumer", SessionTimeoutMillis: 900_000, RebalanceTimeoutMillis: 60_000,
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: metadata.AppendTo(nil)}}}).(*kmsg.JoinGroupResponse)
	o.send(&kmsg.SyncGroupRequest{Group: group, MemberID: joined.MemberID, Generation: joined.Generation})
}

func (o *observer) accessZnode(session *zk.Conn) {
	topic, group := oneOf(o.Rand, topicNames...), oneOf(o.Rand, groupNames...)
	full := oneOf(o.Rand, "/brokers/topics/"+topic+"/partitions/0/state", "/config/topics/"+topic, "/admin/delete_topics/"+topic, "/config/users/bob",
		"/consumers/"+group+"/offsets/"+topic+"/0", "/consumers/"+group+"/owners/"+topic+"/0", "/consumers/"+group+"/ids/m", "/kafka-acl-extended/prefixed/Topic/b-")
	names := strings.Split(full, "/")
	path := strings.Join(names[:2+o.IntN(len(names)-1)], "/")
	data := []byte(oneOf(o.Rand, "1", `{"version":1,"config":{}}`, `{"version":1,"partitions":{"0":[1]}}`))
	switch o.IntN(8) {
	case 0:
		exists, _, err := session.Exists(path)
		o.record("exists "+path, exists, err)
	case 1:
		got, _, err := session.Get(path)
		o.record("get "+path, bytes.Clone(got), err)
	case 2:
		children, _, err := session.Children(path)
		o.record("children "+path, children, err)
	case 3:
		acls, _, err := session.GetACL(path)
		o.record("getACL "+path, acls, err)
	case 4:
		_, err := session.Set(path, data, oneOf[int32](o.Rand, -1, 7))
		o.record("set "+path, err)
	case 5:
		o.record("delete "+path, session.Delete(path, -1))
	case 6:
		results, err := session.Multi(&zk.CheckVersionRequest{Path: path, Version: -1}, &zk.SetDataRequest{Path: full, Data: data, Version: -1})
		o.record("multi "+path, len(results), err)
	default:
		_, err := session.Create(path, data, oneOf[int32](o.Rand, 0, zk.FlagEphemeral), zk.WorldACL(zk.PermAll))
		o.record("create "+path, err)
	}
}

// No request of a user without permissions adds a Raft entry, on the leader or on a follower. A
// permission still takes effect at once on every node.
func TestDeniedRequestsWriteNothing(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c, admin := startTenantCluster(t, 3)
		g := generator{rand.New(rand.NewPCG(testtool.Seed(t), 0)), [][16]byte{{}, {1}}}
		for _, n := range c.Nodes {
			nobody, session := &tenant{t: t, addr: n.Kafka, user: "nobody"}, fixture.DialZK(t, n.ZooKeeper)
			if _, _, err := session.Exists("/"); err != nil { // the session takes an entry
				t.Fatal(err)
			}
			applied := func() (index float64) {
				samples := fixture.Scrape(t, "admin:pw@"+n.Admin, "barnabas_raft_applied_index")
				if _, err := fmt.Sscanf(strings.Join(samples, ""), "barnabas_raft_applied_index %g", &index); err != nil {
					t.Fatalf("node %d has the samples %q: %v", n.ID, samples, err)
				}
				return index
			}
			check := func(what string, request func()) {
				const repeats = 12
				before := applied()
				for range repeats {
					request()
				}
				if added := applied() - before; added >= repeats/3 { // the cluster writes a few entries of its own
					t.Errorf("node %d: %d denied requests for %s added %.0f entries", n.ID, repeats, what, added)
				}
			}
			for _, api := range nobody.apis() {
				check(kmsg.NameForKey(api.ApiKey), func() { nobody.ask(g.request(api)) })
			}
			check("a znode", func() {
				_, created := session.Create("/consumers/b-group", nil, 0, zk.WorldACL(zk.PermAll))
				_, _, read := session.Get("/consumers/b-group/offsets/b-x/0")
				_, multi := session.Multi(&zk.DeleteRequest{Path: "/brokers/topics/b-x", Version: -1})
				if !errors.Is(created, zk.ErrNoAuth) || !errors.Is(read, zk.ErrNoAuth) || !errors.Is(multi, zk.ErrNoAuth) {
					t.Fatal(created, read, multi)
				}
			})
		}
		for _, n := range c.Nodes {
			topic := fmt.Sprint("c-", n.ID)
			nobody := &tenant{t: t, addr: n.Kafka, user: "nobody"}
			nobody.apis()
			grantPrefix(t, admin, topic, "User:nobody")
			resp := nobody.ask(&kmsg.CreateTopicsRequest{TimeoutMillis: 30_000, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: topic, NumPartitions: 1, ReplicationFactor: 1}}})
			if code := resp.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode; code != 0 {
				t.Errorf("node %d after the ACL was added: %v", n.ID, kerr.ErrorForCode(code))
			}
		}
	})
}
