package partition

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/clock/date"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/memory"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/activity"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/internal/fetchsession"
	"github.com/barnabas-mq/barnabas/partition/internal/maintenance"
	"github.com/barnabas-mq/barnabas/partition/internal/peerwire"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// MaxBatchBytes is the largest batch that a topic may be configured to take. It has to fit a request, a reply between
// nodes, and the memory of responses.
const MaxBatchBytes = peerwire.MaxBatchBytes

// Config holds the broker's settings. A name in brackets is the topic setting that overrides the
// field. Zero values select the defaults.
type Config struct {
	// Dirs hold one directory per replica, <topic>-<partition>. At least one; made if missing.
	Dirs []Dir
	// EndsDir is the directory of the metadata log. Log end offsets are checkpointed there to
	// detect data loss in Dirs. Required.
	EndsDir string
	// UnsyncedAcks counts bytes in the page cache as written, as Apache Kafka does (flush.on.ack=false).
	UnsyncedAcks bool
	// MaxMessageBytes is message.max.bytes [max.message.bytes], the largest stored batch. Default 1048588.
	MaxMessageBytes int
	// MinISR is min.insync.replicas [same]; 0: (replicas+1)/2. A value above the replica count counts as that.
	MinISR int
	// ReadBelowMinISR advances the high watermark with fewer than MinISR replicas in sync
	// (strict.min.isr.enable=false). acks=all still needs MinISR.
	ReadBelowMinISR bool
	// UncleanElection is unclean.leader.election.enable [same].
	UncleanElection bool
	// SegmentBytes, SegmentMs and IndexIntervalBytes are log.segment.bytes [segment.bytes], log.roll.ms [segment.ms] and
	// log.index.interval.bytes [index.interval.bytes]; 0: partition/log's defaults.
	SegmentBytes, SegmentMs, IndexIntervalBytes int64
	// RetentionMs and RetentionBytes are log.retention.ms and .bytes [retention.ms, retention.bytes]; 0: unlimited.
	RetentionMs, RetentionBytes int64
	// CleanupPolicy is log.cleanup.policy [cleanup.policy]: delete (the default), compact, or both.
	CleanupPolicy string
	Cleaner       Cleaner
	// ScrubBytesPerSecond throttles the background scan for corruption; 0 disables it. ScrubEvery
	// is the interval between the starts of passes. Default 3 days.
	ScrubBytesPerSecond int64
	ScrubEvery          time.Duration
	// RetentionCheck is log.retention.check.interval.ms. Default 5 min.
	RetentionCheck time.Duration
	// BackupInterval is backup.interval.ms. Compaction waits for the backup, for at most an hour
	// longer than this. It applies only with Deps.Remote.
	BackupInterval time.Duration
	// SegmentJitterMs is log.roll.jitter.ms [segment.jitter.ms]. Default: a tenth of SegmentMs, at most a minute.
	SegmentJitterMs int64
	// DeleteDelay is log.segment.delete.delay.ms [file.delete.delay.ms]. Default 0.
	DeleteDelay time.Duration
	// TimestampType is log.message.timestamp.type [message.timestamp.type].
	TimestampType record.TimestampType
	// TimestampBeforeMax and TimestampAfterMax are log.message.timestamp.before.max.ms and .after.max.ms [the
	// same without log]. The defaults are no limit and 1 h.
	TimestampBeforeMax, TimestampAfterMax time.Duration
	// ReplicaLagMax is replica.lag.time.max.ms: a follower that was not caught up for longer leaves the ISR. Default 10
	// s. Time in which the leader itself did not run, or parked the follower's fetch, does not count.
	ReplicaLagMax time.Duration
	// ReplacedAfter is how long a leader without a lease holds writes before it assumes that it was replaced. It follows
	// from broker.session.timeout.ms and cluster.heartbeat.timeout.ms. Default 1 s.
	ReplacedAfter time.Duration
	// IsolatedAfter takes the place of ReplacedAfter while Deps.Isolated reports true. Default: ReplacedAfter.
	IsolatedAfter time.Duration
	// ReplicaFetchBytes is replica.fetch.max.bytes, per partition and reply. Default 1 MiB. The first batch always comes.
	ReplicaFetchBytes int
	// ReplicaReplyBytes bounds a reply to a replica over all partitions. Default 10 MiB.
	ReplicaReplyBytes int
	// ReplicaFetchWait is the maximum wait of a follower's fetch. Its default and limit is 1 s, two
	// thirds of lease.Duration, because fetches renew the leader lease.
	ReplicaFetchWait time.Duration
	// ReadNearby has consumers read from an in-sync replica in their rack (replica.selector.class, KIP-392).
	ReadNearby bool
	// FetchBytes bounds a reply to a consumer over all partitions, whatever it asks. Default 55 MiB, as Apache Kafka.
	FetchBytes int
	// ProducerExpiry is producer.id.expiration.ms, in cluster time: the state of a producer that wrote nothing for longer is
	// forgotten. Default 24 h.
	ProducerExpiry time.Duration
	// MaxProducerBytes is max.producer.state.bytes, the limit for the producer state of all replicas. 0: none.
	MaxProducerBytes int
	// ForwardBytes is the memory for the writes that mirrors forward. Default: the largest size of that pool.
	ForwardBytes int
	// RetryFailed is the delay before a failed replica is reopened, and how long a full disk must
	// have free space before it accepts writes again. Default 10 s.
	RetryFailed time.Duration
	// BrokerDefaults are the broker's static settings by key. They supply the defaults of topic settings, and take
	// precedence over the fields that do the same.
	BrokerDefaults map[string]string
	// OpenFiles bounds the files that all logs together keep open. Default 1000.
	OpenFiles int
	// Workers bounds the disk operations that run at once in a directory: opens, role changes, syncs. Default 16.
	Workers int
}

