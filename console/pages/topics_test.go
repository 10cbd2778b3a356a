package pages

import (
	"log/slog"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/authorizer"
	"github.com/barnabas-mq/barnabas/authorizer/acl"
	"github.com/barnabas-mq/barnabas/console"
	"github.com/barnabas-mq/barnabas/partition/record"
)

func TestTopics(t *testing.T) {
	n := newNode(t, topic("orders", 1, 2), topic("one", 2), committed("readers", "orders", 1))
	n.log(t, []record.Record{{Offset: 0}, {Offset: 1}})
	open := serve(t, n, nil)
	has(t, "topics", open("/topics", ""), 200, `href="/topics/orders">orders</a>`, "Healthy", "one")
	has(t, "a topic", open("/topics/orders", ""), 200, "1 partition, replication factor 2", "<td>1, 2</td>", `<td class="n">2</td>`, `href="/groups/readers"`)
	has(t, "no topic", open("/topics/others", ""), 404, "Unknown topic others")
	has(t, "no topics", serve(t, newNode(t), nil)("/topics", ""), 200, "There are no topics yet")

	closed := serve(t, n, &console.Access{Password: func(string, string) bool { return true }, Authorizer: authorizer.New(acl.Policy{}, slog.New(slog.DiscardHandler))})
	has(t, "unauthorized list", closed("/topics", "alice"), 200, "!orders")
	for _, page := range []string{"/topics/orders", "/topics/orders/records"} {
		has(t, "unauthorized topic", closed(page, "alice"), 403, "lacks the permission Describe on Topic orders")
	}
}

func TestZooKeeper(t *testing.T) {
	n := newNode(t, topic("orders", 1), committed("readers", "orders", 7))
	open := serve(t, n, nil)
	has(t, "the root", open("/zookeeper", ""), 200, `href="?path=%2Fbrokers">brokers</a>`, "No ZooKeeper client is connected")
	has(t, "a topic", open("/zookeeper?path=/brokers/topics/orders", ""), 200, "&#34;partitions&#34;: {", "!You are not authorized to read")
	has(t, "an offset", open("/zookeeper?path=/consumers/readers/offsets/orders/0/", ""), 200, ">7</pre>")
	has(t, "no node", open("/zookeeper?path=/nothing", ""), 404, "Unknown znode /nothing")

	closed := serve(t, n, &console.Access{Password: func(string, string) bool { return true }, Authorizer: authorizer.New(acl.Policy{}, slog.New(slog.DiscardHandler))})
	has(t, "unauthorized list", closed("/zookeeper?path=/consumers", "alice"), 200, "!readers")
	has(t, "unauthorized znode", closed("/zookeeper?path=/consumers/readers", "alice"), 404, "or you may lack permission")
}

// Pages that query many partitions refresh less often.
func TestPauses(t *testing.T) {
	large := topic("large", 1)
	large.GetCreateTopic().Assignments = slices.Repeat(large.GetCreateTopic().Assignments, 4000)
	open := serve(t, newNode(t, large, topic("small", 1)), nil)
	for path, want := range map[string]string{"/": "2", "/topics": "4", "/topics?q=small": "2"} {
		if got := open(path, "").Header().Get(pauseHeader); got != want {
			t.Errorf("%s: %s s, want %s", path, got, want)
		}
	}
}
