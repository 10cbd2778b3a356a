package lag

import "github.com/barnabas-mq/barnabas/internal/base/id"

// This file extends DescribeGroups, so that the command line gets a group's positions from the coordinator and
// shows the same lag as the console and the metrics. A Position is Optional if the group has no commit in the
// partition and is not known to read it.

// Row is a group's position in one partition.
type Row struct {
	id.TopicPartition
	Position
	ZooKeeper bool `json:",omitempty"` // it belongs to a separate ZooKeeper side
	Gone      bool `json:",omitempty"` // the offset has outlived its partition, and has no lag
	// Hidden marks a row that only stands for a side's partitions in topics that the client may not describe.
	Hidden bool `json:",omitempty"`
	// Rest marks a row that stands for all partitions of its topic for which the side has no other row. They are Optional.
	Rest bool `json:",omitempty"`
	// Ranges has the Start and End of each partition of the topic. Only a topic's first Rest row in a response has it.
	Ranges [][2]id.Offset `json:",omitempty"`
}

// Expand replaces the Rest rows in the groups of one response with the rows that they stand for.
func Expand(groups map[string][]Row) {
	ranges := map[string][][2]id.Offset{}
	for _, rows := range groups {
		for _, r := range rows {
			if r.Ranges != nil {
				ranges[r.Topic] = r.Ranges
			}
		}
	}
	type key struct {
		id.TopicPartition
		zooKeeper bool
	}
	for name, rows := range groups {
		all, listed := []Row{}, map[key]bool{}
		for _, r := range rows {
			if !r.Rest {
				all, listed[key{r.TopicPartition, r.ZooKeeper}] = append(all, r), true
			}
		}
		for _, r := range rows {
			if !r.Rest {
				continue
			}
			for n, log := range ranges[r.Topic] {
				tp := id.TopicPartition{Topic: r.Topic, Partition: int32(n)}
				if !listed[key{tp, r.ZooKeeper}] {
					at := Position{Committed: -1, Start: log[0], End: log[1], Optional: true}
					all = append(all, Row{TopicPartition: tp, Position: at, ZooKeeper: r.ZooKeeper})
				}
			}
		}
		groups[name] = all
	}
}
