package console

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/usage/topicuse"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/admin"
)

// use makes the first broker report that a client used a topic some time ago.
func (n *fakeNode) use(k topicuse.Key, ago time.Duration) {
	if n.uses == nil {
		since := time.Now().Add(-3 * time.Hour).UnixMilli()
		n.uses = []topicuse.NodeReport{{Broker: 1, Since: since - 1e7}, {Broker: 2, Since: since}}
	}
	if t, ok := n.View().Topic(k.Topic); ok && k.TopicID[0] == 0 {
		k.TopicID = t.ID
	}
	k.Host = "10.0.0.1"
	n.uses[0].Uses = append(n.uses[0].Uses, topicuse.Use{Key: k, Activity: topicuse.At(time.Now().Add(-ago).UnixMilli(), 0)})
}

func TestTopicClients(t *testing.T) {
	n := newNode(t, topic("a", 1), topic("b", 1))
	n.use(topicuse.Key{Topic: "a", Role: topicuse.Producer, Client: "=weak", Acks: 1}, 2*time.Hour)
	n.use(topicuse.Key{Topic: "a", Role: topicuse.Producer, Client: "<safe>", Acks: topicuse.AcksAll, Format: 2}, 0)
	n.use(topicuse.Key{Topic: "b", Role: topicuse.Consumer, Client: "reader", Format: 2}, 0)
	n.use(topicuse.Key{Topic: "b", TopicID: [16]byte{1}, Role: topicuse.Producer, Client: "former"}, 0)
	open := serve(t, n, nil)
	assertPage(t, "all", open("/v1/topics/clients", ""), 200, "=weak", "safe", "reader", "!former", `"complete":true`)
	assertPage(t, "one topic", open("/v1/topics/clients?topic=b", ""), 200, "!=weak", "reader")
	assertPage(t, "weak acks", open("/v1/topics/clients?weakAcks=true", ""), 200, "=weak", "!safe", "!reader")
	assertPage(t, "recent", open("/v1/topics/clients?weakAcks=true&since=1h", ""), 200, `"clients":[]`)
	assertPage(t, "bad period", open("/v1/topics/clients?since=-1h", ""), 400, "positive duration")
	assertPage(t, "unknown topic", open("/v1/topics/clients?topic=c", ""), 404, "unknown topic c")
	assertPage(t, "legacy", open("/v1/clients?legacy=true", ""), 200, "=weak", `"oldFormats":["v0"]`, "!reader")
	assertPage(t, "page", open("/clients", ""), 200, "&lt;safe&gt;", "acks=1", `href="/topics/b"`, "1 client</a> wrote with", "watched for 3 h")
	assertPage(t, "file", open("/clients?download=topics", ""), 200, "a,producer,'=weak,,10.0.0.1,,1,v0,", "b,consumer,reader,,10.0.0.1,,,v2,,(no group)")

	n.uses[1] = topicuse.NodeReport{Broker: 2, Problem: "runs an older version"}
	assertPage(t, "older broker", open("/clients", ""), 200, "Broker 2 runs an older version")
	assertPage(t, "older broker", open("/clients?download", ""), 200, "topics missing from brokers", "Z,2 ")
	if got := open("/clients?download", "").Header().Get("Content-Disposition"); got != "attachment; filename=clients.csv" {
		t.Errorf("the broker has reported its clients: %s", got)
	}
	assertPage(t, "older broker", open("/v1/topics/clients", ""), 200, `"complete":false`, "runs an older version")
	if got := open("/clients?download=topics", "").Header().Get("Content-Disposition"); !strings.Contains(got, "without-broker-2") {
		t.Error(got)
	}
}

func TestUnusedTopics(t *testing.T) {
	n := newNode(t, topic("committed", 1), topic("idle", 1), topic("old", 1), topic("read", 1), topic("tool", 1), topic("written", 1),
		committed("g", "committed", 1), committed("g", "tool", 1))
	n.use(topicuse.Key{Topic: "read", Role: topicuse.Consumer, Evicted: true}, 2*time.Hour)
	n.use(topicuse.Key{Topic: "tool", Role: topicuse.Producer, Client: "barnabas-cli"}, 0)
	n.use(topicuse.Key{Topic: "tool", Role: topicuse.GroupOffsets, Client: "barnabas-cli"}, 0)
	now := time.Now()
	n.uses[1].LastWrites = map[string]int64{"tool": now.UnixMilli(), "written": now.Add(-4 * time.Hour).UnixMilli(), "old": 1}
	open := serve(t, n, nil)
	expect := func(query, want string) {
		t.Helper()
		var got topicuse.UnusedTopics
		if err := json.Unmarshal(open("/v1/topics/unused"+query, "").Body.Bytes(), &got); err != nil {
			t.Fatal(err)
		}
		text := ""
		for _, list := range [][]topicuse.IdleTopic{got.Unused, got.Unknown} {
			for _, idle := range list {
				text += idle.Topic + " "
			}
			text += "|"
		}
		if text != want {
			t.Errorf("%q: got %q, want %q", query, text, want)
		}
	}
	expect("", "idle old tool |committed written |")
	expect("?since=1h", "idle old read tool written |committed |")
	n.uses[1] = topicuse.NodeReport{Broker: 2, Problem: "did not respond"}
	expect("", "|committed idle old tool written |")
}

