// Package admin serves the HTTP admin port: health checks, metrics, the web console, and the
// admin API, including the operations that must work before the Kafka port opens.
//
// Server reaches the broker through Node and renders HTML through Pages.
// StateMetrics and PartitionMetrics are Prometheus collectors over the metadata. Health checks are
// public; access.go guards the metrics and the API, and visitor.go and audience.go guard the pages.
//
// A visitor is the user of one request, authenticated or anonymous. A node is ready if it can serve
// clients, and healthy if it also has no problem that needs an operator. The sides of a group are its
// ZooKeeper-based members and its Kafka-protocol members; separate sides share neither partitions nor offsets.
//
// Start launches the server's goroutine, and Stop waits for running requests. Handlers run
// concurrently, so everything in Config must be safe for concurrent use.
package admin

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/loglimit"
	"github.com/barnabas-mq/barnabas/internal/base/machine"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/mirrorapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/connlimit"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
	"github.com/barnabas-mq/barnabas/internal/cluster/usage"
	"github.com/barnabas-mq/barnabas/internal/interop/tlsfiles"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Reason is one thing that keeps a node from being ready or healthy.
type Reason struct {
	Name   string `json:"name"`
	Detail string `json:"detail"`
	// Subject is the failed replica or the unknown directory that the reason is about, if any.
	Subject string `json:"subject,omitempty"`
	// Serves is true if the problem makes the node unhealthy but leaves it ready.
	Serves bool `json:"-"`
}

// stops reports whether the problem keeps the node from serving clients.
func (r Reason) stops() bool { return !r.Serves }

// Node is the broker as the admin port uses it. Package adminops implements it.
type Node interface {
	// Unready lists why this node cannot serve some or all clients.
	Unready() []Reason
	// Behind lists why this node has not caught up with the cluster.
	Behind() []Reason
	// Unhealthy lists what an operator should look at, whether it serves or not.
	Unhealthy() []Reason
	// Status is shown as JSON.
	Status() any
	// InitCluster bootstraps a cluster on this node and returns its ID once it serves clients or
	// ctx ends. If user is not empty, it is created as the first user.
	InitCluster(ctx context.Context, user, password string) (clusterID string, err error)
	// JoinToken returns a join token, empty if none is needed, and the address to join through.
	// member, a broker or directory ID, restricts the token to that node.
	JoinToken(ctx context.Context, member string) (token, address string, err error)
	// Recertify rotates the cluster's CA and returns the nodes that were down.
	Recertify(ctx context.Context) (away []string, err error)
	// RaiseLevel raises the cluster's feature level; level 0 means the highest that all running
	// nodes support. It returns the level after that.
	RaiseLevel(ctx context.Context, level uint32) (uint32, error)
	// PreviewSides returns what raising the level would do to the sides of groups.
	PreviewSides(ctx context.Context) state.SecuredSides
	// Backup writes a snapshot of the current metadata.
	Backup(ctx context.Context, w io.Writer) error

	backupapi.Service // backups in object storage
	adminapi.Recoverer
	adminapi.Repairer
	usage.Cleaner
}

// Config is what a Server needs.
type Config struct {
	Listen string // host:port; port 0 lets the system choose
	// Network opens the port. Default machine.TCP.
	Network machine.Network
	// MaxConnections limits connections (default 128); one address may use half. Idle connections
	// and those without a complete request are evicted for new ones.
	MaxConnections int
	// Hosts are names under which browsers may reach this port, besides those that the brokers advertise.
	Hosts []string
	// OwnHosts are the names in this node's configuration. Programs on its machine may use them like localhost.
	OwnHosts []string
	// ConfigFile is the node's configuration file, for the command that adds a node. It may be empty.
	ConfigFile string
	// GroupStalls returns a group's stalled partitions, and the brokers that did not report theirs. It may be nil.
	GroupStalls func(ctx context.Context, group string) ([]display.Stall, []id.BrokerID)
	// Lag measures a group's lag on request. It may be nil.
	Lag lag.Explainer
	// Secure enables TLS alongside plaintext; nil disables it.
	Secure *tls.Config
	// Audience returns who may open the pages without authenticating. nil: AnyHost.
	Audience func() Audience
	// Access controls everything except health checks. If it is nil, anyone may read, and local
	// programs may do everything.
	Access     *Access
	Node       Node
	Metrics    prometheus.Gatherer
	Partitions prometheus.Gatherer // more metrics, for /metrics?partitions=true
	// PartitionsByDefault reports whether /metrics includes Partitions when the request does not
	// specify it; nil: no.
	PartitionsByDefault func() bool
	Groups              *GroupStream // the Stream of the collectors in Metrics and Partitions, if they have one

	View      func() *state.View          // the latest metadata; nil means empty
	Pages     Pages                       // for browsers; nil: none
	ZooKeeper ZooKeeper                   // nil: this node has no ZooKeeper port
	Routes    map[string]http.HandlerFunc // more routes, by pattern; nil: none
	Mirrors   mirrorapi.Handler           // nil: none
	Log       *slog.Logger
}

