package lag

import "github.com/barnabas-mq/barnabas/internal/id"

// Tag is the tagged field of a group in a DescribeGroups response that holds a JSON list of Row. Only clients with the
// ID display.CLIClient receive it. Measuring takes time, so a request with IncludeAuthorizedOperations, which is
// kadm's default, does not get it. A request cannot ask with a tag, because brokers discard unknown ones.
const Tag = 10112

// Row is a group's position in one partition.
type Row struct {
	id.TopicPartition
	Position
	ZooKeeper bool `json:",omitempty"` // it belongs to a separate ZooKeeper side
	Gone      bool `json:",omitempty"` // the offset has outlived its partition, and has no lag
	// Hidden marks a row that only stands for a side's partitions in topics that the client may not describe.
	Hidden bool `json:",omitempty"`
}
