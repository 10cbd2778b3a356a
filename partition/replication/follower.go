package replication

import (
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file has the follower's side: what it sends in a fetch (Position), and what it does with the response
// (DecideFetch). A follower normally appends, or truncates to where its log diverges from the leader's. The
// other actions are for logs that cannot be compared or repaired that way, because retention or compaction
// has removed records. A log that may be the only copy of acknowledged records is then set aside, not deleted.

// Position is one partition of a follower's fetch request.
type Position struct {
	Key        state.TopicIDPartition
	Epoch      id.LeaderEpoch // the current leader epoch
	Offset     id.Offset      // everything below is on the follower's disk; -1: it has no log
	Received   id.Offset      // unless 0, it has unsynced records up to here, and wants only later ones
	LogStart   id.Offset
	Tail       Tail           // sent until the leader has compared it
	LastEpoch  id.LeaderEpoch // of the record before Offset
	MaxBytes   int32
	Generation uint32 // changes when the follower reopens its log; not sent
	Leave      bool   // the follower asks to be removed from the ISR
	Fit        bool   // although it leaves, it may remain eligible for election
}

// Tail is the end offset and checksum of a log's last batch. The zero value means none.
type Tail struct {
	End id.Offset
	Sum uint32
}

// Health describes a follower's storage. The zero value is healthy.
type Health struct {
	DiskFull     bool
	WriteFailed  bool // recently, leaving the log intact
	DeleteFailed bool // the log start offset could not be advanced
	Incomplete   bool // records are corrupt or lost
}

// Limit sets how much a follower asks for, and whether it wants to remain in the ISR.
func (p *Position) Limit(maxBytes int32, h Health) {
	p.Leave = h.DiskFull || h.WriteFailed || h.Incomplete
	p.Fit = p.Leave && !h.Incomplete && !h.DeleteFailed
	p.MaxBytes = maxBytes
	if h.DiskFull {
		p.MaxBytes = 0
	}
}

// CodeOffsetOutOfRange is Kafka's OFFSET_OUT_OF_RANGE.
const CodeOffsetOutOfRange = 1

// Response is one partition of a leader's fetch response. Offsets and epochs are -1 when absent.
type Response struct {
	Key           state.TopicIDPartition
	Code          int16 // Kafka error code
	StartPending  bool  // an electable replica still starts below LogStart
	Records       []byte
	HighWatermark id.Offset
	LogStart      id.Offset
	Diverging     EpochEnd       // where the follower's log diverges (KIP-595)
	DeletesFrom   id.Offset      // compaction has removed tombstones and markers below this
	ReplacedBy    id.Offset      // compaction has removed records in favour of others below this
	EpochBefore   id.LeaderEpoch // of the record before LogStart
	Producers     []byte         // producer state at LogStart, for an empty replica of a tiered partition
}

// NewResponse returns a response with all fields absent.
func NewResponse(key state.TopicIDPartition) Response {
	return Response{Key: key, HighWatermark: -1, LogStart: -1, Diverging: EpochEnd{-1, -1},
		DeletesFrom: -1, ReplacedBy: -1, EpochBefore: -1}
}

// Committed returns a follower's new high watermark, given the old one and its log end after the append, and
// whether it has all committed records.
func (r *Response) Committed(hw, end id.Offset) (_ id.Offset, caughtUp bool) {
	return max(hw, min(r.HighWatermark, end)), r.HighWatermark >= 0 && r.HighWatermark <= end
}

// FollowerLog is the state that a follower decides on.
type FollowerLog struct {
	Start, End       id.Offset
	FetchOffset      id.Offset // of the request
	EpochEnd         EpochEnd  // of the response's diverging epoch in this log; needed only with one
	ReplacedBy       id.Offset // as in Response; needed only with a diverging epoch
	OpenTransactions bool      // needed only if End is below the response's DeletesFrom
	Electable        bool      // the replica is in the ISR or eligible
	OnlyCopy         bool      // a reassignment found this log, which predates a metadata recovery
}

// Action is what a follower does with a response.
type Action uint8

// After the first three, the follower also adopts the leader's high watermark and log start offset.
const (
	NoRecords      Action = iota // the logs match, and there is nothing to append
	Append                       // append the records
	ResetAndAppend               // Reset, then Append
	Retry                        // change nothing, and back off
	Reset                        // empty the log and start it at Offset
	Truncate                     // remove the records from Offset on
	Discard                      // delete the directory and replicate again; the leader lacks Offset and above
	SetAside                     // as Discard, but keep the directory under another name
)

// Decision is the result of DecideFetch.
type Decision struct {
	Action Action
	Offset id.Offset
	Reason string // for the operator; empty in routine cases
}

const reasonOnlyCopy = "the log predates a metadata recovery and may hold the only copy of acknowledged records"

// DecideFetch decides how a follower applies a fetch response.
func DecideFetch(l FollowerLog, res *Response) Decision {
	empty := l.Start == l.End
	outOfRange := res.Code == CodeOffsetOutOfRange
	switch {
	case res.LogStart >= l.End && l.OnlyCopy:
		// The leader has no record left to compare with.
		return Decision{SetAside, l.End, reasonOnlyCopy}
	case outOfRange && (res.LogStart > l.End || empty):
		// The log is below the leader's, or above it without a record to compare.
		return Decision{Reset, res.LogStart,
			"fetch offset is out of range; resetting the replica to the leader's log start offset"}
	case res.Code != 0:
		return Decision{Action: Retry, Reason: fmt.Sprintf("kafka error %d from the leader", res.Code)}
	case res.Diverging.Epoch >= 0:
		return decideTruncation(l, res)
	case len(res.Records) == 0:
		return Decision{Action: NoRecords}
	case l.End != l.FetchOffset:
		// Appending would leave a gap.
		reason := fmt.Sprintf("log end offset is %d, but the fetch offset was %d", l.End, l.FetchOffset)
		return Decision{Action: Retry, Reason: reason}
	}
	if empty {
		// The leader's log start offset may lie inside its first batch, which can only be appended whole.
		b, _, err := record.Next(res.Records)
		if err == nil && b.BaseOffset() < l.End && l.End <= b.LastOffset() {
			return Decision{Action: ResetAndAppend, Offset: b.BaseOffset()}
		}
	}
	mayMissMarkers := l.OpenTransactions && l.End < res.DeletesFrom // compaction may have removed them
	allDeletedByLeader := l.End <= res.LogStart                     // so a reset loses no record
	if mayMissMarkers && allDeletedByLeader {
		return Decision{Action: ResetAndAppend, Offset: l.End}
	}
	return Decision{Action: Append}
}

// decideTruncation handles a response that names a diverging epoch. An electable replica always keeps its
// directory, because it may have to lead with the committed records.
func decideTruncation(l FollowerLog, res *Response) Decision {
	to := CutAt(res.Diverging, l.EpochEnd, l.End)
	dropsRecords := to < l.End
	keepsLeadersRecords := res.LogStart < to
	// Compaction has removed records here in favour of others that the truncation would drop.
	dropsReplacements := to < l.ReplacedBy
	switch {
	case to == l.End && to == l.Start:
		// The logs differ only in the epoch of a deleted record, which truncation cannot change.
		return Decision{Action: Reset, Offset: to}
	case !l.Electable && dropsRecords && l.OnlyCopy:
		return Decision{SetAside, to, reasonOnlyCopy}
	case !l.Electable && keepsLeadersRecords && dropsReplacements:
		return Decision{Discard, to,
			"compaction removed records that were superseded by records the leader does not have"}
	case !keepsLeadersRecords && l.End < res.DeletesFrom:
		// The action is the usual one, but the operator learns why the whole log is fetched again.
		return Decision{Truncate, to,
			"rebuilding the replica from the leader: compaction removed tombstones that it had not replicated"}
	}
	return Decision{Action: Truncate, Offset: to}
}
