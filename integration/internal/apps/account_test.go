package apps

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
)

func second(n int) time.Time { return time.Unix(int64(n), 0) }

// stored returns one partition with a record for each letter, a second apart.
func stored(letters string) (all []input) {
	for i, id := range letters {
		all = append(all, input{Place: check.Place{Offset: int64(i)}, id: string(id), at: second(i)})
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
		var outputs []output
		for _, id := range c.out {
			outputs = append(outputs, output{id: string(id)})
		}
		a := reconcile(stored(c.in), outputs, map[int32]int64{0: c.committed}, second(1))
		if got := (counts{a.early, len(a.lost), len(a.behind), len(a.repeated), len(a.reordered)}); got != c.want {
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
	commits := map[int32][]commit{0: {{1, second(1)}, {2, second(2)}, {3, second(3)}, {2, second(4)}, {3, second(14)}, {200, second(15)}, {201, second(16)}}}
	rewinds, jumps := irregularCommits(commits, map[int32]int64{0: 200})
	paused := pauses(commits, stored("abcd"), second(99)) // idle time at the end is no pause
	if len(rewinds) != 1 || len(jumps) != 2 || len(paused) != 1 || !paused[0].At.Equal(second(4)) {
		t.Errorf("rewinds %v, jumps %v, pauses %v", rewinds, jumps, paused)
	}
}
