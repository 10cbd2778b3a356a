package zookeeper

import (
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Patterns are parsed like Kafka's TopicFilter. An unsupported whitelist or blacklist selects all topics.
func TestPatterns(t *testing.T) {
	for _, c := range []struct {
		kind, pattern string
		want          string // of the topics a, b and ab
	}{
		{"white_list", "a", "a"}, {"white_list", "a, b", "a b"}, {"white_list", `"a,b"`, "a b"}, {"white_list", "'a'", "a"}, {"white_list", "a.*", "a ab"},
		{"black_list", "a", "b ab"}, {"black_list", `"a"`, "b ab"}, {"white_list", "(?=a)a", "a b ab"}, {"black_list", "(?=a)a", "a b ab"},
	} {
		var got []string
		for _, topic := range []string{"a", "b", "ab"} {
			if selects(state.Registration{Pattern: c.kind, Topics: []state.Subscription{{Topic: c.pattern, Threads: 1}}})(topic) {
				got = append(got, topic)
			}
		}
		if have := strings.Join(got, " "); have != c.want {
			t.Errorf("%s %s selects %q, want %q", c.kind, c.pattern, have, c.want)
		}
	}
}

// A topic that exceeds the matching budget counts as selected. It may be hidden, so it must not
// affect the result for others.
func TestCostlyTopicDoesNotAffectOthers(t *testing.T) {
	selected := selects(state.Registration{Pattern: "white_list", Topics: []state.Subscription{{Topic: "s" + strings.Repeat(".?", 12_000) + "x", Threads: 1}}})
	if costly, other := selected("secret-topic"), selected("open"); !costly || other {
		t.Errorf("costly topic selected: %t, other topic: %t", costly, other)
	}
}

func TestFilterWithoutExactlyOneExpression(t *testing.T) {
	none := state.Registration{Pattern: "white_list"}
	expect(t, "no expression selects", selects(none)("t"), false)
	expect(t, "no expression is supported", filterSupported(none), true)
	two := state.Registration{Pattern: "white_list", Topics: []state.Subscription{{Topic: "a"}, {Topic: "b"}}}
	expect(t, "two expressions select", selects(two)("t"), true)
	expect(t, "two expressions are supported", filterSupported(two), false)
}

func TestInternalTopicMatchesOnlyItsLiteralName(t *testing.T) {
	withSecondExpression := strings.Replace(jvmFilter(state.OffsetsTopic), `":1}`, `":1,"x":1}`, 1)
	for _, tc := range []struct {
		registration string
		covered      bool
	}{
		{jvmFilter(state.OffsetsTopic), true},
		{jvmFilter(".*"), false},
		{withSecondExpression, false},
	} {
		f := newFixture(t)
		f.createTopic(state.OffsetsTopic, 1)
		f.startPair(tc.registration)
		_, covered := f.row().Topic(state.OffsetsTopic)
		expect(t, tc.registration, covered, tc.covered)
	}
}

func TestTopicThatAMemberNamesIsNotHidden(t *testing.T) {
	f := newFixture(t)
	f.cfg.Sees = allExcept("t", "u")
	f.createReadTopic("t", 1)
	f.createReadTopic("u", 1)
	f.register("a", jvmFilter(".*"))
	f.register("b", jvmReader)
	f.pass(SettleAfter)
	f.addPartition("u")
	expect(t, "generation after the hidden topic has grown", f.row().Number, 1)
	f.addPartition("t")
	expect(t, "generation after the named one has", f.row().Number, 2)
}
