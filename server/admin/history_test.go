package admin

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// parse reads records such as "20 Z join 0>1 3": the stored second, the kind of member (ZooKeeper-based or
// Kafka-protocol), the cause, the members of that kind before and after, and the seconds waited.
func parse(t *testing.T, text string) (records []*state.Rebalance) {
	for line := range strings.SplitSeq(text, "; ") {
		r := new(state.Rebalance)
		var second, waited int64
		var kind string
		if _, err := fmt.Sscanf(line, "%d %s %s %d>%d %d", &second, &kind, &r.Cause, &r.Before, &r.After, &waited); err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		r.WallMs = 1000 * second
		r.WaitedMs = 1000 * waited
		if kind == "Z" {
			r.Kind = state.KindZooKeeper
		}
		r.Joined = make([]string, max(0, r.After-r.Before))
		r.Left = make([]string, max(0, r.Before-r.After))
		records = append(records, r)
	}
	return records
}

func TestOneChangeIsOneEvent(t *testing.T) {
	for name, tc := range map[string]struct {
		present       sizes
		records, want string
	}{
		"a Kafka-protocol member joins views": {
			records: "0 Z join 0>1 0; 5 K join 0>1 0; 5 Z members 1>1 0; 8 K legacy 1>1 3",
			want:    "legacy join 0>1 0s; mixed join 1>2 3s"},
		"its join is stored again when it ends": {
			records: "0 Z join 0>1 0; 40 Z members 1>1 1; 41 K join 0>1 36; 42 Z mode 1>1 0",
			want:    "legacy join 0>1 0s; mixed join 1>2 36s"},
		"the consumers make room before its join is stored": {
			records: "0 Z join 0>1 0; 5 Z members 1>1 0; 6 K join 0>1 0",
			want:    "legacy join 0>1 0s; mixed join 1>2 0s"},
		"a consumer joins a classic group": {
			records: "0 K join 0>2 0; 5 K legacy 2>2 0; 5 Z join 0>1 1; 6 K legacy 2>2 1",
			want:    "join 0>2 0s; mixed join 2>3 1s"},
		"a consumer waits for a busy member": {
			records: "0 K join 0>1 0; 1 Z join 0>1 0; 35 K legacy 1>1 30; 35 Z join 1>2 0",
			want:    "join 0>1 0s; mixed join 1>2 0s; mixed join 2>3 30s"},
		"joins in quick succession": {
			records: "0 Z join 0>1 0; 1 K join 0>1 0; 1 Z members 1>1 2; 2 K join 1>2 0; 2 Z members 1>1 0",
			want:    "legacy join 0>1 0s; mixed join 1>2 2s; mixed join 2>3 0s"},
		"the last consumer leaves": {
			records: "0 Z leave 1>0 0; 3 K legacy 2>2 3; 4 K leave 2>1 0",
			want:    "mixed leave 3>2 3s; leave 2>1 0s"},
		"a member leaves during a reaction": {
			records: "0 Z join 1>2 0; 3 K legacy 2>1 3",
			want:    "mixed join 3>4 0s; mixed legacy 4>3 3s"},
		"a topic grows": {
			records: "0 Z join 1>2 0; 3 K topics 1>1 0; 3 Z topics 2>2 0; 4 K legacy 1>1 1; 5 K join 1>2 0",
			want:    "mixed join 2>3 0s; mixed topics 3>3 1s; mixed join 3>4 0s"},
		"a later change of ACLs": {
			records: "0 K join 1>2 0; 16 Z members 1>1 0",
			want:    "mixed join 2>3 0s; mixed members 3>3 0s"},
		"a refusal": {
			records: "0 K join 1>2 0; 1 Z refused 2>2 0; 2 Z members 1>1 1",
			want:    "mixed join 2>3 1s; mixed refused 3>3 0s"},
		"the other kind has no record": {
			present: sizes{zooKeeper: 4, kafka: 2},
			records: "0 K join 1>2 0",
			want:    "mixed join 5>6 0s"},
		"one kind of member": {
			records: "0 Z join 0>1 0; 1 Z mode 1>1 0; 2 Z topics 1>1 0; 3 Z topics 1>1 0",
			want:    "legacy join 0>1 0s; legacy mode 1>1 0s; legacy topics 1>1 0s; legacy topics 1>1 0s"},
	} {
		var got []string
		for _, e := range merge(parse(t, tc.records), tc.present) {
			got = append(got, strings.TrimSpace(fmt.Sprintf("%s %s %d>%d %v", e.Kind, e.Cause, e.Before, e.After, time.Duration(e.WaitedMs)*time.Millisecond)))
		}
		if !slices.Equal(got, strings.Split(tc.want, "; ")) {
			t.Errorf("%s: %q, want %q", name, got, tc.want)
		}
	}
}

func withDetails(r state.Rebalance, details *statepb.Rebalance) *state.Rebalance {
	return r.WithDetails(state.GroupFieldsLevel, details)
}

func TestEventKeepsTheDetailsOfItsRecords(t *testing.T) {
	got := merge([]*state.Rebalance{
		{WallMs: 100_000, Generation: 2, Cause: "legacy", Text: "the coordinator takes over", Before: 1, After: 1},
		withDetails(state.Rebalance{WallMs: 100_000, Generation: 1, Kind: state.KindZooKeeper, Cause: "join", Text: "a joined", After: 1,
			Joined: []string{"a"}, Holds: []string{"1 claim"}}, &statepb.Rebalance{Moves: []*statepb.Move{{Partitions: "t-0", To: "a"}}}),
		withDetails(state.Rebalance{WallMs: 101_000, Generation: 3, Cause: "legacy", Text: "any wording", Before: 1, After: 1,
			WaitedMs: 1000, WaitedFor: "b"}, &statepb.Rebalance{Routine: true}),
		{WallMs: 101_000, Generation: 4, Cause: "legacy", Text: "the coordinator takes over", Before: 1, After: 1},
		{WallMs: 101_000, Generation: 5, Cause: "legacy", Text: "the assignment of the ZooKeeper-based consumers changed", Before: 1, After: 1},
	}, sizes{})
	want := []display.Rebalance{{Time: time.Unix(100, 0).UTC(), Kind: display.KindMixed, Cause: "join", Why: "a joined", Before: 1, After: 2, Joined: []string{"a"},
		WaitedMs: 1000, WaitedFor: "b", Holds: []string{"1 claim"}, Moved: []string{"t-0 to a"}, Notes: []string{"the coordinator takes over"}}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
}

func TestMovesWithoutADestination(t *testing.T) {
	for _, details := range []*statepb.Rebalance{
		{Moves: []*statepb.Move{{Partitions: "t-0", From: "a"}, {Partitions: "t-1", From: "a", To: "b"}}},
		{Moved: []string{"t-0 from a to no ZooKeeper-based member", "t-1 from a to b"}}, // as 0.11.0 stores them
	} {
		for want, present := range map[string]sizes{"t-0 from a to the Kafka-protocol members": {kafka: 1}, "t-0 away from a": {}} {
			r := withDetails(state.Rebalance{Kind: state.KindZooKeeper, Before: 1, After: 2, Joined: []string{"b"}}, details)
			if got := merge([]*state.Rebalance{r}, present)[0].Moved; !slices.Equal(got, []string{want, "t-1 from a to b"}) {
				t.Errorf("%q, want %q", got, want)
			}
		}
	}
}
