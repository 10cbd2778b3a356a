// Package clientports opens the Kafka and ZooKeeper ports, with their TLS, SASL and connection
// limits. Serve runs once and waits for the node's registration; only read-only ZooKeeper service
// can start earlier. The other methods may be called concurrently at any time.
package clientports

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/clock/date"
	"github.com/barnabas-mq/barnabas/internal/base/machine"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/connlimit"
	"github.com/barnabas-mq/barnabas/internal/interop/kerberos"
	"github.com/barnabas-mq/barnabas/internal/interop/oauthbearer"
	"github.com/barnabas-mq/barnabas/internal/interop/tlsfiles"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/kafka"
	"github.com/barnabas-mq/barnabas/server/kafka/delegation"
	"github.com/barnabas-mq/barnabas/server/node/lifecycle"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

// Deps holds the dependencies of Servers.
type Deps struct {
	Config        config.Config
	BrokerConfig  func() *config.Config // Config, with what a controller-only node has learned from the brokers
	Log           *slog.Logger
	Clock         clock.Clock
	Date          *date.Clock
	Network       machine.Network
	Raft          *raftmeta.Node
	Authorizer    *authorizer.Authorizer // nil if authorization is disabled
	Znodes        *zkcompat.Backend
	NewKafka      func() (*kafka.Server, error) // called once, after the first registration
	NewAuthorizer func() *authorizer.Authorizer
	Life          *lifecycle.State
}

// Servers holds the Kafka and ZooKeeper servers and their connection limits.
type Servers struct {
	Deps
	ZooKeeper *zkcompat.Server
	zkConfig  zkcompat.Config
	// AwaitListeners, if it is set before Serve, delays the ports until it returns. Its listeners take the place of
	// new ones on the same port numbers.
	AwaitListeners func(context.Context) ([]net.Listener, error)

	closeZooKeeper context.CancelFunc // closes only that port; set before Life.Serving

	kafka               atomic.Pointer[kafka.Server]    // nil before the first registration
	zkAlone             atomic.Pointer[zkcompat.Server] // set while serveAlone serves
	kafkaLimit, zkLimit atomic.Pointer[connlimit.Limit] // nil until the port opens
}

// New builds the ZooKeeper server. It opens no port.
func New(d Deps) (sv *Servers, err error) {
	sv = &Servers{Deps: d}
	if sv.zkConfig, err = sv.zooKeeperConfig(); err != nil {
		return nil, err
	}
	sv.ZooKeeper, err = zkcompat.New(sv.zkConfig)
	return sv, err
}

// Serve opens the client ports once the node is registered, and closes them when ctx ends.
func (sv *Servers) Serve(ctx context.Context) error {
	if err := sv.serveAlone(ctx); err != nil {
		sv.Log.Warn("cannot serve read-only ZooKeeper clients while waiting for a quorum", "error", err)
	}
	select {
	case <-ctx.Done():
		return nil
	case <-sv.Life.Registered:
	}
	if sv.AwaitListeners != nil {
		inherited, err := sv.AwaitListeners(ctx)
		if err != nil {
			return err
		}
		sv.Network = &inheritingNetwork{sv.Network, inherited}
	}
	server, err := sv.NewKafka()
	if err != nil {
		return err
	}
	sv.kafka.Store(server)

	limit, err := sv.kafkaConnections(ctx)
	if err != nil {
		return err
	}
	bound := sv.Config.BoundListeners()
	listeners, as := make([]net.Listener, len(bound)), make([]kafka.Listener, len(bound))
	for i, l := range bound {
		as[i].Name = l.Name
		if as[i].SASL, err = sv.saslConfig(l); err != nil {
			return fmt.Errorf("listener %s: %w", l.Name, err)
		}
		if l.TLS != nil {
			if as[i].TLS, err = tlsfiles.Server(*l.TLS, sv.Log.With("component", "node", "listener", l.Name)); err != nil {
				return fmt.Errorf("listener %s: %w", l.Name, err)
			}
			as[i].Names = l.TLS.Names.Name
		}
		if listeners[i], err = sv.Network.Listen(l.Address()); err != nil {
			return fmt.Errorf("listener %s: %w", l.Name, err)
		}
		listeners[i] = limit.BoundedListener(listeners[i], sv.connectionsOf(l))
		defer listeners[i].Close()
	}
	var zk net.Listener
	if sv.Config.ZooKeeperListen != "" {
		if zk, err = sv.listenZooKeeper(); err != nil {
			return err
		}
	}
	errs := make(chan error, len(listeners)+1)
	var wg sync.WaitGroup
	for i, l := range listeners {
		wg.Go(func() { errs <- server.Serve(l, as[i]) })
	}
	background, stop := context.WithCancel(ctx)
	defer stop()
	zkOpen, closeZooKeeper := context.WithCancel(background)
	sv.closeZooKeeper = closeZooKeeper
	if zk != nil {
		wg.Go(func() {
			if err := sv.ZooKeeper.Serve(zkOpen, zk); err != nil {
				errs <- err
			}
		})
	}
	for _, l := range as {
		if l.SASL != nil && l.SASL.Tokens != nil {
			wg.Go(func() { l.SASL.Tokens.Run(background) })
		}
	}
	sv.Life.Serving.Store(true)
	close(sv.Life.Served)
	sv.Log.Info("serving clients", "kafka", bound, "zookeeper", sv.Config.ZooKeeperListen)
	select {
	case <-ctx.Done():
		err = nil
	case err = <-errs:
	}
	sv.Life.Serving.Store(false)
	stop()
	server.Stop()
	wg.Wait()
	return err
}

