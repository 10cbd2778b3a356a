package topology

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func topics(names ...string) (out []state.AppTopic) {
	for _, n := range names {
		out = append(out, state.AppTopic{Name: n})
	}
	return out
}

func existing(counts map[string]int32) Partitions {
	return func(topic string) int32 { return counts[topic] }
}

func created(p *Problem) map[string]int32 {
	out := map[string]int32{}
	for _, t := range p.Create {
		out[t.Name] = t.Partitions
	}
	return out
}

// A repartition topic has as many partitions as its writer's largest source, transitively. A
// changelog has one per task.
func TestPartitionsFollowTheSources(t *testing.T) {
	app := &state.Topology{Subtopologies: []state.Subtopology{
		{ID: "0", Repartitions: topics("r2"), Changelogs: topics("c")}, // resolved last
		{ID: "1", Repartitions: topics("r1"), Sinks: []string{"r2"}},
		{ID: "2", Sources: []string{"s", "l"}, Sinks: []string{"r1"}, Changelogs: topics("s")}, // s is both source and changelog
	}}
	counts := map[string]int32{"s": 3, "l": 5}
	l, p := Of(app, existing(counts))
	if p == nil || p.Status != MissingInternal || !reflect.DeepEqual(created(p), map[string]int32{"r1": 5, "r2": 5, "c": 5}) || p.Text != "Internal topics are missing: c, r1, r2" {
		t.Fatalf("%+v %+v", l, p)
	}
	maps.Copy(counts, created(p))
	l, p = Of(app, existing(counts))
	if p != nil || len(l.Work) != 3 || l.Work[0].Partitions != 5 || !l.Work[0].Stateful || l.Work[1].Stateful {
		t.Errorf("%+v %+v", l, p)
	}
	counts["c"] = 4
	_, p = Of(app, existing(counts))
	if p == nil || p.Status != WronglyPartitioned || p.Text != "Existing topic c has different number of partitions: expected 5, found 4" {
		t.Errorf("%+v", p)
	}
	delete(counts, "l")
	_, p = Of(app, existing(counts))
	if p == nil || p.Status != MissingSources || p.Text != "Source topics l are missing." {
		t.Errorf("%+v", p)
	}
}

func TestJoinedTopicsHaveEquallyManyPartitions(t *testing.T) {
	app := func(fixed int32, with ...string) *state.Topology {
		return &state.Topology{Subtopologies: []state.Subtopology{
			{ID: "0", Sources: []string{"s"}, Sinks: []string{"r", "q"}},
			{ID: "1", Sources: []string{"o"}, Repartitions: []state.AppTopic{{Name: "r"}, {Name: "q", Partitions: fixed}}, Copartitioned: [][]string{with}},
		}}
	}
	counts := map[string]int32{"s": 3, "o": 7}
	for _, test := range []struct {
		app  *state.Topology
		want map[string]int32
	}{
		{app(0, "o", "r"), map[string]int32{"r": 7, "q": 3}}, // follows the source topic
		{app(4, "r", "q"), map[string]int32{"r": 4, "q": 4}}, // follows the explicit count
		{app(0, "r", "q"), map[string]int32{"r": 3, "q": 3}},
	} {
		if _, p := Of(test.app, existing(counts)); p == nil || !reflect.DeepEqual(created(p), test.want) {
			t.Errorf("%+v, want %v", p, test.want)
		}
	}
	if _, p := Of(app(4, "o", "q"), existing(counts)); p == nil || p.Status != WronglyPartitioned || !strings.HasSuffix(p.Text, "[{o=7, q=4}]") {
		t.Errorf("%+v", p)
	}
}

// A subtopology that reads what it writes has as many partitions as its other sources; one that reads only that cannot be laid out.
func TestLoops(t *testing.T) {
	app := &state.Topology{Subtopologies: []state.Subtopology{{ID: "0", Sources: []string{"s"}, Sinks: []string{"r"}, Repartitions: topics("r")}}}
	if _, p := Of(app, existing(map[string]int32{"s": 3})); p == nil || created(p)["r"] != 3 {
		t.Errorf("%+v", p)
	}
	app.Subtopologies[0].Sources = nil
	if _, p := Of(app, existing(nil)); p == nil || p.Status != WronglyPartitioned {
		t.Errorf("%+v", p)
	}
}

// While topics are missing, each heartbeat resolves the topology and blocks the coordinator. The
// work must be linear for any shape.
func TestLargestTopologiesAreLaidOutQuickly(t *testing.T) {
	const n = 600
	name := func(kind string, i int) string { return fmt.Sprintf("%s-%04d", kind, i) }
	wide := []state.Subtopology{{ID: "0"}, {ID: "1"}}
	for i := range n {
		wide[0].Sources = append(wide[0].Sources, name("source", i%2))
		wide[0].Repartitions = append(wide[0].Repartitions, state.AppTopic{Name: name("middle", i), Partitions: 1})
		wide[0].Sinks = append(wide[0].Sinks, name("sink", i))
	}
	wide[1].Repartitions = topics(wide[0].Sinks...)
	long := []state.Subtopology{{ID: name("0", n), Sources: []string{name("source", 0)}, Sinks: []string{name("sink", n-1)}}}
	for i := range n { // each depends on the next
		long = append(long, state.Subtopology{ID: name("0", i), Repartitions: topics(name("sink", i)), Sinks: []string{name("sink", i-1)}})
	}
	slices.SortFunc(long, func(a, b state.Subtopology) int { return strings.Compare(a.ID, b.ID) })
	for shape, subtopologies := range map[string][]state.Subtopology{"wide": wide, "long": long} {
		looked := 0
		_, p := Of(&state.Topology{Subtopologies: subtopologies}, func(topic string) int32 {
			looked++
			return map[string]int32{name("source", 0): 3, name("source", 1): 3}[topic]
		})
		if p == nil || p.Status != MissingInternal || created(p)[name("sink", 0)] != 3 {
			t.Errorf("%s: %+v", shape, p)
		}
		if looked > 20*n {
			t.Errorf("%s: topics were looked up %d times", shape, looked)
		}
	}
}

// Tasks multiply subtopologies by partitions, and every node stores them.
func TestTasksAreBounded(t *testing.T) {
	app := &state.Topology{}
	for i := range 1000 {
		app.Subtopologies = append(app.Subtopologies, state.Subtopology{ID: fmt.Sprint(i), Sources: []string{"s"}})
	}
	if l, p := Of(app, existing(map[string]int32{"s": 100})); l == nil || p != nil {
		t.Errorf("100,000 tasks: %+v", p)
	}
	if l, p := Of(app, existing(map[string]int32{"s": 101})); l != nil || p == nil || p.Status != WronglyPartitioned {
		t.Errorf("101,000 tasks: %+v", p)
	}
}
