// Package node wires a broker's components together, and starts and stops them in order. It also
// implements the node's lifecycle: data directory identity, certificates, joining, registration,
// health and the admin API. Decisions about records and metadata belong to the components.
//
// Run is the entry point; Remains recovers a stopped node after the loss of its quorum. The node
// type holds the components, and dataDir is a locked data directory, whose ID is also the Raft
// server ID. Constants named method* are RPCs on the cluster (inter-node) port.
//
// The admin port starts first, then the cluster port and Raft. Replicas open only after the
// metadata has caught up, and the client ports only after registration (read-only ZooKeeper service
// aside). A graceful shutdown transfers leadership before anything stops.
//
// Each background task is a goroutine started by node.work; an error from any of them stops the
// node. RPC and HTTP handlers run concurrently with them, and read immutable metadata views.
package node

import (
	"cmp"
	"context"
	"crypto"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/authorizer"
	"github.com/barnabas-mq/barnabas/authorizer/acl"
	"github.com/barnabas-mq/barnabas/broker"
	"github.com/barnabas-mq/barnabas/cluster"
	"github.com/barnabas-mq/barnabas/console"
	"github.com/barnabas-mq/barnabas/console/pages"
	"github.com/barnabas-mq/barnabas/console/schemas"
	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/groupcoord/export"
	"github.com/barnabas-mq/barnabas/internal/clock"
	"github.com/barnabas-mq/barnabas/internal/connlimit"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/platform"
	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/migrate"
	"github.com/barnabas-mq/barnabas/mirror"
	"github.com/barnabas-mq/barnabas/node/config"
	"github.com/barnabas-mq/barnabas/node/control"
	"github.com/barnabas-mq/barnabas/node/internal/loglevel"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

const stopLimit = 5 * time.Second // for requests on the admin port during a stop

// registration is the broker ID and epoch that the cluster assigned to this node.
type registration struct {
	Broker id.BrokerID
	Epoch  id.BrokerEpoch
}

// node is one broker. Its fields are immutable after startup, except atomics and those guarded by a
// mutex.
type node struct {
	cfg   config.Config
	log   *slog.Logger
	clock clock.Clock
	dir   *dataDir
	disks []partition.Dir // log.dirs

	logLevels *loglevel.Registry

	migration *migrate.Node // nil unless the node was adopted from Kafka
	oldFiles  reason        // the disk space that Kafka's files hold

	bootstrapMu     sync.Mutex  // serializes InitCluster
	autoInitialized atomic.Bool // Config.Init took effect in this run

	cluster *cluster.Cluster
	raft    *raftmeta.Node
	parts   *partition.Manager
	client  *groupcoord.Client
	zk      *zkcompat.Server
	zkState *zkcompat.StateBackend
	console *console.Console
	history pages.History // for the pages of the console
	guests  *pages.GuestBook
	schemas *schemas.Schemas
	metrics *metrics

	authorizer *authorizer.Authorizer // nil: clients may do everything
	zkConfig   zkcompat.Config

	export     *export.Exporter   // writes __consumer_offsets
	groups     *groupcoord.Driver // runs while this node leads, as does controller
	controller *control.Controller
	quorum     *control.Quorum
	collector  *cluster.Collector
	reporter   *cluster.Reporter
	deaths     *control.Deaths
	gossip     atomic.Pointer[cluster.Gossip] // nil until discovery runs

	blank             bool                         // Raft has not run in this directory; set before anything runs
	member            bool                         // this directory was registered as a broker's before; set before anything runs
	savedMembership   membershipRecord             // saved by the last run; set before anything runs
	self              atomic.Pointer[registration] // nil until the broker id is known; epoch 0 until registered
	started           chan struct{}                // closed when Raft runs
	registered        chan struct{}                // closed at the first registration
	served            chan struct{}                // closed when the client ports are open
	stopped           chan struct{}                // closed when this node stops
	joinProblem       reason                       // why this node cannot join or register
	conflict          reason                       // another cluster is at the address of a member; written by watchConflicts
	unreachableVoters reason                       // maintained only while this node is not ready
	gone              reason                       // this node was replaced or unregistered
	open              chan struct{}                // closed when the replicas may be opened
	openOnce          sync.Once

	unresolved    reason      // this node's own name is not in DNS
	withdrawn     atomic.Bool // out of service because of a stalled disk; written by watchDisks
	replaceable   atomic.Bool // a disk is stalled or the metadata disk is full, and the other voters are healthy; written by watchDisks
	disksQuery    diskQuery[[]partition.DiskInfo]
	fullQuery     diskQuery[string]
	outagesQuery  diskQuery[[]partition.Outage]
	scanOutages   func() []partition.Outage // called only through outagesQuery
	replicasQuery diskQuery[[]console.Reason]

	rotationMu sync.Mutex    // held by the Raft leader during a CA rotation
	keysMu     sync.Mutex    // guards nextKey and read-modify-write updates of the keys
	nextKey    crypto.Signer // private key for the certificate that the Raft leader is about to sign

	mu      sync.Mutex
	kafka   atomic.Pointer[broker.Server]  // nil before the first registration
	mirrors atomic.Pointer[mirror.Service] // nil unless this node leads

	mirrorKeys *mirror.Keyring
	kafkaLimit atomic.Pointer[connlimit.Limit] // Kafka connections
	zkLimit    atomic.Pointer[connlimit.Limit] // ZooKeeper connections
	zkAlone    atomic.Pointer[zkcompat.Server] // while serveAlone serves
	serving    bool                            // the client ports are open; guarded by mu
	foundID    string                          // cluster ID to bootstrap with; guarded by mu
}

// Run runs one broker until ctx ends and shutdown is complete, or until a fatal error. It restarts
// the node in-process after errors that only need a restart.
func Run(ctx context.Context, cfg config.Config, log *slog.Logger) error {
	limitMemory(cfg.MemoryLimit, log)
	for {
		n, err := assemble(cfg, log)
		if err != nil {
			return err
		}
		if err = n.run(ctx); !errors.Is(err, raftmeta.ErrStartAgain) && !errors.Is(err, errNewIdentity) || ctx.Err() != nil {
			return err
		}
		log.Warn("restarting the node in-process", "why", err)
	}
}

// assemble opens the data directory and builds the components without starting them.
func assemble(cfg config.Config, log *slog.Logger) (_ *node, err error) {
	log, logLevels := loglevel.Wrap(log)
	n := &node{cfg: cfg, log: log, logLevels: logLevels, clock: clock.System{}, started: make(chan struct{}), registered: make(chan struct{}), served: make(chan struct{}), stopped: make(chan struct{}), open: make(chan struct{})}
	n.dir, err = openDataDir(vfs.OS(), cfg.DataDirs[0], identity{Directory: cfg.DirectoryID, ClusterID: cfg.ClusterID})
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			n.dir.close()
		}
	}()
	if replaces(n.dir.Directory, cfg.DirectoryID) {
		cfg = asReplacement(cfg)
		n.cfg = cfg
	}
	if n.disks, err = n.dir.openDisks(cfg.DataDirs[1:], cfg.Replace, platform.MountPoint); err != nil {
		return nil, err
	}
	if !cfg.Log.FlushOnAck {
		if err := n.dir.setUnsynced(true); err != nil {
			return nil, err
		}
	}
	n.member, n.savedMembership = n.dir.clusterID() != "", n.dir.loadMembership()
	if n.blank, err = n.dir.isBlank(); err != nil {
		return nil, err
	}
	keys, err := n.openKeys()
	if err != nil {
		return nil, err
	}
	n.cluster, err = cluster.New(cluster.Config{
		Keys: keys, Closed: cfg.Token != "", Standing: n.standing,
		Listen: cfg.ClusterListen, Advertise: cfg.ClusterAdvertise, Directory: n.dir.Directory, ClusterID: cmp.Or(n.dir.clusterID(), cfg.ClusterID),
		Incarnation: incarnation(), Version: cfg.Version, MinLevel: state.MinLevel, MaxLevel: state.MaxLevel, Logger: log.With("component", "cluster"),
	})
	if err != nil {
		return nil, err
	}
	n.raft, err = raftmeta.New(raftmeta.Config{
		Dir: n.dir.raft(), ID: n.dir.Directory, Bootstrap: n.voters(), Stream: n.cluster.StreamLayer(),
		Addrs: n.cluster.AddressProvider(), Peers: raftPeers{n.cluster}, Clock: n.clock, Logger: log.With("component", "raftmeta"),
		SnapshotBytes: n.cfg.SnapshotBytes, HeartbeatTimeout: cfg.Failover.HeartbeatTimeout, ElectionTimeout: cfg.Failover.ElectionTimeout,
	})
	if err != nil {
		return nil, err
	}
	n.assembleLeading()
	if err := n.assembleComponents(); err != nil {
		return nil, err
	}
	n.wire()
	return n, nil
}

