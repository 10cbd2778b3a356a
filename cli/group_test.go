package cli

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/consume"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// --watch repeats the command, even after errors, until it is interrupted.
func TestWatch(t *testing.T) {
	addr := fakeCluster(t)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	out, in := io.Pipe()
	root := New(Streams{Out: in, Err: io.Discard}, "")
	root.SetArgs([]string{"group", "describe", "later", "--watch", "-b", addr})
	done := make(chan error, 1)
	go func() {
		err := root.ExecuteContext(ctx)
		in.Close()
		done <- err
	}()
	lines := bufio.NewScanner(out)
	await := func(text string) {
		t.Helper()
		for lines.Scan() {
			if strings.Contains(lines.Text(), text) {
				return
			}
		}
		t.Fatalf("no line has %q", text)
	}
	await("group later does not exist")
	mustRun(t, "", "topic", "create", "t", "-r", "1", "-b", addr)
	mustRun(t, "", "group", "reset-offsets", "later", "-t", "t", "--to", "earliest", "-b", addr)
	await("later: ")
	go func() { _, _ = io.Copy(io.Discard, out) }()
	cancel()
	if err := <-done; !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

func TestGroups(t *testing.T) {
	addr := fakeCluster(t)
	mustRun(t, "", "topic", "create", "t", "-p", "2", "-r", "1", "-b", addr)
	mustRun(t, "a\nb\nc\nd\n", "produce", "-t", "t", "-p", "1", "-b", addr)
	if got := mustRun(t, "", "group", "list", "-b", addr); got != "GROUP  TYPE  STATE  MEMBERS  LAG  LAG SECONDS\n" {
		t.Errorf("%q", got)
	}
	reset := func(args ...string) string {
		return mustRun(t, "", append([]string{"group", "reset-offsets", "g", "-b", addr}, args...)...)
	}
	if got := reset("-t", "t:1", "--to", "1"); got != "TOPIC  PARTITION  OFFSET\nt      1          1\n" {
		t.Errorf("%q", got)
	}
	if got := reset("-t", "t", "--to", "latest", "--dry-run"); !strings.HasSuffix(got, "t      0          0\nt      1          4\n") {
		t.Errorf("%q", got)
	}
	if got := mustRun(t, "", "group", "describe", "g", "-b", addr); !strings.Contains(got, "Empty, 0 members, lag 3\n") || !strings.Contains(got, "t      1          1          4    3") {
		t.Errorf("%q", got)
	}
	for to, want := range map[string]string{"99": "4", "earliest": "0", "1h": "0", "2001-01-31T12:00:00Z": "0"} {
		if got := reset("-t", "t:1", "--to", to, "-o", "json"); !strings.Contains(got, `"offset": `+want) {
			t.Errorf("--to %s: %s", to, got)
		}
	}
	for _, bad := range [][]string{{"-t", "t"}, {"--to", "1"}, {"-t", "t:x", "--to", "1"}, {"-t", "t", "--to", "yesterday"}, {"-t", "t:9", "--to", "1"}, {"-t", "u", "--to", "1"}} {
		if r := run(t, "", append([]string{"group", "reset-offsets", "g", "-b", addr}, bad...)...); r.failure == nil {
			t.Errorf("%v: %q", bad, r.out)
		}
	}
	if r := run(t, "", "group", "describe", "nobody", "-b", addr); r.failure == nil || !strings.Contains(r.failure.Error(), "group nobody does not exist") {
		t.Errorf("%+v", r)
	}

	reset("-t", "t", "--to", "earliest")
	cl, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(addr, ",")...), kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.ClientID("reader"))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	for cl.PollFetches(ctx).NumRecords() == 0 {
		if ctx.Err() != nil {
			t.Fatal(ctx.Err())
		}
	}
	if got := mustRun(t, "", "group", "describe", "g", "-b", addr); !strings.Contains(got, "g: classic, Stable") || !strings.Contains(got, "t(0,1)") {
		t.Errorf("%q", got)
	}
	if r := run(t, "", "group", "reset-offsets", "g", "-t", "t", "--to", "0", "-b", addr); r.failure == nil || !strings.Contains(r.failure.Error(), "stop them first") {
		t.Errorf("%+v", r)
	}
	if got := mustRun(t, "", "group", "move", "g", "--to", "new", "-b", addr); !strings.Contains(got, "group g: moved\n") {
		t.Errorf("%q", got)
	}
	if r := run(t, "", "group", "move", "g", "--to", "zookeeper", "--wait", "0s", "-b", addr); r.failure == nil || !strings.Contains(r.failure.Error(), "1 old member to stop; a new member to start") {
		t.Errorf("%+v", r)
	}
	if got := mustRun(t, "", "group", "move", "g", "--to", "zookeeper", "--check", "-o", "json", "-b", addr); !strings.Contains(got, `"done": false`) {
		t.Errorf("%q", got)
	}
	cl.LeaveGroup()
	cl.Close()
	if got := mustRun(t, "", "group", "delete", "g", "-b", addr); got != "deleted g\n" {
		t.Errorf("%q", got)
	}
	if r := run(t, "", "group", "delete", "g", "-b", addr); r.failure == nil {
		t.Errorf("%+v", r)
	}
}

