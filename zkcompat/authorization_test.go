package zkcompat_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

// aclFixture runs two servers on the same metadata: open skips all checks, and closed has an
// authorizer. root is a client of open.
type aclFixture struct {
	t            *testing.T
	root         *rawClient
	open, closed string           // addresses
	server       *zkcompat.Server // the one with the authorizer
	lists        map[acl.Pattern][]acl.Entry
}

func newACLFixture(t *testing.T, b, closedBackend *zkcompat.Backend, edit func(*zkcompat.Config)) *aclFixture {
	t.Helper()
	_, open := serve(t, b, func(c *zkcompat.Config) { c.SkipACL = true })
	server, closed := serve(t, closedBackend, func(c *zkcompat.Config) {
		c.Authorizer = authorizer.New(acl.Policy{SuperUsers: []string{"User:root"}}, slog.New(slog.DiscardHandler))
		if edit != nil {
			edit(c)
		}
	})
	return &aclFixture{t: t, root: session(t, open), open: open, closed: closed, server: server}
}

// make creates or overwrites a znode, and creates missing parents.
func (g *aclFixture) make(path, data string) {
	g.t.Helper()
	for i := range path {
		if i > 0 && path[i] == '/' {
			g.root.call(jute.OpCreate, &jute.CreateRequest{Path: path[:i], ACL: jute.OpenACL})
		}
	}
	if m, _ := g.root.call(jute.OpCreate, &jute.CreateRequest{Path: path, Data: []byte(data), ACL: jute.OpenACL}); m.Err == jute.NodeExists {
		g.root.must(jute.OpSetData, &jute.SetDataRequest{Path: path, Data: []byte(data), Version: -1})
	} else if m.Err != jute.OK {
		g.t.Fatalf("create %s: %v", path, m.Err)
	}
}

// grant replaces the Kafka ACLs, so that every user has exactly the given permissions.
func (g *aclFixture) grant(needs ...acl.Need) {
	g.t.Helper()
	lists := map[acl.Pattern][]acl.Entry{}
	for _, n := range needs {
		p := acl.Pattern{Type: n.Type, Name: n.Name}
		lists[p] = append(lists[p], acl.Entry{Principal: "User:*", Host: "*", Operation: n.Operation, Allow: true})
	}
	for p := range g.lists {
		if lists[p] == nil {
			g.make(p.Path(), string(acl.Encode(nil)))
		}
	}
	for p, entries := range lists {
		if !slices.Equal(entries, g.lists[p]) {
			g.make(p.Path(), string(acl.Encode(entries)))
		}
	}
	g.lists = lists
}

// dryRunFixture is an aclFixture whose closed server applies no writes.
type dryRunFixture struct {
	*aclFixture
	planned atomic.Bool // the backend has planned a write, which has therefore passed authorization
}

func newDryRunFixture(t *testing.T) *dryRunFixture {
	g, f := &dryRunFixture{}, newFakeLog(t, 1)
	n := f.newNode()
	refusing := &testtool.Proposer[*statepb.Command, *statepb.Result]{Commit: func(ctx context.Context, c *statepb.Command) (*statepb.Result, error) {
		if isWrite := c.Origin != nil; isWrite {
			return &statepb.Result{Code: statepb.Code_INVALID}, nil
		}
		return n.Commit(ctx, c)
	}}
	n.b = must(zkcompat.NewBackend(zkcompat.BackendConfig{Proposer: n, Views: n}))
	closed := must(zkcompat.NewBackend(zkcompat.BackendConfig{Proposer: refusing, Views: n, MaxMetadataBytes: func() int {
		g.planned.Store(true)
		return 0
	}}))
	n.applied = func(v *state.View, changes []state.Change) {
		closed.Applied(v, changes)
		n.b.Applied(v, changes)
	}
	f.join(t, n, 0)
	g.aclFixture = newACLFixture(t, n.b, closed, nil)
	return g
}

// reachedBackend is a code that the server never returns.
const reachedBackend = jute.OperationTimeout

