package node

import (
	"cmp"
	"context"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/groupcoord/coordinator"
	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/topicfilter"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/controller"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/node/control"
	"github.com/barnabas-mq/barnabas/server/node/health"
)

// This file builds what runs on the Raft leader: the group coordinator, the controller, n.quorum, which manages the
// voters, and n.collector, which receives the brokers' heartbeats. It also builds their counterparts on every node:
// n.reporter sends those heartbeats, and n.deaths probes whether a suspected broker's process has exited.

// newCoordinator builds the group coordinator for one Raft term.
func (n *node) newCoordinator() core.Coordinator {
	cfg := groupsConfig(n.cfg.Groups, n.cfg.Topics.MaxMetadataBytes)
	cfg.Silence = n.controller.Silence
	if n.authorizer != nil {
		cfg.Sees, cfg.Reads = n.sees, n.reads
	}
	return coordinator.New(cfg)
}

// sees implements core.Sight: it returns a filter for the topics that the client may describe.
func (n *node) sees(v *state.View, who acl.Client) func(topic string) bool {
	return n.permittedTopics(v, who, acl.Describe)
}

// reads is like sees, for the topics that the client may read.
func (n *node) reads(v *state.View, who acl.Client) func(topic string) bool {
	return n.permittedTopics(v, who, acl.Read)
}

func (n *node) permittedTopics(v *state.View, who acl.Client, op acl.Operation) func(topic string) bool {
	a := n.authorizer
	if a == nil {
		return topicfilter.All
	}
	rules := a.Rules(v)
	return func(topic string) bool { return a.Allowed(rules, who, op, acl.Topic, topic) }
}

// assembleLeading builds the leader-only components, the failure detector, and the reporter, which
// sends broker heartbeats to the Raft leader.
func (n *node) assembleLeading() {
	n.groups = groupcoord.NewDriver(groupcoord.DriverConfig{
		Proposer: n.raft.Proposer, Views: n.raft, Clock: n.clock, NewCoordinator: n.newCoordinator, Sees: n.sees,
		Log: n.log.With("component", "groupcoord"),
	})
	n.collector = peer.NewCollector(peer.CollectorConfig{
		Clock: n.clock, ClockMs: func() int64 { return n.raft.View().ClockMs() },
		Prove: n.raft.Prover.ProveWith,
	})
	n.deaths = control.NewDeaths(control.DeathsConfig{
		Views: n.raft, Clock: n.clock, Log: n.log.With("component", "deaths"),
		Probe: n.cluster.ProbeExit,
		Dead:  n.provenDead,
		Waits: func() []id.BrokerID { return n.parts.WaitsFor() },
	})
	n.controller = control.NewController(control.ControllerConfig{
		Clock:                 n.clock,
		Proposer:              n.raft.Proposer,
		Views:                 n.raft,
		Collector:             n.collector,
		Suspect:               n.suspect,
		Unclean:               n.cfg.Topics.UncleanElection,
		MaxMetadataBytes:      n.cfg.Topics.MaxMetadataBytes,
		TransactionalIDExpiry: n.cfg.Transactions.IDExpiry,
		Spread:                controller.Spread(n.cfg.LeaderSpread),
		Log:                   n.log.With("component", "controller"),
		Deaf:                  func() { n.quorum.Look() },
		SessionTimeout:        n.cfg.Failover.SessionTimeout,
		ApplyTimeout:          health.DiskStallTimeout(n.cfg),
		Voters: func() (ds []id.DirectoryID) {
			for _, m := range n.raft.Members() {
				if m.Voter {
					ds = append(ds, m.ID)
				}
			}
			return ds
		},
		Prove: func(ctx context.Context) (id.Term, time.Duration, error) {
			p, err := n.raft.Prover.Prove(ctx)
			return p.Term, p.SinceOlder, err
		},
	})
	n.quorum = control.NewQuorum(control.QuorumConfig{
		Self:         n.dir.Directory,
		Views:        n.raft,
		Raft:         n.raft,
		Ask:          n.peers.ProbeFrom,
		Entrust:      n.certs.SendCAKey,
		Log:          n.log.With("component", "quorum"),
		ReplaceAfter: n.cfg.VoterReplaceAfter,
		MinLevel:     n.life.Levels.Min,
		Dial:         func(ctx context.Context, s raftmeta.Server) error { return n.peers.Dial(ctx, s.ID, s.Addr) },
		Heard:        n.peers.GossipPeers,
		Unfound:      func(ctx context.Context) string { _, why := n.peers.Reachable(ctx); return why },

		YieldPartitions: func(ctx context.Context, v *state.View) { n.parts.YieldIfDemoted(ctx, v) },
	})
	n.reporter = peer.NewReporter(peer.ReporterConfig{
		Caller:    n.cluster,
		Clock:     n.clock,
		Directory: n.dir.Directory,
		Self:      n.life.ReportingEpoch,
		Vote:      n.raft.Prover.Vote,
		Leader:    leaders{n.raft}.Leader,
		Log:       n.log.With("component", "cluster"),
		// Partitions are fenced before a view is published, so they are current up to its index.
		Applied:  func() id.Index { return n.raft.View().Index() },
		Sessions: n.activeSessions,
	})
}