func TestGroupExplain(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet || r.URL.EscapedPath() != "/v1/groups/my%20group/rebalances" {
			t.Errorf("%s %s", r.Method, r.URL.EscapedPath())
		}
		_, _ = w.Write([]byte(`{"group":"my group","generation":2,"events":[{"time":"2026-01-31T12:00:00Z","generation":2,"cause":"leave",
			"why":"member a left","membersBefore":2,"membersAfter":1,"left":["a"],"waitedMs":1500,"waitedFor":"b","kind":"legacy",
			"holds":["2 claims, 1.2s"]}]}`))
	}))
	defer srv.Close()
	got := mustRun(t, "", "group", "explain", "my group", "-a", strings.TrimPrefix(srv.URL, "http://"))
	if !strings.Contains(got, "  legacy generation 2  leave: member a left\n    members 2 -> 1, waited 1.5s, longest for b\n    left: a\n    held: 2 claims, 1.2s\n") {
		t.Errorf("%q", got)
	}
}

func TestGroupExplainShowsTheEventsOfAMixedGroup(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte(`{"rebalances":[{"generation":2,"cause":"join"},{"generation":7,"cause":"members","kind":"legacy"}],
			"events":[{"cause":"join","why":"a joined","membersBefore":1,"membersAfter":2,"kind":"mixed","notes":["b is busy"]}]}`))
	}))
	defer srv.Close()
	got := mustRun(t, "", "group", "explain", "g", "-a", strings.TrimPrefix(srv.URL, "http://"))
	if !strings.HasSuffix(got, "  mixed group  join: a joined\n    members 1 -> 2, waited 0s\n    note: b is busy\n") || strings.Contains(got, "generation") {
		t.Errorf("%q", got)
	}
}

func TestMoveOfAGroup(t *testing.T) {
	at := func(n int64) *int64 { return &n }
	old := groupInfo{State: "Stable", Members: []memberInfo{{ID: "z", Kind: display.ZooKeeper}}, Offsets: []offsetInfo{
		{Topic: "t", Partition: 0, Committed: at(5), Member: "z"}, {Topic: "t", Partition: 1, Committed: at(7), Member: "z"}}}
	if got := remainingMoveSteps(old, "new"); strings.Join(got, "; ") != "1 old member to stop; a new member to start" {
		t.Errorf("%q", got)
	}
	if got := remainingMoveSteps(old, "zookeeper"); len(got) != 0 {
		t.Errorf("%q", got)
	}
	mixed := groupInfo{State: "Stable", Members: []memberInfo{{ID: "z", Kind: display.ZooKeeper}, {ID: "c", Kind: display.Consumer}}, Offsets: []offsetInfo{
		{Topic: "t", Partition: 0, Committed: at(9), Member: "z"}, {Topic: "t", Partition: 1, Committed: at(6)}}}
	if got := remainingMoveSteps(mixed, "new"); strings.Join(got, "; ") != "1 old member to stop; an owner of 1 partition" {
		t.Errorf("%q", got)
	}
	if got := moveLine(mixed); got != "Stable, 1 consumer and 1 zookeeper, 1 of 2 partitions owned" {
		t.Errorf("%q", got)
	}
	if got := regressedPartitions(compareMoves(old, mixed)); strings.Join(got, ",") != "t-1" {
		t.Errorf("%q", got)
	}
}