func (n *node) assembleComponents() (err error) {
	cfg, log := n.cfg, n.log
	registry, ofPartitions := n.assembleMetrics()
	n.guests = pages.OpenGuestBook(n.dir.fs, n.dir.guestsFile(), n.clock, log.With("component", "console"))
	n.assembleMirrorKeys()
	if err := n.assemblePartitions(); err != nil {
		return err
	}
	n.scanOutages = n.parts.OutageScanner()
	registry.MustRegister(logMetrics{n.parts}, mirrorMetrics{n})
	n.export, err = export.New(export.Config{
		Self: n.selfID, Log: offsetsLog{n.parts, n.clock}, Format: export.Format(cfg.Groups.OffsetsTopicFormat), Logger: log.With("component", "export"),
	})
	if err != nil {
		return err
	}
	n.client = groupcoord.NewClient(groupcoord.ClientConfig{
		Caller: n.cluster, Leaders: leaders{n.raft}, Views: n.raft, Self: n.dir.Directory, Local: n.groups, Log: log.With("component", "groupcoord"),
	})
	n.authorizer = n.newAuthorizer()
	if err := n.assembleZooKeeper(); err != nil {
		return err
	}
	registry.MustRegister(zkMetrics{n.zkAtPort})
	return n.assembleAdminPort(registry, ofPartitions)
}

