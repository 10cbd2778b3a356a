package adminops

import (
	"context"
	"net"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/admin"
	"github.com/barnabas-mq/barnabas/server/console"
	"github.com/barnabas-mq/barnabas/server/kafka"
	"github.com/barnabas-mq/barnabas/server/node/clientports"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

// NewServer builds the admin port's HTTP server. It completes c, which must have the fields for
// access control, metrics and mirrors.
func (ap *API) NewServer(c admin.Config, pg *Pages) (_ *admin.Server, err error) {
	if c.Secure, err = clientports.ServerTLS(ap.Config.AdminTLS, ap.Log.With("component", "node", "port", "admin")); err != nil {
		return nil, err
	}
	c.Listen = ap.Config.AdminListen
	c.Hosts = ap.Config.ConsoleHosts
	c.Audience = func() admin.Audience {
		return consoleAudience(ap.Brokers.Config(), ap.Raft.View())
	}
	c.MaxConnections = clientports.AdminConnections()
	c.Node = ap
	c.ZooKeeper = zkCommands{ap.Ports.ActiveZooKeeper}
	c.View = ap.Raft.View
	c.Routes = ap.routes()
	c.OwnHosts = ownHosts(ap.Config)
	c.ConfigFile = ap.Config.File
	c.GroupStalls = pg.GroupStalls
	c.Lag = pg
	c.Log = ap.Log.With("component", "console")
	if ap.Config.Console {
		c.Pages = console.New(consoleNode{pg, ap}, !consoleAllowsChanges(ap.Config, c.Access), c.Log)
	}
	return admin.New(c), nil
}

// ownHosts returns the hosts of the addresses that the node binds or advertises.
func ownHosts(cfg config.Config) (hosts []string) {
	for _, l := range slices.Concat(cfg.Listeners, cfg.Advertised) {
		hosts = append(hosts, l.Host)
	}
	for _, addr := range []string{cfg.AdminListen, cfg.ClusterListen, cfg.ClusterAdvertise} {
		if host, _, err := net.SplitHostPort(addr); err == nil {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// Access returns the admin port's access control, or nil if no listener authenticates clients and
// there is no authorizer.
func Access(cfg config.Config, az *authorizer.Authorizer, view func() *state.View) *admin.Access {
	var sasl []*kafka.SASL
	certified := false
	for _, l := range cfg.Listeners {
		certified = certified || l.TLS != nil && l.TLS.ClientAuth == "required"
		if l.SASL != nil {
			sasl = append(sasl, &kafka.SASL{Mechanisms: l.SASL.Mechanisms, Passwords: l.SASL.Passwords})
		}
	}
	if sasl == nil && !certified && az == nil {
		return nil
	}
	return &admin.Access{
		Authorizer: az,
		Names:      clientports.PrincipalRule(cfg.AdminTLS),
		Password:   func(user, password string) bool { return kafka.RightPassword(view(), sasl, user, password) },
		IsUser:     func(user string) bool { return kafka.IsUser(view(), sasl, user) },
	}
}

// consoleAllowsChanges reports whether the web console allows changes. By default that needs access
// control or a loopback address, since anyone who reaches the port could make them otherwise.
func consoleAllowsChanges(cfg config.Config, access *admin.Access) bool {
	if configured := cfg.ConsoleChanges; configured != nil {
		return *configured
	}
	return access != nil || config.OnLoopback(cfg.AdminListen)
}

// consoleAudience returns who may open the web console without authenticating. By default the console
// shows records to no other host.
func consoleAudience(cfg *config.Config, v *state.View) admin.Audience {
	switch {
	case cfg.ConsoleAnonymous:
		return admin.AnyHost
	case cfg.AuthenticatesAt(cfg.AdminListen), clientports.KafkaAuthenticates(cfg, v):
		// Permissions that cover User:ANONYMOUS are meant for those who have passed a Kafka listener.
		return admin.LocalPrograms
	}
	return admin.ThisHost // a firewall that guards Kafka's ports may not know this one
}

// zkCommands implements admin.ZooKeeper.
type zkCommands struct{ server func() *zkcompat.Server }

func (z zkCommands) CommandNames() []string { return z.server().CommandNames() }

func (z zkCommands) Command(ctx context.Context, name string, send func(map[string]any)) {
	z.server().Command(ctx, name, send)
}