// Server is the HTTP port.
type Server struct {
	cfg Config

	// Start sets ln and srv, which are nil until then.
	ln  net.Listener
	srv *http.Server
	end chan struct{} // closed when srv has stopped accepting connections

	// One password is checked at a time, and one check per remote host may be pending (access.go).
	authSlot      chan struct{} // taken while a password is checked
	pendingChecks sync.Map      // client address -> channel closed when its pending password check ends

	logLimit loglimit.Limit[refusal] // for failed handshakes and rejected requests
}

// New returns a Server that is not listening yet.
func New(cfg Config) *Server {
	cfg.MaxConnections = cmp.Or(cfg.MaxConnections, 128)
	if cfg.View == nil {
		cfg.View = state.New().View
	}
	if cfg.Audience == nil {
		cfg.Audience = func() Audience { return AnyHost }
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	return &Server{cfg: cfg, end: make(chan struct{}), authSlot: make(chan struct{}, 1)}
}

// describeCluster, alterCluster and describeGroup return the permission that a request needs.
func describeCluster(*http.Request) acl.Need { return acl.OnCluster(acl.Describe) }
func alterCluster(*http.Request) acl.Need    { return acl.OnCluster(acl.Alter) }
func describeGroup(r *http.Request) acl.Need {
	return acl.Need{Operation: acl.Describe, Type: acl.Group, Name: r.PathValue("group")}
}

// router is the part of http.ServeMux that registers routes.
type router interface {
	HandleFunc(pattern string, handler func(http.ResponseWriter, *http.Request))
}

// register adds all routes. The wrapper around a handler decides who may call it.
func (c *Server) register(mux router) {
	mux.HandleFunc("GET /livez", livez)
	mux.HandleFunc("GET /readyz", c.readyz)
	mux.HandleFunc("GET /healthz", c.healthz)
	mux.HandleFunc("GET /metrics", c.publicWithoutAuthorizer(describeCluster, c.metrics()))
	mux.HandleFunc("POST /v1/cluster/init", c.localOnly(c.init)) // there are no users yet
	mux.HandleFunc("GET /v1/status", c.authorized(describeCluster, c.status))
	mux.HandleFunc("GET /v1/groups/{group}/rebalances", c.authorized(describeGroup, c.rebalances))
	mux.HandleFunc("POST /v1/cluster/token", c.authorized(alterCluster, c.token))
	mux.HandleFunc("POST /v1/cluster/certify", c.authorized(alterCluster, c.certify))
	mux.HandleFunc("GET /v1/cluster/level", c.authorized(describeCluster, c.previewLevel)) // which also lists groups in Kafka
	mux.HandleFunc("POST /v1/cluster/level", c.authorized(alterCluster, c.level))
	mux.HandleFunc("GET /v1/cluster/backup", c.authorized(alterCluster, c.backup)) // contains password verifiers
	mux.HandleFunc("GET /debug/pprof/", c.authorized(alterCluster, pprof.Index))   // profiling is expensive
	mux.HandleFunc("GET /debug/pprof/profile", c.authorized(alterCluster, pprof.Profile))
	c.registerBackups(mux)
	c.registerMirrors(mux)
	c.registerRecovery(mux)
	mux.HandleFunc("POST /v1/cluster/cleanup", c.authorized(alterCluster, c.cleanup))
	if c.cfg.ZooKeeper != nil {
		c.serveCommands(mux)
	}
	for pattern, h := range c.cfg.Routes {
		mux.HandleFunc(pattern, c.authorized(alterCluster, h))
	}
	if c.cfg.Pages != nil {
		mux.HandleFunc("GET /assets/", c.cfg.Pages.Files().ServeHTTP)
		for pattern, page := range c.cfg.Pages.Pages() {
			mux.HandleFunc(pattern, c.readPage(page))
		}
		for pattern, page := range c.cfg.Pages.Changes() {
			mux.HandleFunc(pattern, c.changePage(page))
		}
	}
}

// Start binds the port and serves it.
func (c *Server) Start() error {
	ln, err := cmp.Or(c.cfg.Network, machine.TCP()).Listen(c.cfg.Listen)
	if err != nil {
		return fmt.Errorf("admin port: %w", err)
	}
	mux := http.NewServeMux()
	c.register(mux)
	c.ln = tlsfiles.Either(deadlineListener{c.limitConnections(ln)}, c.cfg.Secure, c.logFailedHandshake)
	c.srv = &http.Server{
		Handler:           bufferBody(c.rejectCrossOrigin(c.checkClusterID(c.withNotFoundPage(mux)))),
		ConnContext:       withConn,
		ReadHeaderTimeout: 5 * time.Second,
		IdleTimeout:       time.Minute,
		MaxHeaderBytes:    16 << 10,
	}
	go func() {
		defer close(c.end)
		if err := c.srv.Serve(c.ln); !errors.Is(err, http.ErrServerClosed) {
			c.cfg.Log.Error("admin server stopped unexpectedly", "error", err)
		}
	}()
	return nil
}

// limitConnections enforces Config.MaxConnections.
func (c *Server) limitConnections(ln net.Listener) net.Listener {
	return connlimit.New(connlimit.Config{
		Clients: "admin port",
		Max:     c.cfg.MaxConnections,
		PerIP:   max(c.cfg.MaxConnections/2, 1),
		Few:     browserConnections,
		Mute:    firstRequestGrace,
		Idle:    idleGrace,
		Wait:    true, // a connection beyond Max waits for a slot
		Asks:    true, // only complete requests count as activity
		Log:     c.cfg.Log,
	}).Listener(ln)
}

func (c *Server) logFailedHandshake(client net.Addr, err error) {
	host, _, _ := net.SplitHostPort(client.String())
	c.logLimit.Log(c.cfg.Log, slog.LevelWarn, refusal{host: host}, time.Now(), "console: TLS handshake failed",
		"address", client, "error", err)
}

// rejectCrossOrigin protects against CSRF. It lets GET requests pass, which Server.authorized covers.
func (c *Server) rejectCrossOrigin(serve http.Handler) http.Handler {
	protection := http.NewCrossOriginProtection()
	protection.SetDenyHandler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c.refuse(w, r, http.StatusForbidden, crossSiteRejected)
	}))
	return protection.Handler(serve)
}

