package mirror

import (
	"context"
	"log/slog"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/conversion"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/internal/task"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Messages of format v0 and v1 grow when they are copied, and the log does not show by how much. Each
// leader therefore measures what it appends, and adds that to the metadata once a second. A promotion
// adds the rest. Records that nobody has recorded, because their leader failed or an earlier release
// copied them, are assumed to have grown like the next response. A barnabas source has converted its
// records already, and reports their growth with its metadata, possibly long after they were copied.
//
// The metadata keeps a conversion.Growth for each partition, so that retention.bytes does not count those bytes
// after a promotion. It is a list of steps with ascending end offsets, each with the bytes added since the previous
// end. End is the last of those offsets, and From sums the steps that end above an offset. A conversion.Span is the
// growth of one range of offsets.
//
// Measured growth is proposed as a PartitionGrowth, a span of which the metadata appends only the part beyond its
// End. The source's is proposed as a KnownGrowth, a whole list, and the metadata then keeps the larger sum from
// each offset on. Either can thus be repeated without counting twice.
//
// A sink (sink.go) copies one partition and measures its growth. The link (link.go) proposes that for all sinks of a
// mirror.

// growthMeter is what a sink has measured.
type growthMeter struct {
	measured   point           // the log end after the last response
	unrecorded conversion.Span // the offsets whose growth the metadata lacks, and its bytes
}

func (s *sink) setSourceGrowth(g conversion.Growth) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sourceGrowth = g
}

// storedSize returns the size of the complete entries of a valid fetch response, and whether any has an old format.
func storedSize(data []byte) (bytes int64, hasOld bool) {
	for {
		size, magic, err := record.Peek(data[bytes:])
		if err != nil || bytes+size > int64(len(data)) {
			return bytes, hasOld
		}
		bytes += size
		hasOld = hasOld || magic < 2
	}
}

// measureGrowth follows the append of a valid response, whose entries took decodedBytes in format v2.
func (s *sink) measureGrowth(snap replica.Snapshot, response []byte, decodedBytes int) error {
	if decodedBytes == 0 {
		return nil
	}
	s.mu.Lock()
	last := s.growth.measured
	s.mu.Unlock()
	continues := last.epoch == snap.Epoch // a rewind ends the epoch
	span := conversion.Span{From: last.end, To: snap.Log.LogEnd()}
	if !continues {
		span.From = max(s.replica.Meta.Growth().End(), s.replica.Meta.ClientStart(snap.Log.LogStart()))
	}
	stored, hasOld := storedSize(response)
	if hasOld {
		copied, err := s.sizeFrom(snap, span.From)
		if err != nil {
			return localFault(s.replica.Faults.Check("measure the log", snap.Log, err))
		}
		// The whole span is taken to have grown in the same proportion as this response.
		span.Bytes = int64(float64(copied) * float64(int64(decodedBytes)-stored) / float64(decodedBytes))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !continues {
		s.growth = growthMeter{}
	}
	s.growth.measured = point{snap.Epoch, span.To}
	if hasOld {
		s.growth.add(span)
	}
	return nil
}

// inherited returns the source's growth of the offsets [start, end). The caller holds s.mu.
func (s *sink) inherited(start, end id.Offset) conversion.Growth {
	return s.sourceGrowth.Truncated(end).Retained(start)
}

// unrecordedGrowth returns what a promotion must add for a log with the offsets [start, end). The caller holds s.mu.
func (s *sink) unrecordedGrowth(start, end id.Offset) conversion.Span {
	inherited, recorded := s.inherited(start, end), s.replica.Meta.Growth()
	if missing := inherited.From(start) - recorded.From(start); missing > 0 {
		return conversion.Span{From: max(recorded.End(), start), To: inherited.End(), Bytes: missing}
	}
	return s.growth.within(start, end)
}

// sizeFrom returns the size of the records from an offset on. If some are evicted, it includes all remote ones.
func (s *sink) sizeFrom(snap replica.Snapshot, offset id.Offset) (int64, error) {
	row := s.replica.Meta.Tier()
	if row == nil || offset >= snap.Log.LogStart() {
		return snap.Log.SizeFrom(offset)
	}
	tail, err := snap.Log.SizeFrom(row.End)
	return row.Bytes + tail, err
}

func (m *growthMeter) add(span conversion.Span) {
	if m.unrecorded.IsEmpty() {
		m.unrecorded = conversion.Span{From: span.From}
	}
	m.unrecorded.To = span.To
	m.unrecorded.Bytes += max(span.Bytes, 0)
}

// recorded takes an earlier value of m.unrecorded out of the present one.
func (m *growthMeter) recorded(span conversion.Span) {
	if span.From == m.unrecorded.From {
		m.unrecorded.From = span.To
		m.unrecorded.Bytes = max(m.unrecorded.Bytes-span.Bytes, 0)
	}
}

// within returns the unrecorded growth of a log with the offsets [start, end).
func (m *growthMeter) within(start, end id.Offset) conversion.Span {
	if rewound := m.unrecorded.To > end; rewound {
		return conversion.Span{}
	}
	return m.unrecorded.After(start)
}

// recordGrowth runs apart from the link's goroutine, which a lost source can block.
func (l *link) recordGrowth(ctx context.Context) {
	for range task.Ticks(ctx, l.env.Clock, stepInterval) {
		err := l.proposeGrowth(ctx)
		if err != nil && ctx.Err() == nil {
			l.env.Log.Debug("cannot record the growth of mirrored records yet",
				slog.String("mirror", l.name), slog.Any("error", err))
		}
	}
}

func (l *link) proposeGrowth(ctx context.Context) error {
	var items []*statepb.PartitionGrowth
	var known []*statepb.KnownGrowth
	proposed := map[*sink]conversion.Span{}
	for _, s := range l.pruneSinks() {
		r := s.replica
		snap, err := r.BeginRead(-1)
		if err != nil {
			continue // it no longer leads
		}
		start := r.Meta.ClientStart(snap.Log.LogStart())
		s.mu.Lock()
		meter, inherited := s.growth, s.inherited(start, snap.Log.LogEnd())
		s.mu.Unlock()
		if !r.Meta.Growth().Covers(inherited) {
			known = append(known, state.KnownGrowth(r.Key(), start, inherited))
		}
		if span := meter.within(start, snap.Log.LogEnd()); !span.IsEmpty() {
			proposed[s] = meter.unrecorded
			items = append(items, &statepb.PartitionGrowth{
				TopicId:   r.TopicID[:],
				Partition: r.ID.Partition,
				LogStart:  int64(start),
				From:      int64(span.From),
				To:        int64(span.To),
				Bytes:     span.Bytes,
			})
		}
	}
	for _, cmd := range append(state.GrowthCommands(items), state.KnownGrowthCommands(known)...) {
		_, err := propose(ctx, l.env, cmd)
		if err != nil {
			return err
		}
	}
	for s, span := range proposed {
		s.mu.Lock()
		s.growth.recorded(span)
		s.mu.Unlock()
	}
	return nil
}
