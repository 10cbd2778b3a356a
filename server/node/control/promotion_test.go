package control

import (
	"fmt"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta"
)

func TestAwaitsPromotion(t *testing.T) {
	// V is a voter, n a live non-voter and x a non-voter that has not registered. AwaitsPromotion is
	// called for the last one.
	for roles, want := range map[string]bool{
		"V": false, "Vn": false, "Vxn": false, "Vnn": true, "VVn": true, "VVnn": true, "VnV": false, "VVV": false, "VVVn": false, "VVVnn": false,
	} {
		s := newFakeCluster(t)
		var members []raftmeta.Member
		for i, role := range roles {
			members = append(members, raftmeta.Member{ID: id.DirectoryID(fmt.Sprint("d", i+1)), Voter: role == 'V'})
			if role != 'x' {
				s.register(registration(int32(i + 1)))
			}
		}
		if got := AwaitsPromotion(s.View(), members, members[len(members)-1].ID); got != want {
			t.Errorf("%s: got %v", roles, got)
		}
	}
}
