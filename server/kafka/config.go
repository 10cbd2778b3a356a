package kafka

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/internal/base/clock/date"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/memory"
	"github.com/barnabas-mq/barnabas/internal/cluster/activity"
	"github.com/barnabas-mq/barnabas/internal/cluster/arrival"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
	"github.com/barnabas-mq/barnabas/internal/cluster/usage/topicuse"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/kafka/quota"
	"github.com/barnabas-mq/barnabas/server/kafka/transport"
	"github.com/barnabas-mq/barnabas/server/lagtime"
)

// Config configures a Server. Zero values select the defaults.
type Config struct {
	// ID is this node's broker id.
	ID id.BrokerID
	// NumPartitions is num.partitions, for topics made without a count. Default 1.
	NumPartitions int32
	// ReplicationFactor is default.replication.factor; 0 means min(3, brokers).
	ReplicationFactor int16
	// MinISR is min.insync.replicas; 0 means (replicas+1)/2. Only shown here; package partition enforces it.
	MinISR int16
	// NoAutoCreate switches auto.create.topics.enable off, NoDelete delete.topic.enable.
	NoAutoCreate, NoDelete bool
	// Static is the static broker configuration by Kafka key. It backs DescribeConfigs, and overrides
	// Kafka's topic defaults.
	Static map[string]string
	// Keys describes the keys of the configuration file, set or not, for DescribeConfigs.
	Keys map[string]Key
	// MemoryLimit is the node's memory in bytes, from which the default sizes of the pools are
	// derived. 0 means unlimited.
	MemoryLimit int64

	// MaxMetadataBytes is max.metadata.bytes, the approximate memory limit for offsets, groups,
	// transactional IDs and configurations. Commands that would exceed it are rejected. 0 means
	// unlimited.
	MaxMetadataBytes int

	// Authorizer enforces ACLs. If nil, everything is allowed.
	Authorizer *authorizer.Authorizer

	// Delegation configures delegation tokens.
	Delegation Delegation

	// Secret returns the key that derives decoy SCRAM salts for unknown users. It must be hidden from
	// clients, and should be stable and equal on all nodes. Default: a random key.
	Secret func() []byte

	// OffsetsTopic configures the creation of __consumer_offsets.
	OffsetsTopic OffsetsTopic

	// TransactionMaxTimeout is transaction.max.timeout.ms: the longest that a producer may ask for.
	// Default 15 min.
	TransactionMaxTimeout time.Duration
	// Quotas sets the quota windows and static default rates.
	Quotas Quotas
	// RequestMaxBytes is socket.request.max.bytes: the largest frame, and the largest Produce. Default 100 MiB.
	RequestMaxBytes int
	// QueuedMaxBytes bounds the frames above 64 KiB that all connections hold together. Default:
	// derived from MemoryLimit.
	QueuedMaxBytes int64
	// FetchMaxBytes bounds the records of one Fetch response (Kafka's fetch.max.bytes). Default 55 MiB.
	FetchMaxBytes int
	// UnsentMaxBytes bounds the responses above 64 KiB that clients have not taken yet, over all
	// connections. Default: derived from MemoryLimit.
	UnsentMaxBytes int64
	// UnansweredMaxBytes bounds the memory of decoded requests above 16 KiB, over all connections.
	// Default: derived from MemoryLimit.
	UnansweredMaxBytes int64
	// MaxInFlight is how many requests of one connection may be read ahead of the oldest unanswered
	// one. Default 16.
	MaxInFlight int
	// IdleTimeout is connections.max.idle.ms: a connection without a request for so long is closed.
	// Default 10 min.
	IdleTimeout time.Duration
	// WriteTimeout is how long a response write may make no progress. Default 10 s.
	WriteTimeout time.Duration
	// FrameTimeout limits the time to receive a frame after its first byte, plus a second per MiB.
	// Default 30 s.
	FrameTimeout time.Duration
	// LoginTimeout limits SASL authentication, from connecting or from the start of a
	// re-authentication. Default 1 min.
	LoginTimeout time.Duration
	// RefusalDelay is connection.failed.authentication.delay.ms. Default 0.
	RefusalDelay time.Duration
	// SlowRequest is barnabas.slow.request.ms, the threshold for logging a request. 0 disables it.
	SlowRequest time.Duration
	// SendBuffer and ReceiveBuffer are socket.*.buffer.bytes; 0 or less leaves the system's.
	SendBuffer, ReceiveBuffer int

	// Logger receives rejections, slow requests and audit events. Default: discard.
	Logger *slog.Logger
	// Metrics is optional.
	Metrics Metrics
	// Activity, if set, receives the measurements for Kafka's MBeans.
	Activity *activity.Recorder
	// Left, if set, is called when a client's connection ends. It must not block.
	Left func(Client)
	// Used, if set, receives a connection's use of topics since its last report: when it ends, and in
	// Server.ReportTopicUse. It must not wait for I/O.
	Used func([]topicuse.Use)
}

