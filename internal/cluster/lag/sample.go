// Package lag defines a consumer group's lag (position.go), and explains why a group lags. Diagnose is a pure
// function of a series of samples, and names a cause only if they prove it (docs/dev/design/groups.md).
//
// A measurement is a series of samples. A point is one partition in one sample, and a track is its points
// over the measurement (partition.go). A member has the tracks of the partitions that it owns at the end
// (member.go). It is behind in a partition if its commit is overdue or it does not read at the end of the
// log (its high watermark); lag alone does not make it so. Its load is the rate at which its partitions are written. All rates are
// in records per second.
//
// Diagnose builds these (diagnose.go), looks for causes in the membership (membership.go) and for those that stop a
// reader (findings.go, stalls.go), and then compares rates (rates.go, bursts.go). The partitions' leaders decide which
// of a member's partitions are stalled (Partition.Stall), and supply the history from before the measurement (history.go).
package lag

import (
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

const (
	// SampleInterval is the time between two samples.
	SampleInterval = time.Second
	// Window is the longest measurement. It holds two of the automatic commits of a Kafka-protocol consumer.
	Window = 12 * time.Second
)

// Unknown stands for an age that is not known.
const Unknown time.Duration = -1

// Measurement is what was observed of a group, or of one of its separate sides.
type Measurement struct {
	Samples    []Sample    // oldest first; there is at least one
	Rebalances []Rebalance // oldest first

	NoController bool // at the end, the measuring node knows no Raft leader
}

// Detail selects the parts of a sample that are expensive to collect.
type Detail struct {
	Inspect bool // the leaders read the first uncommitted batch of each partition
	History bool
}

// Sample is the state of a group at one time.
type Sample struct {
	At         time.Duration     // since the measurement began
	Hosts      map[string]string // of all members, by member ID
	Partitions []Partition
	// Unsubscribed has the committed offsets in topics to which none of the running members subscribes. They
	// count for the lag, and are not diagnosed.
	Unsubscribed []Partition

	hiddenOwners []string // of the partitions that Restrict has removed
}

// Partition is a group's state in one partition.
type Partition struct {
	id.TopicPartition
	Owner     string    // "": none
	Committed id.Offset // -1: none
	CommitAge time.Duration
	Optional  bool           // see Position.Optional
	Stopped   bool           // see Position.OfStopped
	Log       *Log           // nil if the leader did not report
	Stall     *display.Stall // the leader's verdict; nil: it is not stalled
}

// Next returns the first offset that the group has yet to commit. Without a commit, that is where its owner began to
// read, because auto.offset.reset may have skipped the older records. Log must be set.
func (p Partition) Next() id.Offset { return p.Position().Next() }

// Log is what the leader of a partition reports.
type Log struct {
	Start, LastStable, End id.Offset
	Fetches                []Fetch     `json:",omitempty"` // those that can be the group's
	History                *History    `json:",omitempty"` // only in the first sample
	Inspection             *Inspection `json:",omitempty"` // only in some samples, because it reads the log
	Begin                  id.Offset   `json:",omitempty"` // Position.Begin, as the leader remembers it
	HasBegin               bool        `json:",omitempty"` // see Position.OfStopped
	Skipped                *Skipped    `json:",omitempty"` // nil: none
}

// Fetch is the latest fetch of a partition on one connection.
type Fetch struct {
	ClientID, Host string `json:"-"`
	Requested      id.Offset
	Lowest         id.Offset // of all offsets that the connection has requested
	Reached        id.Offset // above Requested if the offsets between them hold nothing for the client
	ReadCommitted  bool      `json:",omitempty"`
	Quota          *Quota    `json:",omitempty"` // set while the connection is throttled

	// Repeated is the last offset that the client asked for again or went back to, and Repeats counts how often. The
	// sizes are those of the last repeat, in bytes. BatchBytes is 0 if it is not known.
	Repeated                      id.Offset `json:",omitempty"`
	Repeats, MaxBytes, BatchBytes int       `json:",omitempty"`
	// Truncated means that the client was sent only a part of the first batch, as happens before Fetch v3.
	Truncated bool `json:",omitempty"`
}

// Quota is the limit that throttles a connection.
type Quota struct {
	Key          string
	Rate         float64 // 0 if the caller may not see quotas
	User, Client string  // whose usage counts; either may be empty
}

// Inspection describes the first batch after the committed offset, which the partition's leader reads for that.
type Inspection struct {
	NoRecords                bool          // only transaction markers and compacted offsets follow
	Age                      time.Duration // by the record's timestamp, or Unknown
	BatchBytes, RecordBytes  int           // of the first batch, and its average per offset
	Compacted, Transactional bool          // the topic, and the first batch
	Retention                time.Duration // 0: unlimited
	RetentionBytes           int64         // 0: unlimited
	Transaction              string        // the ID of the one that is open at the last stable offset, if it is known
}

// Rebalance is one event of the group's history.
type Rebalance struct {
	Ago, Waited  time.Duration // Ago counts from the last sample
	Routine      bool          // it added members, or only followed from another rebalance
	Cause, Why   string
	Joined, Left []string // member IDs
	Emptied      bool     // it left the group without members
	PollTimedOut bool     // a member left because it exceeded max.poll.interval.ms
}

// Access says what a caller may see.
type Access struct {
	Topic, Transaction func(name string) bool
	Quotas             bool
}

// Restrict removes from a sample what a caller may not see, and reports whether that included partitions. It must
// precede Diagnose, so that no sum or rate reveals them.
func (s *Sample) Restrict(may Access) (hidesPartitions bool) {
	var kept []Partition
	visible := map[string]bool{}
	for _, p := range s.Partitions {
		if _, asked := visible[p.Topic]; !asked {
			visible[p.Topic] = may.Topic(p.Topic)
		}
		if !visible[p.Topic] {
			s.hiddenOwners = append(s.hiddenOwners, p.Owner)
			continue
		}
		kept = append(kept, p)
		if p.Log != nil {
			p.Log.restrict(may)
		}
	}
	s.Partitions = kept
	unsubscribed := len(s.Unsubscribed)
	s.Unsubscribed = slices.DeleteFunc(s.Unsubscribed, func(p Partition) bool { return !may.Topic(p.Topic) })
	return len(s.hiddenOwners) > 0 || len(s.Unsubscribed) < unsubscribed
}

func (l *Log) restrict(may Access) {
	if in := l.Inspection; in != nil && in.Transaction != "" && !may.Transaction(in.Transaction) {
		in.Transaction = ""
	}
	for i, f := range l.Fetches {
		if f.Quota != nil && !may.Quotas {
			l.Fetches[i].Quota = &Quota{Key: f.Quota.Key}
		}
	}
}
