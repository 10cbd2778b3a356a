package control

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// These functions choose from a survey (survey.go) which member gains or loses a vote. The placement of votes
// over racks is rated in racks.go. lacksBrokers means that brokers hold no majority of the votes, which
// roles.go requires.

// AwaitsPromotion reports whether self is a non-voter while the leader still has a vote to assign.
// Until then the quorum tolerates fewer failures than the number of running nodes suggests.
func AwaitsPromotion(v *state.View, members []raftmeta.Member, self id.DirectoryID) bool {
	var surveyed []*memberStatus
	for _, m := range members {
		if m.ID == self && m.Voter {
			return false
		}
		b, ok := v.BrokerByDirectory(m.ID)
		surveyed = append(surveyed, &memberStatus{
			Member:         m,
			live:           ok && b.Liveness == state.Live,
			controllerOnly: ok && b.ControllerOnly,
			Serves:         true,
		})
	}
	return nextPromotion(surveyed, v.Voters()) != nil
}

// nextPromotion returns the member to promote, or nil. target is the configured voter count. An even
// count adds no fault tolerance, so a single voter waits for two candidates.
func nextPromotion(surveyed []*memberStatus, target int) *memberStatus {
	eligible := candidates(surveyed)
	broker := slices.IndexFunc(eligible, (*memberStatus).isLiveBroker)
	if broker >= 0 && lacksBrokers(surveyed) && len(voters(surveyed)) <= target {
		return eligible[broker] // surplusVoter then restores the count
	}
	if !hasVacancy(surveyed, target) || len(eligible) < wanted(surveyed) {
		return nil
	}
	return eligible[0]
}

// surplusVoter returns the voter that should lose its vote if there are more than target. It prefers unresponsive
// nodes, then the one that leaves the best placement, then controller-only ones, and never picks self.
func surplusVoter(self id.DirectoryID, surveyed []*memberStatus, target int) (spare *memberStatus) {
	vs := voters(surveyed)
	if len(vs) <= target {
		return nil
	}
	preferred := func(s *memberStatus) bool {
		if !s.answers || !spare.answers {
			return !s.answers
		}
		if order := placementWithout(vs, s).compare(placementWithout(vs, spare)); order != 0 {
			return order < 0
		}
		return s.controllerOnly || !spare.controllerOnly
	}
	for _, s := range vs {
		if s.ID != self && (spare == nil || preferred(s)) {
			spare = s
		}
	}
	return spare
}

// candidates returns the non-voters that are eligible for promotion, starting with the racks that
// have the fewest voters.
func candidates(surveyed []*memberStatus) []*memberStatus {
	eligible := slices.DeleteFunc(slices.Clone(surveyed), func(s *memberStatus) bool {
		return s.Voter || !s.live || !s.Serves || s.connectivityProblem(surveyed) != ""
	})
	vs := voters(surveyed)
	slices.SortStableFunc(eligible, func(a, b *memberStatus) int { return a.rackMates(vs) - b.rackMates(vs) })
	return eligible
}

// hasVacancy reports whether the voter count is below its target.
func hasVacancy(surveyed []*memberStatus, target int) bool { return len(voters(surveyed)) < target }

// wanted returns the number of promotions needed to reach the next odd voter count.
func wanted(surveyed []*memberStatus) int { return 1 + len(voters(surveyed))%2 }

// promotionBlocker describes a dial failure that keeps a vacancy unfilled, or returns "".
func promotionBlocker(surveyed []*memberStatus, target int) string {
	for _, s := range surveyed {
		if hasVacancy(surveyed, target) && !s.Voter && s.answers && s.connectivityProblem(surveyed) != "" {
			return s.connectivityProblem(surveyed)
		}
	}
	return ""
}
