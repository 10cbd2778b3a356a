// Package topology derives a Kafka Streams application's tasks and internal topics (a Layout) from
// its topology and the existing topics, or the Problem that keeps it from running. Its functions
// are pure.
//
// A topology consists of subtopologies, each with one task per partition of its largest input. External
// topics are the inputs that the user provides. Internal topics are the repartition topics, which one
// subtopology writes (Sinks) and another reads (Repartitions), and the changelogs of state stores.
package topology

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/groupcoord/assign"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Layout is a topology resolved against the existing topics.
type Layout struct {
	Work []assign.Work
	// Partitions holds the required partition count of each internal topic, existing or not.
	Partitions map[string]int32
}

// Status is a code in the answers to heartbeats (StreamsGroupHeartbeatResponse.Status).
type Status int8

// The codes of Kafka 4.4.
const (
	StaleTopology      Status = 0
	MissingSources     Status = 1
	WronglyPartitioned Status = 2
	MissingInternal    Status = 3
	Shutdown           Status = 4
	Delayed            Status = 5
)

// Problem is why an application cannot work yet.
type Problem struct {
	Status Status
	Text   string
	Create []state.AppTopic // missing internal topics, with their partition counts
}

// Partitions returns a topic's partition count, or 0 if it does not exist.
type Partitions func(topic string) int32

// maxTasks limits an application's tasks, which the coordinator assigns and every node stores.
const maxTasks = 100_000

// Of resolves a topology. If only internal topics are missing or mis-sized, it returns both a
// Layout and a Problem.
func Of(t *state.Topology, there Partitions) (*Layout, *Problem) {
	d := &decision{
		t:        t,
		there:    there,
		external: make([][]string, len(t.Subtopologies)),
		count:    map[string]int32{},
		fixed:    map[string]bool{},
	}
	var missing []string
	for i := range t.Subtopologies {
		d.external[i] = external(&t.Subtopologies[i])
		for _, topic := range d.external[i] {
			if there(topic) == 0 {
				missing = append(missing, topic)
			}
		}
	}
	if len(missing) > 0 {
		slices.Sort(missing)
		return nil, &Problem{
			Status: MissingSources,
			Text:   fmt.Sprintf("Source topics %s are missing.", strings.Join(slices.Compact(missing), ", ")),
		}
	}
	if why := d.repartitions(); why != "" {
		return nil, &Problem{Status: WronglyPartitioned, Text: why}
	}
	l, tasks := &Layout{Partitions: d.count}, int64(0)
	for i := range t.Subtopologies {
		s := &t.Subtopologies[i]
		w := assign.Work{Subtopology: s.ID, Partitions: d.maxInputPartitions(i), Stateful: len(s.Changelogs) > 0}
		sources := set(s.Sources)
		for _, c := range s.Changelogs {
			if !sources[c.Name] { // a source may be its own changelog
				d.count[c.Name] = w.Partitions
			}
		}
		l.Work, tasks = append(l.Work, w), tasks+int64(w.Partitions)
	}
	if p := d.internal(); p != nil {
		return l, p
	}
	if tasks > maxTasks {
		return nil, &Problem{
			Status: WronglyPartitioned,
			Text:   fmt.Sprintf("The application has %d tasks; the limit is %d.", tasks, maxTasks),
		}
	}
	return l, nil
}

