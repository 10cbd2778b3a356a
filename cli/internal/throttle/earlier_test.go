package throttle

import (
	"maps"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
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

func TestEarlierAttemptIsRecognizedByItsForm(t *testing.T) {
	everywhere := []string{"5", "5", "5", "5", "5", "5"}
	for name, c := range map[string]struct {
		found, left Settings // left is nil if nothing is taken over
	}{
		"a move":                    {settingsOf("0:1", "0:2,0:3", everywhere...), Settings{}},
		"two attempts":              {settingsOf("0:1,0:2", "0:2,0:3", everywhere...), Settings{}},
		"a broker has joined since": {settingsOf("0:1", "0:2", "5", "5", "5", "5"), Settings{}},
		"a rate was changed since":  {settingsOf("0:1", "0:2", "5", "5", "5", "5", "5", "9"), settingsOf("", "", "", "", "", "", "", "9")},
		"another partition's move":  {settingsOf("0:1,7:1", "7:2,0:2", everywhere...), settingsOf("7:1", "7:2")},
		"only another partition":    {found: settingsOf("7:1", "7:2", everywhere...)},
		"every replica":             {found: settingsOf("*", "*", everywhere...)},
		"the same replicas":         {found: settingsOf("0:1,0:2", "0:2,0:1", everywhere...)},
		"only followers":            {found: settingsOf("", "0:2", everywhere...)},
		"only rates":                {found: settingsOf("", "", everywhere...)},
		"only lists":                {found: settingsOf("0:1", "0:2")},
		"the rate of one broker":    {found: settingsOf("0:1", "0:2", "5", "5")},
		"a rate for each direction": {found: settingsOf("0:1", "0:2", "5", "6", "5", "6", "5", "6")},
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
