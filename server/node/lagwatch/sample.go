package lagwatch

import (
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

const sampleInterval = lag.HistoryInterval

// fetch is a connection's position in a partition.
type fetch struct {
	client
	lowest  id.Offset // lag.Fetch.Lowest
	reached id.Offset // lag.Fetch.Reached; -1: it reads from another replica
}

// logRange is the readable range of a partition.
type logRange struct{ start, lastStable, highWatermark id.Offset }

// moment is the metadata and the consumers' fetches at one time.
type moment struct {
	now     time.Duration // monotonic, and not negative
	date    time.Time
	view    *state.View
	fetches func() map[id.TopicPartition][]fetch // expensive at its first call
	owners  *attribution

	ranges map[id.TopicPartition]map[sender]fetchRange // caches rangesIn
}

// sample is what one broker knows at one time.
type sample struct {
	moment
	self     id.BrokerID
	replicas []partition.ReplicaMarks
	resets   []lag.Reset // since the previous sample

	// ledLog returns false for a partition that this broker does not serve as the leader.
	ledLog func(id.TopicPartition) (logRange, bool)
	// begin returns lag.Position.Begin.
	begin func(groupcoord.LagKey) id.Offset
	// movesElsewhere returns detector.moves of the other brokers that respond. It is called at most once.
	movesElsewhere func([]Owner) []Move
}

// commitAge must be called only for a partition with a Commit.
func (m *moment) commitAge(p *groupcoord.LagPartition) time.Duration {
	return m.date.Sub(time.UnixMilli(p.Commit.Mtime))
}