// newAuthorizer returns nil if authorization is disabled.
func (n *node) newAuthorizer() *authorizer.Authorizer {
	if n.cfg.Authorizer == nil {
		return nil
	}
	return authorizer.New(acl.Policy(*n.cfg.Authorizer), n.log.With("component", "authorizer"))
}

// wire registers RPC handlers and metadata subscribers before any component runs.
func (n *node) wire() {
	for method, h := range n.raft.Handlers() {
		h := func(ctx context.Context, p cluster.Peer, payload []byte) ([]byte, error) {
			return h(ctx, p.Directory, payload)
		}
		n.cluster.HandleLate(method, h)
	}
	n.cluster.HandleJoin(n.admit)
	n.cluster.HandleLate(methodCertify, n.handleCertify)
	n.cluster.Handle(methodEntrust, n.handleEntrust)
	n.cluster.HandleLate(methodSigner, n.handleSigner)
	n.cluster.Handle(methodToken, n.handleToken)
	n.cluster.Handle(methodRecertify, n.handleRecertify)
	n.cluster.Handle(methodPrepare, n.handlePrepare)
	n.cluster.Handle(methodGrant, n.handleGrant)
	n.cluster.HandleOpen(methodJoin, n.handleJoin)
	n.cluster.Handle(methodReach, n.handleReach)
	n.cluster.Handle(methodDisks, n.handleDisks)
	n.cluster.Handle(methodKnows, n.handleKnows)
	n.cluster.Handle(methodOffline, n.handleOffline)
	n.cluster.Handle(methodEnds, n.handleEnds)
	n.cluster.Handle(methodMirror, n.handleMirror)
	n.cluster.Handle(methodMirrorProgress, n.handleMirrorProgress)
	n.cluster.HandleOpen(methodWho, func(context.Context, cluster.Peer, []byte) ([]byte, error) { return []byte(n.dir.Directory), nil })
	n.cluster.Handle(methodRetention, n.handleRetention)
	n.cluster.Handle(methodApplied, n.handleApplied)
	n.cluster.Handle(methodAsk, n.handleAsk)
	n.cluster.Handle(methodHealth, n.handleHealth)
	n.cluster.Handle(methodHistory, n.handleHistory)
	n.cluster.Handle(methodClients, n.handleClients)
	n.cluster.Handle(methodGuests, n.handleGuests)
	n.cluster.Handle(methodWatching, n.handleWatching)
	n.cluster.Handle(groupcoord.Method, n.groups.Handle)
	n.cluster.Handle(cluster.MethodReport, n.collector.HandleReport)
	n.cluster.Handle(cluster.MethodGoodbye, n.collector.HandleGoodbye)
	n.cluster.OnPeerLost(n.deaths.PeerLost)
	n.cluster.Handle(partition.MethodCheck, func(_ context.Context, _ cluster.Peer, payload []byte) ([]byte, error) {
		return n.parts.HandleCheck(payload)
	})
	n.cluster.HandleVec(partition.MethodFetch, func(ctx context.Context, p cluster.Peer, payload []byte) (net.Buffers, error) {
		if n.withdrawn.Load() { // each fetch would renew the lease that the next leader has to wait for
			return nil, errWithdrawn
		}
		return n.parts.HandleReplicaFetch(ctx, p.Broker, p.Epoch, payload)
	})
	for _, v := range n.cfg.Voters {
		n.cluster.SetAddress(v.Directory, v.Address)
	}
	// A subscriber sees an entry before the new view can be read: leaders are fenced first, then
	// watch events are queued.
	n.raft.Subscribe(func(u raftmeta.Update) {
		if u.Reset {
			n.learnAddresses(u.View)
			n.parts.Reset(u.View)
			n.limitKafka(u.View)
			n.zkState.Reset(u.View)
			n.controller.Reset(u.View)
			n.export.Reset(u.View)
			return
		}
		for i := range u.Changes {
			switch u.Changes[i].Kind {
			case state.BrokerRegistered:
				n.learnAddresses(u.View)
			case state.SessionCreated:
				n.sessionOpened(u.View, u.Changes[i].Session)
			case state.ConfigCreated, state.ConfigData, state.ConfigDeleted:
				n.limitKafka(u.View)
			}
		}
		n.parts.ApplyChanges(u.View, u.Changes)
		n.zkState.Applied(u.View, u.Changes)
		n.groups.Applied(u.View, u.Changes)
		if kafka := n.kafka.Load(); kafka != nil {
			kafka.Applied(u.View, u.Changes)
		}
		n.controller.Applied(u.View, u.Changes)
		n.quorum.Applied(u.View, u.Changes)
		n.export.Applied(u.View, u.Changes)
	})
	n.raft.WhileLeading(n.lead)
}

