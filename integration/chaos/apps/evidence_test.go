package apps

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/chaos/gateway"
	"github.com/barnabas-mq/barnabas/integration/rig/audit"
	"github.com/barnabas-mq/barnabas/integration/rig/plan"
)

var t0 = partition{"t", 0}

// everySecond returns records of t0, each sent at the second of its offset.
func everySecond(n int) (inputs []topicRecord) {
	for i := range n {
		inputs = append(inputs, topicRecord{Topic: "t", Offset: int64(i), id: fmt.Sprint(i), at: second(i), sent: second(i)})
	}
	return inputs
}

func claimed(instance string, at int) gateway.Change {
	return gateway.Change{At: second(at), Instance: instance, Claimed: true}
}

func TestEachRangeOfLossesHasItsCommit(t *testing.T) {
	inputs := everySecond(12)
	var outputs []mention
	for _, i := range []int{0, 1, 6, 8, 11} {
		outputs = append(outputs, mention{id: fmt.Sprint(i), at: second(i)})
	}
	h := groupHistory{app: "app",
		changes: map[partition][]gateway.Change{t0: {claimed("app/1", 0), claimed("app/2", 4)}},
		sampled: map[partition][]commit{t0: {{8, second(8)}, {10, second(10)}}},
		commits: map[partition][]gateway.Commit{t0: {
			{Offset: 2, Sent: second(1), Instance: "app/1"},
			{Offset: 9, Sent: second(2), Instance: "app/1", Outcome: gateway.Rejected},
			{Offset: 4, Sent: second(3), Instance: "app/1", Member: "m1", Ownership: gateway.Owned, Owner: "app/1"},
			{Offset: 8, Sent: second(7), Instance: "app/1", Member: "m1", Ownership: gateway.NotOwned, Owner: "app/2"},
		}}}
	sum := reconcile(inputs, outputs, nil, second(0))
	_, a := newRun(t, plan.App{})
	v := newReviewer(a.ledger, sum, second(0)).ofConsumer(lossWindows(sum, func(in topicRecord) time.Time { return in.at }, second(20)))
	h.explain(&v, inputs)
	want := []string{
		`^app lost 2 records of t-0, at offsets 2 to 3\. app/1 \(member m1\) committed offset 4 at 3\.0 s \(.*\), while it owned the partition\.$`,
		`offsets 4 to 5\. app/1 \(member m1\) committed offset 8 at 7\.0 s .*, when app/2 owned the partition\.$`,
		`1 record of t-0, at offset 7\. app/1 .* offset 8 `,
		`at offset 9\. A client that the run did not start committed offset 10 at 10\.0 s \([\d:.]+\)\.$`,
		`at offset 10\. No commit covered them\.$`,
	}
	if len(v.ranges) != len(want) {
		t.Fatalf("%+v", v.ranges)
	}
	for i, loss := range v.ranges {
		if text := loss.Describe(second(0)); !regexp.MustCompile(want[i]).MatchString(text) {
			t.Errorf("%q does not match %s", text, want[i])
		}
	}
	first, last := v.lost[0].Evidence, v.lost[len(v.lost)-1].Evidence
	if !first.Since.Equal(second(1)) || !first.Handover.Equal(second(4)) || slices.Contains(first.Instances, "app/2") {
		t.Errorf("the first loss: %+v", first)
	}
	if !last.Handover.IsZero() || !slices.Equal(last.Instances, []string{"app/2"}) {
		t.Errorf("the last loss: %+v", last)
	}
}

func TestOnlyAdjacentLossesAreLinkedToPoison(t *testing.T) {
	inputs := everySecond(8)
	got := besideExtra([]topicRecord{inputs[0], inputs[2], inputs[4], inputs[5], inputs[7]}, map[check.Place]bool{inputs[3].Place: true})
	if want := map[check.Place]bool{inputs[2].Place: true, inputs[4].Place: true, inputs[5].Place: true}; !maps.Equal(got, want) {
		t.Error(got)
	}
}

