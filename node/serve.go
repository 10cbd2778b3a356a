package node

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"sync"

	"github.com/barnabas-mq/barnabas/authorizer"
	"github.com/barnabas-mq/barnabas/broker"
	"github.com/barnabas-mq/barnabas/broker/oauthbearer"
	"github.com/barnabas-mq/barnabas/internal/kerberos"
	"github.com/barnabas-mq/barnabas/internal/tlsfiles"
	"github.com/barnabas-mq/barnabas/node/config"
)

// serve opens the client ports once the node is registered, and closes them when ctx ends.
func (n *node) serve(ctx context.Context) error {
	if err := n.serveAlone(ctx); err != nil {
		n.log.Warn("cannot serve read-only ZooKeeper clients while waiting for a quorum", "error", err)
	}
	select {
	case <-ctx.Done():
		return nil
	case <-n.registered:
	}
	for _, warning := range n.certificateWarnings() {
		n.log.Warn(warning)
	}
	kafka, err := n.newKafka()
	if err != nil {
		return err
	}
	n.kafka.Store(kafka)

	places, err := n.kafkaConnections(ctx)
	if err != nil {
		return err
	}
	bound := n.cfg.BoundListeners()
	listeners, as := make([]net.Listener, len(bound)), make([]broker.Listener, len(bound))
	for i, l := range bound {
		as[i].Name = l.Name
		if as[i].SASL, err = n.saslConfig(l); err != nil {
			return fmt.Errorf("listener %s: %w", l.Name, err)
		}
		if l.TLS != nil {
			if as[i].TLS, err = tlsfiles.Server(*l.TLS, n.log.With("component", "node", "listener", l.Name)); err != nil {
				return fmt.Errorf("listener %s: %w", l.Name, err)
			}
			as[i].Names = l.TLS.Names.Name
		}
		if listeners[i], err = net.Listen("tcp", l.Address()); err != nil {
			return fmt.Errorf("listener %s: %w", l.Name, err)
		}
		listeners[i] = places.BoundedListener(listeners[i], n.connectionsOf(l))
		defer listeners[i].Close()
	}
	var zk net.Listener
	if n.cfg.ZooKeeperListen != "" {
		if zk, err = n.listenZooKeeper(); err != nil {
			return err
		}
	}
	errs := make(chan error, len(listeners)+1)
	var wg sync.WaitGroup
	for i, l := range listeners {
		wg.Go(func() { errs <- kafka.Serve(l, as[i]) })
	}
	besides, stop := context.WithCancel(ctx)
	defer stop()
	if zk != nil {
		wg.Go(func() { errs <- n.zk.Serve(besides, zk) })
	}
	for _, l := range as {
		if l.SASL != nil && l.SASL.Tokens != nil {
			wg.Go(func() { l.SASL.Tokens.Run(besides) })
		}
	}
	n.mu.Lock()
	n.serving = true
	n.mu.Unlock()
	close(n.served)
	n.log.Info("serving clients", "kafka", bound, "zookeeper", n.cfg.ZooKeeperListen)
	select {
	case <-ctx.Done():
		err = nil
	case err = <-errs:
	}
	n.mu.Lock()
	n.serving = false
	n.mu.Unlock()
	stop()
	kafka.Stop()
	wg.Wait()
	return err
}

// saslConfig returns a listener's SASL configuration, or nil if it has none.
func (n *node) saslConfig(l config.Listener) (*broker.SASL, error) {
	if l.SASL == nil {
		return nil, nil
	}
	out := &broker.SASL{Mechanisms: l.SASL.Mechanisms, Passwords: l.SASL.Passwords, Lifetimes: l.SASL.Lifetimes}
	if l.SASL.Tokens != nil {
		v, err := oauthbearer.New(oauthbearer.Config(*l.SASL.Tokens), n.log.With("component", "broker", "listener", l.Name))
		if err != nil {
			return nil, err
		}
		out.Tokens = v
	}
	var err error
	out.Kerberos, err = acceptor(l.SASL.Kerberos, n.log.With("component", "broker", "listener", l.Name))
	return out, err
}

// acceptor returns the Kerberos acceptor, or nil if Kerberos is not configured.
func acceptor(c *kerberos.Config, log *slog.Logger) (*kerberos.Acceptor, error) {
	if c == nil {
		return nil, nil
	}
	return kerberos.New(*c, log)
}

// serverTLS loads a port's TLS configuration, or returns nil if it has none.
func serverTLS(files *tlsfiles.Config, log *slog.Logger) (*tls.Config, error) {
	if files == nil {
		return nil, nil
	}
	return tlsfiles.Server(*files, log)
}

// principalRule returns the mapping from client certificates to principals, or nil without TLS.
func principalRule(files *tlsfiles.Config) authorizer.NameRule {
	if files == nil {
		return nil
	}
	return files.Names.Name
}
