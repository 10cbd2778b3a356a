package console

import (
	"fmt"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// move is a partition reassignment in progress.
type move struct {
	id.TopicPartition
	row *state.Partition
}

// listMoves is the equivalent of kafka-reassign-partitions.sh --list, plus replication progress.
func listMoves(v *visit) *list[move] {
	var all []move
	v.view.Topics(func(t *state.Topic) bool {
		v.view.Partitions(t.Name, func(n int32, p *state.Partition) bool {
			if p.Reassigned() {
				all = append(all, move{id.TopicPartition{Topic: t.Name, Partition: n}, p})
			}
			return true
		})
		return true
	})
	sizes := map[replica]int64{} // of the rows that are shown
	l := newList(v, "move-", "Reassignments in progress", all, (*move).name, []column[move]{
		{name: "Partition", render: func(m *move) cell { return linked(m.name(), link("topics", m.Topic)) }},
		{name: "Removing", render: func(m *move) cell { return brokersCell(m.row.Removing) }},
		{name: "Adding", render: func(m *move) cell { return brokersCell(m.row.Arriving()) }},
		{name: "Copied", help: "Progress of the slowest new replica", class: "n", render: func(m *move) cell { return m.copied(sizes) }},
	})
	var topics []string
	for _, m := range l.Rows {
		topics = append(topics, m.Topic)
	}
	if topics != nil {
		askSizes(v, slices.Compact(topics), func(r replica, size int64) { sizes[r] = size })
	}
	return l
}

func (m *move) name() string { return fmt.Sprint(m.Topic, "-", m.Partition) }

func (m *move) copied(sizes map[replica]int64) cell {
	whole, known := sizes[replica{m.TopicPartition, m.row.Leader}]
	if !known {
		return textOr("", "unknown")
	}
	least := whole
	for _, b := range m.row.Arriving() {
		size, known := sizes[replica{m.TopicPartition, b}]
		if !known {
			return inState(severityWarning, fmt.Sprint("Waiting for broker ", b))
		}
		least = min(least, size)
	}
	return text(display.Bytes(least)).and("of " + display.Bytes(whole))
}

func brokersCell(brokers []id.BrokerID) cell { return textOr(ranges(brokers), "none") }
