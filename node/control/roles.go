package control

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/id"
)

// The group and transaction coordinators run on the Raft leader, and Kafka clients cannot reach a controller-only node. Such a
// node therefore passes the leadership to a broker. Brokers get a majority of the votes, so that every quorum contains one.

// coordinates reports whether Kafka clients could reach the coordinators on this member.
func (s *seat) coordinates() bool { return s.Serves && !s.controllerOnly }

func (s *seat) isLiveBroker() bool { return s.live && !s.controllerOnly }

func isControllerOnly(node id.DirectoryID, seats []*seat) bool {
	return slices.ContainsFunc(seats, func(s *seat) bool { return s.ID == node && s.controllerOnly })
}

// lacksBrokers reports whether brokers are not a majority of the voters.
func lacksBrokers(seats []*seat) bool {
	brokers := slices.DeleteFunc(voters(seats), func(s *seat) bool { return s.controllerOnly })
	return len(brokers) <= len(voters(seats))/2
}
