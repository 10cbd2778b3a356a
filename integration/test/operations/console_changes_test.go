//go:build release

// CI leaves out tests that need SeaweedFS, Chromium or a Kerberos KDC.

package operations

import (
	"fmt"
	"html"
	"io"
	"net/http"
	"net/url"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// changeCase is a change that the web console makes.
type changeCase struct {
	name, form string   // path under /change/, and URL-encoded form values
	secret     string   // password entered at confirmation
	inspect    []string // CLI arguments that show the result
	want       string   // appears in that output only after the change; with prefix "!", only before
	undo       func()   // restores the initial state
}

// Each change works through its form and through the CLI command that the page shows. Unauthorized
// and cross-site requests change nothing.
func TestConsoleChanges(t *testing.T) {
	t.Parallel()
	c := harness.Prepare(t, harness.Options{Properties: map[string]string{"num.partitions": "2"}})
	one, saslAddr := c.Nodes[0], fmt.Sprintf("127.0.0.1:%d", testtool.FreePort(t))
	one.Configure(map[string]string{
		"listeners":               one.Property("listeners") + ",SASL_PLAINTEXT://" + saslAddr,
		"advertised.listeners":    one.Property("advertised.listeners") + ",SASL_PLAINTEXT://" + saslAddr,
		"sasl.enabled.mechanisms": "PLAIN",
		"listener.name.sasl_plaintext.plain.sasl.jaas.config": `org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="a" user_bob="b";`,
		"authorizer.class.name":                               "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users":                                         "User:ANONYMOUS;User:admin",
	})
	one.Start()
	c.AwaitServing()
	run := func(args ...string) string {
		out, _ := fixture.RunCLI(t, "hello\n", append(args, "-b", one.Kafka)...)
		return out
	}
	for _, kind := range []string{"topic", "group", "transactional-id"} { // bob may view the pages, so only the change is denied
		run("acl", "allow", "User:bob", "describe", kind, "*")
	}
	run("acl", "allow", "User:bob", "describe-configs", "cluster")
	run("topic", "create", "orders", "--partitions", "1")
	run("produce", "--topic", "orders")
	reset := func() { run("group", "reset-offsets", "readers", "--topic", "orders", "--to", "earliest") }
	for _, change := range []changeCase{
		{name: "create-topic", form: "topic=new&partitions=3&settings=retention.ms%3D5000 max.message.bytes%3D2000", inspect: []string{"topic", "describe", "new"},
			want: "3 partitions", undo: func() { run("topic", "delete", "new") }},
		{name: "set-topic", form: "topic=orders&setting=retention.ms&value=7000", inspect: []string{"topic", "describe", "orders"}, want: "retention.ms=7000",
			undo: func() { run("config", "unset", "topic", "orders", "retention.ms") }},
		{name: "reset-offsets", form: "group=readers&topic=orders&partitions=0&to=latest", inspect: []string{"group", "describe", "readers", "-o", "json"}, want: `"committed": 1`, undo: reset},
		{name: "write-record", form: "topic=orders&key=Ann's&value=a \"book\" %26 more", inspect: []string{"consume", "--topic", "orders", "--offset", "earliest", "--exit-at-end"}, want: `a "book" & more`,
			undo: func() { run("topic", "trim", "orders", "--to", "latest") }},
		{name: "write-record", form: "topic=orders&key=k&tombstone=on&headers=a=1%0D%0Ab=2", inspect: []string{"consume", "-t", "orders", "--from-beginning", "-e", "-f", "json"},
			want: `"key":"k","value":null,"headers":[{"key":"a","value":"1"},{"key":"b","value":"2"}]`, undo: func() { run("topic", "trim", "orders", "--to", "latest") }},
		{name: "delete-group", form: "group=readers", inspect: []string{"group", "list"}, want: "!readers", undo: reset},
		{name: "set-broker", form: "broker=1&scope=one&setting=log.retention.ms&value=7654321", inspect: []string{"config", "get", "broker", "1"}, want: "7654321",
			undo: func() { run("config", "unset", "broker", "1", "log.retention.ms") }},
		{name: "set-broker", form: "broker=1&scope=all&setting=log.retention.ms&value=", inspect: []string{"config", "get", "broker", "all"}, want: "!7654321",
			undo: func() { run("config", "set", "broker", "all", "log.retention.ms=7654321") }},
		{name: "set-user", form: "user=carol", secret: "open sesame", inspect: []string{"user", "list"}, want: "carol", undo: func() { run("user", "delete", "carol") }},
		{name: "delete-user", form: "user=dave", inspect: []string{"user", "list"}, want: "!dave", undo: func() { run("user", "set", "dave") }},
		{name: "add-right", form: "rule=deny&who=User:carol&operations=read, write&type=topic&name=ord&prefixed=yes&host=10.1.2.3", inspect: []string{"acl", "list"},
			want: "ord (prefix)   User:carol", undo: func() {
				run("acl", "delete", "User:carol", "read,write", "topic", "ord", "--prefixed", "--host", "10.1.2.3")
			}},
		{name: "delete-right", form: "who=User:dora&operations=read&type=topic&name=*", inspect: []string{"acl", "list"}, want: "!User:dora",
			undo: func() { run("acl", "allow", "User:dora", "read", "topic", "*") }},
		{name: "abort-transaction", form: "id=copier", inspect: []string{"txn", "list"}, want: "!Ongoing", undo: func() { fixture.OpenTransaction(t, c, "copier", "orders") }},
		{name: "set-quota", form: "user=carol&client=*&key=consumer_byte_rate&rate=5000", inspect: []string{"quota", "list"}, want: "consumer_byte_rate=5000",
			undo: func() { run("quota", "unset", "--user", "carol", "--client-id", "*", "consumer_byte_rate") }},
		{name: "undelete-topic", form: "topic=gone", inspect: []string{"topic", "list"}, want: "gone", undo: func() {
			run("topic", "create", "gone", "--config", "file.delete.delay.ms=3600000")
			run("topic", "delete", "gone")
		}},
		{name: "add-partitions", form: "topic=grows&partitions=5", inspect: []string{"topic", "describe", "grows"}, want: "5 partitions", undo: func() {
			run("topic", "delete", "grows")
			run("topic", "create", "grows")
		}},
		{name: "delete-topic", form: "topic=orders", inspect: []string{"topic", "describe", "orders"}, want: "UNKNOWN_TOPIC_OR_PARTITION", undo: func() { run("topic", "create", "orders") }},
	} {
		change.check(t, one, run)
	}
}

// Form, preview and confirmation work without a mouse, on a loopback node without authentication.
func TestConsoleChangesByKeyboard(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Nodes: 1})
	b := newBrowser(t)
	b.open("http://" + c.Node(1).Admin + "/topics")
	b.press(`[href="/change/create-topic"]`)
	b.shows("h1", "Create a topic")
	b.auditAndCapture("create-topic")
	b.write("topic", "orders 1\r")
	b.shows(".wrong", "may hold only ASCII letters")
	b.write("topic", "orders\r")
	b.shows(".lead", "This creates the topic orders with 1 partition, replication factor 1.")
	b.shows(".command", "barnabas topic create orders")
	b.auditAndCapture("create-topic-plan")
	b.press("[value=do]")
	b.shows(".lead", "The topic orders was created.")
	b.auditAndCapture("create-topic-done")
	b.press("a.button")
	b.shows("h1", "orders")
	b.auditAndCapture("topic-changes")
	b.press(`[href*="delete-topic"]`)
	b.shows(".lead", "The topic orders will be permanently deleted")
	b.auditAndCapture("delete-topic")
	b.press("[value=do]")
	b.shows(".lead", "The topic orders was deleted.")
}