// `cluster doctor` prints a node's findings, and fails only if one is an error.
func TestDoctor(t *testing.T) {
	answer := ""
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v1/checkup" {
			http.NotFound(w, r)
			return
		}
		_, _ = w.Write([]byte(answer))
	}))
	defer srv.Close()
	admin := strings.TrimPrefix(srv.URL, "http://")
	answer = `{"brokers":3,"topics":1,"metadataWrite":"committed","found":[]}`
	if got := mustRun(t, "", "cluster", "doctor", "-a", admin); got != "3 brokers, 1 topic: no problems found\n" {
		t.Errorf("%q", got)
	}
	answer = `{"brokers":3,"topics":1,"metadataWrite":"committed","found":[{"mood":"care","where":"Topics","what":"one"}]}`
	if got := mustRun(t, "", "cluster", "doctor", "-a", admin); got != "WARN  Topics: one\n" {
		t.Errorf("%q", got)
	}
	answer = `{"brokers":3,"topics":1,"metadataWrite":"committed","found":[{"mood":"bad","where":"Broker 1","what":"gone"},{"mood":"note","where":"Clients","what":"old"}]}`
	if r := run(t, "", "cluster", "doctor", "-a", admin); r.failure == nil || r.out != "ERROR Broker 1: gone\nNOTE  Clients: old\n" {
		t.Errorf("%+v", r)
	}
}

func TestUncommittedPartitionsHaveNoLag(t *testing.T) {
	do := runnerFor(t, fakeCluster(t))
	do("", "topic create t -p 2")
	do("a\nb\nc\n", "produce -t t -p 0")
	do("a\nb\nc\n", "produce -t t -p 1")
	do("", "group reset-offsets g -t t:0 --to 1")
	if got := do("", "group describe g"); !strings.Contains(got, "lag 2\nThe lag omits 3 records in partitions without a committed offset") {
		t.Error(got)
	}
}

func TestConsumersNoticeARecreatedTopic(t *testing.T) {
	b := fakeCluster(t)
	do := runnerFor(t, b)
	do("old\n", "produce -t t")
	do("", "group reset-offsets g -t t --to earliest")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	start := func(flag string) (*outputBuffer, chan error) {
		out, done := newOutputBuffer(), make(chan error, 1)
		root := New(Streams{Out: out, Err: io.Discard}, "")
		root.SetArgs([]string{"consume", "-t", "t", "-n", "3", "-b", b, flag})
		go func() { done <- root.ExecuteContext(ctx) }()
		out.waitFor(t, len("old\n"))
		return out, done
	}
	_, simple := start("--from-beginning")
	out, member := start("--group=g")
	do("", "topic delete t")
	do("", "topic create t -p 2")
	do("a\nb\n", "produce -t t -p 1")
	if err := <-member; err != nil || out.String() != "old\na\nb\n" {
		t.Errorf("group member: %q, %v", out, err)
	}
	if err := <-simple; !errors.Is(err, consume.ErrRecreated) {
		t.Errorf("simple consumer: %v", err)
	}
}

func TestWholeTopicIncludesItsListedPartitions(t *testing.T) {
	for _, topics := range [][]string{{"orders", "orders:3"}, {"orders:3", "orders"}} {
		if got, err := partitionSets(topics); err != nil || len(got) != 1 || len(got["orders"]) != 0 {
			t.Errorf("%q selects %v, %v; want the whole topic", topics, got, err)
		}
	}
}
