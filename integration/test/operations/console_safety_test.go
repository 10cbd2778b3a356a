//go:build release

// CI leaves out tests that need SeaweedFS, Chromium or a Kerberos KDC.

package operations

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// cliOf returns a function that runs a command, whose words are separated by spaces, and requires it to succeed.
func cliOf(t *testing.T, c *harness.Cluster) func(input, line string) string {
	return func(input, line string) string {
		t.Helper()
		out, err := fixture.RunCLI(t, input, append(strings.Fields(line), "-b", c.Bootstrap())...)
		if err != nil {
			t.Fatalf("%s: %v\n%s", line, err, out)
		}
		return out
	}
}

// run executes a script that may navigate.
func (b *browser) run(script string) {
	b.t.Helper()
	inBrowser(b, script, chromedp.Evaluate[bool](fmt.Sprintf("setTimeout(() => { %s }), true", script)))
}

// choose selects an option as a user does, with its event.
func (b *browser) choose(name, value string) {
	b.t.Helper()
	inBrowser(b, "choose "+value, chromedp.Evaluate[bool](fmt.Sprintf(
		`{ const s = document.querySelector("select[name=%s]"); s.value = %q; s.dispatchEvent(new Event("change", {bubbles: true})) }`, name, value)))
}

// A stale preview deletes nothing, and a deleted topic comes back with its records, even if its name was taken.
func TestConsoleDeletesAndUndeletes(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Properties: map[string]string{"log.segment.delete.delay.ms": "3600000"}})
	run, b, console := cliOf(t, c), newBrowser(t), "http://"+c.Node(1).Admin
	b.ignoreErrors("status of 404")
	run("", "topic create orders --config file.delete.delay.ms=0")
	b.open(console + "/change/delete-topic?topic=orders")
	b.shows(".change", "permanently deleted, with 0 records", "Set a delay first")
	run("", "topic delete orders")
	run("", "topic create orders")
	run("a\nb\nc\n", "produce -t orders")
	run("", "consume -t orders --group readers --from-beginning --count 3")
	b.press("[value=do]")
	b.shows(".change", "the preview was out of date", "will be deleted, with 3 records", "undeleted for 1 hour", "1 producer used it", "(group readers)")
	b.auditAndCapture("delete-stale")
	b.press("[value=do]")
	b.shows(".change", "was deleted", "barnabas topic undelete orders")
	b.auditAndCapture("delete-done")
	b.run("location.reload()")
	b.shows("section", "Deleted topics", "orders")
	b.auditAndCapture("deleted-topics")
	b.open(console + "/topics/orders")
	b.shows("main", "It was deleted.", "Undelete it")
	b.auditAndCapture("deleted-topic")
	b.press(".note a")
	b.shows(".lead", "This restores the topic orders", "1 group offset")
	run("new\n", "produce -t orders")
	b.press("[value=do]")
	b.shows(".change", "the preview was out of date", "A new topic has taken the name", "with 1 record,")
	b.auditAndCapture("undelete-replace")
	b.press("[value=do]")
	b.shows(".lead", "was undeleted")
	fixture.AwaitCLI(t, "a\nb\nc\n", "consume", "-t", "orders", "--from-beginning", "-e", "-b", c.Bootstrap())

	b.open(console + "/change/delete-group?group=readers")
	b.shows(".note", "first save the output")
	b.auditAndCapture("delete-group")
	export := inBrowser(b, "read the command", chromedp.Evaluate[string](`document.querySelector(".note code").textContent`))
	fixture.WantContains(t, run("", strings.TrimPrefix(export, "barnabas ")), "orders,0,3")
}

// The form explains a setting, and the preview warns before records are deleted.
func TestConsoleWarnsOfAShorterRetention(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Properties: map[string]string{"log.retention.hours": "48"}})
	run, b, console := cliOf(t, c), newBrowser(t), "http://"+c.Node(1).Admin
	run("a\nb\nc\n", "produce -t orders")
	b.open(console + "/change/set-topic?topic=orders")
	b.choose("setting", "retention.ms")
	b.shows(".hints", "Current value: 172800000 (2 days)", "Age after which segments are deleted")
	b.write("value", "7")
	b.auditAndCapture("retention-form")
	b.press("[value=plan]")
	b.shows("tr", "172800000 (2 days)", "7 (7 milliseconds)")
	b.shows(".troubles", "Records older than 7 milliseconds will be deleted", "3 records, all of them beyond")
	b.auditAndCapture("retention-warning")
	b.press("[value=back]")
	b.shows("button", "Preview")
	b.write("value", "7d\r")
	b.shows(".lead", "will be 604800000 (7 days)")
	b.press("[value=do]:not(.destroys)")
	b.shows(".change", "is 604800000 (7 days)", "The previous value was 172800000 (2 days)")
	b.press("a.button")
	b.shows(".settings", "retention.ms 604800000 (7 days)")
	b.auditAndCapture("topic-settings")
	b.press(`[href*="setting=retention.ms"]`)
	b.shows(".hints", "Current value: 604800000")
	b.write("value", "a week\r")
	b.shows(".wrong", "in milliseconds")
	b.write("value", "\r")
	b.shows(".troubles", "Records older than 2 days will be deleted", "0 of them beyond")

	fixture.WantContains(t, run("", "config unset topic orders retention.ms"), "warning: records older than 2 days will be deleted")
	fixture.WantContains(t, run("", "config set broker all log.retention.ms=3600000"), "records older than 1 hour will be deleted")
}

