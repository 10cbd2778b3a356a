package main

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/testtool/messageset"
)

// costing returns rounds with the given CPU times in µs, which keep one core busy.
func costing(micros ...float64) (all []result) {
	for _, cpu := range micros {
		all = append(all, result{cpu: cpu * 1e3, rate: 1e6 / cpu})
	}
	return all
}

func measuredRow(name string, own, peer, jit float64) wideRow {
	return wideRow{name: name, own: costing(own), first: costing(2 * own), peer: costing(peer), jit: jit}
}

var mixedRows = []wideRow{
	measuredRow("best", 10, 100, 0),
	measuredRow("at the bound", 125, 100, 0.09),
	measuredRow("cold and ahead", 50, 100, 0.5),
	{name: "broken"},
	measuredRow("worst", 8, 1, 0),
	measuredRow("cold and behind", 300, 100, 0.1),
}

func TestWideTableHasTheWorstRowFirst(t *testing.T) {
	var got []string
	for line := range strings.Lines(wideTable{rows: mixedRows}.String()) {
		if name, isRow := strings.CutPrefix(line, "| `"); isRow {
			got = append(got, name[:strings.Index(name, "`")])
		}
	}
	want := []string{"broken", "worst", "cold and behind", "at the bound", "cold and ahead", "best"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestWideSummaryAveragesOnlyWarmRows(t *testing.T) {
	want := `- Rows with a warm peer: 3. The geometric mean of their CPU ratios is **1.00**. Above 1.25: **1**.
- Rows with a peer that was not warm: 2. Above 1.25 even so: **1**.
- Rows that failed: 1.
`
	if got := (wideTable{rows: mixedRows}).summary(); got != want {
		t.Errorf("one build:\n%s\nwant\n%s", got, want)
	}
	want += "- The geometric mean of the CPU ratios to the earlier build is **0.50**.\n"
	if got := (wideTable{rows: mixedRows, twoBuilds: true}).summary(); got != want {
		t.Errorf("two builds:\n%s\nwant\n%s", got, want)
	}
	if got := (wideTable{rows: []wideRow{{}}, twoBuilds: true}).summary(); got != "- Rows that failed: 1.\n" {
		t.Errorf("only a failed row:\n%s", got)
	}
}

func TestWideRowCells(t *testing.T) {
	warm := wideRow{name: "w", about: "Request", peerName: "p", own: costing(10, 20, 40), first: costing(40, 25, 20), peer: costing(50, 40, 40), jit: 0.03}
	cold, alone := warm, warm
	cold.jit = 0.2
	alone.peer, alone.peerName, alone.jit = nil, "", 0
	const toFirst = " 0.80 (0.25-2.00) | 1.25 (0.50-4.00) |\n"
	for want, row := range map[string]wideRow{
		"| `w` | Request | p | 0.50 (0.20-1.00) | 20.0 | 40.0 | 50000 | 25000 | 3 |" + toFirst: warm,
		"| `w` | Request | p | not warm | 20.0 | 40.0 | 50000 | 25000 | 20 |" + toFirst:        cold,
		"| `w` | Request |  |  | 20.0 |  | 50000 |  |  |" + toFirst:                            alone,
		"| `w` |  |  | failed |  |  |  |  |  |  |  |\n":                                        {name: "w"},
	} {
		if got := (wideTable{twoBuilds: true}).format(row); got != want {
			t.Errorf("\n got %swant %s", got, want)
		}
	}
}

func TestWarmUpGetsTheTimeThatRoundsLeave(t *testing.T) {
	o := options{bins: []string{"old", "new"}, rounds: 3, length: 850 * time.Millisecond} // 11 s for each workload
	remaining := []workload{
		{systems: againstOldKafka, headStart: 20 * time.Second},
		{systems: againstZooKeeper, setupTime: 12 * time.Second},
		{systems: []string{kcat, barnabas}},
	}
	for name, c := range map[string]struct {
		left      time.Duration
		remaining []workload
		want      time.Duration
	}{
		"two of three shares": {200 * time.Second, remaining, time.Minute},
		"the only share":      {100 * time.Second, remaining[1:], 21 * time.Second},
		"no JVM":              {100 * time.Second, remaining[2:], o.length},
		"behind the plan":     {time.Minute, remaining, o.length},
	} {
		if got := o.warmUpShare(c.left, c.remaining); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestOnlyTheWholeComparisonIsComplete(t *testing.T) {
	for _, c := range []struct {
		selected, systems string
		want              bool
	}{
		{names(wideWorkloads), "", true},
		{names(wideWorkloads), barnabas, false},
		{"old-acks0," + names(wideWorkloads[1:]), "", false},
	} {
		lines, err := selectWide(c.selected, c.systems)
		if err != nil || complete(lines) != c.want {
			t.Errorf("%+v: got %v and %v", c, complete(lines), err)
		}
	}
}

func TestFirstErrorFindsTheCodeOfAPartition(t *testing.T) {
	partitions := []kmsg.ProduceResponseTopicPartition{{}, {}, {}}
	resp := kmsg.ProduceResponse{Version: 9, Topics: []kmsg.ProduceResponseTopic{{}, {Partitions: partitions}, {}}}
	if err := firstError(reflect.ValueOf(resp)); err != nil {
		t.Errorf("without an error code: %v", err)
	}
	partitions[1].ErrorCode = kerr.NotLeaderForPartition.Code
	if err := firstError(reflect.ValueOf(resp)); !errors.Is(err, kerr.NotLeaderForPartition) {
		t.Errorf("with an error code: %v", err)
	}
}

func TestEndOfMessagesRejectsAWrongResponse(t *testing.T) {
	message := func(offset int64, format, codec int8) []byte {
		return messageset.Message(offset, format, codec, []byte("value"))
	}
	for name, c := range map[string]struct {
		set   []byte
		codec int8
		want  int64 // 0 for an error
	}{
		"truncated after two": {slices.Concat(message(5, 0, 0), message(6, 0, 0), message(7, 0, 0)[:20]), 0, 7},
		"wrapper":             {message(9, 0, 1), 1, 10},
		"empty":               {nil, 0, 0},
		"gap":                 {slices.Concat(message(5, 0, 0), message(7, 0, 0)), 0, 0},
		"other format":        {message(5, 1, 0), 0, 0},
		"other codec":         {message(5, 0, 0), 1, 0},
	} {
		got, err := endOfMessages(c.set, 5, 0, c.codec)
		if got != c.want || (err != nil) != (c.want == 0) {
			t.Errorf("%s: got %d and %v, want %d", name, got, err, c.want)
		}
	}
}
