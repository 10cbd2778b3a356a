package console

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/server/admin"
)

// countCreations makes the node accept CreateTopics, and counts the requests that are not dry runs.
func countCreations(n *fakeNode) *int {
	done := 0
	n.respond = func(req kmsg.Request) kmsg.Response {
		create, ok := req.(*kmsg.CreateTopicsRequest)
		if !ok {
			return nil
		}
		if !create.ValidateOnly {
			done++
		}
		t := kmsg.NewCreateTopicsResponseTopic()
		t.Topic, t.NumPartitions, t.ReplicationFactor = create.Topics[0].Topic, 12, 3
		resp := req.ResponseKind().(*kmsg.CreateTopicsResponse)
		resp.Topics = append(resp.Topics, t)
		return resp
	}
	return &done
}

// A change is previewed, and applied only on confirmation. An invalid form keeps its values.
func TestChangesArePreviewed(t *testing.T) {
	n := newNode(t)
	done := countCreations(n)
	send := start(t, n, nil, false)
	const at = "/change/create-topic"
	assertPage(t, "the form", send(http.MethodGet, at, "", ""), 200, ">Preview<", "!Command line")
	assertPage(t, "no name", send(http.MethodPost, at, "step=plan&topic=", ""), 200, "Name is required.")
	assertPage(t, "no number", send(http.MethodPost, at, "step=plan&topic=orders&partitions=many", ""), 200, "Partitions: &#34;many&#34; is not a positive integer.", `value="orders"`)
	assertPage(t, "the plan", send(http.MethodPost, at, "step=plan&topic=orders&settings=a%3D%27b", ""), 200, "This creates the topic orders with 12 partitions, replication factor 3.",
		`<code>barnabas topic create orders --config &#39;a=&#39;\&#39;&#39;b&#39;</code>`, "Create the topic", "!was created")
	assertPage(t, "back", send(http.MethodPost, at, "step=back&topic=orders", ""), 200, ">Preview<", `value="orders"`)
	if *done != 0 {
		t.Errorf("applied %d times before confirmation", *done)
	}
	assertPage(t, "confirmed", send(http.MethodPost, at, "step=do&topic=orders", ""), 200, "The topic orders was created.", `href="/topics/orders"`)
	if *done != 1 {
		t.Errorf("applied %d times, want 1", *done)
	}
	n.respond = nil
	assertPage(t, "broker unreachable", send(http.MethodPost, at, "step=do&topic=orders", ""), 503, "The outcome is unknown")
}

// Changes are rejected on a read-only console, without required authentication, and from other
// sites. A read-only console also hides the links to them.
func TestUnauthorizedChangesAreRejected(t *testing.T) {
	n := newNode(t, topic("orders", 1), committed("readers", "orders", 0))
	done := countCreations(n)
	readOnly := start(t, n, nil, true)
	withAuth := start(t, n, &admin.Access{Password: func(string, string) bool { return true }}, false)
	open := start(t, n, nil, false)
	for _, c := range changes {
		for _, method := range []string{http.MethodGet, http.MethodPost} {
			form := map[string]string{http.MethodPost: "step=do&topic=more"}[method]
			assertPage(t, "read-only: "+c.name, readOnly(method, c.path(), form, ""), 403, "The console is read-only")
			assertPage(t, "unauthenticated: "+c.name, withAuth(method, c.path(), form, ""), 401, "Authentication required")
			for _, headers := range [][]string{{"Sec-Fetch-Site", "cross-site"}, {"Sec-Fetch-Site", "same-site"}, {"Host", "evil.example"}, {"Host", "printer"}, {"X-Forwarded-For", "10.0.0.1"}} {
				assertPage(t, strings.Join(headers, " ")+": "+c.name, open(method, c.path(), form, "", headers...), 403, "Access denied")
			}
		}
		assertPage(t, "an older browser: "+c.name, open(http.MethodPost, c.path(), "step=do&topic=more", "", "Origin", "https://evil.example"), 403)
	}
	if *done != 0 {
		t.Errorf("%d topics were made", *done)
	}
	for _, path := range []string{"/topics", "/topics/orders", "/groups"} {
		assertPage(t, "read-only: "+path, readOnly(http.MethodGet, path, "", ""), 200, "!/change/")
	}
	assertPage(t, "a topic", open(http.MethodGet, "/topics/orders", "", ""), 200, `href="/change/delete-topic?topic=orders"`)
}

// Users paste commands that contain untrusted names.
func TestCommandsAreSafeToCopy(t *testing.T) {
	send := start(t, newNode(t, topic("-t", 1), committed("-g $(id)", "-t", 1)), nil, false)
	assertPage(t, "a group", send(http.MethodGet, "/change/delete-group?group=-g+$(id)", "", ""), 200, "barnabas group delete -- &#39;-g $(id)&#39;")
	assertPage(t, "a topic", send(http.MethodGet, "/topics/-t", "", ""), 200, "barnabas topic describe -- -t")
	assertPage(t, "a change", send(http.MethodGet, "/change/delete-topic?topic=-t", "", ""), 200, "barnabas topic delete -- -t")
}

// Names from links keep their surrounding spaces. Typed names are trimmed.
func TestNamesKeepTheirSpaces(t *testing.T) {
	n := newNode(t)
	send := start(t, n, nil, false)
	assertPage(t, "a link", send(http.MethodGet, "/change/abort-transaction?id=payments+", "", ""), 200, "!payments</")
	countCreations(n)
	assertPage(t, "typed", send(http.MethodPost, "/change/create-topic", "step=plan&topic=+orders+", ""), 200, `value="orders"`)
}

// The preview shows the new offsets. A failed timestamp lookup is an error, not a reset to the log
// end.
func TestOffsetResetPreview(t *testing.T) {
	n := newNode(t, topic("orders", 1), committed("readers", "orders", 2))
	n.serveLog(t, []record.Record{{Offset: 0}, {Offset: 1}, {Offset: 2}, {Offset: 3}, {Offset: 4}})
	send := start(t, n, nil, false)
	plan := func(to string) *httptest.ResponseRecorder {
		t.Helper()
		return send(http.MethodPost, "/change/reset-offsets", "step=plan&group=readers&topic=orders&to="+to, "")
	}
	for to, at := range map[string]string{"earliest": "0", "latest": "5", "3": "3", "99": "5", "2h": "1"} {
		assertPage(t, to, plan(to), 200, `orders 0</th><td class="n">2</td><td class="n">`+at+"</td>", "barnabas group reset-offsets readers --topic orders --to "+to)
	}
	assertPage(t, "nowhere", plan("there"), 200, "&#34;there&#34; is not earliest, latest")
	original := n.respond
	n.respond = func(req kmsg.Request) kmsg.Response {
		resp := original(req)
		if req, ok := req.(*kmsg.ListOffsetsRequest); ok {
			p := &resp.(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
			if asked := req.Topics[0].Partitions[0].Timestamp; asked >= 0 {
				p.Offset = -1
			}
		}
		return resp
	}
	assertPage(t, "timestamp after the last record", plan("2h"), 200, `<td class="n">5</td>`)
	n.respond = func(req kmsg.Request) kmsg.Response {
		if req, ok := req.(*kmsg.ListOffsetsRequest); ok && req.Topics[0].Partitions[0].Timestamp >= 0 {
			return nil
		}
		return original(req)
	}
	assertPage(t, "no answer", plan("2h"), 200, "Cannot get offsets", "!New offset")
}
