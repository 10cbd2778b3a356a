package node

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"time"

	"github.com/barnabas-mq/barnabas/broker"
	"github.com/barnabas-mq/barnabas/internal/memory"
	"github.com/barnabas-mq/barnabas/internal/tlsfiles"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

func (n *node) zooKeeperConfig() (zkcompat.Config, error) {
	cfg, log := n.cfg, n.log.With("component", "zkcompat")
	tickets, err := acceptor(cfg.ZooKeeperKerberos, log)
	if err != nil {
		return zkcompat.Config{}, fmt.Errorf("ZooKeeper port: %w", err)
	}
	return zkcompat.Config{Backend: n.zkState, Clock: n.clock, Chroots: cfg.ZooKeeperChroots, Self: n.selfID, Words: cfg.ZooKeeperWords,
		Authorizer: n.authorizer, Users: cfg.ZooKeeperUsers, Kerberos: tickets, Names: principalRule(cfg.ZooKeeperTLS),
		SetACL: cfg.ZooKeeperSetACL, Admins: cfg.ZooKeeperAdmins, RequireSASL: cfg.ZooKeeperRequireSASL,
		MinTimeout: cfg.ZooKeeperMinSession, MaxTimeout: cfg.ZooKeeperMaxSession, MemoryLimit: int64(memory.Resolve(cfg.MemoryLimit)),
		DataDir: cfg.DataDirs[0], MaxOpenFiles: openFiles(), MaxClientConnections: cmp.Or(cfg.Network.ZooKeeperPerIP, max(openFiles()/8, 1)),
		SkipACL: cfg.ZooKeeperSkipACL, SuperDigest: cfg.ZooKeeperSuperDigest, ReadOnly: cfg.ZooKeeperReadOnly, Log: log}, nil
}

func (n *node) listenZooKeeper() (net.Listener, error) {
	withTLS, err := serverTLS(n.cfg.ZooKeeperTLS, n.log.With("component", "node", "port", "ZooKeeper"))
	if err != nil {
		return nil, fmt.Errorf("ZooKeeper port: %w", err)
	}
	l, err := net.Listen("tcp", n.cfg.ZooKeeperListen)
	if err != nil {
		return nil, fmt.Errorf("ZooKeeper port: %w", err)
	}
	return tlsfiles.Either(n.zkConnections().Listener(l), withTLS, nil), nil
}

// aloneAfter is how long a node that starts waits for a Raft leader before it serves read-only clients.
const aloneAfter = 3 * time.Second

// serveAlone serves read-only clients from the local metadata of a node that starts without a
// quorum, until it registers. It uses a separate server and authorizer, because a leader may still
// truncate the last entries.
func (n *node) serveAlone(ctx context.Context) error {
	if !n.cfg.ZooKeeperReadOnly || n.cfg.ZooKeeperListen == "" || !n.member {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-ctx.Done():
		case <-n.registered:
			cancel()
		}
	}()
	for alone := false; !alone; {
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(aloneAfter):
			leader, _ := leaders{n.raft}.Leader()
			alone = leader == ""
		}
	}
	v, err := n.raft.Stored()
	if err != nil {
		return err
	}
	cfg := n.zkConfig
	cfg.Alone, cfg.Authorizer = true, n.newAuthorizer()
	if cfg.Backend, err = zkcompat.NewStateBackend(zkcompat.StateConfig{Proposer: stored{v}, Views: stored{v}, Log: cfg.Log}); err != nil {
		return err
	}
	server, err := zkcompat.New(cfg)
	if err != nil {
		return err
	}
	l, err := n.listenZooKeeper()
	if err != nil {
		return err
	}
	n.log.Info("no quorum: serving read-only ZooKeeper clients from local metadata", "zookeeper", n.cfg.ZooKeeperListen, "index", v.Index())
	n.zkAlone.Store(server)
	defer n.zkAlone.Store(nil)
	return server.Serve(ctx, l)
}

// zkAtPort returns the server that currently owns the ZooKeeper port.
func (n *node) zkAtPort() *zkcompat.Server { return cmp.Or(n.zkAlone.Load(), n.zk) }

// zkCommands implements console.ZooKeeper.
type zkCommands struct{ server func() *zkcompat.Server }

func (z zkCommands) CommandNames() []string { return z.server().CommandNames() }

func (z zkCommands) Command(ctx context.Context, name string, send func(map[string]any)) {
	z.server().Command(ctx, name, send)
}

// stored is a fixed metadata view that rejects proposals.
type stored struct{ view *state.View }

func (s stored) View() *state.View { return s.view }

func (stored) Propose(context.Context, *statepb.Command) (*statepb.Result, error) {
	return nil, raftmeta.ErrNotRegistered
}

// assembleZooKeeper builds the server of the ZooKeeper port.
func (n *node) assembleZooKeeper() (err error) {
	cfg, log := n.cfg, n.log
	n.zkState, err = zkcompat.NewStateBackend(zkcompat.StateConfig{
		Proposer: clientProposer{n}, Views: n.raft, Coordinator: n.client, Broker: n.selfID, KeepTopics: !cfg.Topics.Delete, EnforceQuotas: cfg.ZooKeeperQuotas, MaxZnodeBytes: cfg.ZooKeeperMaxBytes, MaxMetadataBytes: cfg.Topics.MaxMetadataBytes,
		CheckSetting: broker.CheckTopicSetting, Log: log.With("component", "zkcompat"),
	})
	if err != nil {
		return err
	}
	if n.zkConfig, err = n.zooKeeperConfig(); err != nil {
		return err
	}
	n.zk, err = zkcompat.New(n.zkConfig)
	return err
}