// try sends a request to the closed server. It returns reachedBackend for a write that passed authorization.
func (g *dryRunFixture) try(c *rawClient, op jute.Op, path string) jute.Code {
	m, _ := c.call(op, operations[op].body(path))
	if g.planned.Swap(false) {
		return reachedBackend
	}
	return m.Err
}

// anyOf requires one of its permissions. all requires each of its elements.
type (
	anyOf []acl.Need
	all   []anyOf
)

func topic(op acl.Operation) acl.Need { return acl.Need{Operation: op, Type: acl.Topic, Name: "t"} }
func group(op acl.Operation) acl.Need { return acl.Need{Operation: op, Type: acl.Group, Name: "g"} }

var (
	onCluster   = acl.OnCluster
	superUsers  = all{{acl.Need{}}}
	clusters    = func(op acl.Operation) all { return all{{onCluster(op)}} }
	newTopic    = anyOf{topic(acl.Create), onCluster(acl.Create)}
	deleteTopic = anyOf{topic(acl.Delete), onCluster(acl.Delete)}
)

// kafkaPaths lists Kafka's znodes with the permissions needed to read, create, set and delete them.
// g is a group, and t an existing topic.
var kafkaPaths = []struct {
	path                      string
	read, create, set, remove all
}{
	{"/", nil, nil, clusters(acl.Alter), nil},
	{"/brokers", nil, clusters(acl.ClusterAction), clusters(acl.ClusterAction), clusters(acl.ClusterAction)},
	{"/brokers/ids", nil, clusters(acl.ClusterAction), clusters(acl.ClusterAction), clusters(acl.ClusterAction)},
	{"/brokers/ids/1", nil, clusters(acl.ClusterAction), clusters(acl.ClusterAction), clusters(acl.ClusterAction)},
	{"/brokers/seqid", nil, clusters(acl.ClusterAction), clusters(acl.ClusterAction), clusters(acl.ClusterAction)},
	{"/brokers/topics", nil, clusters(acl.ClusterAction), clusters(acl.ClusterAction), clusters(acl.ClusterAction)},
	{"/brokers/topics/t", all{{topic(acl.Describe)}}, all{newTopic}, all{{topic(acl.Alter)}}, all{deleteTopic}},
	{"/brokers/topics/t/partitions", all{{topic(acl.Describe)}}, clusters(acl.ClusterAction), clusters(acl.ClusterAction), clusters(acl.ClusterAction)},
	{"/brokers/topics/t/partitions/0", all{{topic(acl.Describe)}}, clusters(acl.ClusterAction), clusters(acl.ClusterAction), clusters(acl.ClusterAction)},
	{"/brokers/topics/t/partitions/0/state", all{{topic(acl.Describe)}}, clusters(acl.ClusterAction), clusters(acl.ClusterAction), clusters(acl.ClusterAction)},
	{"/consumers", nil, clusters(acl.Alter), clusters(acl.Alter), clusters(acl.Alter)},
	{"/consumers/g", all{{group(acl.Describe)}}, all{{group(acl.Read)}}, all{{group(acl.Read)}}, all{{group(acl.Delete)}}},
	{"/consumers/g/ids", all{{group(acl.Describe)}}, all{{group(acl.Read)}}, all{{group(acl.Read)}}, all{{group(acl.Delete)}}},
	{"/consumers/g/ids/m", all{{group(acl.Describe)}}, all{{group(acl.Read)}}, all{{group(acl.Read)}}, all{{group(acl.Read)}}},
	{"/consumers/g/owners", all{{group(acl.Describe)}}, all{{group(acl.Read)}}, all{{group(acl.Read)}}, all{{group(acl.Delete)}}},
	{"/consumers/g/owners/t", all{{group(acl.Describe)}}, all{{group(acl.Read)}, {topic(acl.Read)}}, all{{group(acl.Read)}, {topic(acl.Read)}}, all{{group(acl.Delete)}}},
	{"/consumers/g/owners/t/0", all{{group(acl.Describe)}}, all{{group(acl.Read)}, {topic(acl.Read)}}, all{{group(acl.Read)}, {topic(acl.Read)}}, all{{group(acl.Read)}}},
	{"/consumers/g/offsets", all{{group(acl.Describe)}}, all{{group(acl.Read)}}, all{{group(acl.Read)}}, all{{group(acl.Delete)}}},
	{"/consumers/g/offsets/t", all{{group(acl.Describe)}, {topic(acl.Describe)}}, all{{group(acl.Read)}, {topic(acl.Read)}}, all{{group(acl.Read)}, {topic(acl.Read)}}, all{{group(acl.Delete)}}},
	{"/consumers/g/offsets/t/0", all{{group(acl.Describe)}, {topic(acl.Describe)}}, all{{group(acl.Read)}, {topic(acl.Read)}}, all{{group(acl.Read)}, {topic(acl.Read)}}, all{{group(acl.Delete)}}},
	{"/consumers/g/more", all{{group(acl.Describe)}}, all{{group(acl.Read)}}, all{{group(acl.Read)}}, all{{group(acl.Delete)}}},
	{"/consumers/%g", clusters(acl.Describe), clusters(acl.Alter), clusters(acl.Alter), clusters(acl.Alter)}, // not a valid group name
	{"/config", nil, clusters(acl.AlterConfigs), clusters(acl.AlterConfigs), clusters(acl.AlterConfigs)},
	{"/config/topics", nil, clusters(acl.AlterConfigs), clusters(acl.AlterConfigs), clusters(acl.AlterConfigs)},
	{"/config/topics/t", all{{topic(acl.DescribeConfigs)}}, all{{topic(acl.AlterConfigs)}}, all{{topic(acl.AlterConfigs)}}, all{{topic(acl.AlterConfigs)}}},
	{"/config/clients", nil, clusters(acl.AlterConfigs), clusters(acl.AlterConfigs), clusters(acl.AlterConfigs)},
	{"/config/clients/c", clusters(acl.DescribeConfigs), clusters(acl.AlterConfigs), clusters(acl.AlterConfigs), clusters(acl.AlterConfigs)},
	{"/config/brokers", nil, clusters(acl.AlterConfigs), clusters(acl.AlterConfigs), clusters(acl.AlterConfigs)},
	{"/config/brokers/1", clusters(acl.DescribeConfigs), clusters(acl.AlterConfigs), clusters(acl.AlterConfigs), clusters(acl.AlterConfigs)},
	{"/config/ips", clusters(acl.DescribeConfigs), clusters(acl.AlterConfigs), clusters(acl.AlterConfigs), clusters(acl.AlterConfigs)},
	{"/config/ips/192.0.2.1", clusters(acl.DescribeConfigs), clusters(acl.AlterConfigs), clusters(acl.AlterConfigs), clusters(acl.AlterConfigs)},
	{"/config/users", nil, clusters(acl.AlterConfigs), clusters(acl.AlterConfigs), clusters(acl.AlterConfigs)},
	{"/config/users/alice", superUsers, superUsers, superUsers, superUsers},
	{"/config/users/alice/clients", superUsers, superUsers, superUsers, superUsers},
	{"/config/changes", nil, clusters(acl.AlterConfigs), clusters(acl.AlterConfigs), clusters(acl.AlterConfigs)},
	{"/config/changes/config_change_0000000000", clusters(acl.DescribeConfigs), all{{onCluster(acl.AlterConfigs), topic(acl.AlterConfigs)}}, clusters(acl.AlterConfigs), clusters(acl.AlterConfigs)},
	{"/admin", nil, clusters(acl.Alter), clusters(acl.Alter), clusters(acl.Alter)},
	{"/admin/delete_topics", nil, clusters(acl.Alter), clusters(acl.Alter), clusters(acl.Alter)},
	{"/admin/delete_topics/t", all{{topic(acl.Describe)}}, all{deleteTopic}, clusters(acl.Alter), clusters(acl.Alter)},
	{"/admin/reassign_partitions", clusters(acl.Describe), clusters(acl.Alter), clusters(acl.Alter), clusters(acl.Alter)},
	{"/admin/preferred_replica_election", clusters(acl.Describe), clusters(acl.Alter), clusters(acl.Alter), clusters(acl.Alter)},
	{"/controller", nil, clusters(acl.ClusterAction), clusters(acl.ClusterAction), clusters(acl.ClusterAction)},
	{"/controller_epoch", nil, clusters(acl.ClusterAction), clusters(acl.ClusterAction), clusters(acl.ClusterAction)},
	{"/cluster", nil, clusters(acl.ClusterAction), clusters(acl.ClusterAction), clusters(acl.ClusterAction)},
	{"/cluster/id", nil, clusters(acl.ClusterAction), clusters(acl.ClusterAction), clusters(acl.ClusterAction)},
	{"/isr_change_notification", clusters(acl.Describe), clusters(acl.ClusterAction), clusters(acl.ClusterAction), clusters(acl.ClusterAction)},
	{"/log_dir_event_notification", clusters(acl.Describe), clusters(acl.ClusterAction), clusters(acl.ClusterAction), clusters(acl.ClusterAction)},
	{"/latest_producer_id_block", clusters(acl.Describe), clusters(acl.ClusterAction), clusters(acl.ClusterAction), clusters(acl.ClusterAction)},
	{"/kafka-acl", clusters(acl.Describe), clusters(acl.Alter), clusters(acl.Alter), clusters(acl.Alter)},
	{"/kafka-acl/Topic", clusters(acl.Describe), clusters(acl.Alter), clusters(acl.Alter), clusters(acl.Alter)},
	{"/kafka-acl/Topic/secret", clusters(acl.Describe), clusters(acl.Alter), clusters(acl.Alter), clusters(acl.Alter)},
	{"/kafka-acl-extended", clusters(acl.Describe), clusters(acl.Alter), clusters(acl.Alter), clusters(acl.Alter)},
	{"/kafka-acl-changes", clusters(acl.Describe), clusters(acl.Alter), clusters(acl.Alter), clusters(acl.Alter)},
	{"/kafka-acl-extended-changes", clusters(acl.Describe), clusters(acl.Alter), clusters(acl.Alter), clusters(acl.Alter)},
	{"/delegation_token", superUsers, superUsers, superUsers, superUsers},
	{"/delegation_token/tokens/x", superUsers, superUsers, superUsers, superUsers},
}

