package pages

import (
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"testing"
	"unicode"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/console"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// changing has a node count what it is asked to change.
func changing(n *fakeNode) *int {
	done := 0
	n.answer = func(req kmsg.Request) kmsg.Response {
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

// A form leads to what will be done, and only from there it is done. Forms that are not filled in well come back as they were.
func TestChangesAreShownFirst(t *testing.T) {
	n := newNode(t)
	done := changing(n)
	send := start(t, n, nil, false)
	const at = "/change/create-topic"
	has(t, "the form", send(http.MethodGet, at, "", ""), 200, ">Preview<", "!Command line")
	has(t, "no name", send(http.MethodPost, at, "step=plan&topic=", ""), 200, "Name is required.")
	has(t, "no number", send(http.MethodPost, at, "step=plan&topic=orders&partitions=many", ""), 200, "Partitions: &#34;many&#34; is not a positive integer.", `value="orders"`)
	has(t, "the plan", send(http.MethodPost, at, "step=plan&topic=orders&settings=a%3D%27b", ""), 200, "This creates the topic orders with 12 partitions, replication factor 3.",
		`<code>barnabas topic create orders --config &#39;a=&#39;\&#39;&#39;b&#39;</code>`, "Create the topic", "!was created")
	has(t, "back", send(http.MethodPost, at, "step=back&topic=orders", ""), 200, ">Preview<", `value="orders"`)
	if *done != 0 {
		t.Errorf("done %d times before it was confirmed", *done)
	}
	has(t, "the end", send(http.MethodPost, at, "step=do&topic=orders", ""), 200, "The topic orders was created.", `href="/topics/orders"`)
	if *done != 1 {
		t.Errorf("done %d times", *done)
	}
	n.answer = nil
	has(t, "nobody answers", send(http.MethodPost, at, "step=do&topic=orders", ""), 503, "The outcome is unknown")
}

// A console that is read-only changes nothing and offers nothing. One with logins wants to know who changes something, and none changes anything for other sites.
func TestWhoChangesNothing(t *testing.T) {
	n := newNode(t, topic("orders", 1), committed("readers", "orders", 0))
	done := changing(n)
	readOnly := start(t, n, nil, true)
	logins := start(t, n, &console.Access{Password: func(string, string) bool { return true }}, false)
	open := start(t, n, nil, false)
	for _, c := range changes {
		for _, method := range []string{http.MethodGet, http.MethodPost} {
			form := map[string]string{http.MethodPost: "step=do&topic=more"}[method]
			has(t, "read-only: "+c.name, readOnly(method, c.path(), form, ""), 403, "The console is read-only")
			has(t, "without a login: "+c.name, logins(method, c.path(), form, ""), 401, "Authentication required")
			for _, headers := range [][]string{{"Sec-Fetch-Site", "cross-site"}, {"Sec-Fetch-Site", "same-site"}, {"Host", "evil.example"}, {"Host", "printer"}, {"X-Forwarded-For", "10.0.0.1"}} {
				has(t, strings.Join(headers, " ")+": "+c.name, open(method, c.path(), form, "", headers...), 403, "Access denied")
			}
		}
		has(t, "an older browser: "+c.name, open(http.MethodPost, c.path(), "step=do&topic=more", "", "Origin", "https://evil.example"), 403)
	}
	if *done != 0 {
		t.Errorf("%d topics were made", *done)
	}
	for _, path := range []string{"/topics", "/topics/orders", "/groups"} {
		has(t, "read-only: "+path, readOnly(http.MethodGet, path, "", ""), 200, "!/change/")
	}
	has(t, "a topic", open(http.MethodGet, "/topics/orders", "", ""), 200, `href="/change/delete-topic?topic=orders"`)
}

// Names come from strangers, and people copy commands: a shell takes each as one word, and a terminal no part of it for a key press.
func TestCommandsAreSafeToCopy(t *testing.T) {
	for _, name := range []string{"plain", "two words", "it's", "$(id)", "a;b", "`id`", "\x03id\x0f", "line\nline\\'", "ü\u0085\x7f", ""} {
		word := quoted(name)
		if strings.ContainsFunc(word, unicode.IsControl) {
			t.Errorf("%q has what a terminal takes for a key", word)
		}
		said, err := exec.Command("bash", "-c", "printf %s "+word).Output()
		if err != nil || string(said) != name {
			t.Errorf("%q is %s, which is %q: %v", name, word, said, err)
		}
	}
}

// A link is about a name as it is; what is typed loses its spaces.
func TestNamesKeepTheirSpaces(t *testing.T) {
	n := newNode(t)
	send := start(t, n, nil, false)
	has(t, "a link", send(http.MethodGet, "/change/abort-transaction?id=payments+", "", ""), 200, "!payments</")
	changing(n)
	has(t, "typed", send(http.MethodPost, "/change/create-topic", "step=plan&topic=+orders+", ""), 200, `value="orders"`)
}

// The plan says where a group will go on. A leader that does not answer has not said that nothing is that new.
func TestResetIsShownFirst(t *testing.T) {
	n := newNode(t, topic("orders", 1), committed("readers", "orders", 2))
	n.log(t, []record.Record{{Offset: 0}, {Offset: 1}, {Offset: 2}, {Offset: 3}, {Offset: 4}})
	send := start(t, n, nil, false)
	plan := func(to string) *httptest.ResponseRecorder {
		t.Helper()
		return send(http.MethodPost, "/change/reset-offsets", "step=plan&group=readers&topic=orders&to="+to, "")
	}
	for to, at := range map[string]string{"earliest": "0", "latest": "5", "3": "3", "99": "5", "2h": "1"} {
		has(t, to, plan(to), 200, `orders 0</th><td class="n">2</td><td class="n">`+at+"</td>", "barnabas group reset-offsets readers --topic orders --to "+to)
	}
	has(t, "nowhere", plan("there"), 200, "&#34;there&#34; is not earliest, latest")
	whole := n.answer
	n.answer = func(req kmsg.Request) kmsg.Response {
		resp := whole(req)
		if req, ok := req.(*kmsg.ListOffsetsRequest); ok {
			p := &resp.(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
			if asked := req.Topics[0].Partitions[0].Timestamp; asked >= 0 {
				p.Offset = -1
			}
		}
		return resp
	}
	has(t, "nothing is that new", plan("2h"), 200, `<td class="n">5</td>`)
	n.answer = func(req kmsg.Request) kmsg.Response {
		if req, ok := req.(*kmsg.ListOffsetsRequest); ok && req.Topics[0].Partitions[0].Timestamp >= 0 {
			return nil
		}
		return whole(req)
	}
	has(t, "no answer", plan("2h"), 200, "Cannot get offsets", "!New offset")
}
