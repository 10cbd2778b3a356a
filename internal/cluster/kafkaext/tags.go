package kafkaext

import "github.com/twmb/franz-go/pkg/kmsg"

// These are the tagged fields of the Kafka port. A number identifies a field within one structure of a message, and
// never changes, since brokers and tools of different releases work together. Give a new field an unused number.

// Fields that select what a request does.
const (
	// ArrivalTag, in a partition of a ListOffsets request and its response, is a lookup of package arrival.
	ArrivalTag = 10120
	// LiveResetTag, in an OffsetCommit request and its response, is a step of package livereset as JSON.
	LiveResetTag = 10130
	// ResetTag, in an OffsetCommit request, is empty. It marks an operator's reset, which enters the history of changes.
	ResetTag = 10131
	// WholeGroupTag, in a DeleteGroups request, is empty. It also deletes the groups' offsets in ZooKeeper.
	WholeGroupTag = 10140
)

// Fields of responses to the command line.
const (
	// AssignmentTag, in a group of DescribeGroups, is a display.Assignment as JSON. Only CLIID receives it.
	AssignmentTag = 10101
	// ZooKeeperSideTag, in a group of DescribeGroups, is a display.ZooKeeperSide as JSON. Only CLIID receives it.
	ZooKeeperSideTag = 10111
	// LagTag, in a group of DescribeGroups, is a JSON list of lag.Row. Only LagID receives it.
	LagTag = 10112
	// LagTimeTag accompanies LagTag, and is a JSON list of lagtime.Row.
	LagTimeTag = 10113
	// ReplicaGrowthTag, in a partition of DescribeLogDirs, says by how many bytes a new replica differs from the
	// described one, as a varint. Only CLIID receives it.
	ReplicaGrowthTag = 10102
)

// Fields of responses to a mirror. The functions of mirror.go describe and encode them.
const (
	indexTag     = 10100
	growthTag    = 10101
	separateTag  = 10102
	unscaledTag  = 10103
	kafkaOnlyTag = 10120
	nonMemberTag = 10121
)

// Value returns the value of a tagged field, and whether it is present.
func Value(tags *kmsg.Tags, tag uint32) (value []byte, found bool) {
	tags.Each(func(number uint32, v []byte) {
		if number == tag {
			value, found = v, true
		}
	})
	return value, found
}

// Has reports whether a tagged field is present.
func Has(tags *kmsg.Tags, tag uint32) bool {
	_, found := Value(tags, tag)
	return found
}