// OffsetsTopic configures __consumer_offsets. The topic is only an export for external readers
// (groupcoord/export), and is created on demand. Zero values mean Kafka's defaults.
type OffsetsTopic struct {
	Off          bool
	Partitions   int32 // offsets.topic.num.partitions; default 50
	Replication  int16 // offsets.topic.replication.factor; default 3, and fewer while there are fewer brokers
	SegmentBytes int   // offsets.topic.segment.bytes; default 100 MiB
}

// Delegation is delegation.token.*.
type Delegation struct {
	Key                 string        // secret.key, equal on all brokers; empty disables tokens
	MaxLifetime, Expiry time.Duration // max.lifetime.ms and expiry.time.ms; default 7 days and 1 day
}

// Quotas is the static part of the client quota configuration.
type Quotas struct {
	// A client may accumulate up to one window of unused quota. Default 10 s each, as in Kafka.
	Window, MutationWindow time.Duration
	Others                 map[quota.Kind]float64 // rates per client ID where no dynamic quota applies
}

func (c Config) withDefaults() Config {
	def(&c.Delegation.MaxLifetime, 7*24*time.Hour)
	def(&c.Delegation.Expiry, 24*time.Hour)
	def(&c.Quotas.Window, 10*time.Second)
	def(&c.Quotas.MutationWindow, 10*time.Second)
	def(&c.NumPartitions, 1)
	def(&c.OffsetsTopic.Partitions, 50)
	def(&c.OffsetsTopic.Replication, 3)
	def(&c.OffsetsTopic.SegmentBytes, 100<<20)
	def(&c.TransactionMaxTimeout, 15*time.Minute)
	def(&c.RequestMaxBytes, 100<<20)
	limit := memory.Limit(c.MemoryLimit)
	def(&c.QueuedMaxBytes, limit.Size(memory.Requests))
	def(&c.FetchMaxBytes, 55<<20)
	def(&c.UnsentMaxBytes, limit.Size(memory.Responses))
	def(&c.UnansweredMaxBytes, limit.Size(memory.DecodedRequests))
	def(&c.MaxInFlight, 16)
	def(&c.IdleTimeout, 10*time.Minute)
	def(&c.WriteTimeout, 10*time.Second)
	def(&c.FrameTimeout, 30*time.Second)
	def(&c.LoginTimeout, time.Minute)
	given, own := c.Secret, []byte(rand.Text())
	c.Secret = func() []byte {
		if given != nil {
			if secret := given(); secret != nil {
				return secret
			}
		}
		return own
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Metrics == nil {
		c.Metrics = noMetrics{}
	}
	return c
}

func def[T comparable](v *T, d T) {
	var zero T
	if *v == zero {
		*v = d
	}
}

func (c Config) validate() error {
	var errs []error
	bad := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf("broker: "+format, args...))
		}
	}
	bad(c.ID >= 0, "broker id %d is negative", c.ID)
	bad(c.NumPartitions > 0 && c.NumPartitions <= state.MaxPartitions, "NumPartitions %d must be between 1 and %d",
		c.NumPartitions, state.MaxPartitions)
	bad(c.OffsetsTopic.Partitions > 0 && c.OffsetsTopic.Replication > 0 && c.OffsetsTopic.SegmentBytes >= 14,
		"OffsetsTopic %+v is invalid",
		c.OffsetsTopic)
	bad(c.ReplicationFactor >= 0, "ReplicationFactor %d is negative", c.ReplicationFactor)
	bad(c.MinISR >= 0, "MinISR %d is negative", c.MinISR)
	bad(c.RequestMaxBytes >= transport.SmallFrame, "RequestMaxBytes %d is below %d", c.RequestMaxBytes, transport.SmallFrame)
	bad(c.QueuedMaxBytes >= transport.SmallFrame, "QueuedMaxBytes %d is below %d", c.QueuedMaxBytes, transport.SmallFrame)
	bad(c.UnsentMaxBytes >= transport.SmallFrame, "UnsentMaxBytes %d is below %d", c.UnsentMaxBytes, transport.SmallFrame)
	bad(c.FetchMaxBytes > 0, "FetchMaxBytes %d is not positive", c.FetchMaxBytes)
	bad(c.Quotas.Window > 0 && c.Quotas.MutationWindow > 0, "quota windows must be positive")
	bad(c.Delegation.MaxLifetime > 0 && c.Delegation.Expiry > 0, "delegation token lifetimes must be positive")
	bad(c.MaxInFlight > 0, "MaxInFlight %d is not positive", c.MaxInFlight)
	bad(c.IdleTimeout > 0 && c.WriteTimeout > 0 && c.FrameTimeout > 0 && c.LoginTimeout > 0 && c.RefusalDelay >= 0,
		"timeouts must be positive")
	return errors.Join(errs...)
}

