package partition

import (
	"cmp"
	"fmt"
	"iter"
	"path/filepath"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/usage"
	"github.com/barnabas-mq/barnabas/partition/internal/maintenance"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// Replaced reports whether this broker leads a partition by its own metadata, but has been isolated
// long enough for another leader to take over.
func (m *Manager) Replaced(topic string, n int32) bool {
	r := m.replicas.Find(id.TopicPartition{Topic: topic, Partition: n})
	return r != nil && r.Replaced()
}

// Awaited lists the partitions that, after a metadata loss, are unavailable until certain brokers
// return, and those brokers.
func (m *Manager) Awaited() (partitions []id.TopicPartition, brokers []id.BrokerID) {
	for _, r := range m.replicas.Active() {
		if awaited := r.Status().Awaited; len(awaited) > 0 {
			partitions, brokers = append(partitions, r.ID), append(brokers, awaited...)
		}
	}
	slices.Sort(brokers)
	return partitions, slices.Compact(brokers)
}

// Astray lists the partitions that, after a metadata loss, are unavailable because none of their
// assigned replicas has their records.
func (m *Manager) Astray() (partitions []id.TopicPartition) {
	for _, r := range m.replicas.Active() {
		if r.Status().NoRecords {
			partitions = append(partitions, r.ID)
		}
	}
	return partitions
}

// Failed returns the number of replicas with a failed log, and one of the errors. They are retried
// while other replicas lead.
func (m *Manager) Failed() (n int, why error) {
	for _, r := range m.replicas.Active() {
		if st := r.Status(); st.Role == replica.Failed {
			n++
			if why == nil {
				why = fmt.Errorf("%s: %w", r, st.Problem)
			}
		}
	}
	return n, why
}

// Sound reports whether every replica's log is open, with no known corruption or lost records.
func (m *Manager) Sound() bool {
	return !slices.ContainsFunc(m.replicas.All(), func(r *replica.Replica) bool {
		st := r.Status()
		return st.Log == nil || st.Role == replica.Failed || st.CorruptFrom >= 0 || st.LostRecords
	})
}

// Uncleanable is a log whose compaction keeps failing.
type Uncleanable = maintenance.Uncleanable

// Uncleanable lists this broker's logs whose compaction keeps failing. It does not access the disk.
func (m *Manager) Uncleanable() []Uncleanable { return m.jobs.Uncleanable() }

// Shortage is a partition in which retention.bytes keeps fewer records than it would in Kafka.
type Shortage = maintenance.Shortage

// Shortages lists those of the partitions that this broker leads. It does not access the disk.
func (m *Manager) Shortages() []Shortage { return m.jobs.Shortages() }

// DiskInfo describes a directory of replicas.
type DiskInfo struct {
	Dir           string // as in log.dirs
	Total, Usable int64  // file system size and space available for records, in bytes; -1 if unknown
	// Lost is an ErrStorage if the directory is offline, and Full if it is out of space.
	Lost, Full error
	// Overloaded means that writes have waited for the disk during most of the last 40 seconds.
	Overloaded bool
}

// Disks lists Config.Dirs.
func (m *Manager) Disks() []DiskInfo {
	out := make([]DiskInfo, len(m.dirs.All))
	for i, d := range m.dirs.All {
		out[i] = DiskInfo{Dir: filepath.Dir(d.Path), Total: -1, Usable: -1, Full: d.Full(), Overloaded: d.Overloaded()}
		out[i].Lost = d.Offline()
		if out[i].Lost == nil {
			out[i].Total, out[i].Usable = d.Space()
		}
	}
	return out
}

// SetDiskHung says whether the i-th of Config.Dirs waits for a disk that is not responding. Meanwhile its
// leaders remove nobody from their ISRs, and its followers are not chosen to replace a failed leader.
func (m *Manager) SetDiskHung(i int, hung bool) { m.dirs.All[i].SetHung(hung) }

var errDiskHung = fmt.Errorf("%w: a disk of this broker is not responding", ErrStorage)

// Standing is what a replica could do if another broker stopped now.
type Standing struct {
	CaughtUp bool  // it follows, and had every committed record at its last fetch
	Fault    error // why it cannot replicate until its storage recovers or is repaired
}

// Standing describes a local replica. It does not access the disk.
func (m *Manager) Standing(tp id.TopicPartition) Standing {
	r := m.replicas.Find(tp)
	if r == nil {
		return Standing{}
	}
	st := r.Status()
	standing := Standing{CaughtUp: st.CaughtUp}
	switch {
	case st.Role == replica.Failed || r.Faults.CannotWrite():
		standing.Fault = cmp.Or(r.Dir.Full(), st.Problem)
	case r.Dir.Hung():
		standing.Fault = errDiskHung
	}
	return standing
}

// LogInfo describes a replica on this broker's disk.
type LogInfo struct {
	id.TopicPartition
	TopicID id.TopicID
	Dir     string // as in DiskInfo
	Future  string // the directory to which it is being copied; "": none
	Copied  int64  // bytes copied to Future
	Role    string // leading, following, idle, failed
	Size    int64  // bytes of its segments
	Growth  int64  // bytes by which a new replica is larger, because it converts segments in old message formats
	Lag     int64  // offsets by which the log end trails the high watermark
	TooFew  bool   // this replica leads, and the ISR is below min.insync.replicas
	// FollowerLag is, on the leader, how many records its slowest live follower is behind the log end.
	FollowerLag int64
	// These offsets are for reports and metrics. They are read without a lease and may be stale.
	LogStart, HighWatermark, LogEnd id.Offset
	Failure                         error // why it stopped, or what it cannot serve; shows in JSON as its text
}

// failure is an error that encodes as its text.
type failure string

func (f failure) Error() string { return string(f) }

// DescribeLogs lists every replica here, in no order.
func (m *Manager) DescribeLogs() []LogInfo { return slices.Collect(m.Logs(nil)) }

// Logs iterates over the replicas that wanted accepts, or all if it is nil. Unlike DescribeLogs it
// builds no list, which takes megabytes for 10,000 replicas.
func (m *Manager) Logs(wanted func(id.TopicPartition) bool) iter.Seq[LogInfo] {
	return func(yield func(LogInfo) bool) {
		for _, r := range m.replicas.All() {
			if (wanted == nil || wanted(r.ID)) && !yield(m.describe(r)) {
				return
			}
		}
	}
}

func (m *Manager) describe(r *replica.Replica) LogInfo {
	st := r.Status()
	info := LogInfo{
		TopicPartition: r.ID,
		TopicID:        r.TopicID,
		Dir:            filepath.Dir(r.Dir.Path),
		Role:           st.Role.String(),
		TooFew:         st.UnderMinISR,
		FollowerLag:    st.FollowerLag,
	}
	info.Future, info.Copied = m.moves.Progress(r.ID)
	if l := st.Log; l != nil {
		info.Size = l.Size()
		info.LogStart = r.Meta.ClientStart(l.LogStart())
		info.HighWatermark = st.HighWatermark
		info.LogEnd = l.LogEnd()
		info.Growth = log.GrowthOf(l)
		info.Lag = max(int64(st.HighWatermark-info.LogEnd), 0)
	}
	if st.Problem != nil {
		info.Failure = failure(st.Problem.Error())
	}
	return info
}

// ProducerInfo describes a producer that a log knows.
type ProducerInfo = log.ProducerInfo

// ProducerUsage returns the size of all replicas' producer state, and the number of producers that
// Config.MaxProducerBytes has evicted.
func (m *Manager) ProducerUsage() (_ usage.Limit, evicted int) { return m.budget.Usage() }

// Producers returns the producer state of a local replica, whether leader or follower.
func (m *Manager) Producers(topic string, partition int32) ([]ProducerInfo, error) {
	r, err := m.replicas.Lookup(topic, partition)
	if err != nil {
		return nil, err
	}
	l := r.Status().Log
	if l == nil {
		return nil, fmt.Errorf("%w: %s is not open", ErrNotLeader, r)
	}
	return l.Producers().List(), nil
}

// Traffic counts what clients have produced and fetched.
type Traffic struct {
	Written, Read int64 // bytes
	Records       int64 // records appended
	Rejected      int64 // bytes of batches that were too large or invalid
}

// Traffic returns each topic's counters since startup, without deleted topics.
func (m *Manager) Traffic() map[string]Traffic {
	out := map[string]Traffic{}
	for topic, t := range m.replicas.Traffic() {
		out[topic] = Traffic{
			Written:  t.Written.Load(),
			Read:     t.Read.Load(),
			Records:  t.Records.Load(),
			Rejected: t.Rejected.Load(),
		}
	}
	return out
}

// TruncatedRecords counts the offsets removed from replicas on this broker because the leader does not have them.
// A log does not record the acks setting, so this is an upper bound on the acknowledged records lost.
func (m *Manager) TruncatedRecords() int64 {
	return m.replicas.TruncatedRecords()
}

// ISRChanges returns the number of ISR shrinks and expansions, per replica, that this broker has
// seen as leader.
func (m *Manager) ISRChanges() (left, joined int64) {
	return m.replicas.ISRChanges()
}

// UnknownDirectory is something in the data directory that the metadata does not know. It is never deleted.
type UnknownDirectory struct {
	Path string
	Why  string
}

// Unknown lists the entries of the log directories that the metadata does not know.
func (m *Manager) Unknown() []UnknownDirectory {
	var out []UnknownDirectory
	for _, u := range m.deleter.Unknown() {
		out = append(out, UnknownDirectory(u))
	}
	return out
}

// StoredBytes returns the size of each topic's logs on this broker, about a second late. Unlike Logs, it visits no replica.
func (m *Manager) StoredBytes() map[string]int64 {
	out := map[string]int64{}
	for topic, t := range m.replicas.Traffic() {
		out[topic] = t.Stored.Load()
	}
	return out
}

// DeletedBytes returns the size of the logs that this broker keeps of each of some deleted topics. It reads the log
// directories, and fails if one is offline.
func (m *Manager) DeletedBytes(topics []id.TopicID) ([]int64, error) {
	sums := make([]int64, len(topics))
	for _, d := range m.dirs.All {
		err := d.Offline()
		if err != nil {
			return nil, err
		}
		sizes, err := d.KeptBytes(topics)
		if err != nil {
			return nil, err
		}
		for i, bytes := range sizes {
			sums[i] += bytes
		}
	}
	return sums, nil
}