func (c Config) withDefaults() Config {
	def := func(p *int, d int) {
		if *p == 0 {
			*p = d
		}
	}
	dur := func(p *time.Duration, d time.Duration) {
		if *p == 0 {
			*p = d
		}
	}
	c.BrokerDefaults = c.topicDefaults()
	def(&c.MaxMessageBytes, int(setting.MaxMessageBytes.DefaultInt()))
	def(&c.ReplicaFetchBytes, 1<<20)
	def(&c.ReplicaReplyBytes, 10<<20)
	def(&c.FetchBytes, 55<<20)
	def(&c.ForwardBytes, int(memory.Limit(0).Size(memory.ForwardedWrites)))
	def(&c.Workers, 16)
	def(&c.OpenFiles, 1000)
	dur(&c.ReplicaLagMax, 10*time.Second)
	dur(&c.ReplicaFetchWait, fetchsession.MaxWait)
	dur(&c.ReplacedAfter, lease.ReplacedAfter(0, 0))
	dur(&c.IsolatedAfter, c.ReplacedAfter)
	dur(&c.RetryFailed, 10*time.Second)
	c.Cleaner = c.Cleaner.withDefaults()
	dur(&c.RetentionCheck, 5*time.Minute)
	dur(&c.ScrubEvery, 3*24*time.Hour)
	dur(&c.ProducerExpiry, time.Duration(setting.ProducerIDExpirationMs.DefaultInt())*time.Millisecond)
	return c
}