// Neither a reload nor the back button repeats a change or fails.
func TestConsoleSurvivesReloadAndBack(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{})
	run, b, console := cliOf(t, c), newBrowser(t), "http://"+c.Node(1).Admin
	run("", "topic create orders")
	b.open(console + "/change/write-record?topic=orders")
	b.write("value", "my widget")
	b.write("headers", "trace=abc123")
	b.press("[value=plan]")
	b.shows(".lead", "will be written")
	b.run("location.reload()")
	b.shows("button", "Preview")
	b.press("[value=plan]")
	b.shows("tr", "my widget")
	b.press("[value=do]")
	b.shows(".lead", "offset 0")
	b.run("location.reload()")
	b.shows(".records li", "my widget")
	b.run("history.back()")
	b.shows("h1", "Produce a record") // the form, or the preview if the browser has kept it
	if out := run("", "consume -t orders --from-beginning -e"); strings.Count(out, "my widget") != 1 {
		t.Errorf("the topic has %q", out)
	}

	run(strings.Repeat("漢", 4000)+"\n", "produce -t orders")
	b.open(console + "/topics/orders/records")
	b.click(".options summary")
	b.write("at", "1\r")
	b.shows(".command", "--offset 1")
	b.click(".records summary")
	b.shows(".records dl", "漢 and 3.8 KB more")
	b.choose("from", "newest")
	b.press(".ask button")
	b.shows(".command", "--last 50")
	b.write("with", "trace=abc123\r")
	b.shows("#search", "Found 1 in 2 records")
	b.write("with", "Widget\r")
	b.shows("#search", "Found 0", "case-sensitive")
	b.auditAndCapture("search-case")
	b.press(`#search [href*="case=any"]`)
	b.shows("#search", "Found 1 in 2 records")
}

// A page says that it is out of date while its node lacks a quorum, and recovers without a reload.
func TestConsoleSaysWhenItIsOutOfDate(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Nodes: 3})
	run, b := cliOf(t, c), newBrowser(t)
	b.ignoreErrors("status of 503")
	run("a\n", "produce -t orders")
	run("", "group reset-offsets readers -t orders --to 0")
	console := "http://" + c.Node(1).Admin
	b.open(console + "/groups/readers")
	b.shows("main", "Rebalances")
	c.Node(2).Kill()
	c.Node(3).Kill()
	b.shows("#lost:not([hidden])", "This page is out of date")
	b.shows("main", "Rebalances")
	b.auditAndCapture("outdated")
	b.open(console + "/groups/readers")
	b.shows("h1", "Temporarily unavailable")
	if b.has("main", "_COORDINATOR") == nil {
		t.Error("the page shows an error code")
	}
	b.auditAndCapture("unavailable")
	b.open(console + "/topics")
	b.shows("#lost:not([hidden])", "no contact with the metadata quorum")
	b.auditAndCapture("no-quorum")
	c.Node(2).Start()
	c.Node(3).Start()
	b.shows("#lost[hidden]")
}

// Unusual names neither break links nor push other columns off a phone's screen.
func TestConsoleWithUnusualNames(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{})
	run, b, console := cliOf(t, c), newBrowser(t), "http://"+c.Node(1).Admin
	b.ignoreErrors("status of 404")
	long := strings.Repeat("long_name_", 12)
	run("a\n", "produce -t "+long)
	run("", "group reset-offsets .. --to 0 -t "+long)
	run("", "group reset-offsets "+long+" --to 0 -t "+long)
	run("", "group explain .. --no-lag")
	b.open(console + "/groups?q=..")
	b.click("tbody a")
	b.shows("h1", "..")
	b.shows("main", "Rebalances")
	for i, path := range []string{"/topics", "/groups", "/groups/" + long, "/topics/" + long, "/change/delete-topic?topic=" + url.QueryEscape(long)} {
		b.open(console + path)
		b.auditAndCapture(fmt.Sprint("long-name-", i))
		b.setViewport(390, 900, false)
		const cut = `[...document.querySelectorAll(".scroll")].filter(e => e.scrollWidth > e.clientWidth).map(e => e.ariaLabel)`
		if tables := inBrowser(b, "measure the tables", chromedp.Evaluate[[]string](cut)); len(tables) > 0 {
			t.Errorf("%s: %q are wider than a phone", path, tables)
		}
		b.setViewport(1280, 900, false)
	}
	b.open(console + "/no/such/page")
	b.shows("h1", "Page not found")
	b.shows("header nav", "Topics")
	b.auditAndCapture("not-found")
}
