package console

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

func TestClients(t *testing.T) {
	n := newNode(t)
	open := serve(t, n, nil)
	assertPage(t, "nobody", open("/clients", ""), 200, "No client needs legacy protocols", "No client is connected")
	fresh, old := Client{ID: "new", Host: "10.0.0.1", Library: "librdkafka 2.16"}, Client{ID: "old", Host: "10.0.0.2", Old: "Fetch 0, Produce 1"}
	n.clients = []Client{old, fresh, fresh}
	assertPage(t, "one of two", open("/clients", ""), 200, "1 of 2 clients needs legacy protocols", "librdkafka 2.16", "Fetch 0, Produce 1", "not reported")
	assertPage(t, "filtered", open("/clients?q=produce", ""), 200, "1 of 2 clients", ">old</th>", "!librdkafka")

	n.clients, n.silent = []Client{fresh}, []id.BrokerID{2}
	assertPage(t, "one broker unreachable", open("/clients", ""), 200, "No known client needs legacy protocols", "Broker 2</strong> The broker did not respond")
	n.clients = nil
	assertPage(t, "no clients, one broker unreachable", open("/clients", ""), 200, "No client is known")
}

// CSV cells are escaped against formula injection, also after a semicolon, which many locales treat
// as a separator.
func TestNoFormula(t *testing.T) {
	for name, want := range map[string]string{"": "", "orders-1": "orders-1", "a;b": "a;b", "-1": "'-1", "a;=1+1;@b": "a;'=1+1;'@b", "a\t=1": "a\t'=1", "a\n=1": "a\n'=1", `a;"=1`: `a;'"=1`, "\t=1": "\t'=1"} {
		if got := noFormula(name); got != want {
			t.Errorf("%q: %q, want %q", name, got, want)
		}
	}
}

func TestClientsThatHaveLeft(t *testing.T) {
	n := newNode(t)
	open := serve(t, n, nil)
	then := time.Now().Add(-30 * 24 * time.Hour)
	n.clients = []Client{{ID: "=1+1", Host: "10.0.0.1"}}
	n.seen = []SeenClient{{n.clients[0], 1}, {Client{ID: "monthly", Host: "10.0.0.2", Old: "Fetch 2, Produce 1"}, then.UnixMilli()}, {Client{ID: "monthly", Host: "10.0.0.2", Old: "Fetch 0"}, 1}}
	n.seen = append(n.seen, SeenClient{Client{ID: "monthly", Host: "10.0.0.2"}, then.UnixMilli() + 1}) // its connection for metadata
	assertPage(t, "the page", open("/clients", ""), 200, "1 of 2 clients", "Fetch 0, Produce 1", "30 days ago", ">now<")
	n.clients = append(n.clients, Client{ID: "monthly", Host: "10.0.0.2"})
	assertPage(t, "upgraded", open("/clients", ""), 200, "1 of 3 clients", "30 days ago")
	n.silent = []id.BrokerID{2}
	file := open("/clients?download", "")
	assertPage(t, "the file", file, 200, "'=1+1,10.0.0.1,,,", `monthly,10.0.0.2,,"Fetch 0, Produce 1",`+then.UTC().Format(time.RFC3339))
	if got := file.Header().Get("Content-Disposition"); got != "attachment; filename=clients-without-broker-2.csv" {
		t.Error(got)
	}
}
