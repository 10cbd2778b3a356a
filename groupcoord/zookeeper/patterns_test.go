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
