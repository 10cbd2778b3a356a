package kafka

import (
	"log/slog"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/loglimit"
	"github.com/barnabas-mq/barnabas/internal/base/memory"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
	"github.com/barnabas-mq/barnabas/partition/share"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/kafka/telemetry"
)

// broker holds the configuration and dependencies that all handlers share.
type broker struct {
	cfg        Config
	deps       Deps
	log        *slog.Logger
	lines      loglimit.Limit[lineKind] // rate-limits the log lines that clients can cause
	throttle   *throttle
	growth     growthLedger // which clients have added to the metadata; see metadatalimit.go
	barrier    readBarrier
	liveResets resetWatches

	latestFetches func(*state.View, func(id.TopicPartition, lag.Fetch)) // Server.LatestFetches

	unanswered *memory.Quota // memory pool for decoded requests
}

// handlers groups the API handlers by subject. A group reaches another only through an explicit
// field.
type handlers struct {
	*partitionHandlers
	*transactionHandlers
	*groupHandlers
	*shareHandlers
	*topicHandlers
	*configHandlers
	*telemetryHandlers
	*securityHandlers
	*clusterHandlers
}

// partitionHandlers write, read and describe the logs of partitions that are on this broker.
type partitionHandlers struct {
	*broker
	transactions *transactionHandlers
	sessions     fetchSessions
	delays       fetchDelays
	refused      refusedBatches
}

// transactionHandlers give producers their ids, and begin and end transactions.
type transactionHandlers struct {
	*broker
	pids      producerIDs
	watch     transactionWatch
	searching chan struct{} // admits one regex search at a time: each can take seconds and much memory
}

// groupHandlers forward group requests to the coordinator, and serve committed offsets.
type groupHandlers struct{ *broker }

// shareHandlers serve share group fetches and acknowledgements.
type shareHandlers struct {
	*broker
	sessions shareSessions
	manager  *share.Manager
}

// topicHandlers serve topic metadata and topic administration.
type topicHandlers struct{ *broker }

// configHandlers show and change settings, and clients' quotas.
type configHandlers struct{ *broker }

// telemetryHandlers collect client metrics (KIP-714).
type telemetryHandlers struct {
	*broker

	reading sync.Mutex // guards reader: one push at a time is unpacked
	reader  *telemetry.Reader

	mu      sync.Mutex // guards the rest
	clients *telemetry.Clients
	subs    telemetry.Subscriptions
	subsAt  state.ConfigsVersion // version from which subs was built
}

// securityHandlers serve SASL, SCRAM credentials, delegation tokens and ACLs.
type securityHandlers struct{ *broker }

// clusterHandlers describe and administer nodes, API versions and features.
type clusterHandlers struct {
	*broker
	apis []api // by key, as ApiVersions lists them
}

func newHandlers(b *broker, apis []api) *handlers {
	b.barrier.running = make(chan struct{}, 1)
	transactions := &transactionHandlers{broker: b, pids: newProducerIDs(), searching: make(chan struct{}, 1)}
	return &handlers{
		partitionHandlers:   &partitionHandlers{broker: b, transactions: transactions},
		transactionHandlers: transactions,
		groupHandlers:       &groupHandlers{b},
		shareHandlers:       newShareHandlers(b),
		topicHandlers:       &topicHandlers{b},
		configHandlers:      &configHandlers{b},
		telemetryHandlers:   &telemetryHandlers{broker: b, reader: telemetry.NewReader(), clients: telemetry.New()},
		securityHandlers:    &securityHandlers{b},
		clusterHandlers:     &clusterHandlers{b, apis},
	}
}

// connectionClosed releases a connection's handler state.
func (hs *handlers) connectionClosed(conn uint64) {
	hs.shareHandlers.connectionClosed(conn)
	hs.telemetryHandlers.connectionClosed(conn)
}

func newShareHandlers(b *broker) *shareHandlers {
	h := &shareHandlers{broker: b, sessions: shareSessions{maxCount: maxShareSessions(b.cfg.Static)}}
	h.manager = share.New(share.Deps{
		Self:     b.cfg.ID,
		Views:    b.deps.Views,
		Proposer: b.deps.Proposer,
		Log:      b.deps.Partitions,
		Settings: h.shareSettings,
		Full:     b.checkShareMetadata,
		Date:     b.deps.Date,
	})
	return h
}
