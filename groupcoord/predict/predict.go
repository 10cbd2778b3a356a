// Package predict reproduces the partition assignment of ZooKeeper-based consumers. The package is
// deterministic: it does no I/O and reads no clock.
//
// Each such consumer computes its own share from the member list, registrations and partitions, so
// the coordinator can predict its claims. Mixed groups rely on this: placeholders in the member
// list stand for Kafka-protocol members, which get the placeholders' partitions. The package has no
// state of its own.
//
// A registration is a consumer's znode under /consumers/<group>/ids, a stream is one of its
// threads, and a claim is the owner znode that it creates for a partition. A mixed group has
// members of both kinds.
//
//	predict.go       Assignor: the algorithms of old releases
//	consumers.go     registrations as Members; inferring the assignor from claims
//	placeholders.go  how many placeholders a group needs
//	layout.go        Layout: the partitions left to Kafka-protocol members
//	set.go           Set: a compact partition set
package predict

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Assignor is partition.assignment.strategy of old consumers. A registration does not say which one it is:
// Assignors.Learn (consumers.go) keeps those whose prediction matches the consumers' claims.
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

// Assignors is the set of the assignors that a group's consumers may be using.
type Assignors int32

// The sets are stored in state.ZooKeeperGroup.Strategy, so their values must not change. A stored 0 means AnyAssignor.
const (
	onlyRoundRobin011 Assignors = 1
	onlyRoundRobin10  Assignors = 2
	onlyRange         Assignors = 4

	// AnyAssignor contains all assignors.
	AnyAssignor = onlyRoundRobin011 | onlyRoundRobin10 | onlyRange
)

// Only returns the set that contains just s.
func (s Assignor) Only() Assignors {
	return [...]Assignors{Range: onlyRange, RoundRobin011: onlyRoundRobin011, RoundRobin10: onlyRoundRobin10}[s]
}

// Has reports whether the set contains s.
func (p Assignors) Has(s Assignor) bool { return p&s.Only() != 0 }

// AssignorsOf returns the set stored in a generation, or AnyAssignor.
func AssignorsOf(row *state.ZooKeeperGroup) Assignors {
	if row == nil || row.Strategy <= 0 || row.Strategy > int32(AnyAssignor) {
		return AnyAssignor
	}
	return Assignors(row.Strategy)
}

// List returns the assignors in the set.
func (p Assignors) List() (out []Assignor) {
	for s := Range; s <= RoundRobin10; s++ {
		if p.Has(s) {
			out = append(out, s)
		}
	}
	return out
}

// Member is a consumer as input to an assignor.
type Member struct {
	ID        string
	Streams   map[string]int // by topic, at least 1; members may share the map
	KafkaNode bool           // kafka-node has one stream per topic, named by the member ID
}

// threads returns the member's thread IDs for a topic. Assignors sort them, and owner znodes
// contain them.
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

// Shares maps topic and partition to the owning thread ID.
type Shares map[string]map[int32]string

// of returns a topic's partitions whose owner satisfies thread, sorted.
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

// Share returns the assignment that members will compute, or an error if it is unpredictable. Each
// topic's partitions must be sorted.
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

// alike returns the sets of members that share one Streams map, as MembersOf and Placeholders arrange for equal
// subscriptions. Work per topic is then done once per set instead of once per member. The variables named group
// here and in threadsByTopic are such sets, not consumer groups.
//
// Maps are compared by address. Equal maps at different addresses form separate sets, which costs only time.
func alike(members []Member) (groups [][]*Member) {
	position := map[uintptr]int{}
	for i := range members {
		streams := reflect.ValueOf(members[i].Streams).Pointer()
		if _, ok := position[streams]; !ok {
			position[streams], groups = len(groups), append(groups, nil)
		}
		groups[position[streams]] = append(groups[position[streams]], &members[i])
	}
	return groups
}

// threadsByTopic returns the threads of each subscribed topic, sorted as Java and JavaScript sort
// strings. Topics with the same threads share one slice.
func threadsByTopic(members []Member) map[string][]string {
	subscribed := map[string][]byte{} // by topic: the index and stream count of each set that reads it
	for i, group := range alike(members) {
		for topic, streams := range group[0].Streams {
			subscribed[topic] = binary.AppendUvarint(binary.AppendUvarint(subscribed[topic], uint64(i)), uint64(streams))
		}
	}
	// Topics with equal varints in subscribed have the same threads, so those bytes serve as the key of a cache.
	out, known := make(map[string][]string, len(subscribed)), map[string][]string{}
	for topic, key := range subscribed {
		threads, ok := known[string(key)]
		if !ok {
			for i := range members {
				threads = append(threads, members[i].threads(topic)...)
			}
			slices.SortFunc(threads, compareUTF16)
			known[string(key)] = threads
		}
		out[topic] = threads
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
	for i, thread := range threads[:min(len(threads), len(partitions))] {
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

// roundRobin assigns partitions in hash order, skipping threads that do not subscribe to the topic.
// Releases up to 0.10.1 fail unless subscriptions are Even, and otherwise compute the same.
func roundRobin(s Assignor, topics map[string][]string, partitions map[string][]int32) (Shares, error) {
	var all []hashedPartition
	var circle []string
	out, subscribed := Shares{}, map[string]map[string]bool{}
	// A slice cannot be a map key, so the address of its first element identifies one that threadsByTopic shares
	// between topics. No slice is empty, because each subscriber has at least one stream.
	sets := map[*string]map[string]bool{}
	for topic, threads := range topics {
		if sets[&threads[0]] == nil {
			sets[&threads[0]] = map[string]bool{}
			for _, t := range threads {
				sets[&threads[0]][t] = true
			}
			circle = append(circle, threads...)
		}
		out[topic], subscribed[topic] = map[int32]string{}, sets[&threads[0]]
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
