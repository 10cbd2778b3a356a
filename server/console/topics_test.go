package console

import (
	"log/slog"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
	"github.com/barnabas-mq/barnabas/server/admin"
)

func TestTopics(t *testing.T) {
	n := newNode(t, topic("orders", 1, 2), topic("one", 2), committed("readers", "orders", 1))
	n.serveLog(t, []record.Record{{Offset: 0}, {Offset: 1}})
	open := serve(t, n, nil)
	assertPage(t, "topics", open("/topics", ""), 200, `href="/topics/orders">orders</a>`, "Healthy", "one")
	assertPage(t, "a topic", open("/topics/orders", ""), 200, "1 partition, replication factor 2", "<td>1, 2</td>", `<td class="n">2</td>`, `href="/groups/readers"`)
	assertPage(t, "no topic", open("/topics/others", ""), 404, "Unknown topic others")
	assertPage(t, "no topics", serve(t, newNode(t), nil)("/topics", ""), 200, "There are no topics yet")

	restricted := serve(t, n, &admin.Access{Password: func(string, string) bool { return true }, Authorizer: authorizer.New(acl.Policy{}, slog.New(slog.DiscardHandler))})
	assertPage(t, "unauthorized list", restricted("/topics", "alice"), 200, "!orders")
	for _, page := range []string{"/topics/orders", "/topics/orders/records"} {
		assertPage(t, "unauthorized topic", restricted(page, "alice"), 403, "lacks the permission Describe on Topic orders")
	}
}

func TestZooKeeper(t *testing.T) {
	n := newNode(t, topic("orders", 1), committed("readers", "orders", 7))
	open := serve(t, n, nil)
	assertPage(t, "the root", open("/zookeeper", ""), 200, `href="?path=%2Fbrokers">brokers</a>`, "No ZooKeeper client is connected")
	assertPage(t, "a topic", open("/zookeeper?path=/brokers/topics/orders", ""), 200, "&#34;partitions&#34;: {", "!You are not authorized to read")
	assertPage(t, "an offset", open("/zookeeper?path=/consumers/readers/offsets/orders/0/", ""), 200, ">7</pre>")
	assertPage(t, "no node", open("/zookeeper?path=/nothing", ""), 404, "Unknown znode /nothing")

	restricted := serve(t, n, &admin.Access{Password: func(string, string) bool { return true }, Authorizer: authorizer.New(acl.Policy{}, slog.New(slog.DiscardHandler))})
	assertPage(t, "unauthorized list", restricted("/zookeeper?path=/consumers", "alice"), 200, "!readers")
	assertPage(t, "unauthorized znode", restricted("/zookeeper?path=/consumers/readers", "alice"), 404, "or you may lack permission")
}

// Pages that query many partitions refresh less often.
func TestRefreshInterval(t *testing.T) {
	large := topic("large", 1)
	large.GetCreateTopic().Assignments = slices.Repeat(large.GetCreateTopic().Assignments, 4000)
	open := serve(t, newNode(t, large, topic("small", 1)), nil)
	for path, want := range map[string]string{"/": "2", "/topics": "4", "/topics?q=small": "2"} {
		if got := open(path, "").Header().Get(pauseHeader); got != want {
			t.Errorf("%s: %s s, want %s", path, got, want)
		}
	}
}
