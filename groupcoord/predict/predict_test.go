package predict

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// jvm returns a JVM consumer. topics lists topic:threads pairs.
func jvm(id, topics string) Member {
	m := Member{ID: id, Streams: map[string]int{}}
	for f := range strings.FieldsSeq(topics) {
		topic, n, _ := strings.Cut(f, ":")
		m.Streams[topic], _ = strconv.Atoi(n)
	}
	return m
}

// count returns the partitions 0 to n-1.
func count(n int) []int32 {
	out := make([]int32, n)
	for i := range out {
		out[i] = int32(i)
	}
	return out
}

// text is "thread:topic[partitions] ..." in the order of threads and topics.
func (s Shares) text() string {
	by := map[string]map[string][]int32{}
	for topic, ps := range s {
		for p, thread := range ps {
			if by[thread] == nil {
				by[thread] = map[string][]int32{}
			}
			by[thread][topic] = append(by[thread][topic], p)
		}
	}
	var out []string
	for _, thread := range slices.SortedFunc(maps.Keys(by), compareUTF16) {
		for _, topic := range slices.Sorted(maps.Keys(by[thread])) {
			slices.Sort(by[thread][topic])
			out = append(out, fmt.Sprintf("%s:%s%v", thread, topic, by[thread][topic]))
		}
	}
	return strings.Join(out, " ")
}

// Expected values come from Kafka's assignor classes.
func TestSharesMatchRecordedAssignments(t *testing.T) {
	for _, c := range []struct {
		name       string
		strategy   Assignor
		members    []Member
		partitions map[string][]int32
		want       string
	}{
		{"range 1", Range, []Member{jvm("h2", "t:2"), jvm("h1", "t:2")}, map[string][]int32{"t": count(5)},
			"h1-0:t[0 1] h1-1:t[2] h2-0:t[3] h2-1:t[4]"},
		{"range 2: -10 sorts before -2", Range, []Member{jvm("h1", "t:11"), jvm("h2", "t:1")}, map[string][]int32{"t": count(13)},
			"h1-0:t[0 1] h1-1:t[2] h1-10:t[3] h1-2:t[4] h1-3:t[5] h1-4:t[6] h1-5:t[7] h1-6:t[8] h1-7:t[9] h1-8:t[10] h1-9:t[11] h2-0:t[12]"},
		{"range 3", Range, []Member{jvm("a", "t:1 u:1"), jvm("b", "t:1"), jvm("c", "t:1 u:1")},
			map[string][]int32{"t": count(4), "u": count(3)}, "a-0:t[0 1] a-0:u[0 1] b-0:t[2] c-0:t[3] c-0:u[2]"},
		{"roundrobin 1", RoundRobin011, []Member{jvm("h1", "t:2"), jvm("h2", "t:2")}, map[string][]int32{"t": count(5)},
			"h1-0:t[0 4] h1-1:t[1] h2-0:t[2] h2-1:t[3]"},
		{"roundrobin 2", RoundRobin011, []Member{jvm("a", "orders:1 clicks:1"), jvm("b", "orders:1 clicks:1"), jvm("c", "orders:1 clicks:1")},
			map[string][]int32{"orders": count(4), "clicks": count(3)}, "a-0:clicks[2] a-0:orders[0 3] b-0:clicks[0] b-0:orders[1] c-0:clicks[1] c-0:orders[2]"},
		{"roundrobin 2 from 1.0", RoundRobin10, []Member{jvm("a", "orders:1 clicks:1"), jvm("b", "orders:1 clicks:1"), jvm("c", "orders:1 clicks:1")},
			map[string][]int32{"orders": count(4), "clicks": count(3)}, "a-0:clicks[0] a-0:orders[0 3] b-0:clicks[1] b-0:orders[1] c-0:clicks[2] c-0:orders[2]"},
		{"roundrobin 3", RoundRobin011, []Member{jvm("a", "orders:1 clicks:1"), jvm("b", "orders:1")},
			map[string][]int32{"orders": count(4), "clicks": count(3)}, "a-0:clicks[0 1 2] a-0:orders[0 2] b-0:orders[1 3]"},
		{"no members", RoundRobin10, nil, map[string][]int32{"t": count(2)}, ""},
	} {
		got, err := c.strategy.Share(c.members, c.partitions)
		if err != nil || got.text() != c.want {
			t.Errorf("%s: %s, %v; want %s", c.name, got.text(), err, c.want)
		}
	}
	if _, err := RoundRobin10.Share([]Member{jvm("a", "Aa:1 BB:1")}, map[string][]int32{"Aa": count(1), "BB": count(1)}); err == nil {
		t.Error("no error for partitions with equal hashes")
	}
	if RoundRobin011.hash("t", 10) != -1581226645 || RoundRobin011.hash("t", 0) != 87540032 {
		t.Error("hash differs from Java's")
	}
}