// operations maps each opcode to its columns in kafkaPaths and a request body. Opcodes without a
// body do not address a single znode, and are tested separately.
var operations = map[jute.Op]struct {
	column func(read, create, set, remove all) []all // alternatives
	body   func(path string) appender
}{
	jute.OpExists:       {func(r, c, _, _ all) []all { return []all{r, c} }, pathWatch},
	jute.OpGetData:      {reads, pathWatch},
	jute.OpGetChildren:  {reads, pathWatch},
	jute.OpGetChildren2: {reads, pathWatch},
	jute.OpGetACL:       {reads, func(p string) appender { return &jute.Path{Path: p} }},
	jute.OpCreate:       {func(_, c, _, _ all) []all { return []all{c} }, func(p string) appender { return &jute.CreateRequest{Path: p, ACL: jute.OpenACL} }},
	jute.OpCreate2:      {func(_, c, _, _ all) []all { return []all{c} }, func(p string) appender { return createReq(p, nil, jute.FlagEphemeral) }},
	jute.OpContainer:    {func(_, c, _, _ all) []all { return []all{c} }, func(p string) appender { return &jute.CreateRequest{Path: p, ACL: jute.OpenACL} }},
	jute.OpCreateTTL:    {func(_, c, _, _ all) []all { return []all{c} }, func(p string) appender { return ttlReq(p, jute.FlagTTL, 1) }},
	jute.OpDropUnowned:  {func(_, _, _, d all) []all { return []all{d} }, func(p string) appender { return &jute.Path{Path: p} }},
	jute.OpDescendants:  {reads, func(p string) appender { return &jute.Path{Path: p} }},
	jute.OpSetData:      {func(_, _, s, _ all) []all { return []all{s} }, func(p string) appender { return &jute.SetDataRequest{Path: p, Version: -1} }},
	jute.OpDelete:       {func(_, _, _, d all) []all { return []all{d} }, func(p string) appender { return &jute.PathVersion{Path: p, Version: -1} }},
	jute.OpSetACL: {func(_, _, _, _ all) []all { return []all{clusters(acl.Alter)} }, func(p string) appender {
		return &jute.SetACLRequest{Path: p, ACL: jute.OpenACL, Version: -1}
	}},
	jute.OpRaiseCounter: {func(_, _, _, _ all) []all { return []all{clusters(acl.Alter)} }, func(p string) appender { return &jute.PathVersion{Path: p, Version: 1} }},
	jute.OpSync:         {}, jute.OpAuth: {}, jute.OpSASL: {}, jute.OpSetWatches: {}, jute.OpPing: {}, jute.OpClose: {}, jute.OpReconfig: {},
	jute.OpEphemerals: {}, jute.OpWhoAmI: {}, jute.OpCheckWatches: {}, jute.OpDropWatches: {},
	jute.OpAddWatch: {}, jute.OpSetWatches2: {}, jute.OpMulti: {}, jute.OpMultiRead: {}, // TestRecursiveWatchesRespectACLs, TestMultiAuthorization
}

