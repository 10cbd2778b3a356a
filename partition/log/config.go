package log

import (
	"errors"
	"fmt"
	"log/slog"
	"math"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// Config of one log. The zero value of each field means its default.
type Config struct {
	// SegmentBytes is segment.bytes: a segment that would pass it is sealed. 14 to 2^31-1; default 1 GiB.
	SegmentBytes int64
	// SegmentMs is segment.ms, measured from a segment's first batch to a new one. Default 7 days.
	SegmentMs int64
	// JitterMs is segment.jitter.ms, the most that is subtracted from SegmentMs. Default 0.
	JitterMs int64
	// IndexIntervalBytes is index.interval.bytes, the distance of index entries. Default 4096.
	IndexIntervalBytes int64
	// IndexBytes is segment.index.bytes: a segment whose offset index has no space for another entry is sealed.
	// Default: no bound.
	IndexBytes int64
	// Small bounds the small segments of this log and of others. Default: no bound.
	Small *SmallSegments
	// KeepsDeleted: SetLogStart leaves the records of each segment in a .deleted file, until RemoveDeleted or Open.
	KeepsDeleted bool
	// BackgroundRolls lets an append that rolls the segment return before the indexes are durable.
	BackgroundRolls bool
	// RollSlots is a semaphore that the logs of a disk share. Its capacity, at least 1, bounds the
	// rolls that sync in the background at once. Default: no bound.
	RollSlots chan struct{}
	// TopicID, unless zero, is kept in partition.metadata; Open refuses a directory of another topic.
	TopicID id.TopicID
	// EpochsBelow exceeds every leader epoch assigned so far. Open treats epochs that reach it as
	// corruption. Default: no bound.
	EpochsBelow id.LeaderEpoch
	// Synced means that the file system was synced after the last write to the log. Open uses it.
	Synced bool
	// StartsAt is a lower bound on the log start offset, in case Open finds a stale checkpoint or
	// none.
	StartsAt id.Offset
	// DurableTo is an offset known to have been synced. Open expects no torn write below it.
	DurableTo id.Offset
	// Replicated means that another replica has every committed record, so that Open may discard unreadable blocks.
	Replicated bool
	// Logger gets what recovery found. Default: none.
	Logger *slog.Logger
}

func (c Config) withDefaults() Config {
	if c.SegmentBytes == 0 {
		c.SegmentBytes = 1 << 30
	}
	if c.SegmentMs == 0 {
		c.SegmentMs = 7 * 24 * 3600 * 1000
	}
	if c.IndexIntervalBytes == 0 {
		c.IndexIntervalBytes = defaultIndexInterval
	}
	if c.EpochsBelow == 0 {
		c.EpochsBelow = math.MaxInt32
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c
}

func (c Config) validate() error {
	var errs []error
	if c.SegmentBytes < 14 || c.SegmentBytes > math.MaxInt32 {
		errs = append(errs, fmt.Errorf("segment.bytes is %d, must be between 14 and %d", c.SegmentBytes, math.MaxInt32))
	}
	if c.SegmentMs < 1 {
		errs = append(errs, fmt.Errorf("segment.ms is %d, must be at least 1", c.SegmentMs))
	}
	if c.IndexIntervalBytes < 0 || c.IndexIntervalBytes > math.MaxInt32 {
		errs = append(errs, fmt.Errorf("index.interval.bytes is %d, must be between 1 and %d",
			c.IndexIntervalBytes, math.MaxInt32))
	}
	return errors.Join(errs...)
}
