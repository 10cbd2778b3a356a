package control

import (
	"cmp"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// Votes are spread over racks, so that the loss of one rack leaves a majority. A vote moves in two
// steps: a node of another rack is promoted, and surplusVoter then restores the voter count. Every
// move strictly improves the placement, so the moves end.

// placement rates a set of voters. Lower is better, and earlier fields take precedence.
type placement struct {
	missingBrokers int // for brokers to hold a majority of the votes; see roles.go
	sameRackPairs  int
}

func (p placement) compare(other placement) int {
	return cmp.Or(cmp.Compare(p.missingBrokers, other.missingBrokers), cmp.Compare(p.sameRackPairs, other.sameRackPairs))
}

// placementWithout rates the voters vs, except for one that may be nil.
func placementWithout(vs []*memberStatus, gone *memberStatus) placement {
	vs = slices.DeleteFunc(slices.Clone(vs), func(s *memberStatus) bool { return s == gone })
	p := placement{missingBrokers: len(vs)/2 + 1}
	for i, s := range vs {
		if !s.controllerOnly && p.missingBrokers > 0 {
			p.missingBrokers--
		}
		p.sameRackPairs += s.rackMates(vs[:i])
	}
	return p
}

// rackMates counts the members that are known to share the rack of s.
func (s *memberStatus) rackMates(among []*memberStatus) (n int) {
	for _, other := range among {
		if s.rack != "" && other.rack == s.rack {
			n++
		}
	}
	return n
}

// improvesPlacement reports whether the non-voter s should replace a voter other than the leader.
func (s *memberStatus) improvesPlacement(leader id.DirectoryID, vs []*memberStatus) bool {
	if s.Voter || s.rack == "" {
		return false
	}
	current, enlarged := placementWithout(vs, nil), append(slices.Clone(vs), s)
	return slices.ContainsFunc(vs, func(v *memberStatus) bool {
		return v.ID != leader && placementWithout(enlarged, v).compare(current) < 0
	})
}

// nextRackPromotion returns the member to which a vote should move, or nil. All voters must be
// healthy, because the additional voter enlarges the majority. Below the target count,
// nothing moves: surplusVoter would not complete the move.
func nextRackPromotion(leader id.DirectoryID, surveyed []*memberStatus, target int) *memberStatus {
	vs := voters(surveyed)
	unhealthy := func(v *memberStatus) bool { return !v.live || !v.answers || !v.Whole }
	if len(vs) != target || slices.ContainsFunc(vs, unhealthy) {
		return nil
	}
	for _, s := range candidates(surveyed) {
		if s.Whole && !s.slow && s.improvesPlacement(leader, vs) {
			return s
		}
	}
	return nil
}