// learnAddresses fills the cluster port's address book from the registered brokers.
func (n *node) learnAddresses(v *state.View) {
	v.Brokers(func(b *state.Broker) bool {
		if b.Cluster.Port > 0 {
			n.cluster.SetAddress(b.Directory, hostPort(b.Cluster))
		}
		n.cluster.SetBroker(b.ID, b.Directory)
		return true
	})
}

// run starts the components, serves until ctx ends or one fails, and stops them in reverse order.
func (n *node) run(ctx context.Context) (err error) {
	defer func() { err = errors.Join(err, n.dir.close()) }()
	if n.migration, err = migrate.OpenNode(n.cfg.DataDirs, n.cluster); err != nil {
		return err
	} else if n.migration != nil {
		defer n.migration.Close()
	}
	if err := n.retryDNS(ctx, func() error { return portsFree(n.cfg) }); err != nil {
		if ctx.Err() != nil {
			return nil
		}
		return err
	}
	if n.console != nil {
		if err := n.console.Start(); err != nil {
			return err
		}
		defer func() {
			c, cancel := context.WithTimeout(context.Background(), stopLimit)
			defer cancel()
			n.console.Stop(c)
		}()
	}
	defer close(n.stopped)
	if err := n.cluster.Start(); err != nil {
		return err
	}
	defer n.cluster.Stop()
	manager := new(systemd)
	manager.notify("READY=1") // ready for `cluster init`; serving may take long or need an operator (see reportReadiness)
	if err := n.checkNotDuplicate(ctx); err != nil {
		return err
	}
	if err = n.firstStart(ctx, manager); err == nil {
		err = n.awaitVotingAllowed(ctx)
	}
	if err != nil {
		if ctx.Err() != nil {
			return nil
		}
		return err
	}
	if err := n.raft.Start(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, n.raft.Stop()) }()
	close(n.started)
	n.learnMembers()
	n.log.Info("node started", "directory", n.dir.Directory, "data", n.dir.path, "cluster port", n.cluster.Addr())

	return n.work(ctx, manager)
}