func (c Config) validate() error {
	var errs []error
	if len(c.Dirs) == 0 || c.Dirs[0].Path == "" || c.Dirs[0].Lost != nil || c.EndsDir == "" {
		errs = append(errs, errors.New("the first log directory and the directory of the log end file must be set and online"))
	}
	for name, v := range map[string]int{
		"MaxMessageBytes": c.MaxMessageBytes, "ReplicaFetchBytes": c.ReplicaFetchBytes, "ReplicaReplyBytes": c.ReplicaReplyBytes,
		"FetchBytes": c.FetchBytes, "Workers": c.Workers, "OpenFiles": c.OpenFiles,
	} {
		if v < 1 {
			errs = append(errs, fmt.Errorf("%s is %d, must be at least 1", name, v))
		}
	}
	if c.MaxMessageBytes > MaxBatchBytes {
		errs = append(errs, fmt.Errorf("MaxMessageBytes is %d, must be at most %d", c.MaxMessageBytes, MaxBatchBytes))
	}
	if c.MinISR < 0 {
		errs = append(errs, fmt.Errorf("MinISR is %d, must not be negative", c.MinISR))
	}
	if c.ReplicaLagMax < 0 || c.RetryFailed < 0 || c.ProducerExpiry < 0 {
		errs = append(errs, fmt.Errorf("ReplicaLagMax %v, RetryFailed %v and ProducerExpiry %v must be positive",
			c.ReplicaLagMax, c.RetryFailed, c.ProducerExpiry))
	}
	if c.ReplicaFetchWait < 0 || c.ReplicaFetchWait > fetchsession.MaxWait {
		errs = append(errs, fmt.Errorf("ReplicaFetchWait is %v, must be between 0 and %v",
			c.ReplicaFetchWait, fetchsession.MaxWait))
	}
	return errors.Join(errs...)
}

// Proposer commits metadata commands. Propose returns after the local apply. After an error the
// outcome is unknown.
type Proposer interface {
	Propose(ctx context.Context, c *statepb.Command) (*statepb.Result, error)
}

// Peers carries calls to another broker's Handle methods over the cluster port. A call may be parked there.
type Peers interface {
	Call(ctx context.Context, to id.BrokerID, method string, payload []byte) ([]byte, error)
	// CallOnLane is Call over a connection of its own for each lane, on which one goroutine makes one call at a time.
	CallOnLane(ctx context.Context, to id.BrokerID, lane int, method string, payload []byte) ([]byte, error)
	// CallBacklog is Call over a second connection, for the fetches of replicas that catch up.
	CallBacklog(ctx context.Context, to id.BrokerID, method string, payload []byte) ([]byte, error)
	// CallOrRelay is Call for a broker that may be fenced or cut off. It goes through another broker if necessary, and
	// does not wait for one that is silent to all. It returns ErrNoResponse if a later call may succeed.
	CallOrRelay(ctx context.Context, to id.BrokerID, method string, payload []byte) ([]byte, error)
}

// ErrNoResponse is what Peers.CallOrRelay returns when the broker has not responded, and is not known to have exited.
var ErrNoResponse = errcode.ErrNoResponse

type (
	// MirrorSources connects to the clusters that mirrors copy.
	MirrorSources = env.MirrorSources
	// MirrorSource is a client of one such cluster.
	MirrorSource = env.MirrorSource
)

// Deps is what a Manager needs from the node. Views, Proposer, Peers, Lease and Self are required.
type Deps struct {
	FS       vfs.FS       // default: the machine's
	Clock    clock.Clock  // default: the machine's
	Date     *date.Clock  // for timestamps and retention; default: Clock, as on a sole voter
	Logger   *slog.Logger // default: none
	Views    state.Source
	Proposer Proposer
	Peers    Peers
	// MirrorSources is used only while the broker leads a partition of a mirror, and is required then.
	MirrorSources MirrorSources
	// Remote and Restorer give access to object storage. Both are nil if none is configured.
	Remote   tier.Remote
	Restorer tier.Restorer
	// RequestPoint, if set, asks for a recovery point that is later than a metadata index, and waits
	// for the attempt. It is called when compaction is due for records that are not backed up yet.
	RequestPoint func(ctx context.Context, after id.Index)
	// Lease returns the broker's lease as it is now.
	Lease func() lease.Lease
	// Isolated, if set, reports whether the lack of that lease is this broker's fault and not the
	// controller's. It must not block.
	Isolated func() bool
	// Synced, if set, receives the duration of each log sync (barnabas_log_flush_seconds). It is
	// called concurrently.
	Synced func(time.Duration)
	// Activity, if set, receives the measurements for Kafka's MBeans.
	Activity *activity.Recorder
	// RolledBack reports whether the data directory was restored from an older copy, so that every
	// log may be stale. Default: false.
	RolledBack func() bool
	// Disk returns the total and free bytes of a directory's file system, or -1 if unknown (the
	// default).
	Disk func(dir string) (total, usable int64)
	// Self returns this broker's ID and broker epoch, which is 0 before registration. Call
	// Manager.SelfChanged when they change.
	Self func() (id.BrokerID, id.BrokerEpoch)
}