// The example of docs/dev/design/mixed-groups.md.
func TestPlaceholderDocumentedExample(t *testing.T) {
	zkMembers := []Member{jvm("g_L1", "t:2"), jvm("g_L2", "t:2"), jvm("g_L3", "t:2")}
	partitions := map[string][]int32{"t": count(12)}
	for kafkaMembers, want := range map[int]string{
		2: "g_L1-0:t[0 1] g_L1-1:t[2 3] g_L2-0:t[4] g_L2-1:t[5] g_L3-0:t[6] g_L3-1:t[7] | 4: [8 9 10 11]",
		3: "g_L1-0:t[0] g_L1-1:t[1] g_L2-0:t[2] g_L2-1:t[3] g_L3-0:t[4] g_L3-1:t[5] | 6: [6 7 8 9 10 11]",
	} {
		sizes, err := sizesFor(Range, zkMembers, partitions, map[string]int{"t": kafkaMembers})
		if err != nil {
			t.Fatal(err)
		}
		all, err := Range.Share(append(slices.Clone(zkMembers), placeholders("g", sizes)...), partitions)
		if err != nil {
			t.Fatal(err)
		}
		block, err := leftBy(Range, "g", zkMembers, partitions, sizes)
		for p, thread := range all["t"] {
			if IsPlaceholder("g", thread) {
				delete(all["t"], p)
			}
		}
		if got := fmt.Sprintf("%s | %d: %v", all.text(), sizes["t"], block["t"]); err != nil || got != want {
			t.Errorf("%d Kafka-protocol members: %s, %v; want %s", kafkaMembers, got, err, want)
		}
	}
	ids := []string{}
	for _, m := range placeholders("g", map[string]int{"t": 2, "u": 1}) {
		ids = append(ids, fmt.Sprint(m.ID, m.Streams))
	}
	if got := strings.Join(ids, " "); got != "g_~barnabas-000map[t:1 u:1] g_~barnabas-001map[t:1]" {
		t.Error(got)
	}
}

func TestRegistrationsAsOthersReadThem(t *testing.T) {
	topics := []string{"orders", "orders.eu", "clicks"}
	for _, c := range []struct{ raw, want string }{
		{`{"version":1,"subscription":{"t":2,"u":1},"pattern":"static","timestamp":"1"}`, "map[t:2 u:1]"},
		{`{"version":1,"subscription":{"orders.*":2},"pattern":"white_list","timestamp":"1"}`, "map[orders:2 orders.eu:2]"},
		{`{"version":1,"subscription":{" \"orders , clicks\" ":3},"pattern":"white_list","timestamp":"1"}`, "map[clicks:3 orders:3]"},
		{`{"version":1,"subscription":{"orders":1},"pattern":"black_list","timestamp":"1"}`, "map[clicks:1 orders.eu:1]"},
		{`{"version":1,"subscription":{"t": 1},"pattern":"white_list","timestamp":"1"}`, "map[t:1]"},
		{`{"version":1,"subscription":{"[a-z&&[^o]]*":1},"pattern":"white_list"}`, "error"},
		{`{"version":1,"subscription":{"[[:alpha:]]*":1},"pattern":"white_list"}`, "error"},
		{`{"version":1,"subscription":{"(?=o).*":1},"pattern":"white_list"}`, "error"},
		{`{"version":1,"subscription":{"a":1,"b":1},"pattern":"white_list"}`, "error"},
		{`{"version":1,"subscription":{"a)(b":1},"pattern":"white_list"}`, "error"},
		{`{"version":1,"subscription":{"t":0},"pattern":"static"}`, "error"},
		{`t`, "error"},
		{`{"version":1,"subscription":{"t":1},"pattern":"static","timestamp":1}`, "error"},
	} {
		reg, ok := state.ParseRegistration([]byte(c.raw))
		if !ok {
			t.Fatalf("%s cannot be parsed", c.raw)
		}
		m, err := memberFrom("g_a", reg, topics)
		got := fmt.Sprint(m.Streams)
		if err != nil {
			got = "error"
		}
		if got != c.want {
			t.Errorf("%s: %s (%v), want %s", c.raw, got, err, c.want)
		}
	}
	_, err := MembersOf([]Consumer{
		{"g_a", state.Registration{Dialect: state.DialectJVM, Pattern: "static", Topics: []state.Subscription{{Topic: "t", Threads: 1}}}},
		{"g_b", state.Registration{Dialect: state.DialectKafkaNode, Pattern: "static", Topics: []state.Subscription{{Topic: "t", Threads: 1}}}}}, topics)
	if err == nil {
		t.Error("no error for members of incompatible libraries")
	}
}

