package plan

import (
	"strings"
	"testing"
)

func TestPlanAboveALimitIsRefused(t *testing.T) {
	const event = "{after: 1s, kind: kill, lasts: 1s}"
	list := func(item string, n int) string { return "[&a " + item + strings.Repeat(", *a", n-1) + "]" }
	for _, c := range [][2]string{
		{"repeat: 10000\nevents: " + list(event, 11), "110000 events"},
		{"topics: [{name: a, partitions: 1000000000}]", "1000000000 partitions"},
		{"topics: [{name: a, partitions: 51, count: 1000}]", "51000 partitions"},
		{"config: {partitions: 50001}", "partitions must be at most"},
		{"topics: " + list("{name: a}", maxTopics+1), "at most 1000 topics"},
		{"apps: " + list("{command: a}", maxApps+1), "at most 100 applications"},
		{"apps: " + list("{allow: "+strings.ReplaceAll(list("x", 1000), "a", "b")+"}", 1001), "with its aliases expanded"},
		{strings.Repeat("#", maxFileMiB<<20+1), "limit of 16 MiB"},
	} {
		_, err := Parse(c[0], (*Plan).Validate)
		if err == nil || !strings.Contains(err.Error(), c[1]) {
			t.Errorf("got %.200v, want %s", err, c[1])
		}
	}
	p, err := Parse("repeat: 10000\nevents: "+list(event, 10), (*Plan).Validate)
	if err != nil || len(p.Events) != maxEvents {
		t.Errorf("a plan at the limit has %d events, %v", len(p.Events), err)
	}
}