// checkClusterID rejects requests meant for another cluster. Behind a tunnel, the CLI's -b flag can
// lead it to the wrong admin port.
func (c *Server) checkClusterID(serve http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if meant := r.Header.Get("Barnabas-Cluster"); meant != "" && meant != c.cfg.View().ClusterID() {
			replyError(w, http.StatusConflict,
				"this admin port belongs to another cluster than the broker: specify the correct one with --admin")
			return
		}
		serve.ServeHTTP(w, r)
	})
}

// Addr is the bound address, after Start.
func (c *Server) Addr() net.Addr { return c.ln.Addr() }

// Stop closes the port and waits for running requests until ctx ends.
func (c *Server) Stop(ctx context.Context) {
	if c.srv == nil {
		return
	}
	if err := c.srv.Shutdown(ctx); err != nil {
		_ = c.srv.Close() // the grace period is over
	}
	<-c.end
}

// metrics returns the handler of /metrics, whose ?partitions= selects the per-partition series.
func (c *Server) metrics() http.HandlerFunc {
	groups := cmp.Or(c.cfg.Groups, &GroupStream{})
	both := prometheus.Gatherers{c.cfg.Metrics, c.cfg.Partitions}
	withoutPartitions := &scrapes{of: c.cfg.Metrics, groups: groups}
	limited := &scrapes{of: both, groups: groups} // may omit the series of some groups
	all := &scrapes{of: both, groups: groups, unlimited: true}
	return func(w http.ResponseWriter, r *http.Request) {
		switch asked := r.URL.Query().Get("partitions"); {
		case asked == "true":
			all.serve(w, r)
		case asked != "false" && c.cfg.PartitionsByDefault != nil && c.cfg.PartitionsByDefault():
			limited.serve(w, r)
		default:
			withoutPartitions.serve(w, r)
		}
	}
}

func reply(w http.ResponseWriter, code int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(body) // the client may be gone
}

func replyError(w http.ResponseWriter, code int, message string) {
	reply(w, code, adminapi.Failure{Error: message})
}
