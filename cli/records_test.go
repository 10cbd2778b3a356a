package cli

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
	"github.com/barnabas-mq/barnabas/cli/consume"
)

func fileWith(t *testing.T, content string) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "input")
	if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

// runnerFor returns a function that runs space-separated command lines against one cluster.
func runnerFor(t *testing.T, brokers string) func(stdin, line string, more ...string) string {
	return func(stdin, line string, more ...string) string {
		t.Helper()
		return mustRun(t, stdin, slices.Concat(strings.Fields(line), more, []string{"-b", brokers})...)
	}
}

func TestLinesBecomeRecords(t *testing.T) {
	b := fakeCluster(t, kfake.SeedTopics(1, "t"))
	do := runnerFor(t, b)
	for _, c := range []struct{ flags, in, want string }{
		{"", "a\rb\r\n", `"key":null,"value":"a\rb"}`},
		{"--key-separator =", "k=v\n", `"key":"k","value":"v"}`},
		{`--key split --key-separator \t`, "k\tv\n", `"key":"k","value":"v"}`},
		{`--key-separator \`, `k\v`, `"key":"k","value":"v"}`},
		{"--first-number 7", "v\n", `"key":"7","value":"v"}`},
		{"--fixed-key k --tombstone -H a=b=c", "\r\n", `"key":"k","value":null,"headers":[{"key":"a","value":"b=c"}]}`},
		{"", "\xff\n", `"valueBase64":"/w=="}`},
	} {
		do(c.in, "produce -t t "+c.flags)
		if got := do("", "consume -t t --last 1 -e -f json"); !strings.HasSuffix(got, c.want+"\n") || strings.Count(got, "\n") != 1 {
			t.Errorf("%+v: %s", c, got)
		}
	}
	r := run(t, "plain\n", "produce", "-b", b, "-t", "t", "-k", "split", "--command-config", fileWith(t, "acks=0\nsecurity.protocol=PLAINTEXT"))
	if !strings.Contains(r.err, "1 line without the separator") || !strings.Contains(r.err, "ignoring acks;") {
		t.Errorf("%+v", r)
	}
}

func TestFlagsAreNotIgnored(t *testing.T) {
	b := fakeCluster(t)
	for _, line := range []string{"produce -t a -t b", "produce -t a -k number --key-separator =", "produce -t a -f json -k split", "produce -t a -H name",
		"consume -t a --isolation-level committed", "consume -t a --offset +2", "consume -t a -g g --last 1", "topic trim a --to +2",
		"consume -t a -p -2", "produce -t a -p 4294967296", "produce -t a --timeout -1s"} {
		if r := run(t, "", append(strings.Fields(line), "-b", b)...); !errors.Is(r.failure, ErrUsage) {
			t.Errorf("%s: %+v", line, r)
		}
	}
}

func TestJSONRoundTrip(t *testing.T) {
	b := fakeCluster(t, kfake.SeedTopics(1, "from", "to"))
	do := runnerFor(t, b)
	do(`{"timestamp":1700000000000,"keyBase64":"/wo=","value":null,"headers":[{"key":"h","valueBase64":"gA=="},{"key":"","value":null}]}
		{"timestamp":1700000000001,"key":"","value":"a\r\n"}`, "produce -t from -f json --timeout 1h") // the timeout ignores old timestamps
	printed := do("", "consume -t from --from-beginning -e -f json")
	do(printed, "produce -t to -f json")
	if got := do("", "consume -t to --from-beginning -e -f json"); got != strings.ReplaceAll(printed, `"from"`, `"to"`) {
		t.Errorf("%s\nbecame\n%s", printed, got)
	}
	if got := do("", "consume -t to --from-beginning -e -f %d|%k|%v|%h{%k=%v,};"); got != "1700000000000|\xff\n||h=\x80,=,;1700000000001||a\r\n|;" {
		t.Errorf("%q", got)
	}
	for _, line := range []string{`{"order":1}`, `null`, `{"value":"a"} {}`, "{\"value\":\"\xff\"}"} {
		if r := run(t, line, "produce", "-b", b, "-t", "to", "-f", "json"); r.failure == nil || !strings.Contains(r.failure.Error(), "line 1 is not a record") {
			t.Errorf("%s: %+v", line, r)
		}
	}
}

func TestConsumeSeveralTopics(t *testing.T) {
	do := runnerFor(t, fakeCluster(t, kfake.SeedTopics(1, "a", "b")))
	do("1\n", "produce -t a")
	do("2\n3\n", "produce -t b")
	for _, mode := range []string{"-e", "-g g -n 3"} {
		got := strings.Fields(do("", `consume -t a -t b --from-beginning -f %t%v\n `+mode))
		slices.Sort(got)
		if !slices.Equal(got, []string{"a1", "b2", "b3"}) {
			t.Errorf("%s: %q", mode, got)
		}
	}
}

func TestConsumeReadCommitted(t *testing.T) {
	b := fakeCluster(t, kfake.SeedTopics(1, "t"))
	cl, err := kgo.NewClient(kgo.SeedBrokers(cmdline.SplitList(b)...), kgo.TransactionalID("x"), kgo.DefaultProduceTopic("t"))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	for _, value := range []string{"aborted", "committed", "aborted", "open"} {
		err := errors.Join(cl.BeginTransaction(), cl.ProduceSync(t.Context(), kgo.StringRecord(value)).FirstErr())
		if err == nil && value != "open" {
			err = cl.EndTransaction(t.Context(), value == "committed")
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	config := fileWith(t, "isolation.level=read_committed\n")
	for mode, want := range map[string]string{"-e": "committed\n", "-g g -n 1": "committed\n", "-e --isolation-level read_uncommitted": "aborted\ncommitted\naborted\nopen\n"} {
		if got := runnerFor(t, b)("", "consume -t t --from-beginning "+mode, "--command-config", config); got != want {
			t.Errorf("%s: %q", mode, got)
		}
	}
}

func TestResetByShiftTimeAndFile(t *testing.T) {
	b := fakeCluster(t, kfake.SeedTopics(1, "t", "unread"))
	do := runnerFor(t, b)
	do(strings.Repeat("x\n", 10), "produce -t t")
	do("", "consume -t t -g g --from-beginning -n 5")
	for _, c := range []struct{ flags, want string }{{"-t t --to +2", "7"}, {"--all-topics --to -3", "4"}, {"-t t --to +99", "10"}, {"-t t --to @1700000000000", "0"}} {
		if got := do("", "group reset-offsets g --export "+c.flags); got != "t,0,"+c.want+"\n" {
			t.Errorf("%+v: %q", c, got)
		}
	}
	do("", "group reset-offsets g --from-file", fileWith(t, "\"t\",0,6\r\n"))
	for want, flags := range map[string][]string{
		"use @1700000000000":  {"-t", "t", "--to", "1700000000000"},
		"no committed offset": {"-t", "t", "-t", "unread", "--to", "+1"},
		"line 2 repeats":      {"--from-file", fileWith(t, "t,0,1\nt,0,2\n")},
		"has no partition 4":  {"--from-file", fileWith(t, "t,0,1\nt,4,2\n")},
		"expected lines":      {"--from-file", fileWith(t, "")},
	} {
		if r := run(t, "", append([]string{"group", "reset-offsets", "g", "-b", b}, flags...)...); r.failure == nil || !strings.Contains(r.failure.Error(), want) {
			t.Errorf("%q: %+v", flags, r)
		}
	}
	if got := do("", "consume -t t -g g -n 1 -f %o"); got != "6" {
		t.Errorf("resumed at %s", got)
	}
	if got := do("", "topic describe t -o json"); !strings.Contains(got, `"startOffset": 0`) || !strings.Contains(got, `"endOffset": 10`) {
		t.Error(got)
	}
}

func TestJSONKeepsPartitions(t *testing.T) {
	b := fakeCluster(t, kfake.SeedTopics(4, "from", "to"), kfake.SeedTopics(1, "small"))
	do := runnerFor(t, b)
	for _, p := range []string{"0", "1", "2", "3"} {
		do(p, "produce -t from --fixed-key same -p "+p)
	}
	printed := do("", "consume -t from --from-beginning -e -f json")
	do(printed, "produce -t to -f json")
	got := strings.Fields(do("", `consume -t to --from-beginning -e -f %p%v\n`))
	slices.Sort(got)
	if !slices.Equal(got, []string{"00", "11", "22", "33"}) {
		t.Errorf("partitions and values: %q", got)
	}
	do(printed, "produce -t small -f json -p -1")
	if r := run(t, `{"partition":3}`, "produce", "-b", b, "-t", "small", "-f", "json"); r.failure == nil || !strings.Contains(r.failure.Error(), "small has no partition 3") {
		t.Errorf("%+v", r)
	}
}

// The log ends with aborted records, a record of an open transaction, and the abort marker.
func TestLastCountsVisibleRecords(t *testing.T) {
	b := fakeCluster(t, kfake.SeedTopics(1, "t"))
	begin := func(id string, values ...string) *kgo.Client {
		cl, err := kgo.NewClient(kgo.SeedBrokers(cmdline.SplitList(b)...), kgo.TransactionalID(id), kgo.DefaultProduceTopic("t"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(cl.Close)
		err = cl.BeginTransaction()
		for _, value := range values {
			err = errors.Join(err, cl.ProduceSync(t.Context(), kgo.StringRecord(value)).FirstErr())
		}
		if err != nil {
			t.Fatal(err)
		}
		return cl
	}
	err := begin("committed", "a", "b", "c").EndTransaction(t.Context(), kgo.TryCommit)
	aborted := begin("aborted", slices.Repeat([]string{"x"}, consume.MinTailWindow-2)...)
	begin("open", "o")
	if err := errors.Join(err, aborted.EndTransaction(t.Context(), kgo.TryAbort)); err != nil {
		t.Fatal(err)
	}
	const committed = " --isolation-level read_committed"
	for flags, want := range map[string]string{"--last 1": "o", "--last 2" + committed: "bc", "--last 99" + committed: "abc", "--from-beginning" + committed: "abc", "--offset 5" + committed: ""} {
		if got := runnerFor(t, b)("", "consume -t t -e -f %v "+flags); got != want {
			t.Errorf("%s: %q, want %q", flags, got, want)
		}
	}
}