// Each remaining form leads to a preview of its change.
func TestConsoleForms(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{})
	harness.CreateTopic(t, c.Brokers(), "orders", fixture.Partitions, 1, nil)
	fixture.Fill(t, c.Brokers(), "orders", 0, 10)
	for _, args := range [][]string{{"user", "set", "alice"}, {"group", "reset-offsets", "readers", "--topic", "orders", "--to", "3"}} {
		if out, err := fixture.RunCLI(t, "secret\n", append(args, "-b", c.Bootstrap())...); err != nil {
			t.Fatalf("%q: %v\n%s", args, err, out)
		}
	}
	fixture.OpenTransaction(t, c, "copier", "orders")
	b := newBrowser(t)
	for _, change := range []struct {
		name, form string
		asks       bool // a form precedes the preview
		shows      string
	}{
		{"set-topic", "topic=orders&setting=retention.ms&value=7000", true, "retention.ms of the topic orders will be 7000"},
		{"write-record", "topic=orders&value=hello", true, "The record will be written to partition 0 of orders"},
		{"reset-offsets", "group=readers&topic=orders&to=7", true, "orders 0 3 7"},
		{"set-user", "user=bob", true, "This creates the user bob"},
		{"add-right", "who=User:bob&operations=read&name=orders", true, "This adds 1 ACL for User:bob"},
		{"set-quota", "user=bob&key=consumer_byte_rate&rate=5000", true, "barnabas quota set consumer_byte_rate=5000 --user bob"},
		{"delete-user", "user=alice", false, "The user alice will no longer be able to authenticate"},
		{"delete-right", "who=User:bob&operations=read&type=topic&name=orders", false, "This deletes the allow ACL of User:bob"},
		{"abort-transaction", "id=copier", false, "This aborts the open transaction of copier"},
	} {
		b.open("http://" + c.Node(1).Admin + "/change/" + change.name + "?" + change.form)
		if change.asks {
			b.auditAndCapture(change.name)
			b.press("[value=plan]")
		}
		b.shows(".change", change.shows, "Command line")
		b.auditAndCapture(change.name + "-plan")
	}
}

