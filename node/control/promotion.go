package control

import (
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// AwaitsPromotion reports whether self is a non-voter while the leader still has a vote to assign.
// Until then the quorum tolerates fewer failures than the number of running nodes suggests.
func AwaitsPromotion(v *state.View, members []raftmeta.Member, self id.DirectoryID) bool {
	var seats []*memberStatus
	for _, m := range members {
		if m.ID == self && m.Voter {
			return false
		}
		b, ok := v.BrokerByDirectory(m.ID)
		seats = append(seats, &memberStatus{
			Member:         m,
			live:           ok && b.Liveness == state.Live,
			controllerOnly: ok && b.ControllerOnly,
			Reached:        Reached{Serves: true},
		})
	}
	return nextPromotion(seats, v.Voters()) != nil
}