func reads(r, _, _, _ all) []all     { return []all{r} }
func pathWatch(path string) appender { return &jute.PathWatch{Path: path} }

// everything returns all permissions on the resources in kafkaPaths, and on unrelated ones.
func everything() (out []acl.Need) {
	for op := acl.Read; op <= acl.IdempotentWrite; op++ {
		out = append(out, onCluster(op), topic(op), group(op), acl.Need{Operation: op, Type: acl.Topic, Name: "other"}, acl.Need{Operation: op, Type: acl.Group, Name: "other"})
	}
	return out
}

// without returns all permissions that do not imply one of needed.
func without(needed anyOf) []acl.Need {
	return slices.DeleteFunc(everything(), func(n acl.Need) bool {
		r := acl.NewRules(map[acl.Pattern][]acl.Entry{{Type: n.Type, Name: n.Name}: {{Principal: "User:*", Host: "*", Operation: n.Operation, Allow: true}}})
		return slices.ContainsFunc(needed, func(want acl.Need) bool {
			if want == (acl.Need{Operation: acl.AlterConfigs, Type: acl.Topic, Name: "t"}) && len(needed) == 2 { // of any topic
				want.Name = ""
			}
			return (&acl.Policy{}).Has(r, acl.Client{Principal: "User:x", Host: "h"}, want)
		})
	})
}

