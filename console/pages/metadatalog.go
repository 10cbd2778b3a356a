package pages

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/display"
)

// logMember is a node that has a copy of the metadata log.
type logMember struct {
	broker        int32 // -1 if the node is not a broker
	role          string
	entry, behind int64 // -1 if unreachable
}

// listLog lists the voters and observers with their progress.
func listLog(v *visit, q *kmsg.DescribeQuorumResponseTopicPartition) *list[logMember] {
	members, newest := slices.Concat(q.CurrentVoters, q.Observers), int64(0)
	for _, m := range members {
		newest = max(newest, m.LogEndOffset)
	}
	var rows []logMember
	for i, m := range members {
		r := logMember{m.ReplicaID, "Observer", m.LogEndOffset, newest - m.LogEndOffset}
		switch {
		case !display.Answers(&m):
			r.role, r.behind = silent, -1
		case m.ReplicaID == q.LeaderID && q.LeaderID >= 0:
			r.role = "Leader, term " + number(q.LeaderEpoch)
		case i < len(q.CurrentVoters):
			r.role = "Voter"
		}
		rows = append(rows, r)
	}
	return newList(v, "log-", "Metadata log replicas", rows, func(r *logMember) string { return fmt.Sprint(r.broker, " ", r.role) }, []column[logMember]{
		{name: "Broker", render: func(r *logMember) cell {
			if r.broker < 0 {
				return textOr("", "none")
			}
			return text(fmt.Sprint(r.broker))
		}},
		{name: "Role", render: func(r *logMember) cell {
			if r.role == silent {
				return inState(severityError, r.role)
			}
			return inState(severityOK, r.role)
		}},
		{name: "Applied index", help: "Last log entry applied by this node", class: "n", render: func(r *logMember) cell { return numberOr(r.entry, "–") }},
		{name: "Lag", help: "Entries behind the most advanced node", class: "n", render: func(r *logMember) cell { return numberOr(r.behind, "–") }},
	})
}
