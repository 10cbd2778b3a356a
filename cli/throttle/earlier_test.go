package throttle

import (
	"maps"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/cli/balance"
)

// settingsOf returns the lists of topic t, and the leader and follower rate of brokers 1, 2 and 3 in turn.
func settingsOf(leaders, followers string, rates ...string) Settings {
	s := Settings{{topicKind, "t", leaderList}: leaders, {topicKind, "t", followerList}: followers}
	for i, key := range keys(brokerKind, []string{"1", "2", "3"})[:len(rates)] {
		s[key] = rates[i]
	}
	maps.DeleteFunc(s, func(_ Key, value string) bool { return value == "" })
	return s
}

func TestEarlierAttemptIsRecognizedByItsMark(t *testing.T) {
	everywhere := []string{"5", "5", "5", "5", "5", "5"}
	const marked, other = "0:2,0:2147000005", "7:2,7:2147000005"
	for name, c := range map[string]struct {
		found, left Settings // left is nil if nothing is taken over
	}{
		"a move":                    {settingsOf("0:1", marked, everywhere...), Settings{}},
		"two attempts":              {settingsOf("0:1,0:2", "0:3,0:2147000009,"+marked, everywhere...), Settings{}},
		"a broker has joined since": {settingsOf("0:1", marked, "5", "5", "5", "5"), Settings{}},
		"the rates were changed":    {settingsOf("0:1", marked, "9", "9", "9", "9"), settingsOf("", "", "9", "9", "9", "9")},
		"another partition's move":  {settingsOf("0:1,7:1", other+","+marked, everywhere...), settingsOf("7:1", other)},
		"only another partition":    {found: settingsOf("7:1", other, everywhere...)},
		"the form of a move":        {found: settingsOf("0:1", "0:2,0:3", everywhere...)},
		"a high broker ID":          {found: settingsOf("0:1", "0:2147483647", everywhere...)},
		"every replica":             {found: settingsOf("*", "*", everywhere...)},
		"only rates":                {found: settingsOf("", "", everywhere...)},
	} {
		want := c.left
		if want == nil {
			want = c.found
		}
		earlier := c.found.earlierAttempt(kadm.TopicsSet{"t": {0: {}, 1: {}}}, []string{"1", "2", "3"})
		if left := c.found.without(earlier); !maps.Equal(left, want) {
			t.Errorf("%s: %v stays, want %v", name, left, want)
		}
	}
}

func TestOnlyPartitionsWithoutItemsAreMarked(t *testing.T) {
	move := balance.Move{Topic: "t", Replicas: []int32{1}, To: []int32{2}}
	for lists, want := range map[[2]string]bool{
		{"", ""}: true, {"10:1", "10:2"}: true, {"*", ""}: true, {"0:3", ""}: false, {"", "0:3"}: false, {"", "*"}: false,
	} {
		throttle := &Throttle{rate: "5", before: settingsOf(lists[0], lists[1])}
		items := throttle.items([]balance.Move{move})[Key{topicKind, "t", followerList}]
		if got := slices.Contains(items, "0:2147000005"); got != want {
			t.Errorf("with the lists %q, the follower list gets %q", lists, items)
		}
	}
}

func TestMarkDoesNotClaimARateThatWasAlreadySet(t *testing.T) {
	brokers := []string{"1", "2", "3"}
	first := &Throttle{rate: "5", brokers: brokers, before: settingsOf("", "", "5", "5")}
	found := settingsOf("0:1", "0:2,"+first.markOf(0), "5", "5")
	if left := found.without(found.earlierAttempt(kadm.TopicsSet{"t": {0: {}}}, brokers)); !maps.Equal(left, first.before) {
		t.Errorf("%v stays, want %v", left, first.before)
	}
}
