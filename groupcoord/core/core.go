// Package core defines the types shared by the parts of the group coordinator. The package is
// deterministic: it does no I/O and reads no clock.
//
// A Coordinator receives Requests, proposal results, metadata changes and the time, all on one
// goroutine. It returns Actions, which the driver (package groupcoord) executes. Only the metadata state
// machine (package state) changes the metadata. A Coordinator holds just deadlines and the requests whose
// responses it defers, and both end with its Raft term.
//
// Subscribers is the index from topics to the groups that subscribe to them.
package core

import (
	"cmp"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// RequestID identifies a request or a proposal within one term. The driver assigns the IDs of client
// requests, below ownIDs. Call.NewID assigns those above it.
type RequestID uint64

// ownIDs starts the ID range of the coordinator's own proposals.
const ownIDs RequestID = 1 << 63

// Request is a client request forwarded by a node. Either Command or Kafka is set.
type Request struct {
	ID RequestID
	// Repeat marks a retry: an earlier coordinator may already have executed the request.
	Repeat bool
	// Waited is the time already spent at earlier coordinators or waiting for one.
	Waited time.Duration
	// Command is a ZooKeeper client's request, as the command that would grant it. The coordinator
	// may propose it unchanged, propose another command, park the request, or reject it.
	Command *statepb.Command
	// Kafka is a request of the group protocols.
	Kafka *KafkaRequest
}

// KafkaRequest is a request of Kafka's group protocols with the identity of its client.
type KafkaRequest struct {
	Body     kmsg.Request
	ClientID string
	acl.Client
	// Nonce is the random part of a new member's ID. The client's node generates it and reuses it
	// on retries.
	Nonce string
}

// Action is an effect for the driver to execute. A request stays parked until an action has its ID
// and a Reply or an Answer.
type Action struct {
	Request RequestID
	Propose *statepb.Command // propose it in this term; Settled follows
	Reply   *statepb.Result  // final response to a Command
	Answer  kmsg.Response    // final response to a KafkaRequest
	Note    *Note            // log message
	Warning *Note            // log message that calls for an operator
	Count   *Count           // metrics event
}

// Count is a metrics event: an intervention by a gate (state.Gate), or a rebalance.
type Count struct {
	Gate         string        // "" for a rebalance
	Held         time.Duration // 0 if the gate acted without holding a request
	Kind, Reason string        // group type and cause of a rebalance; low cardinality
}

// Note is a line for the log: a message and slog's alternating keys and values.
type Note struct {
	Message string
	Args    []any
}

// NewNote returns a Note.
func NewNote(message string, args ...any) *Note { return &Note{Message: message, Args: args} }

// Coordinator is the group state machine for one Raft term. The driver calls it from one goroutine.
// Neither now nor the view's index ever decreases.
//
//	Request   a new request: Propose, Reply, or nothing (parked)
//	Settled   the result of a proposal; STALE_TERM also if the outcome is unknown
//	Committed the result of an offset commit, which Apply validates without the coordinator
//	Changed   applied metadata changes, in order
//	Cancel    the request's client, session or node is gone: drop it without a Reply
//	Deadline  when to call Expire next
//	Expire    the deadline has passed
type Coordinator interface {
	Request(v *state.View, r Request, now time.Duration) []Action
	Settled(v *state.View, r RequestID, res *statepb.Result, now time.Duration) []Action
	Committed(v *state.View, group, member string, res *statepb.Result, now time.Duration) []Action
	Changed(v *state.View, changes []state.Change, now time.Duration) []Action
	Cancel(v *state.View, r RequestID, now time.Duration) []Action
	Deadline() (at time.Duration, ok bool)
	Expire(v *state.View, now time.Duration) []Action
}

// Config holds the group settings. Zero values select the defaults.
type Config struct {
	InitialDelay time.Duration // group.initial.rebalance.delay.ms, extended by joins; default 1 s (Kafka: 3 s), negative: none
	MinSession   time.Duration // group.min.session.timeout.ms; default 6 s
	MaxSession   time.Duration // group.max.session.timeout.ms; default 30 min
	MaxSize      int           // group.max.size; default no limit

	Sees  Sight // the topics that a client may describe
	Reads Sight // the topics that a client may consume

	// Consumer groups (KIP-848).
	ConsumerHeartbeat time.Duration // group.consumer.heartbeat.interval.ms; default 1 s (Kafka: 5 s), to spread changes quickly
	ConsumerSession   time.Duration // group.consumer.session.timeout.ms; default 45 s
	ConsumerMaxSize   int           // group.consumer.max.size; default no limit
	Migration         Migration     // group.consumer.migration.policy; default bidirectional

	// Streams groups (KIP-1071).
	StreamsHeartbeat time.Duration // group.streams.heartbeat.interval.ms; default 1 s (Kafka: 5 s)
	StreamsSession   time.Duration // group.streams.session.timeout.ms; default 45 s
	StreamsMaxSize   int           // group.streams.max.size; default no limit
	StreamsStandbys  int           // group.streams.num.standby.replicas; default 0
	StreamsDelay     time.Duration // group.streams.initial.rebalance.delay.ms; default 0 (Kafka: 3 s)

	// Share groups (KIP-932).
	ShareHeartbeat time.Duration // group.share.heartbeat.interval.ms; default 1 s (Kafka: 5 s)
	ShareSession   time.Duration // group.share.session.timeout.ms; default 45 s
	ShareMaxSize   int           // group.share.max.size; default 200

	// Settle is how long a join waits for further joins, so that they share one assignment. The
	// total wait is capped at 1 s. Default 200 ms; negative disables it.
	Settle time.Duration

	// Silence returns how long a ZooKeeper session has been idle, as brokers report. It may be nil.
	Silence func(id.SessionID) time.Duration

	MaxMetadata int // max.metadata.bytes; 0: no limit

	OffsetsRetention time.Duration // offsets.retention.minutes; default 7 days
	OffsetsCheck     time.Duration // offsets.retention.check.interval.ms; default 10 min
}

// Sight returns a predicate for the topics that a client is authorized to see. It looks up the
// view's ACLs once. A nil Sight allows everything.
type Sight func(v *state.View, who acl.Client) func(topic string) bool

// OfWriter is Of for the ZooKeeper client that wrote a registration.
func (s Sight) OfWriter(v *state.View, w state.Writer) func(topic string) bool {
	return s.Of(v, acl.Client{Principal: w.Principal, Host: w.Host})
}

// Of returns a client's predicate. Members that joined before principals were stored see all
// topics.
func (s Sight) Of(v *state.View, who acl.Client) func(topic string) bool {
	if s == nil || who.Principal == "" {
		return func(string) bool { return true }
	}
	return s(v, who)
}

// noLimit is Kafka's default for the maximum size of a group.
const noLimit = math.MaxInt32

// WithDefaults returns c with the default in place of each zero value.
func (c Config) WithDefaults() Config {
	c.InitialDelay = cmp.Or(c.InitialDelay, time.Second)
	c.MinSession = cmp.Or(c.MinSession, 6*time.Second)
	c.MaxSession = cmp.Or(c.MaxSession, 30*time.Minute)
	c.MaxSize = cmp.Or(c.MaxSize, noLimit)
	c.ConsumerHeartbeat = cmp.Or(c.ConsumerHeartbeat, time.Second)
	c.ConsumerSession = cmp.Or(c.ConsumerSession, 45*time.Second)
	c.ConsumerMaxSize = cmp.Or(c.ConsumerMaxSize, noLimit)
	c.StreamsHeartbeat = cmp.Or(c.StreamsHeartbeat, time.Second)
	c.StreamsSession = cmp.Or(c.StreamsSession, 45*time.Second)
	c.StreamsMaxSize = cmp.Or(c.StreamsMaxSize, noLimit)
	c.ShareHeartbeat = cmp.Or(c.ShareHeartbeat, time.Second)
	c.ShareSession = cmp.Or(c.ShareSession, 45*time.Second)
	c.ShareMaxSize = cmp.Or(c.ShareMaxSize, 200)
	c.Settle = cmp.Or(c.Settle, 200*time.Millisecond)
	c.OffsetsRetention = cmp.Or(c.OffsetsRetention, 7*24*time.Hour)
	c.OffsetsCheck = cmp.Or(c.OffsetsCheck, 10*time.Minute)
	return c
}

// Migration is group.consumer.migration.policy: the directions in which a group with members may
// be converted between the classic and the consumer protocol.
type Migration uint8

// The policies of Kafka.
const (
	MigrateBoth Migration = iota // bidirectional
	MigrateUp                    // upgrade
	MigrateDown                  // downgrade
	MigrateNone                  // disabled
)

// Upgrades reports whether classic groups may become consumer groups.
func (m Migration) Upgrades() bool { return m == MigrateBoth || m == MigrateUp }

// Downgrades reports whether consumer groups may become classic groups.
func (m Migration) Downgrades() bool { return m == MigrateBoth || m == MigrateDown }