// Tries every operation on every kind of znode with no permissions, with all but the required one,
// and with only that one. An operation or znode missing from the tables fails the test.
func TestKafkaPathPermissions(t *testing.T) {
	g := newDryRunFixture(t)
	g.make("/brokers/topics/t", `{"version":1,"partitions":{"0":[1]}}`)
	for _, path := range []string{"/consumers/g/ids/m", "/consumers/g/owners/t/0", "/config/changes/config_change_0000000000", "/kafka-acl/Topic/secret"} {
		g.make(path, "")
	}
	g.make("/consumers/g/offsets/t/0", "7")
	for _, path := range []string{"/config/users/alice", "/config/clients/c", "/config/topics/t", "/config/brokers/1", "/config/ips/192.0.2.1"} {
		g.make(path, `{"version":1,"config":{}}`)
	}
	g.everyNodeHasARow("/")
	client := session(t, g.closed)
	try := newTrials()
	for op := jute.Op(-20); op < 130; op++ {
		if o, known := operations[op]; !known {
			if m, _ := client.call(op, &jute.Path{Path: "/"}); m.Err != jute.Unimplemented {
				t.Errorf("%v is implemented but missing from operations", op)
			}
		} else if o.body != nil {
			for _, row := range kafkaPaths {
				if row.path != "/" || !creating(op) && op != jute.OpDelete && op != jute.OpDropUnowned { // the root cannot be created or deleted
					if kind := state.ParsePath(row.path).Kind; creating(op) && op != jute.OpCreate2 && (kind == state.PathMember || kind == state.PathOwner) {
						row.create = slices.Concat(row.create, clusters(acl.Alter)) // not ephemeral
					}
					try.add(op, row.path, o.column(row.read, row.create, row.set, row.remove))
				}
			}
		}
	}
	for what, all := range try.byGrant {
		g.grant(try.grants[what]...)
		for _, c := range all {
			code := g.try(client, c.op, c.path)
			authorized := code == jute.OK || code == jute.NoNode || code == reachedBackend
			if refused := code == jute.NoAuth || creating(c.op) && code == jute.NodeExists; authorized != c.allowed || refused == c.allowed {
				t.Errorf("%v %s with %s: %v", c.op, c.path, what, code)
			}
		}
	}
}

