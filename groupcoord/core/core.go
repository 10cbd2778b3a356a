// Package core is what the group coordinator is asked and what it answers: the words that its parts share. PURE.
//
// A Coordinator is fed requests, results, changes of the view and the time. It answers with Actions, which the driver (package groupcoord) carries
// out. Nothing but Apply changes the state. A Coordinator keeps only what dies with its term: parked requests and deadlines.
package core

import (
	"cmp"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/authorizer/acl"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// RequestID names one request at the coordinator: the driver numbers them, below ownIDs.
type RequestID uint64

// ownIDs is where the numbers begin that the coordinator gives to proposals of its own.
const ownIDs RequestID = 1 << 63

// Request is what a node asks for one of its clients: Command or Kafka is set.
type Request struct {
	ID RequestID
	// Repeat: an earlier coordinator may have carried it out already, its answer was lost.
	Repeat bool
	// Waited is for how long its client's node has asked already: coordinators before this one, or while there was none.
	Waited time.Duration
	// Command is what the client wants, in the form of the command that grants it. The coordinator may propose it as it is,
	// propose another, hold it, or refuse.
	Command *statepb.Command
	// Kafka is a request of the group protocols.
	Kafka *KafkaRequest
}

// KafkaRequest is a request of Kafka's group protocols and who sent it.
type KafkaRequest struct {
	Body       kmsg.Request
	ClientID   string
	acl.Client // without a principal below state.PrincipalsLevel
	// Nonce is random, made by the client's node, and the same when the request is repeated: a new member's id is made of it.
	Nonce string
}

// Action is one thing for the driver to do. A request without a Reply or Answer stays parked.
type Action struct {
	Request RequestID
	Propose *statepb.Command // propose it in this term; Settled follows
	Reply   *statepb.Result  // answer a Command; it is over
	Answer  kmsg.Response    // answer a KafkaRequest; it is over
	Note    *Note            // write it to the log
	Count   *Count           // count it
}

// Count is one thing for the metrics: a request that a gate held, or a rebalance.
type Count struct {
	Gate         string        // which held a request; "": a rebalance
	Held         time.Duration // for how long; 0: the gate did something else than hold
	Kind, Reason string        // of the rebalance: of whose members, and its cause in one of few words
}

// Note is a line for the log: a message and slog's alternating keys and values.
type Note struct {
	Message string
	Args    []any
}

// NewNote is a line for the log.
func NewNote(message string, args ...any) *Note { return &Note{message, args} }

// Coordinator is one term of it. The driver calls it from one goroutine. now is monotonic; views never go back.
//
//	Request   a new request: Propose, Reply, or nothing (parked)
//	Settled   what a proposed command came to; STALE_TERM also when that is unknown
//	Committed what offsets that the coordinator did not propose came to: they are judged as they are applied
//	Changed   the view moved on; changes are in order
//	Cancel    the request's client, session or node is gone: forget it, no Reply
//	Deadline  when Expire wants to be called next
//	Expire    that moment has come
type Coordinator interface {
	Request(v *state.View, r Request, now time.Duration) []Action
	Settled(v *state.View, r RequestID, res *statepb.Result, now time.Duration) []Action
	Committed(v *state.View, group, member string, res *statepb.Result, now time.Duration) []Action
	Changed(v *state.View, changes []state.Change, now time.Duration) []Action
	Cancel(v *state.View, r RequestID, now time.Duration) []Action
	Deadline() (at time.Duration, ok bool)
	Expire(v *state.View, now time.Duration) []Action
}

// Config is how groups behave, under Kafka's names; zero values mean the defaults.
type Config struct {
	InitialDelay time.Duration // group.initial.rebalance.delay.ms, begun anew as long as members come; default 1 s (Kafka: 3 s), below 0 none
	MinSession   time.Duration // group.min.session.timeout.ms; default 6 s
	MaxSession   time.Duration // group.max.session.timeout.ms; default 30 min
	MaxSize      int           // group.max.size; default no limit
	Sees         Sight

	// Of groups that the coordinator assigns (KIP-848).
	ConsumerHeartbeat time.Duration // group.consumer.heartbeat.interval.ms; default 1 s (Kafka: 5 s), so that a change reaches all in about that
	ConsumerSession   time.Duration // group.consumer.session.timeout.ms; default 45 s
	ConsumerMaxSize   int           // group.consumer.max.size; default no limit
	Migration         Migration     // group.consumer.migration.policy; default bidirectional

	// Of groups of Kafka Streams applications (KIP-1071).
	StreamsHeartbeat time.Duration // group.streams.heartbeat.interval.ms; default 1 s (Kafka: 5 s)
	StreamsSession   time.Duration // group.streams.session.timeout.ms; default 45 s
	StreamsMaxSize   int           // group.streams.max.size; default no limit
	StreamsStandbys  int           // group.streams.num.standby.replicas; default 0
	StreamsDelay     time.Duration // group.streams.initial.rebalance.delay.ms; default 0 (Kafka: 3 s)

	// Of share groups (KIP-932).
	ShareHeartbeat time.Duration // group.share.heartbeat.interval.ms; default 1 s (Kafka: 5 s)
	ShareSession   time.Duration // group.share.session.timeout.ms; default 45 s
	ShareMaxSize   int           // group.share.max.size; default 200

	// Settle is how long a new member waits for others to come, so that they are assigned together; at most maxSettle in all. Default
	// 200 ms, below 0 none.
	Settle time.Duration

	// Fetching lists the client connections that fetch a partition or did.
	//
	// Deprecated: the coordinator does not call it; brokers apply fences on their own.
	Fetching func(id.TopicPartition) []Fetcher

	// Silence is for how long nothing has been heard of a ZooKeeper session, as the brokers report; nil: nobody knows.
	Silence func(id.SessionID) time.Duration

	MaxMetadata int // max.metadata.bytes; 0: no limit

	OffsetsRetention time.Duration // offsets.retention.minutes; default 7 days
	OffsetsCheck     time.Duration // offsets.retention.check.interval.ms; default 10 min
}

// Sight tells which topics a client may see, by the lists of a view, which it looks up once; nil: everybody sees all.
type Sight func(v *state.View, who acl.Client) func(topic string) bool

// OfWriter is what a consumer by ZooKeeper sees, by its registration.
func (s Sight) OfWriter(v *state.View, w state.Writer) func(topic string) bool {
	return s.Of(v, acl.Client{Principal: w.Principal, Host: w.Host})
}

// Of is what a client sees. A member that joined before members had a principal sees all.
func (s Sight) Of(v *state.View, who acl.Client) func(topic string) bool {
	if s == nil || who.Principal == "" {
		return func(string) bool { return true }
	}
	return s(v, who)
}

// WithDefaults fills in what is not set.
func (c Config) WithDefaults() Config {
	c.InitialDelay = cmp.Or(c.InitialDelay, time.Second)
	c.MinSession = cmp.Or(c.MinSession, 6*time.Second)
	c.MaxSession = cmp.Or(c.MaxSession, 30*time.Minute)
	c.MaxSize = cmp.Or(c.MaxSize, 1<<31-1)
	c.ConsumerHeartbeat = cmp.Or(c.ConsumerHeartbeat, time.Second)
	c.ConsumerSession = cmp.Or(c.ConsumerSession, 45*time.Second)
	c.ConsumerMaxSize = cmp.Or(c.ConsumerMaxSize, 1<<31-1)
	c.StreamsHeartbeat = cmp.Or(c.StreamsHeartbeat, time.Second)
	c.StreamsSession = cmp.Or(c.StreamsSession, 45*time.Second)
	c.StreamsMaxSize = cmp.Or(c.StreamsMaxSize, 1<<31-1)
	c.ShareHeartbeat = cmp.Or(c.ShareHeartbeat, time.Second)
	c.ShareSession = cmp.Or(c.ShareSession, 45*time.Second)
	c.ShareMaxSize = cmp.Or(c.ShareMaxSize, 200)
	c.Settle = cmp.Or(c.Settle, 200*time.Millisecond)
	c.OffsetsRetention = cmp.Or(c.OffsetsRetention, 7*24*time.Hour)
	c.OffsetsCheck = cmp.Or(c.OffsetsCheck, 10*time.Minute)
	return c
}

// Migration is group.consumer.migration.policy: which way a group may change its kind while it has members.
type Migration uint8

// The policies of Kafka.
const (
	MigrateBoth Migration = iota // bidirectional
	MigrateUp                    // upgrade
	MigrateDown                  // downgrade
	MigrateNone                  // disabled
)

// Upgrades and Downgrades tell which way groups may go.
func (m Migration) Upgrades() bool   { return m == MigrateBoth || m == MigrateUp }
func (m Migration) Downgrades() bool { return m == MigrateBoth || m == MigrateDown }

// Fetcher is a client connection that fetches a partition, or did, as the brokers report it.
type Fetcher struct {
	Broker   id.BrokerID
	Epoch    id.BrokerEpoch
	Conn     uint64
	ClientID string
	Host     string
	Idle     time.Duration // since its last fetch of the partition, as far as is known: at most activeFetch when it goes on
	// Closed: the connection is no more, and got no record from End on. A leader tells the last one of each client id and host; one without
	// a host stands for all others, and for what other leaders gave before.
	Closed bool
	End    id.Offset
}

// Is reports whether it is the same connection.
func (f Fetcher) Is(x Fetcher) bool {
	return f.Broker == x.Broker && f.Epoch == x.Epoch && f.Conn == x.Conn
}

// From names what the connection fetches from a partition.
func (f Fetcher) From(tp id.TopicPartition) *statepb.FencedFetch {
	return &statepb.FencedFetch{Broker: int32(f.Broker), Epoch: uint64(f.Epoch), Conn: f.Conn, Topic: tp.Topic, Partition: tp.Partition}
}