// Deps are the components that a Server calls. Views, Proposer, Partitions, Groups, Quorum and LogEnds are
// required, and the others are optional.
type Deps struct {
	Views      state.Source
	Proposer   Proposer
	Partitions Partitions
	Groups     Groups
	// Date dates and expires tokens. If nil, the clock of the process does.
	Date *date.Clock
	// Loggers reads and changes log levels. If nil, the broker has no loggers.
	Loggers Loggers
	// ProveLeading returns nil if this node leads the Raft quorum, and its view has every change that was
	// acknowledged before the call. Tests may leave it nil to skip the check.
	ProveLeading func(ctx context.Context) error
	// AwaitReceived briefly waits for the commands that affects selects, if this node has received but not
	// applied them. It precedes an OffsetFetch v0, sends no message, and may be nil.
	AwaitReceived func(ctx context.Context, affects func(*state.View, *statepb.Command) bool)
	// InTouch waits until this broker holds its lease, and fails if ctx ends first. Tests may leave
	// it nil to skip the check.
	InTouch func(ctx context.Context) error
	// CatchUp waits until Views has every change that was committed before the call. It may be nil if
	// Views never lags.
	CatchUp func(ctx context.Context) error
	// Batch returns a context under which Proposer leaves its waits for other brokers to one call of
	// finish. It may be nil if Proposer does not wait for them.
	Batch func(ctx context.Context) (_ context.Context, finish func())
	// Record adds changes that are no commands to the history, with the author of ctx. It may be nil.
	Record func(ctx context.Context, changes ...*statepb.AuditChange)
	// CheckTiering returns why topics cannot be tiered at present, or nil. Leave it nil if the node
	// has no object storage.
	CheckTiering func() error
	// Quorum polls the Raft members for their status.
	Quorum func(ctx context.Context) Quorum
	// LogEnds fetches high watermarks from the partition leaders, with -1 for those unavailable.
	LogEnds func(ctx context.Context, of []id.TopicPartition) []id.Offset
	// GroupLogs supplies the lag that the command line shows. If it is nil, the command line uses Kafka's APIs.
	GroupLogs groupcoord.LagLookup
	// LagTimes adds the lag in seconds to that. It may be nil.
	LagTimes lagtime.Lookup
	// AskBroker has a broker, which may be this one, serve a client's request. A live reset needs it and GroupLogs,
	// and is refused if either is nil.
	AskBroker func(ctx context.Context, at id.BrokerID, who acl.Client, req kmsg.Request) (kmsg.Response, error)
	// OffsetReset, if set, receives each consumer's jump after a fetch that was out of range. It must not wait.
	OffsetReset func(lag.Reset)
	// OffsetByArrival serves the lookup of package arrival. If it is nil, the request's tagged field is ignored.
	OffsetByArrival func(context.Context, partition.ArrivalLookup) (partition.TimedOffset, arrival.Precision, error)
}

func (d Deps) validate() error {
	if d.Views == nil || d.Proposer == nil || d.Partitions == nil || d.Groups == nil || d.Quorum == nil || d.LogEnds == nil {
		return errors.New("broker: Views, Proposer, Partitions, Groups, Quorum and LogEnds are all required")
	}
	return nil
}

// Proposer puts a command into the metadata log through this node's sequence. It returns once the
// command has been applied here; a refusal is in the Result. An error means that the outcome is
// unknown. Any goroutine may call it.
type Proposer interface {
	Propose(ctx context.Context, cmd *statepb.Command) (*statepb.Result, error)
}

// Groups is the group coordinator client (groupcoord.Client). Do retries across failovers until ctx
// ends, and returns once the local view reflects the result. Rejections are in the Result; an error
// means an unknown outcome. It is safe for concurrent use.
type Groups interface {
	Do(ctx context.Context, cmd *statepb.Command) (*statepb.Result, error)
	// Commit makes one attempt, within limit, on the local coordinator. After
	// groupcoord.ErrNotCoordinator the client must rediscover the coordinator.
	Commit(ctx context.Context, limit time.Duration, c *statepb.CommitOffsets) (*statepb.Result, error)
	// Ask forwards a group membership or describe request. The response has the request's version. An
	// error means that no coordinator was found.
	Ask(ctx context.Context, clientID string, who acl.Client, req kmsg.Request) (kmsg.Response, error)
}

// Metrics observes a Server. Calls come from many goroutines and must not block.
type Metrics interface {
	// Request records a completed request. took runs from reading its last byte to encoding the
	// response, and client is the client ID.
	Request(api string, version int16, client string, took time.Duration)
	// Failed records the first error code of a response.
	Failed(api string, code int16)
	// Connections changed by delta.
	Connections(delta int)
	// Throttled records a response's throttle time.
	Throttled(rest time.Duration)
	// Refused records a connection that was closed because of its input. why has low cardinality.
	Refused(why string)
}

type noMetrics struct{}

func (noMetrics) Request(string, int16, string, time.Duration) {}
func (noMetrics) Failed(string, int16)                         {}
func (noMetrics) Connections(int)                              {}
func (noMetrics) Throttled(time.Duration)                      {}
func (noMetrics) Refused(string)                               {}
