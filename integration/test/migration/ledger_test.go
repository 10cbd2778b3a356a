package migration

import (
	"bytes"
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"
)

type position struct {
	topic     string
	partition int32
	offset    int64
}

type record struct {
	key, value string
	timestamp  int64
}

type stream struct {
	client    string
	partition int32
}

// ledger holds what the clients saw. A value that ends in "-once" must be stored once, and one in "-aborted" must stay invisible.
type ledger struct {
	mu        sync.Mutex
	seen      map[string]map[position]string // by client: acknowledged to a producer, or delivered to a consumer
	consumers map[string]bool
	progress  map[stream]int   // distinct records
	committed map[stream]int64 // a consumer must not return below it
	repeated  int
	failures  []string
}

func newLedger() *ledger {
	return &ledger{seen: map[string]map[position]string{}, consumers: map[string]bool{}, progress: map[stream]int{}, committed: map[stream]int64{}}
}

// expect registers a client that must make progress on so many partitions.
func (l *ledger) expect(client string, partitions int32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.seen[client] == nil {
		l.seen[client] = map[position]string{}
		for p := range partitions {
			l.progress[stream{client, p}] = 0
		}
	}
}

// add takes a line "acked|read CLIENT TOPIC PARTITION OFFSET VALUE". Any other line is a failure.
func (l *ledger) add(line string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var kind, client, value string
	var at position
	if _, err := fmt.Sscan(line, &kind, &client, &at.topic, &at.partition, &at.offset, &value); err != nil || kind == "failed" {
		l.failures = append(l.failures, line)
		return
	}
	s := stream{client, at.partition}
	l.consumers[client] = kind == "read"
	switch before, again := l.seen[client][at]; {
	case !again:
		l.seen[client][at] = value
		l.progress[s]++
	case before != value:
		l.failures = append(l.failures, fmt.Sprintf("%s saw both %s and %s at %v", client, before, value, at))
	case at.offset < l.committed[s]:
		l.failures = append(l.failures, fmt.Sprintf("%s went back to %v after committing %d", client, at, l.committed[s]))
	default:
		l.repeated++
	}
}

// snapshot returns a copy that the clients no longer change.
func (l *ledger) snapshot() *ledger {
	l.mu.Lock()
	defer l.mu.Unlock()
	out := &ledger{seen: maps.Clone(l.seen), consumers: maps.Clone(l.consumers), progress: maps.Clone(l.progress), repeated: l.repeated,
		failures: append([]string(nil), l.failures...)}
	for client, seen := range out.seen {
		out.seen[client] = maps.Clone(seen)
	}
	return out
}

// audit compares a snapshot with the committed records of the logs, which were read after it was taken.
func (l *ledger) audit(logs map[position]record) (problems []string) {
	problems = l.failures
	for client, seen := range l.seen {
		last := map[int32]position{}
		for at, value := range seen {
			if logs[at].value != value {
				problems = append(problems, fmt.Sprintf("%s saw %s at %v, but the log has %q", client, value, at, logs[at].value))
			}
			if at.offset >= last[at.partition].offset {
				last[at.partition] = at
			}
		}
		for at := range logs {
			if end := last[at.partition]; l.consumers[client] && at.topic == end.topic && at.offset < end.offset && seen[at] == "" {
				problems = append(problems, fmt.Sprintf("%s skipped %v", client, at))
			}
		}
	}
	stored := map[string]bool{}
	for at, r := range logs {
		if strings.HasSuffix(r.value, "-aborted") || strings.HasSuffix(r.value, "-once") && stored[r.value] {
			problems = append(problems, fmt.Sprintf("%s at %v is aborted or a duplicate", r.value, at))
		}
		stored[r.value] = true
	}
	return problems
}

// lineWriter feeds a process's output to a ledger.
type lineWriter struct {
	ledger *ledger
	rest   []byte
}

func (w *lineWriter) Write(p []byte) (int, error) {
	lines := bytes.Split(append(w.rest, p...), []byte("\n"))
	for _, line := range lines[:len(lines)-1] {
		w.ledger.add(string(line))
	}
	w.rest = lines[len(lines)-1]
	return len(p), nil
}

func TestAuditFindsEachViolation(t *testing.T) {
	for _, tc := range []struct{ log, lines, want string }{
		{"a b", "read c t 0 0 a\nread c t 0 1 b\nread c t 0 1 b\n", ""},
		{"a", "acked c t 0 1 b\n", `the log has ""`},
		{"b a", "acked c t 0 0 a\n", `the log has "b"`},
		{"a", "acked c t 0 0 a\nacked c t 0 0 b\n", "saw both"},
		{"a b", "read c t 0 1 b\n", "skipped"},
		{"a", "read c t 0 0 a\nread c t 0 0 a\n", "went back"},
		{"a-once a-once", "", "duplicate"},
		{"a-aborted", "", "aborted"},
		{"", "failed c fenced\n", "fenced"},
	} {
		l, logs := newLedger(), map[position]record{}
		l.expect("c", 1)
		l.committed[stream{"c", 0}] = 1
		fmt.Fprint(&lineWriter{ledger: l}, tc.lines)
		for i, value := range strings.Fields(tc.log) {
			logs[position{"t", 0, int64(i)}] = record{value: value}
		}
		if got := strings.Join(l.snapshot().audit(logs), "\n"); !strings.Contains(got, tc.want) || tc.want == "" && got != "" {
			t.Errorf("%+v: got %q", tc, got)
		}
	}
}
