package control

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// The group and transaction coordinators run on the Raft leader, and Kafka clients cannot reach a
// controller-only node. Such a node therefore passes the leadership to a broker. Brokers get a
// majority of the votes, so that every quorum contains one.

// coordinates reports whether Kafka clients could reach the coordinators on this member.
func (s *memberStatus) coordinates() bool { return s.Serves && !s.controllerOnly }

func (s *memberStatus) isLiveBroker() bool { return s.live && !s.controllerOnly }

func isControllerOnly(node id.DirectoryID, surveyed []*memberStatus) bool {
	return slices.ContainsFunc(surveyed, func(s *memberStatus) bool { return s.ID == node && s.controllerOnly })
}

func isSlow(node id.DirectoryID, surveyed []*memberStatus) bool {
	return slices.ContainsFunc(surveyed, func(s *memberStatus) bool { return s.ID == node && s.slow })
}

// lacksBrokers reports whether brokers are not a majority of the voters.
func lacksBrokers(surveyed []*memberStatus) bool {
	brokers := slices.DeleteFunc(voters(surveyed), func(s *memberStatus) bool { return s.controllerOnly })
	return len(brokers) <= len(voters(surveyed))/2
}