func TestStrategyIsLearnt(t *testing.T) {
	members := []Member{jvm("a", "orders:1 clicks:1"), jvm("b", "orders:1 clicks:1"), jvm("c", "orders:1 clicks:1")}
	partitions := map[string][]int32{"orders": count(4), "clicks": count(3)}
	for _, s := range AnyAssignor.List() {
		all, err := s.Share(members, partitions)
		if err != nil {
			t.Fatal(err)
		}
		var claims []Claim
		for topic, ps := range all {
			for p, thread := range ps {
				claims = append(claims, Claim{topic, p, thread})
			}
		}
		for _, expected := range []Assignors{AnyAssignor, Range.Only(), RoundRobin011.Only(), RoundRobin10.Only()} {
			if got, fits := expected.Learn(members, partitions, claims); got != s.Only() || !fits {
				t.Errorf("claims by %s: inferred %v, %v", s, got.List(), fits)
			}
			if got, fits := expected.Learn(members, partitions, nil); got != expected || !fits {
				t.Errorf("without claims: %v, %v", got.List(), fits)
			}
		}
		claims[0].Thread = "somebody"
		if got, fits := s.Only().Learn(members, partitions, claims); got != s.Only() || fits {
			t.Errorf("claims that match no assignor: inferred %v", got.List())
		}
	}
	members[0].KafkaNode, members[1].KafkaNode, members[2].KafkaNode = true, true, true
	if got, fits := RoundRobin10.Only().Learn(members, partitions, nil); got != Range.Only() || !fits {
		t.Errorf("kafka-node: %v", got.List())
	}
}

// groupOf generates ZooKeeper-based members and their topics.
func groupOf(t *rapid.T) ([]Member, map[string][]int32) {
	partitions := map[string][]int32{}
	for _, topic := range []string{"t", "orders", "clicks", "a-b_c.d"}[:rapid.IntRange(1, 4).Draw(t, "topics")] {
		partitions[topic] = count(rapid.IntRange(0, 40).Draw(t, "partitions"))
	}
	kafkaNode := rapid.IntRange(0, 3).Draw(t, "dialect") == 0
	same := rapid.Bool().Draw(t, "same topics and streams")
	n := rapid.IntRange(1, 12).Draw(t, "streams")
	members := make([]Member, rapid.IntRange(1, 8).Draw(t, "members"))
	names := rapid.SliceOfNDistinct(rapid.SampledFrom([]string{"a", "b", "a-1", "h1", "h10", "h2", "h1-1", "Z", "é", "\uffee", "😀", "~z", "h1-10", "zz"}),
		len(members), len(members), rapid.ID[string]).Draw(t, "ids")
	for i := range members {
		members[i] = Member{ID: "g_" + names[i], Streams: map[string]int{}, KafkaNode: kafkaNode}
		for _, topic := range slices.Sorted(maps.Keys(partitions)) {
			streams := n
			if !same {
				streams = rapid.IntRange(0, 12).Draw(t, "streams")
			}
			if streams > 0 {
				members[i].Streams[topic] = 1
				if !kafkaNode {
					members[i].Streams[topic] = streams
				}
			}
		}
	}
	return members, partitions
}

// Each subscribed partition goes to exactly one ZooKeeper-based member or placeholder.
func TestMembersAndPlaceholdersCoverEveryPartitionOnce(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		zkMembers, partitions := groupOf(t)
		s := rapid.SampledFrom(AnyAssignor.List()).Draw(t, "strategy")
		kafkaMembers := map[string]int{}
		for topic := range partitions {
			kafkaMembers[topic] = rapid.IntRange(0, 9).Draw(t, "Kafka-protocol members")
		}
		sizes, err := sizesFor(s, zkMembers, partitions, kafkaMembers)
		if err != nil {
			return // round-robin with differing subscriptions
		}
		all, err := s.Share(append(slices.Clone(zkMembers), placeholders("g", sizes)...), partitions)
		if err != nil {
			t.Skip(err.Error())
		}
		block, err := leftBy(s, "g", zkMembers, partitions, sizes)
		if err != nil {
			t.Fatal(err)
		}
		for topic := range threadsByTopic(zkMembers) {
			owners := map[int32]int{}
			for i := range zkMembers {
				mine := all.of(topic, func(thread string) bool { return slices.Contains(zkMembers[i].threads(topic), thread) })
				for _, p := range mine {
					owners[p]++
				}
			}
			for _, p := range block[topic] {
				owners[p]++
			}
			for _, p := range partitions[topic] {
				if owners[p] != 1 {
					t.Fatalf("%s-%d has %d owners of %v, placeholders %v", topic, p, owners[p], zkMembers, block)
				}
			}
			if len(owners) != len(partitions[topic]) || sizes[topic] == 0 && len(block[topic]) > 0 {
				t.Fatalf("%s: %v", topic, owners)
			}
		}
		if s == RoundRobin011 && Even(zkMembers) && !Even(append(slices.Clone(zkMembers), placeholders("g", sizes)...)) {
			t.Fatal("members up to 0.10.1 would fail")
		}
	})
}