// activeSessions returns the ZooKeeper sessions to report as active in the next broker heartbeat, and a
// function to call when it is acknowledged.
// earlier holds sessions that were active before, with their age.
func (n *node) activeSessions() (_ []id.SessionID, earlier map[id.SessionID]time.Duration, answered func()) {
	r := n.ports.ZooKeeper.Touches()
	answered = func() { n.ports.ZooKeeper.AckTouches(r) }
	if waiting := n.sessionsAwaitingPorts(); waiting != nil {
		return waiting, nil, func() {}
	}
	return r.Sessions, r.Earlier, answered
}

func groupsConfig(g config.Groups, maxMetadata int) core.Config {
	c := core.Config{
		InitialDelay:     g.InitialRebalanceDelay,
		MinSession:       g.MinSessionTimeout,
		MaxSession:       g.MaxSessionTimeout,
		MaxSize:          g.MaxSize,
		OffsetsRetention: g.OffsetsRetention,
		OffsetsCheck:     g.OffsetsCheck,
		MaxMetadata:      maxMetadata,
	}
	c.ConsumerHeartbeat = g.ConsumerHeartbeat
	c.ConsumerSession = g.ConsumerSession
	c.ConsumerMaxSize = g.ConsumerMaxSize
	c.StreamsHeartbeat = g.StreamsHeartbeat
	c.StreamsSession = g.StreamsSession
	c.StreamsMaxSize = g.StreamsMaxSize
	c.ShareHeartbeat = g.ShareHeartbeat
	c.ShareSession = g.ShareSession
	c.ShareMaxSize = g.ShareMaxSize
	c.StreamsStandbys, c.StreamsDelay = g.StreamsStandbys, g.StreamsDelay
	c.Migration = map[string]core.Migration{
		"upgrade":   core.MigrateUp,
		"downgrade": core.MigrateDown,
		"disabled":  core.MigrateNone,
	}[g.Migration]
	// In core.Config, 0 selects the default, and a negative value means no delay.
	c.InitialDelay = cmp.Or(c.InitialDelay, -1)
	return c
}

// suspect probes a broker whose heartbeats are overdue. It skips this node, which is alive but
// sends heartbeats to itself less often.
func (n *node) suspect(b id.BrokerID) {
	if self, _ := n.life.BrokerEpoch(); b != self {
		n.deaths.Suspect(b)
	}
}

// provenDead reports a broker whose process is known to have ended to the local partition leaders,
// the controller and Raft, which starts an election if that broker was its leader.
// asked is the boot time at which the probe began. Only the broker epoch e is known to be dead.
func (n *node) provenDead(b id.BrokerID, e id.BrokerEpoch, asked time.Duration) {
	if !n.cfg.Failover.WaitForLease { // a proxy can imitate an exit; an early Raft election is safe either way
		n.parts.ProvenDead(b, e, asked)
		n.controller.Dead(b, e)
	}
	if row, ok := n.raft.View().Broker(b); ok && row.Epoch == e {
		n.raft.EarlyElection.LeaderIsDead(row.Directory)
	}
}