var shownCommand = regexp.MustCompile(`Command line: <code>(.*?)</code>`)

func (c *changeCase) check(t *testing.T, at *harness.Node, run func(...string) string) {
	t.Helper()
	post := func(step, user string, headers ...string) (int, string) {
		t.Helper()
		form, err := url.ParseQuery(c.form)
		if err != nil {
			t.Fatal(err)
		}
		if form.Set("step", step); step == "do" && c.secret != "" {
			form.Set("password", c.secret)
		}
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+at.Admin+"/change/"+c.name, strings.NewReader(form.Encode()))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		req.Header.Set("Accept", "text/html")
		if user != "" {
			req.SetBasicAuth(user, user[:1])
		}
		for i := 0; i < len(headers); i += 2 {
			req.Header.Set(headers[i], headers[i+1])
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return resp.StatusCode, string(text)
	}
	want, gone := strings.CutPrefix(c.want, "!")
	wantChanged := func(what string, changed bool) {
		t.Helper()
		if out := run(c.inspect...); strings.Contains(out, want) != (changed != gone) {
			t.Errorf("%s, %s: changed is not %v\n%s", c.name, what, changed, out)
		}
	}
	c.undo()
	for what, try := range map[string]func() (int, string){
		"nobody": func() (int, string) { return post("do", "") },
		"bob":    func() (int, string) { return post("do", "bob") },
		"an older browser of admin's, for another site": func() (int, string) { return post("do", "admin", "Origin", "https://elsewhere.example") },
		"a browser of admin's, for another site":        func() (int, string) { return post("do", "admin", "Sec-Fetch-Site", "cross-site") },
	} {
		refused := http.StatusForbidden
		if what == "nobody" {
			refused = http.StatusUnauthorized
		}
		if code, text := try(); code != refused {
			t.Errorf("%s, %s: %d, want %d: %s", c.name, what, code, refused, text)
		}
		wantChanged("by "+what, false)
	}
	code, page := post("plan", "admin")
	command := shownCommand.FindStringSubmatch(page)
	if code != http.StatusOK || command == nil {
		t.Errorf("%s, as a plan: %d: %s", c.name, code, page)
		return
	}
	wantChanged("as a plan", false)
	shell := exec.CommandContext(t.Context(), "sh", "-c", fmt.Sprintf("barnabas() { %s \"$@\" -b %s; }\necho secret > password.txt\n%s", harness.Binary(t, false), at.Kafka, html.UnescapeString(command[1])))
	shell.Dir = testtool.Folder(t)
	if out, err := shell.CombinedOutput(); err != nil {
		t.Errorf("%s: %v\n%s", command[1], err, out)
	}
	wantChanged("by "+command[1], true)
	c.undo()
	wantChanged("undone", false)
	logged := at.Logged("a user changed the cluster", "User:admin")
	if code, page := post("do", "admin"); code != http.StatusOK || !strings.Contains(page, `role="status"`) {
		t.Errorf("%s: %d: %s", c.name, code, page)
	}
	wantChanged("by the page", true)
	if at.Logged("a user changed the cluster", "User:admin") != logged+1 {
		t.Errorf("%s: the log does not say who did it: %s", c.name, at.Log(20))
	}
	c.undo()
}