// work runs the tasks that depend on Raft. After ctx ends, they continue until leadership has been
// transferred.
func (n *node) work(ctx context.Context, manager *systemd) error {
	work, stop := context.WithCancelCause(context.WithoutCancel(ctx))
	defer stop(nil)
	run := func(what string, fn func(context.Context) error) {
		if err := fn(work); err != nil && work.Err() == nil {
			stop(fmt.Errorf("%s: %w", what, err))
		}
	}
	logsClosed := make(chan struct{})
	go func() {
		defer close(logsClosed)
		run("partitions", n.runPartitions)
	}()
	var discovery sync.WaitGroup // needs half a second to end, and leave does not wait for that
	defer discovery.Wait()
	discovery.Go(func() { run("discovery", n.discover) })
	var wg sync.WaitGroup
	do := func(what string, fn func(context.Context) error) { wg.Go(func() { run(what, fn) }) }
	do("metadata log", n.watchRaft)
	do("disk watchdog", n.watchDisks)
	do("joining", n.join)
	do("initialization", n.autoInit)
	do("contact record", n.saveContact)
	do("conflict detection", n.watchConflicts)
	do("outage detection", n.watchOutages)
	do("certificates", n.maintainKeys)
	do("mirror keys", n.keepMirrorKeys)
	do("readiness", n.reportReadiness)
	do("registration", n.register)
	do("reports", n.reporter.Run)
	do("failure detection", n.deaths.Run)
	do("clients", n.serve)
	do("history", func(ctx context.Context) error { n.history.Run(ctx, n.clock, n.measure); return nil })
	do("migration", n.watchOldFiles)
	do("guest book", n.recordClients)
	do("export of offsets", func(ctx context.Context) error { n.export.Run(ctx, n.raft.View()); return nil })
	select {
	case <-work.Done(): // no STOPPING=1: systemd would kill the process during an in-process restart
	case <-ctx.Done():
		manager.notify("STOPPING=1")
		n.handOver(work)
		stop(nil)
	}
	wg.Wait()
	select {
	case <-n.parts.Silent(): // leaders wait for this follower until it has left
	case <-logsClosed:
	}
	n.leave()
	<-logsClosed
	if _, epoch := n.selfEpoch(); epoch != 0 && n.parts.Synced() {
		_ = n.dir.setUnsynced(false) // a failure only makes the next run more cautious
	}
	if cause := context.Cause(work); ctx.Err() == nil {
		return cause
	}
	return nil
}

func (n *node) watchRaft(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case <-n.raft.Failed():
		return n.raft.Err()
	}
}

func (n *node) selfID() id.BrokerID { b, _ := n.selfEpoch(); return b }

func (n *node) selfEpoch() (id.BrokerID, id.BrokerEpoch) {
	if r := n.self.Load(); r != nil {
		return r.Broker, r.Epoch
	}
	return id.NoBroker, 0
}

// voters returns the statically configured initial voters.
func (n *node) voters() (out []raftmeta.Server) {
	for _, v := range n.cfg.Voters {
		out = append(out, raftmeta.Server{ID: v.Directory, Addr: v.Address})
	}
	return out
}

// incarnation returns a random, nonzero ID for this run.
func incarnation() uint64 {
	for {
		var b [8]byte
		rand.Read(b[:]) // never fails (crypto/rand)
		if v := binary.BigEndian.Uint64(b[:]); v != 0 {
			return v
		}
	}
}
