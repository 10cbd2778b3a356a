// Package predict computes what consumers by ZooKeeper compute: who of them takes which partition.
//
// Old consumers assign for themselves. Each reads the list of members, their registrations and the partitions, and takes its own share. So
// whoever knows what they are shown knows what they will take. That is how a group may have members by Kafka's protocols too: placeholders
// that stand for these are shown in the list of members, and what falls to a placeholder is left to the others. PURE.
//
//	predict.go       the assignors of old releases
//	consumers.go     members as the others count them; which assignor they use is learnt from their claims
//	placeholders.go  how many placeholders a group needs
//	layout.go        what is theirs, and what they leave
//	set.go           many partitions in little memory
package predict

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Assignor is partition.assignment.strategy of old consumers. A registration does not say which one it is: Learn finds out by their claims.
type Assignor int32

const (
	// Range gives contiguous runs of each topic (kafka.consumer.RangeAssignor of every release; kafka-node's, over ids).
	Range Assignor = iota
	// RoundRobin011 is kafka.consumer.RoundRobinAssignor up to 0.11: partitions in the order of "[topic,partition]".hashCode.
	RoundRobin011
	// RoundRobin10 is the same from 1.0 on: by "topic-partition".hashCode.
	RoundRobin10
)

func (s Assignor) String() string {
	if s < Range || s > RoundRobin10 {
		return "unknown"
	}
	return [...]string{"range", "roundrobin (up to 0.11)", "roundrobin (from 1.0)"}[s]
}

// Assignors is a set of them: those that the consumers of a group may use, as far as is known. Its numbers are kept in the state
// (Legacy.Strategy): 1 and 2 have always been the two round-robins, 0 is that nobody knows.
type Assignors int32

// AnyAssignor is all of them.
const AnyAssignor Assignors = 7

// Only is the set of one.
func (s Assignor) Only() Assignors {
	return [...]Assignors{Range: 4, RoundRobin011: 1, RoundRobin10: 2}[s]
}

// AssignorsOf reads the number in a generation.
func AssignorsOf(row *state.Legacy) Assignors {
	if row == nil || row.Strategy <= 0 || row.Strategy > int32(AnyAssignor) {
		return AnyAssignor
	}
	return Assignors(row.Strategy)
}

// List returns those of the set.
func (p Assignors) List() (out []Assignor) {
	for s := Range; s <= RoundRobin10; s++ {
		if p&s.Only() != 0 {
			out = append(out, s)
		}
	}
	return out
}

// Member is a consumer as the others count it.
type Member struct {
	ID        string
	Streams   map[string]int // by topic, at least 1
	KafkaNode bool           // its id stands for the one stream that it has of each topic
}

// threads are what a member counts as for a topic: what its claims say, and what the order is made of.
func (m *Member) threads(topic string) []string {
	n := m.Streams[topic]
	if n > 0 && m.KafkaNode {
		return []string{m.ID}
	}
	ids := make([]string, n)
	for i := range ids {
		ids[i] = m.ID + "-" + strconv.Itoa(i)
	}
	return ids
}

// Shares tells which thread takes a partition, by topic.
type Shares map[string]map[int32]string

// of are the partitions of a topic whose thread is one of those, in order.
func (s Shares) of(topic string, thread func(string) bool) []int32 {
	out := []int32{}
	for p, t := range s[topic] {
		if thread(t) {
			out = append(out, p)
		}
	}
	slices.Sort(out)
	return out
}

// Share is what the members will compute from a view with exactly these members and partitions (sorted, by topic). An error says
// why nobody can tell.
func (s Assignor) Share(members []Member, partitions map[string][]int32) (Shares, error) {
	topics := threadsByTopic(members)
	if s == Range {
		out := Shares{}
		for topic, threads := range topics {
			out[topic] = rangeOf(threads, partitions[topic])
		}
		return out, nil
	}
	return roundRobin(s, topics, partitions)
}

// threadsByTopic are the threads of each subscribed topic, sorted as Java and JavaScript sort strings.
func threadsByTopic(members []Member) map[string][]string {
	out := map[string][]string{}
	for i := range members {
		for topic := range members[i].Streams {
			out[topic] = append(out[topic], members[i].threads(topic)...)
		}
	}
	for _, threads := range out {
		slices.SortFunc(threads, compareUTF16)
	}
	return out
}

// compareUTF16 is String.compareTo of Java, and the order of JavaScript: by UTF-16 code units.
func compareUTF16(a, b string) int {
	i := 0
	for i < len(a) && i < len(b) && a[i] == b[i] {
		i++
	}
	if i == len(a) || i == len(b) || (a[i] < 0x80 && b[i] < 0x80) {
		return strings.Compare(a[i:], b[i:])
	}
	return slices.Compare(utf16.Encode([]rune(a)), utf16.Encode([]rune(b)))
}

// rangeOf gives each thread |P|/|C| contiguous partitions by position, the first |P| mod |C| threads one more.
func rangeOf(threads []string, partitions []int32) map[int32]string {
	out := make(map[int32]string, len(partitions))
	each, more := len(partitions)/len(threads), len(partitions)%len(threads)
	for i, thread := range threads {
		from := each*i + min(i, more)
		to := from + each
		if i < more {
			to++
		}
		for _, p := range partitions[from:to] {
			out[p] = thread
		}
	}
	return out
}

type hashedPartition struct {
	hash      int32
	topic     string
	partition int32
}

// dealt deals all partitions in the order of their hash to all threads in a circle, which skips threads without the topic. (Up to
// 0.10.1 members fail when topics differ in their threads; where they do not, later releases compute the same: see even.)
func roundRobin(s Assignor, topics map[string][]string, partitions map[string][]int32) (Shares, error) {
	var all []hashedPartition
	var circle []string
	out, subscribed := Shares{}, map[string]map[string]bool{}
	for topic, threads := range topics {
		out[topic], subscribed[topic] = map[int32]string{}, map[string]bool{}
		for _, t := range threads {
			subscribed[topic][t] = true
		}
		circle = append(circle, threads...)
		for _, p := range partitions[topic] {
			all = append(all, hashedPartition{s.hash(topic, p), topic, p})
		}
	}
	slices.SortFunc(circle, compareUTF16)
	circle = slices.Compact(circle)
	slices.SortFunc(all, func(a, b hashedPartition) int { return cmp.Compare(a.hash, b.hash) })
	next := 0
	for i, p := range all {
		if i > 0 && all[i-1].hash == p.hash { // then the order is that of a Scala map
			return nil, fmt.Errorf("partitions %s-%d and %s-%d have the same hash: their order under %s is undefined",
				all[i-1].topic, all[i-1].partition, p.topic, p.partition, s)
		}
		for !subscribed[p.topic][circle[next]] {
			next = (next + 1) % len(circle)
		}
		out[p.topic][p.partition] = circle[next]
		next = (next + 1) % len(circle)
	}
	return out, nil
}

// hash is String.hashCode of TopicAndPartition.toString.
func (s Assignor) hash(topic string, partition int32) int32 {
	text := topic + "-" + strconv.Itoa(int(partition))
	if s == RoundRobin011 {
		text = "[" + topic + "," + strconv.Itoa(int(partition)) + "]"
	}
	h := int32(0)
	for _, c := range utf16.Encode([]rune(text)) {
		h = 31*h + int32(c)
	}
	return h
}

// Even reports whether all topics have the same threads: what round-robin up to 0.10.1 insists on.
func Even(members []Member) bool {
	var first []string
	for _, threads := range threadsByTopic(members) {
		if first != nil && !slices.Equal(first, threads) {
			return false
		}
		first = threads
	}
	return true
}