// Topics returns the sorted names of the topics that affect the result of Of.
func Topics(t *state.Topology) []string {
	var out []string
	for i := range t.Subtopologies {
		s := &t.Subtopologies[i]
		out = append(out, s.Reads()...)
		for _, c := range s.Changelogs {
			out = append(out, c.Name)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// external returns a subtopology's distinct source topics, excluding repartition topics.
func external(s *state.Subtopology) (out []string) {
	seen := map[string]bool{}
	for _, r := range s.Repartitions {
		seen[r.Name] = true
	}
	for _, topic := range s.Sources {
		if !seen[topic] {
			seen[topic] = true
			out = append(out, topic)
		}
	}
	return out
}

func set(names []string) map[string]bool {
	out := make(map[string]bool, len(names))
	for _, n := range names {
		out[n] = true
	}
	return out
}

// decision computes the partition counts of internal topics.
type decision struct {
	t        *state.Topology
	there    Partitions
	external [][]string       // of each subtopology
	count    map[string]int32 // of each internal topic that has been sized
	fixed    map[string]bool  // the topology specifies the count
}

// of returns a topic's planned or actual partition count, or 0 if undecided.
func (d *decision) of(topic string) int32 {
	if n, ok := d.count[topic]; ok {
		return n
	}
	return d.there(topic)
}

// maxInputPartitions returns the largest partition count among a subtopology's inputs.
func (d *decision) maxInputPartitions(subtopology int) (n int32) {
	for _, topic := range d.external[subtopology] {
		n = max(n, d.of(topic))
	}
	for _, r := range d.t.Subtopologies[subtopology].Repartitions {
		n = max(n, d.count[r.Name])
	}
	return n
}

// repartitions sizes each repartition topic like the largest input of the subtopology that writes
// it, and then enforces copartitioning.
func (d *decision) repartitions() (why string) {
	open := map[string]bool{}
	for i := range d.t.Subtopologies {
		for _, r := range d.t.Subtopologies[i].Repartitions {
			if r.Partitions > 0 {
				d.count[r.Name], d.fixed[r.Name] = r.Partitions, true
			} else if d.count[r.Name] == 0 {
				open[r.Name] = true
			}
		}
	}
	for len(open) > 0 {
		if !d.propagate(open, true) && !d.propagate(open, false) { // in a cycle, use the inputs known so far
			return fmt.Sprintf("Cannot determine the number of partitions for topics %s.",
				strings.Join(slices.Sorted(maps.Keys(open)), ", "))
		}
	}
	for i := range d.t.Subtopologies {
		for _, topics := range d.t.Subtopologies[i].Copartitioned {
			if why := d.copartition(topics); why != "" {
				return why
			}
		}
	}
	return ""
}

// propagate sizes the open topics whose writer has a sized input or, if all is set, only sized
// inputs. It reports whether it made progress.
func (d *decision) propagate(open map[string]bool, all bool) (decided bool) {
	for i := range d.t.Subtopologies {
		s := &d.t.Subtopologies[i]
		if all && slices.ContainsFunc(s.Repartitions, func(r state.AppTopic) bool { return open[r.Name] }) {
			continue
		}
		if !slices.ContainsFunc(s.Sinks, func(sink string) bool { return open[sink] }) {
			continue
		}
		n := d.maxInputPartitions(i)
		for _, sink := range s.Sinks {
			if open[sink] && n > 0 {
				d.count[sink], decided = n, true
				delete(open, sink)
			}
		}
	}
	return decided
}

// copartition gives topics the same partition count: that of the external and fixed ones, or else
// the largest. It returns the reason if they conflict.
func (d *decision) copartition(topics []string) (why string) {
	// given is the count that an external or fixed topic dictates, and chosen the largest among the others.
	var given, chosen int32
	differ := false
	for _, topic := range topics {
		_, ours := d.count[topic]
		switch n := d.of(topic); {
		case ours && !d.fixed[topic]:
			chosen = max(chosen, n)
		case given != 0 && n != given:
			differ = true
		default:
			given = n
		}
	}
	if differ {
		var all []string
		for _, topic := range slices.Sorted(slices.Values(topics)) {
			all = append(all, fmt.Sprintf("%s=%d", topic, d.of(topic)))
		}
		return fmt.Sprintf("Following topics do not have the same number of partitions: [{%s}]", strings.Join(all, ", "))
	}
	if given != 0 {
		chosen = given
	}
	for _, topic := range topics {
		if _, ours := d.count[topic]; ours {
			d.count[topic] = chosen
		}
	}
	return ""
}

// internal checks that the internal topics exist with the required partition counts.
func (d *decision) internal() *Problem {
	need := map[string]state.AppTopic{}
	for i := range d.t.Subtopologies {
		s := &d.t.Subtopologies[i]
		for _, t := range slices.Concat(s.Repartitions, s.Changelogs) {
			if n, ours := d.count[t.Name]; ours {
				t.Partitions = n
				need[t.Name] = t
			}
		}
	}
	p := &Problem{Status: MissingInternal}
	var missing []string
	for _, name := range slices.Sorted(maps.Keys(need)) {
		switch t := need[name]; d.there(name) {
		case t.Partitions:
		case 0:
			missing = append(missing, name)
			p.Create = append(p.Create, t)
		default:
			return &Problem{
				Status: WronglyPartitioned,
				Text: fmt.Sprintf("Existing topic %s has different number of partitions: expected %d, found %d",
					name, t.Partitions, d.there(name)),
			}
		}
	}
	if len(missing) == 0 {
		return nil
	}
	p.Text = fmt.Sprintf("Internal topics are missing: %s", strings.Join(missing, ", "))
	return p
}