func (d Deps) withDefaults() Deps {
	if d.FS == nil {
		d.FS = vfs.OS()
	}
	if d.Clock == nil {
		d.Clock = clock.System{}
	}
	if d.Date == nil {
		d.Date = date.Alone(d.Clock)
	}
	if d.RolledBack == nil {
		d.RolledBack = func() bool { return false }
	}
	if d.Disk == nil {
		d.Disk = func(string) (int64, int64) { return -1, -1 }
	}
	if d.Synced == nil {
		d.Synced = func(time.Duration) {}
	}
	if d.Logger == nil {
		d.Logger = slog.New(slog.DiscardHandler)
	}
	return d
}

func (d Deps) validate() error {
	if d.Views == nil || d.Proposer == nil || d.Peers == nil || d.Lease == nil || d.Self == nil {
		return errors.New("partition: Views, Proposer, Peers, Lease and Self are required")
	}
	return nil
}

// Dir is a directory that holds replicas, one of log.dirs.
type Dir struct {
	Path string
	Lost error // why it is offline for this run, or nil
}

// Cleaner configures log compaction (log.cleaner.*). Each replica compacts its own log. Zero values
// select the defaults.
type Cleaner struct {
	Off            bool          // log.cleaner.enable=false
	Threads        int           // compactions at a time; default 1
	Every          time.Duration // log.cleaner.backoff.ms; default 15 s
	MemoryBytes    int64         // log.cleaner.dedupe.buffer.size, for the keys of all compactions; default 128 MiB
	BytesPerSecond float64       // log.cleaner.io.max.bytes.per.second, read and written; 0: any
	// Defaults of topics: min.cleanable.dirty.ratio (0.5), delete.retention.ms (a day), min. and max.compaction.lag.ms
	// (0 and never).
	DirtyRatio                        float64
	DeletesKeptMs, MinLagMs, MaxLagMs int64
}

func (c Cleaner) withDefaults() Cleaner {
	if c.Threads == 0 {
		c.Threads = int(setting.LogCleanerThreads.DefaultInt())
	}
	if c.Every == 0 {
		c.Every = time.Duration(setting.LogCleanerBackoffMs.DefaultInt()) * time.Millisecond
	}
	if c.MemoryBytes == 0 {
		c.MemoryBytes = setting.LogCleanerDedupeBufferSize.DefaultInt()
	}
	return c
}

// Larger values mean the same in practice, and would overflow.
const (
	maxCleanerBackoffMs = 1 << 42
	maxCleanerBytes     = 1 << 62
)

// cleaner returns the cleaner's configuration with dynamic broker settings applied.
func (m *Manager) cleaner() maintenance.CleanerConfig {
	c, set := m.cfg.Cleaner, m.env.Settings()
	c.Threads = int(set.Number(setting.LogCleanerThreads.Name, float64(c.Threads)))
	backoffMs := set.Number(setting.LogCleanerBackoffMs.Name, float64(c.Every.Milliseconds()))
	c.Every = time.Duration(min(backoffMs, maxCleanerBackoffMs)) * time.Millisecond
	c.MemoryBytes = int64(min(set.Number(setting.LogCleanerDedupeBufferSize.Name, float64(c.MemoryBytes)), maxCleanerBytes))
	c.BytesPerSecond = set.Number(setting.LogCleanerIOMaxBytesPerSecond.Name, c.BytesPerSecond)
	return maintenance.CleanerConfig{
		Threads:        c.Threads,
		Every:          c.Every,
		MemoryBytes:    c.MemoryBytes,
		BytesPerSecond: c.BytesPerSecond,
	}
}