// With range, the placeholders get a topic's last partitions. That share is roughly fair, and never
// shrinks when Kafka-protocol members are added.
func TestRangePlaceholdersGetLastPartitions(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		zkMembers, partitions := groupOf(t)
		for i := range zkMembers {
			zkMembers[i].ID = strings.Map(func(r rune) rune { // real member IDs sort before '~'
				if r > 'z' {
					return 'x'
				}
				return r
			}, zkMembers[i].ID) + fmt.Sprint("-", i)
		}
		for topic, threads := range threadsByTopic(zkMembers) {
			before := 0
			for kafkaMembers := range 20 {
				sizes, err := sizesFor(Range, zkMembers, partitions, map[string]int{topic: kafkaMembers})
				if err != nil {
					t.Fatal(err)
				}
				block, err := leftBy(Range, "g", zkMembers, partitions, sizes)
				if err != nil {
					t.Fatal(err)
				}
				all := partitions[topic]
				if got := block[topic]; len(got) < before || !slices.Equal(got, all[len(all)-len(got):]) {
					t.Fatalf("%s of %d: %v with %d Kafka-protocol members, %d before", topic, len(all), got, kafkaMembers, before)
				}
				before = len(block[topic])
				if kafkaMembers > 0 {
					n := sizes[topic]
					if most := n * (len(all)/(len(threads)+n) + 1); before > most || (len(all)-before) > len(threads)*(len(all)/(len(threads)+n)+1) {
						t.Fatalf("%d of %d for %d of %d threads", before, len(all), n, n+len(threads))
					}
				}
			}
		}
	})
}

// Java and JavaScript sort by UTF-16 code units, which puts supplementary characters before U+FFFF.
func TestThreadsAreSortedAsByTheirClients(t *testing.T) {
	for _, c := range []struct {
		a, b string
		want int
	}{{"g_\uffee-0", "g_\U00010000-0", 1}, {"g_a-10", "g_a-2", -1}, {"g_a", "g_a-0", -1}, {"g_\u00e9", "g_z", 1}, {"g_a", "g_a", 0}} {
		if got := cmp.Compare(compareUTF16(c.a, c.b), 0); got != c.want {
			t.Errorf("%q and %q: %d, want %d", c.a, c.b, got, c.want)
		}
	}
}

// leftBy returns the placeholders' partitions by topic. zkMembers must not include placeholders.
func leftBy(s Assignor, group string, zkMembers []Member, partitions map[string][]int32, sizes map[string]int) (map[string][]int32, error) {
	all, err := s.Share(append(slices.Clone(zkMembers), placeholders(group, sizes)...), partitions)
	if err != nil {
		return nil, err
	}
	out := map[string][]int32{}
	for topic := range sizes {
		out[topic] = all.of(topic, func(thread string) bool { return IsPlaceholder(group, thread) })
	}
	return out, nil
}

// If the assignment cannot be predicted, ZooKeeper-based consumers keep every topic that they might read.
func TestUnknownLayoutIsAllTheirs(t *testing.T) {
	l := AllTheirs([]Consumer{{ID: "g_a", Registration: state.Registration{Pattern: "white_list", Topics: []state.Subscription{{Topic: "(?=x)", Threads: 1}}}}})
	if l.Leaves("t", 0) {
		t.Error("a partition that an unsupported pattern may match was left to others")
	}
	l = AllTheirs([]Consumer{{ID: "g_a", Registration: state.Registration{Pattern: "static", Topics: []state.Subscription{{Topic: "t", Threads: 1}}}}})
	if l.Leaves("t", 0) || !l.Leaves("u", 0) {
		t.Error("a static subscription must keep exactly its own topics")
	}
}

// Each thread's name repeats the member ID, so their total size is limited.
func TestLongIDsAreNotMultiplied(t *testing.T) {
	reg := state.Registration{Dialect: state.DialectJVM, Pattern: "static", Topics: []state.Subscription{{Topic: "t", Threads: maxStreams}}}
	for length, accepted := range map[int]bool{200: true, 100_000: false} {
		if _, err := MembersOf([]Consumer{{strings.Repeat("a", length), reg}}, nil); (err == nil) != accepted {
			t.Errorf("an id of %d bytes, %d times: %v", length, maxStreams, err)
		}
	}
}
