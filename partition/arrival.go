package partition

import (
	"cmp"
	"context"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/arrival"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/tier"
)

// This file serves the lookup of package arrival. A record without a timestamp arrived no later than the last write to
// its segment file, and no later than the first sample of the high watermark that covered it. It counts as older than
// a time only if one of the two proves that.
//
// A leaderRead is the leader's log in one leader epoch (offsets.go). Its span gives the offsets [start, localStart)
// that are only in object storage, and the tier row, which describes what is stored there.

// fileTimeSlack is how far a modification time may precede the write. Kernels take it from a coarse clock, and some
// file systems store whole seconds.
const fileTimeSlack = time.Second

// ArrivalLookup is a lookup by time in which a record without a timestamp has the time at which it arrived.
type ArrivalLookup struct {
	id.TopicPartition
	Time       int64          // in milliseconds; not negative
	ClientTime int64          // the client's clock when it asked, in milliseconds
	Epoch      id.LeaderEpoch // the client's, or -1
	Isolation  Isolation
}

// Arrivals is what samples of a replica's high watermark show about one point in time.
type Arrivals struct {
	// OlderBelow ends the records that arrived earlier. That holds only while the last of them has the leader epoch
	// Epoch, because the log may have been truncated and rewritten between two samples.
	OlderBelow id.Offset
	Epoch      id.LeaderEpoch
	// SampledFrom begins the records that the replica saw arrive. Unless they are below OlderBelow, they arrived at most
	// Early before that time, and from NewerFrom on, not before it.
	SampledFrom, NewerFrom id.Offset
	Early                  time.Duration
}

// NoArrivals describes a replica without samples.
var NoArrivals = Arrivals{SampledFrom: log.All, NewerFrom: log.All}

// ArrivalsFunc returns the Arrivals of a replica for the time that was age ago.
type ArrivalsFunc func(tp id.TopicPartition, topic id.TopicID, age time.Duration) Arrivals

// OffsetByArrival is like ListOffset for a time, but also finds a record without a timestamp that may have arrived
// at or after that time. Errors are as for ListOffset, and those of ctx.
func (m *Manager) OffsetByArrival(ctx context.Context, q ArrivalLookup, sampled ArrivalsFunc) (TimedOffset, arrival.Precision, error) {
	s, err := m.beginLeaderRead(q.Topic, q.Partition, q.Epoch)
	if err != nil {
		return noOffset, arrival.Precision{}, err
	}
	timed, err := s.listOffset(q.Time, q.Isolation)
	if err != nil {
		return noOffset, arrival.Precision{}, err
	}
	end := timed.Offset
	if end < 0 {
		end = s.readableEnd(q.Isolation)
	}
	// A client whose clock is ahead of this broker's has computed "2h ago" too late by as much.
	now, since := m.env.Date.Now(), q.Time
	if q.ClientTime > now.UnixMilli() {
		since = max(since-(q.ClientTime-now.UnixMilli()), 0)
	}
	arrivals := sampled(q.TopicPartition, s.Replica.TopicID, max(now.Sub(time.UnixMilli(since)), 0))
	search := untimedSearch{leaderRead: &s, modifiedSince: since - fileTimeSlack.Milliseconds(), arrivals: arrivals}
	first, err := search.first(ctx, end)
	if err := cmp.Or(s.confirmLease(), err); err != nil {
		return noOffset, arrival.Precision{}, err
	}
	if first == end {
		return timed, arrival.Precision{}, nil
	}
	return TimedOffset{Offset: first, Timestamp: -1, LeaderEpoch: -1}, search.arrivals.precision(first, end), nil
}

// precision describes first as the result of a search that would otherwise have returned end.
func (a Arrivals) precision(first, end id.Offset) arrival.Precision {
	doubtful := int64(max(min(a.NewerFrom, end)-first, 0))
	if first < a.SampledFrom {
		return arrival.Precision{Basis: arrival.FileTime, Doubtful: doubtful}
	}
	return arrival.Precision{Basis: arrival.Sampled, Doubtful: doubtful, Early: a.Early}
}