// saslConfig returns a listener's SASL configuration, or nil if it has none.
func (sv *Servers) saslConfig(l config.Listener) (*kafka.SASL, error) {
	if l.SASL == nil {
		return nil, nil
	}
	out := &kafka.SASL{Mechanisms: l.SASL.Mechanisms, Passwords: l.SASL.Passwords, Lifetimes: l.SASL.Lifetimes}
	if l.SASL.Tokens != nil {
		v, err := oauthbearer.New(oauthbearer.Config(*l.SASL.Tokens), sv.Log.With("component", "broker", "listener", l.Name))
		if err != nil {
			return nil, err
		}
		out.Tokens = v
	}
	var err error
	out.Kerberos, err = acceptor(l.SASL.Kerberos, sv.Log.With("component", "broker", "listener", l.Name))
	return out, err
}

// acceptor returns the Kerberos acceptor, or nil if Kerberos is not configured.
func acceptor(c *kerberos.Config, log *slog.Logger) (*kerberos.Acceptor, error) {
	if c == nil {
		return nil, nil
	}
	return kerberos.New(*c, log)
}

// ServerTLS loads a port's TLS configuration, or returns nil if it has none.
func ServerTLS(files *tlsfiles.Config, log *slog.Logger) (*tls.Config, error) {
	if files == nil {
		return nil, nil
	}
	return tlsfiles.Server(*files, log)
}

// PrincipalRule returns the mapping from client certificates to principals, or nil without TLS.
func PrincipalRule(files *tlsfiles.Config) authorizer.NameRule {
	if files == nil {
		return nil
	}
	return files.Names.Name
}

// Kafka returns the Kafka server, or nil before the first registration.
func (sv *Servers) Kafka() *kafka.Server { return sv.kafka.Load() }

// DeleteTokens periodically deletes expired delegation tokens. Authentication rejects them even
// before that.
func (sv *Servers) DeleteTokens(ctx context.Context) {
	for sv.Config.Delegation.Key != "" {
		if !clock.Sleep(ctx, sv.Config.Delegation.Delete) {
			return
		}
		now, confirmed := sv.Date.Confirmed()
		if !confirmed {
			continue
		}
		old := map[string]int32{}
		delegation.Each(sv.Raft.View(), func(t delegation.Token, version int32) {
			if t.Expired(now.UnixMilli()) {
				old[delegation.Path(t.ID)] = version
			}
		})
		for path, version := range old { // failures are retried in the next round
			_, _ = sv.Raft.Proposer.Propose(ctx, &statepb.Command{Body: &statepb.Command_DeleteZnode{DeleteZnode: &statepb.DeleteZnode{Path: path, Version: version}}})
		}
	}
}
