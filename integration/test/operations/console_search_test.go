//go:build release

// CI leaves out tests that need SeaweedFS, Chromium or a Kerberos KDC.

package operations

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// TestConsoleSearch pages through matches on three brokers, then stops and resumes a search.
func TestConsoleSearch(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Nodes: 3})
	fixture.Retry(t, func(ctx context.Context) error {
		req, topic := kmsg.NewPtrCreateTopicsRequest(), kmsg.CreateTopicsRequestTopic{Topic: "orders", NumPartitions: -1, ReplicationFactor: -1}
		for p, broker := range []int32{1, 3, 2} {
			topic.ReplicaAssignment = append(topic.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(p), Replicas: []int32{broker}})
		}
		req.Topics = append(req.Topics, topic)
		_, err := req.RequestWith(ctx, harness.Client(t, c.Brokers()))
		return err
	})
	harness.AwaitLeaders(t, c.Node(1).Kafka, "orders", 3)
	var records []*kgo.Record
	for i := range int32(60_000) {
		records = append(records, &kgo.Record{Topic: "orders", Partition: i / 20_000, Key: fmt.Appendf(nil, "order-%d", i),
			Value: fmt.Appendf(nil, `{"customer":{"id":%d},"note":"%0250d"}`, i%1000, 0)})
	}
	producer := harness.Client(t, c.Brokers(), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	fixture.Retry(t, func(ctx context.Context) error { return producer.ProduceSync(ctx, records...).FirstErr() })

	// Once hold is set, the proxy delays the next search step until the browser cancels it.
	var hold atomic.Bool
	held, canceled := make(chan struct{}), make(chan struct{})
	forward := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "http", Host: c.Node(1).Admin}) }}
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("cursor") && hold.CompareAndSwap(true, false) {
			close(held)
			<-r.Context().Done()
			close(canceled)
			return
		}
		forward.ServeHTTP(w, r)
	}))
	t.Cleanup(proxy.Close)
	b := newBrowser(t)
	listed := func(want int) {
		t.Helper()
		b.shows(".command", "barnabas consume") // follows the list, so the browser has parsed all of it
		if got := inBrowser(b, "count matches", chromedp.Evaluate[int](`document.querySelectorAll(".records > li").length`)); got != want {
			t.Errorf("%d matches are listed, want %d", got, want)
		}
	}
	await := func(event chan struct{}, what string) {
		t.Helper()
		select {
		case <-event:
		case <-time.After(browserLimit):
			t.Fatal("the browser did not " + what)
		}
	}
	b.open(proxy.URL + "/topics/orders/records?in=json&match=equals")
	b.write("name", "customer.id")
	b.write("with", "42\r")
	b.shows("#search", "Found 50 in 49,043 records", "81% searched", "Next page")
	listed(50)
	b.press("#search a")
	b.shows("#search", "Found 60 in 60,000 records. Search complete.")
	listed(10)

	// An offline partition ends the first step early, however fast the machine is.
	c.Node(3).Stop()
	for _, partition := range []string{"0", "2"} { // the controller may be changing
		testtool.Eventually(t, browserLimit, func() error {
			if page := fixture.AdminText(t, c.Node(1).Admin, "/topics/orders/records?with=order&partition="+partition); !strings.Contains(page, "Found 50") {
				return fmt.Errorf("partition %s is not readable: %s", partition, page)
			}
			return nil
		})
	}
	hold.Store(true)
	b.open(proxy.URL + "/topics/orders/records?in=key&with=9999")
	await(held, "continue the search")
	b.auditAndCapture("search-running")
	b.press("#search button")
	await(canceled, "cancel its request")
	b.shows("#search", "Continue")
	b.press("#search a")
	b.shows("#search", "Cannot search partition 1", "Retry")
	b.auditAndCapture("search-offline")
	b.press("#search a + a")
	b.shows("#search", "Found 4 in 40,000 records. Incomplete: 1 partition skipped.")
	listed(4)
}

// TestConsoleAdministration produces records, changes a broker setting and deletes a group.
func TestConsoleAdministration(t *testing.T) {
	t.Parallel()
	registry := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(registry.Close)
	c := harness.Start(t, harness.Options{Properties: map[string]string{"barnabas.console.schema.registry": "http://user:hunter2@" + registry.Listener.Addr().String()}})
	harness.CreateTopic(t, c.Brokers(), "orders", 1, 1, nil)
	b, console := newBrowser(t), "http://"+c.Node(1).Admin
	confirm := func(preview, outcome string) {
		t.Helper()
		b.shows(".lead", preview)
		b.press("[value=do]")
		b.shows(".lead", outcome)
	}
	b.open(console + "/change/write-record?topic=orders&key=k")
	b.write("value", "\rone\r  two")
	b.write("headers", "trace=a=b\rtrace=c")
	b.press("[value=plan]")
	b.shows("tr", "Header trace", "a=b")
	b.auditAndCapture("produce-preview")
	b.press("[value=back]")
	b.shows("button", "Preview")
	b.auditAndCapture("produce")
	b.press("[value=plan]")
	confirm("The record will be written", "offset 0")
	b.open(console + "/change/write-record?topic=orders&key=k")
	b.click("[name=tombstone]")
	b.press("[value=plan]")
	confirm("The tombstone will be written", "offset 1")
	out, err := fixture.RunCLI(t, "", "consume", "-t", "orders", "--from-beginning", "-e", "-f", "json", "-b", c.Bootstrap())
	for _, want := range []string{`"key":"k","value":"\none\n  two"`, `[{"key":"trace","value":"a=b"},{"key":"trace","value":"c"}]`, `"key":"k","value":null`} {
		if err != nil || !strings.Contains(out, want) {
			t.Errorf("consumed %s (%v), want %s", out, err, want)
		}
	}

	b.open(console)
	b.press(`[href="/brokers/1"]`)
	b.shows("tr", "barnabas.console.schema.registry", "hidden")
	if b.has("main", "hunter2") == nil {
		t.Error("the broker page shows a password")
	}
	b.open(console + "/brokers/1?q=log.retention")
	b.auditAndCapture("broker")
	b.press(`[href$="setting=log.retention.ms"]`)
	b.shows("h1", "Change a broker setting")
	b.write("value", "86400000\r")
	confirm("will be set to 86400000 (1 day) for all brokers", "was set")
	b.press("a.button")
	b.shows("tr", "log.retention.ms", "86400000 all brokers")

	member := harness.Client(t, c.Brokers(), kgo.ConsumerGroup("readers"), kgo.ConsumeTopics("orders"))
	fixture.Retry(t, func(ctx context.Context) error {
		return member.CommitRecords(ctx, member.PollFetches(ctx).Records()...)
	})
	b.open(console + "/change/delete-group?group=readers")
	b.shows(".wrong", "The group has 1 member")
	member.LeaveGroup()
	b.open(console + "/groups/readers")
	b.shows("main", "no active members")
	b.press(`[href*="delete-group"]`)
	confirm("The group readers will be permanently deleted", "was deleted")
	b.press("a.button")
	b.shows("main", "There are no groups yet")
}