// A ZooKeeper-based consumer appears as a session, a registration and a Kafka client.
func TestZooKeeperConsumerIsOneRow(t *testing.T) {
	const host, jvm = "10.0.0.1", "Kafka's Java consumer"
	now := time.Now().UnixMilli()
	session, member := SeenClient{Client{Host: host, Old: "ZooKeeper"}, now - 1e7}, SeenClient{Client{"g", host, jvm, "ZooKeeper"}, now}
	for name, c := range map[string]struct {
		seen    []SeenClient
		fetcher string
		want    string
	}{
		"default client ID": {[]SeenClient{session, member, {Client{ID: "g", Host: host}, now}, {Client{"g", host, "", "Fetch 0"}, now}}, "g",
			"g, " + jvm + ", Fetch 0, ZooKeeper, [t]"},
		"own client ID":    {[]SeenClient{session, member, {Client{ID: "app", Host: host}, now}}, "app", "app, " + jvm + ", ZooKeeper, [t]"},
		"reported library": {[]SeenClient{member, {Client{"g", host, "kgo 1", ""}, now}}, "", "g, kgo 1, ZooKeeper, []"},
		"stored by 0.10.0": {[]SeenClient{member, {Client{"g_host-1700000000000-0123abcd", host, jvm, "ZooKeeper"}, now - 1}}, "",
			"g, " + jvm + ", ZooKeeper, []"},
		"outlasted": {[]SeenClient{{session.Client, now}, {member.Client, now - 1e7}, {Client{"g", host, "kgo 1", ""}, now}}, "",
			", , ZooKeeper, []; g, " + jvm + ", ZooKeeper, []; g, kgo 1, , []"},
	} {
		n := newNode(t, topic("t", 1))
		n.seen = c.seen
		if c.fetcher != "" {
			n.use(topicuse.Key{Topic: "t", Role: topicuse.Consumer, Client: c.fetcher}, 0)
			n.use(topicuse.Key{Topic: "t", Role: topicuse.Member, Client: "g", Group: "g", Library: jvm, ZooKeeper: true}, 0)
		}
		var report topicuse.Clients
		if err := json.Unmarshal(serve(t, n, nil)("/v1/clients", "").Body.Bytes(), &report); err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, c := range report.Clients {
			got = append(got, fmt.Sprintf("%s, %s, %s, %v", c.Client, c.Library, c.Needs, c.Reads))
		}
		if text := strings.Join(got, "; "); text != c.want {
			t.Errorf("%s: got %q, want %q", name, text, c.want)
		}
	}
}

func TestTopicUseRespectsACLs(t *testing.T) {
	commands := []*pb.Command{topic("public", 1), topic("secret", 1), topic("secret-idle", 1)}
	alice := acl.Encode([]acl.Entry{{Principal: "User:alice", Host: "*", Operation: acl.Describe, Allow: true}})
	for _, p := range []acl.Pattern{{Type: acl.Cluster, Name: acl.ClusterName}, {Type: acl.Topic, Name: "public"}} {
		for _, znode := range []*pb.CreateZnode{{Path: path.Dir(path.Dir(p.Path()))}, {Path: path.Dir(p.Path())}, {Path: p.Path(), Data: alice}} {
			commands = append(commands, &pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: znode}})
		}
	}
	n := newNode(t, commands...)
	n.use(topicuse.Key{Topic: "public", Role: topicuse.Consumer, Client: "reader", Group: "secret-group"}, 0)
	n.use(topicuse.Key{Topic: "secret", Role: topicuse.Producer, Client: "writer"}, 0)
	open := serve(t, n, &admin.Access{Password: func(string, string) bool { return true },
		Authorizer: authorizer.New(acl.Policy{SuperUsers: []string{"User:admin"}}, slog.New(slog.DiscardHandler))})
	for _, path := range []string{"/v1/clients", "/v1/topics/clients", "/v1/topics/unused", "/clients", "/clients?download", "/clients?download=topics"} {
		assertPage(t, path, open(path, "admin"), 200, "secret")
		assertPage(t, path, open(path, "alice"), 200, "!secret")
		assertPage(t, path, open(path, "bob"), 403, "Describe on Cluster", "!reader")
	}
	assertPage(t, "hidden group", open("/v1/topics/clients", "alice"), 200, "reader", `"hiddenGroups":true`, `"restricted":true`)
	assertPage(t, "hidden topic", open("/v1/topics/clients?topic=secret", "alice"), 403, "!writer")
}

func TestTopicPageListsClients(t *testing.T) {
	n := newNode(t, topic("t", 1))
	n.use(topicuse.Key{Topic: "t", Role: topicuse.Producer, Client: "<shop>", Acks: 1}, 2*time.Minute+time.Second)
	open := serve(t, n, nil)
	assertPage(t, "producer", open("/topics/t", ""), 200, "&lt;shop&gt;", "acks=1", "2 min ago", "No consumer was seen", "watched for 3 h", "!Incomplete")
	n.use(topicuse.Key{Topic: "t", Role: topicuse.Consumer, Client: "reader"}, 0)
	n.uses[1] = topicuse.NodeReport{Broker: 2, Problem: "is down"}
	assertPage(t, "consumer", open("/topics/t", ""), 200, "reader", "(no group)", "Broker 2 is down")
}