func TestOnlyAnInstanceThatKeepsFetchingIsAZombie(t *testing.T) {
	for name, c := range map[string]struct {
		from, until int           // the records that app/1 processes
		at          func(int) int // when it does
		regains     int
		want        int
	}{
		"it goes on":             {0, 20, func(i int) int { return i }, 99, 4},
		"it notices in time":     {0, 16, func(i int) int { return i }, 99, 0},
		"it works off a backlog": {0, 10, func(i int) int { return 10 + 2*i }, 99, 0},
		"one fetch after a cut":  {10, 25, func(i int) int { return 15 + i }, 99, 0},
		"it has it back":         {0, 20, func(i int) int { return i }, 12, 0},
	} {
		h := groupHistory{changes: map[partition][]gateway.Change{t0: {claimed("app/1", 0), claimed("app/2", 10), claimed("app/1", c.regains)}}}
		sum := account{records: everySecond(30)}
		for i := c.from; i < c.until; i++ {
			sum.mentions = append(sum.mentions, mention{instance: "app/1", id: fmt.Sprint(i), at: second(c.at(i))})
		}
		if got := h.zombies(sum); len(got) != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestBriefRewindIsFoundOnce(t *testing.T) {
	high := gateway.Commit{Offset: 9, Sent: second(1), Answered: second(2), Outcome: gateway.Accepted}
	for name, c := range map[string]struct {
		change  func(*gateway.Commit)
		sampled []commit
		want    int
	}{
		"unsampled":     {func(*gateway.Commit) {}, []commit{{offset: 5}, {offset: 9}}, 1},
		"sampled":       {func(*gateway.Commit) {}, []commit{{offset: 9}, {offset: 5}}, 0},
		"forward":       {func(c *gateway.Commit) { c.Offset = 9 }, nil, 0},
		"concurrent":    {func(c *gateway.Commit) { c.Sent = second(1) }, nil, 0},
		"rejected":      {func(c *gateway.Commit) { c.Outcome = gateway.Rejected }, nil, 0},
		"transactional": {func(c *gateway.Commit) { c.Transactional = true }, nil, 0},
		"former owner":  {func(c *gateway.Commit) { c.Ownership = gateway.NotOwned }, nil, 0},
	} {
		low := gateway.Commit{Offset: 5, Sent: second(3), Outcome: gateway.Accepted}
		c.change(&low)
		h := groupHistory{commits: map[partition][]gateway.Commit{t0: {high, low}}, sampled: map[partition][]commit{t0: c.sampled}}
		if got := h.unsampledRewinds(); len(got) != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestExtraRecordMayBeSkippedButNotRepeated(t *testing.T) {
	r, a := newRun(t, plan.App{})
	for _, id := range []string{"1", "poison", "1", "2", "2", "3"} {
		a.feed.store(id)
	}
	a.feed.extra = map[check.Place]bool{{Topic: "t", Offset: 1}: true, {Topic: "t", Offset: 2}: true, {Topic: "t", Offset: 4}: true}
	for _, line := range []string{"#1", "#2", "#2", "#3"} {
		a.ledger.add(origin{stream: plan.Stdout}, line)
	}
	if sum := r.account(a); len(sum.skipped)+len(sum.behind) > 0 || len(sum.repeated) != 1 {
		t.Errorf("%+v", sum)
	}
}

func TestPoisonHasItsFormAndNoIdentity(t *testing.T) {
	m := &matcher{pattern: regexp.MustCompile(`order\W+(\d+)`)}
	like := []byte(`{"order": 12, "city": "Zürich", "items": []}`)
	for form, holds := range map[Poison]func([]byte) bool{
		Empty:       func(v []byte) bool { return v != nil && len(v) == 0 },
		Null:        func(v []byte) bool { return v == nil },
		InvalidUTF8: func(v []byte) bool { return !utf8.Valid(v) },
		Truncated:   func(v []byte) bool { return len(v) > 0 && bytes.HasPrefix(like, v) },
		Large:       func(v []byte) bool { return len(v) > 900_000 },
	} {
		if value := form.value(like, m); !holds(value) || m.find(string(value)) != nil {
			t.Errorf("form %d: %.80q", form, value)
		}
	}
}

func TestBinaryInput(t *testing.T) {
	for _, c := range []struct {
		topic                 plan.Topic
		file                  string
		key, value, text, err string
	}{
		{topic: plan.Topic{Encoding: plan.Base64}, file: "order 1 AP8K\r\n", value: "\x00\xff\n", text: "order 1"},
		{topic: plan.Topic{Encoding: plan.Hex}, file: "00ff", value: "\x00\xff", text: "00ff"},
		{topic: plan.Topic{Encoding: plan.Hex, ID: `A\d`}, file: "ff4131", value: "\xffA1", text: "\xffA1"},
		{topic: plan.Topic{Encoding: plan.Hex, Separator: "|"}, file: "01|one 02", key: "\x01", value: "\x02", text: "one"},
		{topic: plan.Topic{Encoding: plan.Hex}, file: "00\nxy", err: "line 2 of .* is not valid hex"},
		{topic: plan.Topic{Encoding: plan.Hex}, file: "a 00\nb 00", err: "needs the same label"},
		{topic: plan.Topic{Encoding: plan.Hex, ID: `\d`}, file: "a 31", err: "does not match the id"},
		{file: "\xff\x00\x01", err: "encoding: base64"},
	} {
		c.topic.Input = filepath.Join(t.TempDir(), "input")
		err := os.WriteFile(c.topic.Input, []byte(c.file), 0o644)
		if err != nil {
			t.Fatal(err)
		}
		records, labels, err := ReadInput(c.topic)
		if c.err != "" || err != nil {
			if c.err == "" || !regexp.MustCompile(c.err).MatchString(fmt.Sprint(err)) {
				t.Errorf("%q: got %v, want %q", c.file, err, c.err)
			}
			continue
		}
		m := matcher{labels: labels}
		if rec := records[0]; string(rec.Key) != c.key || string(rec.Value) != c.value || m.textOf(c.value) != c.text {
			t.Errorf("%q: %q, %q, %q", c.file, rec.Key, rec.Value, labels)
		}
	}
}

func TestOwnCheckDecidesTheVerdict(t *testing.T) {
	for command, c := range map[string]struct {
		want audit.Verdict
		text string
	}{
		"":                        {audit.NotRun, "no `check` command"},
		"true":                    {audit.Passed, ""},
		"echo sums differ; false": {audit.Failed, "sums differ"},
		"./missing":               {audit.Inconclusive, "correct its `check` command"},
	} {
		r, a := newRun(t, plan.App{Check: command})
		r.Dir = t.TempDir()
		if command != "" {
			a.ownCheck = r.runCheck(a)
		}
		if got := r.evaluate(a).check("check"); got.Verdict != c.want || !strings.Contains(fmt.Sprint(got), c.text) {
			t.Errorf("%q: %+v", command, got)
		}
	}
}

func TestLogLinesBeginWithTheirTime(t *testing.T) {
	r, a := newRun(t, plan.App{})
	r.Dir, r.cancel = t.TempDir(), func() {}
	in := r.newInstance(a, 1)
	w := &lineWriter{in: in, stream: plan.Stdout}
	_, first := w.Write([]byte("one\ntw"))
	_, second := w.Write([]byte("o"))
	w.flush()
	w.flush()
	text, err := os.ReadFile(in.log.Name())
	const stamp = `\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}\S+ `
	if err = errors.Join(first, second, err); err != nil || !regexp.MustCompile("^"+stamp+"one\n"+stamp+"two\n$").Match(text) {
		t.Errorf("%q, %v", text, err)
	}
}