func creating(op jute.Op) bool {
	return op == jute.OpCreate || op == jute.OpCreate2 || op == jute.OpContainer || op == jute.OpCreateTTL
}

// trials groups requests by the permissions to grant, to minimize ACL changes.
type trials struct {
	byGrant map[string][]trial
	grants  map[string][]acl.Need
}

type trial struct {
	op      jute.Op
	path    string
	allowed bool
}

func newTrials() trials { return trials{map[string][]trial{}, map[string][]acl.Need{}} }

func (tr trials) with(what string, grants []acl.Need, c trial) {
	tr.byGrant[what], tr.grants[what] = append(tr.byGrant[what], c), grants
}

// add adds the trials of an operation, which any one of ways authorizes.
func (tr trials) add(op jute.Op, path string, ways []all) {
	if slices.ContainsFunc(ways, func(way all) bool { return way == nil }) {
		tr.with("no permissions", nil, trial{op, path, true})
		return
	}
	tr.with("no permissions", nil, trial{op, path, false})
	for _, way := range ways {
		if way[0][0] == (acl.Need{}) {
			tr.with("all permissions, but not as a super user", everything(), trial{op, path, false})
			continue
		}
		for i, line := range way {
			if len(ways) == 1 {
				tr.with(fmt.Sprintf("all permissions except %v", line), without(line), trial{op, path, false})
			}
			for _, n := range line {
				just := []acl.Need{n}
				for j, other := range way {
					if j != i {
						just = append(just, other[0])
					}
				}
				tr.with(fmt.Sprintf("just %v", just), just, trial{op, path, true})
			}
		}
	}
}

func (g *aclFixture) everyNodeHasARow(path string) {
	known := slices.ContainsFunc(kafkaPaths, func(row struct {
		path                      string
		read, create, set, remove all
	}) bool {
		return row.path == path
	})
	if !known && !strings.HasPrefix(path, "/zookeeper") {
		g.t.Errorf("%s is missing from kafkaPaths", path)
	}
	for _, name := range g.names(g.root, path) {
		g.everyNodeHasARow(strings.TrimSuffix(path, "/") + "/" + name)
	}
}

// names returns the sorted children that are visible to c.
func (g *aclFixture) names(c *rawClient, path string) []string {
	g.t.Helper()
	d := jute.NewDecoder(c.must(jute.OpGetChildren, &jute.PathWatch{Path: path}).body)
	names := d.Strings()
	slices.Sort(names)
	return names
}

// A quota limits other clients' znodes, including Kafka's, so it requires AlterConfigs on the
// cluster even though /zookeeper/quota has an open ACL.
func TestQuotaPermissions(t *testing.T) {
	g := newDryRunFixture(t)
	c, need := session(t, g.closed), onCluster(acl.AlterConfigs)
	for want, grants := range map[jute.Code][]acl.Need{jute.NoAuth: without(anyOf{need}), reachedBackend: {need}} {
		g.grant(grants...)
		for _, op := range []jute.Op{jute.OpCreate, jute.OpContainer, jute.OpCreateTTL, jute.OpSetData, jute.OpSetACL, jute.OpDelete} {
			for _, path := range []string{"/zookeeper/more", "/zookeeper/quota/consumers/zookeeper_limits"} {
				if code := g.try(c, op, path); code != want {
					t.Errorf("%v %s: %v, want %v", op, path, code, want)
				}
			}
		}
		g.names(c, "/zookeeper/quota")
	}
}
