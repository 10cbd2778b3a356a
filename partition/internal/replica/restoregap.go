package replica

import (
	"context"
	"fmt"
	"log/slog"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// With an operator's permission, a restore skips records that are corrupt or missing in the backup. Such
// a range of offsets is a gap. In the log it is filled with markers for the transactions that were open
// before it, and a batch without records.
//
// Invariant: a gap is committed to the metadata before any log skips it, and then binds every replica.
// Their logs would otherwise differ at the same offsets and leader epoch, which replication cannot detect.

// Skip commits the gap before it writes anything, so that no skipped offset goes unreported.
func (s restoreSink) Skip(ctx context.Context, gap tier.RestoreGap) error {
	markers, unknown := gapMarkers(s.log.Producers().OpenTransactions(), gap)
	if size := int(gap.To - gap.From); len(markers) > size {
		if !gap.Last {
			return tier.ErrGapTooSmall
		}
		// The first leader aborts the transactions whose markers do not fit.
		unknown = max(unknown, len(markers)-size)
		markers = markers[:size]
	}
	r := s.r
	ctx, cancel := context.WithTimeout(ctx, env.ProposeTimeout)
	defer cancel()
	res, err := r.env.Propose(ctx, &statepb.Command{Version: state.CommandVersion,
		Body: &statepb.Command_RecordRestoreGap{RecordRestoreGap: &statepb.RecordRestoreGap{
			TopicId: r.TopicID[:], Partition: r.ID.Partition,
			From: int64(gap.From), To: int64(gap.To), Aborted: int32(unknown)}}})
	if err != nil {
		return fmt.Errorf("commit the skipped offsets of %s: %w", r, err)
	}
	if res.Code != statepb.Code_OK {
		return fmt.Errorf("the skipped offsets of %s were rejected: %s", r, res.Text)
	}
	r.Logger().Warn("the restore skips corrupt or missing records",
		slog.Int64("first", int64(gap.From)), slog.Int64("last", int64(gap.To-1)),
		slog.Int("abortedTransactions", unknown))
	return s.write(func(l *log.Log, _ *state.RestoreTarget) error {
		return l.Restorer().AppendGap(gap.From, gap.To, markers, gap.ModTime, r.env.LogNow())
	})
}

// gapMarkers ends the transactions that are open before a gap, because their markers may be in it.
// They would otherwise share the outcome of their producer's next transaction. One that in fact
// continues after the gap is split in two. An unknown outcome becomes an abort.
func gapMarkers(open []log.OpenTransaction, gap tier.RestoreGap) (markers []log.Marker, unknown int) {
	for _, t := range open {
		i := slices.IndexFunc(gap.Aborted, func(a tier.RemoteAbort) bool {
			return a.ProducerID == t.ProducerID && a.Marker >= gap.From // an earlier marker ended another one
		})
		aborted := i >= 0
		marker := log.Marker{ProducerID: t.ProducerID, ProducerEpoch: t.Epoch}
		switch {
		case aborted && gap.Aborted[i].Marker >= gap.To:
			continue // its own marker follows the gap
		case aborted: // its abort marker was in the gap
		case gap.AbortedComplete:
			marker.Commit = true // it would be listed otherwise
		default:
			unknown++
		}
		markers = append(markers, marker)
	}
	return markers, unknown
}

// firstGapConflict returns the start of the first committed gap that the log ends in or has records
// in, or -1. The latter happens if only another replica found the block unreadable.
func (m *Metadata) firstGapConflict(l *log.Log) id.Offset {
	for _, gap := range m.env.View().RestoreGaps(m.topicID, m.tp.Partition) {
		end := l.LogEnd()
		switch {
		case end <= gap.From: // the download has yet to reach it
		case end < gap.To:
			return gap.From // a gap is written as a whole
		case mayHaveRecords(l, max(gap.From, l.LogStart()), gap.To):
			return gap.From
		}
	}
	return -1
}

// mayHaveRecords reports whether [from, to) has anything but markers and empty batches, or is unreadable.
func mayHaveRecords(l *log.Log, from, to id.Offset) bool {
	for from < to {
		data, err := l.Read(log.Fetch{Offset: from, UpTo: to, MinOneBatch: true})
		if err != nil || len(data) == 0 {
			return err != nil
		}
		b, _, err := record.Next(data)
		if err != nil {
			return true
		}
		if hasData := b.Count() > 0 && !b.IsControl(); hasData {
			return true
		}
		from = b.LastOffset() + 1
	}
	return false
}
