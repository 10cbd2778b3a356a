package node

import (
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta"
)

func TestMajorityCountsOnlyVoters(t *testing.T) {
	for _, tc := range []struct {
		voters, others, meeting string // one letter for each node
		want                    bool
	}{
		{"abc", "", "ab", true},
		{"abc", "", "a", false},
		{"abcd", "", "ab", false},
		{"abc", "xy", "ab", true},
		{"abc", "xy", "axy", false},
		{"", "", "", false},
	} {
		var members []raftmeta.Member
		for _, name := range tc.voters + tc.others {
			server := raftmeta.Server{ID: id.DirectoryID(name)}
			members = append(members, raftmeta.Member{Server: server, Voter: strings.ContainsRune(tc.voters, name)})
		}
		got := isMajority(members, func(d id.DirectoryID) bool { return strings.Contains(tc.meeting, string(d)) })
		if got != tc.want {
			t.Errorf("%+v: got %v", tc, got)
		}
	}
}
