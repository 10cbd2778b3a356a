//go:build release

package operations

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// The daily jobs work for a SCRAM user within that user's ACLs, and records are decoded by a registry that needs a password.
func TestConsoleDailyJobsWithACLsAndARegistry(t *testing.T) {
	t.Parallel()
	registry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, password, _ := r.BasicAuth(); password != "hunter2" || r.URL.Path != "/schemas/ids/1" {
			http.Error(w, "denied", http.StatusUnauthorized)
			return
		}
		fmt.Fprintf(w, `{"schema":%q}`, `{"type":"record","name":"Order","fields":[{"name":"pieces","type":"int"}]}`)
	}))
	defer registry.Close()
	c := harness.Prepare(t, harness.Options{Joined: true})
	one := c.Nodes[0]
	one.Configure(map[string]string{
		"listeners":                        "SASL_PLAINTEXT://" + one.Kafka,
		"advertised.listeners":             "SASL_PLAINTEXT://" + one.Kafka,
		"sasl.enabled.mechanisms":          "SCRAM-SHA-512",
		"authorizer.class.name":            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users":                      "User:admin",
		"barnabas.console.schema.registry": strings.Replace(registry.URL, "//", "//console:hunter2@", 1),
	})
	one.Start()
	if out, err := fixture.RunCLI(t, "a\n", "cluster", "init", "--user", "admin", "-a", one.Admin); err != nil {
		t.Fatal(err, out)
	}
	admin := filepath.Join(t.TempDir(), "admin.properties")
	const credentials = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.username=admin\nsasl.password=a\n"
	if err := os.WriteFile(admin, []byte(credentials), 0o600); err != nil {
		t.Fatal(err)
	}
	run := func(input, line string) { t.Helper(); cliOf(t, c)(input, line+" --command-config "+admin) }
	run("", "topic create idle orders secret")
	run("\x00\x00\x00\x00\x01\x0e\n", "produce -t orders")
	run("a\n", "produce -t idle") // a tool does not count as a use
	run("a\n", "produce -t secret")
	run("", "group reset-offsets billing -t orders --to earliest")
	run("", "group reset-offsets spies -t secret --to earliest")
	run("b\n", "user set bob")
	for _, rule := range []string{"describe cluster", "describe topic idle", "read,alter,describe-configs,alter-configs topic orders", "describe group *"} {
		run("", "acl allow User:bob "+rule)
	}

	b, console := newBrowser(t), "http://"+one.Admin
	b.ignoreErrors("status of 40")
	open := func(path string) { t.Helper(); b.open(console + path) }
	b.open("http://bob:b@" + one.Admin + "/")
	b.shows("h2", "Brokers")
	lacks := func(selector, text string) {
		t.Helper()
		if b.has(selector, text) == nil {
			t.Errorf("%s shows %q", selector, text)
		}
	}

	open("/topics")
	b.press(`[href="?sort=size"]`)
	b.shows("tbody tr:first-child", "orders")
	lacks("main", "secret")
	b.press(`[href="/topics?unused"]`)
	b.shows("tr", "idle", "unused")
	lacks("main", "secret")
	b.auditAndCapture("unused-topics")

	open("/topics/orders/records")
	b.shows(".records li", `{ "pieces": 7 }`)
	lacks("body", "hunter2")
	open("/topics/idle/records")
	b.shows("h1", "Access denied")

	open("/groups")
	testtool.Eventually(t, browserLimit, func() error { // the page refreshes itself
		const seconds = `[...document.querySelectorAll("tbody tr")].map(r => r.cells[0].innerText + " " + /[1-9]/.test(r.cells[5].innerText)).join()`
		if got := inBrowser(b, "read the lag in seconds", chromedp.Evaluate[string](seconds)); got != "billing true,spies false" {
			return fmt.Errorf("groups with a lag in seconds: %s", got)
		}
		return nil
	})

	open("/change/add-partitions?topic=idle")
	b.write("partitions", "3\r")
	b.shows("h1", "Permission denied")
	open("/topics/orders")
	b.press(`[href*="add-partitions"]`)
	b.shows("h1", "Add partitions")
	b.write("partitions", "3\r")
	b.shows(".lead", "from 1 to 3 partitions")
	b.auditAndCapture("add-partitions")
	b.press("[value=do]")
	b.shows(".lead", "has 3 partitions")

	open("/change/set-topic?topic=orders&setting=retention.ms")
	b.choose("setting", "retention.bytes")
	if got := inBrowser(b, "read the value", chromedp.Evaluate[string](`document.querySelector("[name=value]").value`)); got != "-1" {
		t.Errorf("retention.bytes starts with the value %s", got)
	}

	open("/clients")
	b.auditAndCapture("secured-clients")
	b.setViewport(390, 900, false)
	b.shows("table", "Writes", "Reads", "orders")
}
