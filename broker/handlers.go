package broker

import (
	"log/slog"
	"sync"

	"github.com/barnabas-mq/barnabas/broker/telemetry"
	"github.com/barnabas-mq/barnabas/internal/loglimit"
	"github.com/barnabas-mq/barnabas/internal/memory"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/sharepartition"
)

// broker is this node as handlers of requests see it.
type broker struct {
	cfg      Config
	deps     Deps
	log      *slog.Logger
	lines    loglimit.Limit[lineKind]
	throttle *throttle

	unanswered *memory.Quota // memory of requests
}

// handlers has the handler of each API key. Each part answers for one subject, and knows of the others only what it has a field for.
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
}

// transactionHandlers give producers their ids, and begin and end transactions.
type transactionHandlers struct {
	*broker
	pids      producerIDs
	watch     transactionWatch
	searching chan struct{} // has one place: an expression may take seconds, and much memory
}

// groupHandlers pass on what members of groups of every kind ask of the group coordinator, and keep committed offsets.
type groupHandlers struct{ *broker }

// shareHandlers give members of share groups records, and hear what became of them.
type shareHandlers struct {
	*broker
	sessions shareSessions
	manager  *sharepartition.Manager
}

// topicHandlers tell clients which topics there are and who leads their partitions, and change that.
type topicHandlers struct{ *broker }

// configHandlers show and change settings, and clients' quotas.
type configHandlers struct{ *broker }

// telemetryHandlers hear from clients how they fare.
type telemetryHandlers struct {
	*broker

	reading sync.Mutex // guards reader: one push at a time is unpacked
	reader  *telemetry.Reader

	mu      sync.Mutex // guards the rest
	clients *telemetry.Clients
	subs    telemetry.Subscriptions
	subsAt  state.ConfigsVersion // that subs follow from
}

// securityHandlers have to do with who clients are and what they may do: logins, users, delegation tokens, access control lists.
type securityHandlers struct{ *broker }

// clusterHandlers tell which nodes, APIs and features there are, and change that.
type clusterHandlers struct {
	*broker
	apis []api // by key, as ApiVersions lists them
}

func newHandlers(b *broker, apis []api) *handlers {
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

// connectionClosed ends what was kept for a connection.
func (hs *handlers) connectionClosed(conn uint64) {
	hs.shareHandlers.connectionClosed(conn)
	hs.telemetryHandlers.connectionClosed(conn)
}

func newShareHandlers(b *broker) *shareHandlers {
	h := &shareHandlers{broker: b}
	h.manager = sharepartition.New(sharepartition.Deps{Self: b.cfg.ID, Views: b.deps.Views, Proposer: b.deps.Proposer, Log: b.deps.Partitions, Settings: h.shareSettings,
		Full: b.full})
	return h
}