// untimedSearch finds the first record without a timestamp that neither its file nor the arrivals prove to be older.
type untimedSearch struct {
	*leaderRead
	modifiedSince int64 // the records of a file with an earlier time are older
	arrivals      Arrivals
}

// first returns the record's offset, or end if there is none below that.
func (s *untimedSearch) first(ctx context.Context, end id.Offset) (id.Offset, error) {
	sameRecords, err := s.hasSampledRecords()
	if err != nil {
		return 0, err
	}
	if !sameRecords {
		s.arrivals = NoArrivals
	}
	local, err := s.firstLocal(ctx, end)
	if ctx.Err() != nil {
		return 0, ctx.Err()
	}
	if err != nil {
		return 0, s.Replica.Faults.Check("search for records without timestamps", s.Log, err)
	}
	return s.firstRemote(local) // afterwards, so that records evicted meanwhile are not missed
}

// hasSampledRecords reports whether the log still has the records that the arrivals call older, as far as it matters.
// Two logs that have an offset in the same leader epoch are equal up to there.
func (s *untimedSearch) hasSampledRecords() (bool, error) {
	span, last := s.span(), s.arrivals.OlderBelow-1
	if last >= s.Log.LogEnd() {
		return false, nil
	}
	if last >= span.localStart {
		return s.Log.EpochAt(last) == s.arrivals.Epoch, nil
	}
	if last < span.start || !s.remoteMayMatch(span) {
		return true, nil
	}
	epochs, err := s.remoteEpochs(span, remoteWait)
	epoch := id.LeaderEpoch(-1)
	for _, e := range epochs {
		if e.Start <= last {
			epoch = e.Epoch
		}
	}
	return epoch == s.arrivals.Epoch, err
}

// firstLocal is first for the local log.
func (s *untimedSearch) firstLocal(ctx context.Context, end id.Offset) (id.Offset, error) {
	segments, err := s.Log.Segments()
	if err != nil {
		return 0, err
	}
	// Compaction gives a file a new time, but its records arrived before those of the next file.
	cleaned := s.Log.CleanedTo()
	for i := len(segments) - 1; i > 0; i-- {
		if segments[i].Base <= cleaned {
			segments[i-1].ModTime = min(segments[i-1].ModTime, segments[i].ModTime)
		}
	}
	from := max(s.arrivals.OlderBelow, s.span().localStart)
	for i, segment := range segments {
		modified := s.m.env.Date.FileTime(time.UnixMilli(segment.ModTime))
		if modified.UnixMilli() < s.modifiedSince {
			continue
		}
		to := end
		if i+1 < len(segments) {
			to = min(to, segments[i+1].Base)
		}
		first, found, err := s.Log.TimeIndex().FirstUntimed(ctx, max(from, segment.Base), to)
		if found || err != nil {
			return first, err
		}
	}
	return end, nil
}

// remoteMayMatch needs no object storage: the tier row's largest timestamp includes the file times of records
// without timestamps.
func (s *untimedSearch) remoteMayMatch(span logSpan) bool {
	return span.hasRemote() && span.row.MaxTimestamp >= s.modifiedSince
}

// firstRemote is first for the records that are only in object storage.
func (s *untimedSearch) firstRemote(end id.Offset) (first id.Offset, err error) {
	span := s.span()
	if !s.remoteMayMatch(span) {
		return end, nil
	}
	var found bool
	err = s.lookUpRemote(span, remoteWait, func(ctx context.Context, l tier.RemoteLog) (err error) {
		l.Start, l.End = max(l.Start, s.arrivals.OlderBelow), min(l.End, end)
		first, found, err = span.remote.FirstUntimed(ctx, l, s.modifiedSince)
		return err
	})
	if !found {
		return end, err
	}
	return first, err
}
