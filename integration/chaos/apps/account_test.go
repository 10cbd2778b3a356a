package apps

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/audit"
	"github.com/barnabas-mq/barnabas/integration/rig/plan"
)

func second(n int) time.Time { return time.Unix(int64(n), 0) }

// stored returns one partition with a record for each letter, a second apart.
func stored(letters string) (all []topicRecord) {
	for i, id := range letters {
		all = append(all, topicRecord{Offset: int64(i), id: string(id), at: second(i)})
	}
	return all
}

func TestEveryRecordIsAccountedFor(t *testing.T) {
	type counts struct{ early, lost, behind, repeated, reordered int }
	for _, c := range []struct {
		in, out   string
		committed int64
		want      counts
	}{
		{"abcd", "abxcd", 0, counts{}},
		{"abcd", "abd", 0, counts{lost: 1}},
		{"abcd", "ab", 3, counts{lost: 1, behind: 1}},
		{"abcd", "abcbcd", 0, counts{repeated: 2}},
		{"abcd", "acbd", 0, counts{reordered: 1}},
		{"abcd", "cd", 0, counts{early: 1, lost: 1}},
		{"abab", "aba", 4, counts{lost: 1}},
	} {
		var outputs []mention
		for _, id := range c.out {
			outputs = append(outputs, mention{id: string(id)})
		}
		a := reconcile(stored(c.in), outputs, map[partition]int64{{}: c.committed}, second(1))
		if got := (counts{a.early, len(a.skipped), len(a.behind), len(a.repeated), len(a.reordered)}); got != c.want {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}

func TestRecordsAreFoundInOutput(t *testing.T) {
	file, pattern := matchValues([]string{"7", "order no. 1", "order no. 12"}), &matcher{pattern: regexp.MustCompile(`id=(\d+)`)}
	for line, want := range map[string]string{"7\r": "7", "7 retries": "", "got order no. 12!": "order no. 12", "id=1 id=2 id=1": "1,2"} {
		if got := strings.Join(append(file.find(line), pattern.find(line)...), ","); got != want {
			t.Errorf("%q: %q", line, got)
		}
	}
}

func TestPausesRewindsAndJumpsAreFound(t *testing.T) {
	commits := map[partition][]commit{{}: {{1, second(1)}, {2, second(2)}, {3, second(3)}, {2, second(4)}, {3, second(14)}, {200, second(15)}, {201, second(16)}}}
	rewinds, jumps := irregularCommits(commits, map[partition]int64{{}: 200})
	paused := pauses(commits, stored("abcd"), second(99)) // idle time at the end is no pause
	if len(rewinds) != 1 || len(jumps) != 2 || len(paused) != 1 || !paused[0].At.Equal(second(4)) {
		t.Errorf("rewinds %v, jumps %v, pauses %v", rewinds, jumps, paused)
	}
}

func TestBatchesAndRewrittenJSONAreRecognized(t *testing.T) {
	zurich, bern := `{"id": 1, "city": "Zürich"}`, `{"id":2,"city":"Bern"}`
	m := matchValues([]string{zurich, bern, "order no. 1", "order no. 12"})
	for line, values := range map[string][]string{
		`got {"city":"Z\u00fcrich","id":1}.`:       {zurich},
		`{"batch": [` + zurich + "," + bern + `]}`: {zurich, bern},
		"order no. 12, order no. 1":                {"order no. 12", "order no. 1"},
		`{"id": 1, "city": "Bern"} {`:              nil,
	} {
		var want []string
		for _, v := range values {
			want = append(want, m.identity(v))
		}
		if got := m.find(line); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}

func TestProducerIsComparedWithItsTopic(t *testing.T) {
	l := newLedger(plan.App{Produces: "t"}, matcher{pattern: regexp.MustCompile(`#(\w)`), orWhole: true})
	for _, line := range []string{"starting", "sent #a", "sent #b", "sent #c", "failed #d", "sent #d"} {
		l.add(origin{stream: plan.Stdout}, line)
	}
	l.add(origin{stream: plan.Stderr}, "ERROR #e")
	a := reconcileSent(stored("accddx"), l.mentions())
	if !slices.Equal(a.missingIDs, []string{"b"}) || len(a.repeated) != 1 || a.failedSends != 2 || a.processed != 3 {
		t.Errorf("%+v", a)
	}
}

func TestStandardErrorCountsOnlyWithoutStandardOutput(t *testing.T) {
	l := newLedger(plan.App{Lines: "billed"}, *matchNumbered("t"))
	l.add(origin{stream: plan.Stdout}, "received t-00000001")
	for _, step := range [][2]string{{plan.Stderr, "t-00000002"}, {plan.Stdout, "t-00000003"}} {
		l.add(origin{stream: step[0]}, "billed "+step[1])
		if got := l.mentions(); len(got) != 1 || got[0].id != step[1] {
			t.Errorf("after %v: %v", step, got)
		}
	}
}

func TestStallIsFoundBeforeARestart(t *testing.T) {
	at := func(p position) account { return account{positions: map[partition]*position{{}: &p}} }
	for name, c := range map[string]struct {
		now              position
		settled, stalled bool
	}{
		"hung":                 {position{reached: 5, waiting: 9}, true, true},
		"works on its backlog": {position{reached: 6, waiting: 9}, true, false},
		"read a later record":  {position{reached: 5, waiting: 1, newest: second(11)}, false, false},
		"input not resumed":    {position{reached: 5}, false, true},
		"no input":             {position{reached: 5}, true, false},
	} {
		if got := stalledPartitions(at(position{reached: 5}), at(c.now), second(10), c.settled); (got != nil) != c.stalled {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestRequiredCheckThatCannotRunIsInconclusive(t *testing.T) {
	for _, c := range []struct {
		app  plan.App
		id   string
		want audit.Verdict
	}{
		{plan.App{}, "lost", audit.Inconclusive},
		{plan.App{Allow: []string{"lost"}}, "lost", audit.NotRun},
		{plan.App{}, "pauses", audit.NotRun},
		{plan.App{Forbid: []string{"pauses"}}, "pauses", audit.Inconclusive},
		{plan.App{External: true}, "crashes", audit.NotRun},
	} {
		if got := new(Run).evaluate(&app{App: c.app, whyUnchecked: "no output"}).check(c.id); got.Verdict != c.want {
			t.Errorf("%+v: %+v", c, got)
		}
	}
}
