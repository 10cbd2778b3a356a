package migrate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/base/textfile"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer/trust"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file is the network part of `migrate rehearse`, which tries the migration while Kafka serves. It opens the
// node's own ports, and connects the brokers through their cluster ports (plan.Peers). They then compare their
// agreement codes, which are digests of the choices that all hosts must share, in an exchange (exchange.go).

// peerWait is how long a rehearsal waits for those of the other brokers.
const peerWait = 2 * time.Minute

// rehearsePorts checks that the ports that only barnabas uses can be opened.
func (h *Host) rehearsePorts(ctx context.Context, p plan, c config.Config, o Rehearsal, r *RehearsalReport) {
	for _, port := range [][2]string{{"cluster.port", c.ClusterListen}, {"admin.port", c.AdminListen}} {
		key, addr := port[0], port[1]
		if addr == "" {
			continue
		}
		listener, err := net.Listen("tcp", addr)
		if err == nil {
			listener.Close()
			continue
		}
		freedByZooKeeper := key == "admin.port" && !p.SharedEnsemble && isZooKeeperAdmin(ctx, addr)
		if !freedByZooKeeper {
			r.Findings.block("free it, or repeat `migrate prepare` with "+shell.Option("--override", key+"=PORT")+" on every host",
				"the node could not open %s (%v)", key, err)
		}
	}
	switch {
	case h.ZooKeeperOnly || len(p.Peers) == 1 || o.peersLater:
	case !o.Peers:
		r.Findings.warn("rehearse on all brokers at the same time with --peers",
			"the secret and the connections between the brokers were not tested")
	default:
		if err := h.meetPeers(ctx, p, c); err != nil {
			r.Findings.block("", "the brokers could not form a cluster: %v", err)
		} else {
			r.Peers = len(p.Peers) - 1
		}
	}
}

// isZooKeeperAdmin recognizes ZooKeeper's AdminServer, which has the same default port and stops
// with ZooKeeper.
func isZooKeeperAdmin(ctx context.Context, addr string) bool {
	conn, err := (&net.Dialer{Timeout: probeTimeout}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return false
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(probeTimeout))
	_, _ = io.WriteString(conn, "GET /commands/ruok HTTP/1.0\r\n\r\n") // after a failure there is no response
	response, _ := io.ReadAll(io.LimitReader(conn, 4<<10))
	return bytes.Contains(response, []byte(`"ruok"`))
}

// meetPeers runs the exchange of the first start with the agreement codes as offers.
func (h *Host) meetPeers(ctx context.Context, p plan, c config.Config) error {
	port, err := commandPort(p, c)
	if err != nil {
		return err
	}
	code := p.agreement()
	compareCodes := func(_ context.Context, offerOf func(id.BrokerID) (*string, error)) (*string, error) {
		for b := range p.Peers {
			other, err := offerOf(b)
			if err != nil {
				return nil, err
			}
			if *other != code {
				return nil, fmt.Errorf("brokers %d and %d were prepared differently: "+
					"repeat `migrate prepare` with the same --exclude-topic, --nodes and --without",
					p.Node, b)
			}
		}
		return &code, nil
	}
	waitingFor := ""
	x := &exchange[string, string]{
		name:   "migrate.rehearse",
		port:   port,
		self:   p.Node,
		peers:  p.Peers,
		decide: compareCodes,
		remedy: "run the same command there now, and open the cluster port between the hosts",
		waiting: func(reason string) {
			waitingFor = reason
			h.Waiting(reason)
		},
	}
	x.register()
	if err := port.Start(); err != nil {
		return err
	}
	defer port.Stop()
	limited, cancel := context.WithTimeout(ctx, peerWait)
	defer cancel()
	_, err = x.agree(limited, &code, code)
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("gave up %s", waitingFor)
	}
	if err == nil && x.self == x.participants()[0] {
		x.linger(ctx, coordinatorLinger)
	}
	return err
}

// commandPort returns an unstarted cluster port for a command that runs before the node exists.
func commandPort(p plan, c config.Config) (*peer.Cluster, error) {
	keys, err := rehearsalKeys(p, c)
	if err != nil {
		return nil, err
	}
	return peer.New(peer.Config{
		Listen:      c.ClusterListen,
		Advertise:   p.Peers[p.Node],
		Directory:   rehearsalDirectory(p.Node),
		ClusterID:   p.ClusterID,
		Keys:        keys,
		Incarnation: rand.Uint64() | 1,
		MinLevel:    state.MinLevel,
		MaxLevel:    state.MaxLevel,
	})
}

func rehearsalKeys(p plan, c config.Config) (*trust.Keys, error) {
	if c.Certificate == "" {
		authority, err := trust.SharedAuthority(p.ClusterID, c.Secret)
		if err != nil {
			return nil, err
		}
		return trust.Found(authority, rehearsalDirectory(p.Node), time.Now())
	}
	text, err := textfile.ReadPEM(c.Certificate)
	if err != nil {
		return nil, err
	}
	keys, err := trust.Parse([]byte(text))
	if err == nil {
		keys.Foreign = true
	}
	return keys, err
}
