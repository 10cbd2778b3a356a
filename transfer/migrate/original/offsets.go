package original

import (
	"context"
	"fmt"
	"math"
	"unicode/utf16"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/compare"
)

// Commit is a committed offset with its time in Unix milliseconds.
type Commit struct {
	compare.Commit
	Time int64
}

// OffsetsPartition returns the partition of __consumer_offsets that holds a group.
func OffsetsPartition(group string, partitions int) int32 {
	var hash int32 // Java's String.hashCode
	for _, unit := range utf16.Encode([]rune(state.GroupID(group))) {
		hash = 31*hash + int32(unit)
	}
	if hash == math.MinInt32 {
		return 0
	}
	return max(hash, -hash) % int32(partitions)
}

// Commits replays a partition of __consumer_offsets. pending has the later commits of transactions
// that have no marker yet.
func (l *Log) Commits(ctx context.Context) (committed, pending map[compare.Position]Commit, err error) {
	bounds, err := l.Bounds(ctx)
	if err != nil {
		return nil, nil, err
	}
	committed, pending = map[compare.Position]Commit{}, map[compare.Position]Commit{}
	for r, err := range l.Read(ctx, bounds.Start, bounds.End) {
		if err != nil {
			return nil, nil, err
		}
		if r.Control || r.Outcome == compare.Aborted {
			continue
		}
		var key kmsg.OffsetCommitKey
		keyErr := key.ReadFrom(r.Key)
		isCommit := keyErr == nil && key.Version <= 1 // version 2 is a group's metadata
		if !isCommit {
			continue
		}
		p := compare.Position{Group: state.GroupName(key.Group), Topic: key.Topic, Partition: key.Partition}
		delete(pending, p)
		if r.Value == nil { // a tombstone
			delete(committed, p)
			continue
		}
		var value kmsg.OffsetCommitValue
		if err := value.ReadFrom(r.Value); err != nil {
			return nil, nil, fmt.Errorf("the commit at offset %d is malformed: %w", r.Offset, err)
		}
		into := committed
		if r.Outcome == compare.Undecided {
			into = pending
		}
		into[p] = Commit{compare.Commit{Offset: value.Offset, Metadata: value.Metadata}, value.CommitTimestamp}
	}
	return committed, pending, nil
}
