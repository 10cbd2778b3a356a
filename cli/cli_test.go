package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"github.com/barnabas-mq/barnabas/cli/produce"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// result holds a command's standard output, standard error and returned error.
type result struct {
	out, err string
	failure  error
}

func run(t *testing.T, stdin string, args ...string) result {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	var out, errs bytes.Buffer
	root := New(Streams{In: strings.NewReader(stdin), Out: &out, Err: &errs}, "v1.2.3")
	root.SetArgs(args)
	err := root.ExecuteContext(ctx)
	if ctx.Err() != nil {
		t.Fatalf("%v took a minute\n%s\n%s", args, out.String(), errs.String())
	}
	return result{out.String(), errs.String(), err}
}

func mustRun(t *testing.T, stdin string, args ...string) string {
	t.Helper()
	r := run(t, stdin, args...)
	if r.failure != nil {
		t.Fatalf("%v: %v\n%s\n%s", args, r.failure, r.out, r.err)
	}
	return r.out
}

// fakeCluster starts three in-memory kfake brokers and returns their bootstrap addresses.
func fakeCluster(t *testing.T, opts ...kfake.Opt) string {
	t.Helper()
	c, err := kfake.NewCluster(append([]kfake.Opt{kfake.NumBrokers(3), kfake.DefaultNumPartitions(1), kfake.AllowAutoTopicCreation()}, opts...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return strings.Join(c.ListenAddrs(), ",")
}

// `config get` shows the broker's note that a setting is stored but has no effect.
func TestConfigsAreExplained(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	c.ControlKey(int16(kmsg.DescribeConfigs), func(r kmsg.Request) (kmsg.Response, error, bool) {
		value, about := "gzip", "without effect: batches keep the producer's codec"
		config := kmsg.NewDescribeConfigsResponseResourceConfig()
		config.Name, config.Value, config.Source = "compression.type", &value, kmsg.ConfigSourceDynamicTopicConfig
		if r.(*kmsg.DescribeConfigsRequest).IncludeDocumentation {
			config.Documentation = &about
		}
		resource := kmsg.NewDescribeConfigsResponseResource()
		resource.ResourceType, resource.ResourceName = kmsg.ConfigResourceTypeTopic, "orders"
		resource.Configs = append(resource.Configs, config)
		resp := r.ResponseKind().(*kmsg.DescribeConfigsResponse)
		resp.Resources = append(resp.Resources, resource)
		return resp, nil, true
	})
	if got := mustRun(t, "", "config", "get", "topic", "orders", "-b", c.ListenAddrs()[0]); !strings.Contains(got, "without effect") {
		t.Error(got)
	}
}

func TestTopics(t *testing.T) {
	b := fakeCluster(t)
	if got := mustRun(t, "", "topic", "create", "orders", "-b", b, "-p", "12", "-r", "3", "--config", "max.message.bytes=4194304"); !strings.HasPrefix(got, "created orders") {
		t.Error(got)
	}
	r := run(t, "", "topic", "create", "orders", "new", "-b", b)
	if r.failure == nil || !strings.Contains(r.err, "orders: TOPIC_ALREADY_EXISTS") || !strings.Contains(r.out, "created new") || r.failure.Error() != "1 of 2 failed" {
		t.Errorf("%+v", r)
	}
	mustRun(t, "", "topic", "create", "orders", "-b", b, "--if-not-exists")
	if got := mustRun(t, "", "topic", "list", "-b", b); !strings.Contains(got, "orders  12          3") {
		t.Error(got)
	}
	mustRun(t, "", "topic", "alter", "orders", "-b", b, "-p", "13")
	var infos []topicInfo
	if err := json.Unmarshal([]byte(mustRun(t, "", "topic", "describe", "orders", "-b", b, "-o", "json")), &infos); err != nil {
		t.Fatal(err)
	}
	if len(infos) != 1 || len(infos[0].Partitions) != 13 || infos[0].Configs["max.message.bytes"] != "4194304" {
		t.Errorf("%+v", infos)
	}
	if got := mustRun(t, "", "topic", "describe", "orders", "-b", b); !strings.Contains(got, "configuration: max.message.bytes=4194304") {
		t.Error(got)
	}
	if got := mustRun(t, "", "config", "get", "topic", "orders", "-b", b); !strings.Contains(got, "max.message.bytes") {
		t.Error(got)
	}
	if got := mustRun(t, "", "config", "set", "topic", "orders", "max.message.bytes=5000000", "retention.ms=1000", "-b", b); got != "changed orders\n" {
		t.Error(got)
	}
	mustRun(t, "", "config", "unset", "topic", "orders", "retention.ms", "-b", b)
	if got := mustRun(t, "", "config", "set", "group", "billing", "consumer.session.timeout.ms=20000", "-b", b); got != "changed billing\n" {
		t.Error(got)
	}
	if got := mustRun(t, "", "config", "get", "group", "billing", "-b", b); !strings.Contains(got, "20000") || strings.Contains(got, "heartbeat") {
		t.Error(got)
	}
	if got := mustRun(t, "", "config", "get", "group", "billing", "-b", b, "--all"); !strings.Contains(got, "consumer.heartbeat.interval.ms") {
		t.Error(got)
	}
	if got := mustRun(t, "", "config", "get", "topic", "orders", "-b", b); !strings.Contains(got, "5000000") || strings.Contains(got, "retention.ms") {
		t.Error(got)
	}
	if got := mustRun(t, "", "cluster", "status", "-b", b); !strings.Contains(got, "2 topics, 14 partitions, 0 under-replicated") || !strings.Contains(got, "controller") {
		t.Error(got)
	}
	mustRun(t, "", "topic", "delete", "orders", "new", "-b", b)
	if r := run(t, "", "topic", "describe", "orders", "-b", b); r.failure == nil {
		t.Errorf("a deleted topic was described: %+v", r)
	}
	if got := mustRun(t, "", "topic", "list", "-b", b, "-o", "json"); strings.TrimSpace(got) != "[]" {
		t.Error(got)
	}
}

// Empty, long, binary and unterminated lines survive a round trip through produce and consume.
func TestProduceConsume(t *testing.T) {
	b := fakeCluster(t)
	long := strings.Repeat("x", 1_400_000)
	dir := t.TempDir()
	one, two := filepath.Join(dir, "one"), filepath.Join(dir, "two")
	for file, text := range map[string]string{one: "first\n\n\xff\xfe\n" + long + "\nno newline", two: "last\r\n"} {
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	mustRun(t, "", "topic", "create", "lines", "-b", b, "-p", "1", "-r", "1", "--config", "max.message.bytes=4194304")
	acks := filepath.Join(dir, "acks")
	var sum produce.Summary
	got := mustRun(t, "", "produce", "-b", b, "-t", "lines", "-k", "number", "--keep-cr", "--max-message-bytes", "2000000", "--acks-file", acks, "-o", "json", one, two)
	if err := json.Unmarshal([]byte(got), &sum); err != nil || sum.Read != 6 || sum.Acked != 6 || sum.Failed != 0 {
		t.Errorf("%s %v", got, err)
	}
	if text, err := os.ReadFile(acks); err != nil || string(text) != "0 0 1\n0 1 2\n0 2 3\n0 3 4\n0 4 5\n0 5 6\n" {
		t.Errorf("%s %v", text, err)
	}
	want := "first\n\n\xff\xfe\n" + long + "\nno newline\nlast\r\n"
	if got := mustRun(t, "", "consume", "-b", b, "-t", "lines", "-p", "0", "--offset", "earliest", "-e"); got != want {
		t.Errorf("%d bytes, want %d", len(got), len(want))
	}
	digest := mustRun(t, "", "consume", "-b", b, "-t", "lines", "--offset", "1", "-n", "1", "-f", "digest")
	if digest != `{"partition":0,"offset":1,"key":"2","len":0,"crc":0}`+"\n" {
		t.Error(digest)
	}
	if got := mustRun(t, "", "consume", "-b", b, "-t", "lines", "--offset", "5", "-e", "-o", "json"); !strings.Contains(got, `"offset":5`) || !strings.Contains(got, `"key":"6","value":"last\r"`) {
		t.Error(got)
	}
	for _, empty := range []string{"latest", "6", "@" + fmt.Sprint(time.Now().Add(time.Hour).UnixMilli())} {
		if got := mustRun(t, "", "consume", "-b", b, "-t", "lines", "--offset", empty, "-e"); got != "" {
			t.Errorf("from %s: %q", empty, got)
		}
	}
	if got := mustRun(t, "", "consume", "-b", b, "-t", "lines", "--offset", "@0", "-n", "2", "-f", "key-value"); got != "1\tfirst\n2\t\n" {
		t.Errorf("%q", got)
	}
}

type brokenPipe struct{}

func (brokenPipe) Write([]byte) (int, error) { return 0, io.ErrClosedPipe }

// A group resumes from its committed offsets.
func TestConsumeAsMember(t *testing.T) {
	b := fakeCluster(t)
	mustRun(t, "a\nb\nc\n", "produce", "-b", b, "-t", "t")
	for _, want := range []string{"a\nb\n", "c\n"} {
		n := fmt.Sprint(strings.Count(want, "\n"))
		if got := mustRun(t, "", "consume", "-b", b, "-t", "t", "--group", "g", "--from-beginning", "-n", n); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	if got := mustRun(t, "", "consume", "-b", b, "-t", "t", "--group", "h", "--from-beginning", "--no-commit", "-n", "1"); got != "a\n" {
		t.Errorf("got %q", got)
	}
	if got := mustRun(t, "", "consume", "-b", b, "-t", "t", "--group", "h", "--from-beginning", "-n", "1"); got != "a\n" {
		t.Errorf("after a member that did not commit: %q", got)
	}
	if got := mustRun(t, "", "consume", "-b", b, "-t", "t", "--from-beginning", "-e"); got != "a\nb\nc\n" {
		t.Errorf("without a group: %q", got)
	}

	// Records that could not be printed are not committed.
	root := New(Streams{Out: brokenPipe{}, Err: io.Discard}, "")
	root.SetArgs([]string{"consume", "-b", b, "-t", "t", "--group", "broken", "--from-beginning", "-n", "2"})
	if err := root.Execute(); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("consume with a broken pipe returned %v", err)
	}
	if got := mustRun(t, "", "consume", "-b", b, "-t", "t", "--group", "broken", "--from-beginning", "-n", "1"); got != "a\n" {
		t.Errorf("after a member with a broken pipe: %q", got)
	}
}

func TestProduceKeys(t *testing.T) {
	b := fakeCluster(t)
	mustRun(t, "a=1\nplain\n=x\n", "produce", "-b", b, "-t", "k", "--key", "split", "--key-separator", "=", "--compression", "zstd")
	got := mustRun(t, "", "consume", "-b", b, "-t", "k", "--offset", "earliest", "-e", "-o", "json")
	for _, want := range []string{`"key":"a","value":"1"`, `"key":null,"value":"plain"`, `"key":"","value":"x"`} {
		if !strings.Contains(got, want) {
			t.Errorf("no %s in\n%s", want, got)
		}
	}
	mustRun(t, "", "topic", "create", "four", "-b", b, "-p", "4", "-r", "1")
	mustRun(t, "only\nhere\n", "produce", "-b", b, "-t", "four", "-p", "3", "--acks", "1")
	if got := mustRun(t, "", "consume", "-b", b, "-t", "four", "-p", "3", "--offset", "earliest", "-n", "2"); got != "only\nhere\n" {
		t.Error(got)
	}
	if got := mustRun(t, "", "consume", "-b", b, "-t", "four", "--offset", "earliest", "-e"); got != "only\nhere\n" {
		t.Error(got)
	}
}

func TestALineThatIsTooLongFails(t *testing.T) {
	b := fakeCluster(t)
	r := run(t, strings.Repeat("x", 3000)+"\nshort\n", "produce", "-b", b, "-t", "small", "--max-message-bytes", "2000")
	if r.failure == nil || !strings.Contains(r.failure.Error(), "1 line not written") || !strings.Contains(r.err, "1 line written, 1 failed") {
		t.Errorf("%+v", r)
	}
}

func TestUsageErrors(t *testing.T) {
	for _, args := range [][]string{
		{"produce"},
		{"produce", "-t", "t", "--acks", "2"},
		{"produce", "-t", "t", "--compression", "rar"},
		{"produce", "-t", "t", "--key", "hash"},
		{"produce", "-t", "t", "-b", ","},
		{"consume"},
		{"consume", "-t", "t", "--offset", "-3"},
		{"consume", "-t", "t", "--offset", "@yesterday"},
		{"consume", "-t", "t", "--format", "xml"},
		{"topic", "create"},
		{"topic", "alter", "t"},
		{"topic", "create", "t", "--config", "novalue"},
		{"config", "get", "user", "u"},
		{"config", "get", "broker", "b"},
		{"config", "set", "topic", "t", "novalue"},
		{"config", "set", "broker", "b", "a=b"},
		{"config", "set", "broker", "", "a=b"},
		{"config", "set", "user", "1", "a=b"},
		{"version", "-o", "yaml"},
		{"dev", "--nodes", "0"},
		{"dev", "--set", "num.partitions"},
		{"dev", "--set", "node.id=7"},
		{"dev", "--set", "num.partition=7"},
		{"topic", "list", "--nonsense"},
		{"consume", "-t", "t", "--group", "g", "--streams", "2"},
		{"consume", "-t", "t", "--no-commit"},
		{"consume", "-t", "t", "--from-beginning", "--offset", "1"},
		{"consume", "-t", "t", "--group", "g", "--offset", "1"},
		{"consume", "-t", "t", "--zookeeper", ",", "--group", "g"},
		{"zk", "ls", "--zookeeper", ""},
	} {
		if r := run(t, "", args...); !errors.Is(r.failure, ErrUsage) {
			t.Errorf("%v: %v is not a usage error", args, r.failure)
		}
	}
}

// The flags of an unknown subcommand are unknown too, but the error must name the subcommand.
func TestUnknownCommandWithFlags(t *testing.T) {
	r := run(t, "", "acl", "remove", "User:alice", "-b", "kafka1:9092")
	if !errors.Is(r.failure, ErrUsage) || !strings.Contains(r.failure.Error(), `unknown command "remove"`) {
		t.Error(r.failure)
	}
}

func TestVersion(t *testing.T) {
	if got := mustRun(t, "", "version"); !strings.HasPrefix(got, "barnabas v1.2.3 (go") {
		t.Error(got)
	}
}

// Every command has a summary, and every shell has a completion script.
func TestHelp(t *testing.T) {
	var walk func(*cobra.Command)
	walk = func(c *cobra.Command) {
		if c.Short == "" {
			t.Errorf("%s has no help", c.CommandPath())
		}
		for _, sub := range c.Commands() {
			walk(sub)
		}
	}
	walk(New(Streams{}, ""))
	for _, shell := range []string{"bash", "zsh", "fish", "powershell"} {
		if got := mustRun(t, "", "completion", shell); len(got) < 1000 {
			t.Errorf("completion for %s: %q", shell, got)
		}
	}
}

// A simple consumer follows the leader when it moves, without a gap and without reading anything again.
func TestConsumerFollowsTheLeader(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(3), kfake.SeedTopics(1, "t"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	b := strings.Join(c.ListenAddrs(), ",")
	const moves, each = 6, 50
	out := newOutputBuffer()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	root := New(Streams{In: strings.NewReader(""), Out: out, Err: os.Stderr}, "")
	root.SetArgs([]string{"consume", "-b", b, "-t", "t", "-p", "0", "--offset", "0", "-n", fmt.Sprint(moves * each)})
	done := make(chan error, 1)
	go func() { done <- root.ExecuteContext(ctx) }()
	want := ""
	for m := range moves {
		if err := c.MoveTopicPartition("t", 0, int32(m%3)); err != nil {
			t.Fatal(err)
		}
		var lines strings.Builder
		for n := range each {
			fmt.Fprintf(&lines, "line %d\n", m*each+n)
		}
		mustRun(t, lines.String(), "produce", "-b", b, "-t", "t")
		want += lines.String()
		out.waitFor(t, len(want))
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if got := out.String(); got != want {
		t.Errorf("got %d bytes, want %d", len(got), len(want))
	}
}

// outputBuffer collects a running command's output, and lets a test wait for it.
type outputBuffer struct {
	mu   sync.Mutex
	b    bytes.Buffer
	grew chan struct{}
}

func newOutputBuffer() *outputBuffer { return &outputBuffer{grew: make(chan struct{}, 1)} }

func (w *outputBuffer) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	select {
	case w.grew <- struct{}{}:
	default:
	}
	return w.b.Write(p)
}

func (w *outputBuffer) String() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.b.String()
}

func (w *outputBuffer) waitFor(t *testing.T, n int) {
	t.Helper()
	for len(w.String()) < n {
		select {
		case <-w.grew:
		case <-time.After(time.Minute):
			t.Fatalf("received %d of %d bytes", len(w.String()), n)
		}
	}
}

func TestClusterInit(t *testing.T) {
	answers := map[string]http.HandlerFunc{
		"good": func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, `{"clusterId":"abc","config":"server.properties","join":"kafka1:7946","token":"x.y"}`)
		},
		"no join token": func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"clusterId":"abc"}`) },
		"not ready": func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, `{"clusterId":"abc","unready":"no port"}`)
		},
		"refuses": func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusConflict)
			fmt.Fprint(w, `{"error":"already initialized"}`)
		},
		"not an admin port": func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<html>") },
	}
	for name, h := range answers {
		mux := http.NewServeMux()
		mux.Handle("POST /v1/cluster/init", h)
		srv := httptest.NewServer(mux)
		r := run(t, "", "cluster", "init", "--admin", srv.Listener.Addr().String())
		srv.Close()
		switch name {
		case "good":
			if r.failure != nil || !strings.HasPrefix(r.out, "cluster abc initialized\n") || !strings.HasSuffix(r.out, "\n  barnabas server --config server.properties --join kafka1:7946 --token x.y\n") {
				t.Errorf("%+v", r)
			}
		case "no join token":
			if r.failure != nil || !strings.Contains(r.out, "`barnabas cluster token`") {
				t.Errorf("%+v", r)
			}
		case "not ready":
			if r.failure != nil || !strings.Contains(r.out, "the node is not ready yet: no port") {
				t.Errorf("%+v", r)
			}
		case "refuses":
			if r.failure == nil || !strings.Contains(r.failure.Error(), "already initialized") {
				t.Errorf("%+v", r)
			}
		default:
			if r.failure == nil || !strings.Contains(r.failure.Error(), "is it the admin port?") {
				t.Errorf("%+v", r)
			}
		}
	}
}

// After Ctrl-C, produce reports the lines that it has written.
func TestInterruptedProduceKeepsWhatItHasRead(t *testing.T) {
	b := fakeCluster(t)
	in, feed := io.Pipe()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var errs bytes.Buffer
	root := New(Streams{In: in, Out: io.Discard, Err: &errs}, "")
	acks := filepath.Join(t.TempDir(), "acks")
	root.SetArgs([]string{"produce", "-b", b, "-t", "t", "--acks-file", acks})
	done := make(chan error, 1)
	go func() { done <- root.ExecuteContext(ctx) }()
	if _, err := io.WriteString(feed, "one\ntwo\n"); err != nil {
		t.Fatal(err)
	}
	testtool.Eventually(t, time.Minute, func() error {
		if text, err := os.ReadFile(acks); err != nil || strings.Count(string(text), "\n") != 2 {
			return fmt.Errorf("acks: %q %v", text, err)
		}
		return nil
	})
	cancel()
	if err := <-done; !errors.Is(err, context.Canceled) {
		t.Errorf("%v", err)
	}
	feed.Close() // ends the reader, as the end of the process does
	if !strings.Contains(errs.String(), "2 lines written, 0 failed") {
		t.Error(errs.String())
	}
}

// produce stops reading after an error that affects every record, but continues after one that
// affects a single line.
func TestProduceStopsWhenTheTopicCannotBeWritten(t *testing.T) {
	b := fakeCluster(t)
	mustRun(t, "", "topic", "create", "t", "-b", b, "-p", "1", "-r", "1")
	endless, feed := io.Pipe()
	go func() { // ends when the reader is closed
		for {
			if _, err := io.WriteString(feed, "line\n"); err != nil {
				return
			}
		}
	}()
	defer endless.Close()
	root := New(Streams{In: endless, Out: io.Discard, Err: io.Discard}, "")
	root.SetArgs([]string{"produce", "-b", b, "-t", "t", "-p", "7"})
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	if err := root.ExecuteContext(ctx); err == nil || ctx.Err() != nil || !strings.Contains(err.Error(), "after a fatal error") {
		t.Errorf("%v", err)
	}
	r := run(t, "short\n"+strings.Repeat("x", 200_000)+"\nlast\n", "produce", "-b", b, "-t", "t", "--max-message-bytes", "100000")
	if r.failure == nil || !strings.Contains(r.err, "2 lines written, 1 failed") || strings.Contains(r.failure.Error(), "fatal error") {
		t.Errorf("%v\n%s", r.failure, r.err)
	}
}

func TestUnknownTopic(t *testing.T) {
	b := fakeCluster(t)
	r := run(t, "", "consume", "-b", b, "-t", "nowhere", "-e")
	if r.failure == nil || !strings.Contains(r.failure.Error(), "offsets of topic nowhere: UNKNOWN_TOPIC_OR_PARTITION") {
		t.Errorf("%v", r.failure)
	}
	mustRun(t, "", "topic", "create", "t", "-b", b, "-p", "3", "-r", "1")
	r = run(t, "", "consume", "-b", b, "-t", "t", "-p", "3", "-e")
	if r.failure == nil || r.failure.Error() != "topic t has no partition 3; it has 0 to 2" {
		t.Errorf("%v", r.failure)
	}
	r = run(t, "", "consume", "-b", b, "-t", "t", "-p", "0", "--offset", "7", "-e")
	if r.failure == nil || r.failure.Error() != "partition 0 of t has offsets 0 to 0: 7 is out of range" {
		t.Errorf("%v", r.failure)
	}
}

// `cluster level` describes the newest feature level, both in its help and in its result.
func TestFeatureLevelIsExplained(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintf(w, `{"level":%d}`, state.MaxLevel) }))
	defer srv.Close()
	for flag, warning := range map[string]string{"--help": "cannot be undone", "--admin=" + srv.Listener.Addr().String(): "cannot be undone"} {
		if got := mustRun(t, "", "cluster", "level", flag); !strings.Contains(got, fmt.Sprintf("Level %d enables", state.MaxLevel)) || !strings.Contains(got, warning) {
			t.Errorf("%s:\n%s", flag, got)
		}
	}
}
