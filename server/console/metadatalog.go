package console

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// logMember is a node that has a copy of the metadata log.
type logMember struct {
	node   int32 // -1 if the node has no ID
	votes  bool
	behind int64 // entries; -1 if it is unreachable
}

// logMembers returns the voters and observers with their progress.
func logMembers(q *kmsg.DescribeQuorumResponseTopicPartition) (rows []logMember) {
	members, newest := slices.Concat(q.CurrentVoters, q.Observers), int64(0)
	for _, m := range members {
		newest = max(newest, m.LogEndOffset)
	}
	for i, m := range members {
		r := logMember{node: m.ReplicaID, votes: i < len(q.CurrentVoters), behind: -1}
		if display.Answers(&m) {
			r.behind = newest - m.LogEndOffset
		}
		rows = append(rows, r)
	}
	return rows
}

const metadataLagHelp = "Entries of the metadata log behind the most advanced node"

// lag is the cell of a member, or of a node about which the quorum says nothing.
func (m *logMember) lag() cell {
	if m == nil {
		return textOr("", "–")
	}
	return numberOr(m.behind, "unreachable")
}

// addQuorum gives each broker its place in the quorum, and lists the members that are not registered.
func (b *clusterBody) addQuorum(v *visit, q *kmsg.DescribeQuorumResponseTopicPartition) {
	b.Term = q.LeaderEpoch
	var others []logMember
	for _, m := range logMembers(q) {
		i := slices.IndexFunc(b.brokers, func(r brokerRow) bool { return int32(r.ID) == m.node })
		if i < 0 {
			others = append(others, m)
			continue
		}
		b.brokers[i].Votes, b.brokers[i].log = m.votes, &m
	}
	b.Log = newList(v, "log-", "Unregistered members", others, func(m *logMember) string { return fmt.Sprint(m.node) }, []column[logMember]{
		{name: "Unregistered member", render: func(m *logMember) cell { return numberOr(m.node, "no ID") }},
		{name: "Role", render: func(m *logMember) cell {
			if m.votes {
				return text("voter")
			}
			return text("observer")
		}},
		{name: "Metadata lag", help: metadataLagHelp, class: "n", render: (*logMember).lag},
	})
}
