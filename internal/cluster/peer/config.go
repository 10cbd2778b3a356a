package peer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock/date"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/machine"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer/trust"
)

// MaxPayload is the size limit of a request or reply, in bytes: the largest allowed record batch
// plus overhead.
const MaxPayload = 112 << 20

// Config describes one node's cluster port.
type Config struct {
	// Listen is the address to bind, "host:port"; port 0 takes a free one (see Cluster.Addr). Default "0.0.0.0:7946".
	Listen string
	// Advertise is the "host:port" that peers dial; empty means the bound address.
	Advertise string
	// Directory is this data directory's id. Required.
	Directory id.DirectoryID
	// ClusterID is empty if this node has not joined a cluster yet; see SetClusterID.
	ClusterID string
	// Incarnation names this run of the process among runs of the same directory; random, never 0.
	Incarnation uint64
	// Version is the build's version, MinLevel and MaxLevel the feature levels it can serve.
	Version            string
	MinLevel, MaxLevel uint32

	// DialTimeout bounds each round trip of a new connection: to connect, for TLS, and for the hello. Default 1 s.
	DialTimeout time.Duration
	// ReplaceSilentAfter is how long Call uses a connection on which nothing responds. Later calls use a
	// new one, while the earlier ones keep waiting. 0 means forever.
	ReplaceSilentAfter time.Duration
	// WriteTimeout is how long a write may make no progress before the connection is closed.
	// Default 10 s.
	WriteTimeout time.Duration
	// MaxCalls is how many calls one peer may have running or parked on one connection here. Default 16384.
	MaxCalls int
	// MaxQueuedBytes is the size of a connection's write queue above which senders block. Default 4
	// MiB.
	MaxQueuedBytes int

	// Dial and NewListener default to TCP.
	Dial        func(ctx context.Context, addr string) (net.Conn, error)
	NewListener func(addr string) (net.Listener, error)

	// Lookup resolves a host name. It defaults to the system's resolver, unless Dial is set: that then
	// receives the names.
	Lookup func(ctx context.Context, host string) (ips []string, err error)
	// KnownIPs holds an IP address by "host:port", for use while Lookup fails. See Cluster.KnownIPs.
	KnownIPs map[string]string

	// Date decides whether certificates have expired. Default: the clock of the process.
	Date *date.Clock
	// Keys are the mutual TLS credentials; see SetKeys. If nil, the node uses plaintext and trusts
	// every peer.
	Keys *trust.Keys
	// Closed forbids plaintext in both directions while the node waits for its Keys.
	Closed bool
	// Standing returns the membership status of a directory whose certificate attests membership as
	// of log index since. By default it returns Unknown.
	Standing func(d id.DirectoryID, since id.Index) Standing

	Logger *slog.Logger
}

func (c Config) withDefaults() Config {
	if c.Listen == "" {
		c.Listen = "0.0.0.0:7946"
	}
	if c.DialTimeout == 0 {
		c.DialTimeout = time.Second
	}
	if c.WriteTimeout == 0 {
		c.WriteTimeout = 10 * time.Second
	}
	if c.MaxCalls == 0 {
		c.MaxCalls = 16384
	}
	if c.MaxQueuedBytes == 0 {
		c.MaxQueuedBytes = 4 << 20
	}
	network := machine.ForPeers(machine.TCP())
	if c.Dial == nil && c.Lookup == nil {
		c.Lookup = machine.ResolverOf(network).LookupHost
	}
	if c.Dial == nil {
		c.Dial = network.Dial
	}
	if c.NewListener == nil {
		c.NewListener = network.Listen
	}
	if c.Standing == nil {
		c.Standing = func(id.DirectoryID, id.Index) Standing { return Unknown }
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c
}

// lookupHost is Lookup for callers that cannot leave names to Dial.
func (c Config) lookupHost(ctx context.Context, host string) ([]string, error) {
	if c.Lookup == nil || net.ParseIP(host) != nil {
		return net.DefaultResolver.LookupHost(ctx, host)
	}
	return c.Lookup(ctx, host)
}

func (c Config) validate() error {
	var errs []error
	if c.Directory == "" {
		errs = append(errs, errors.New("Directory is empty: give the data directory's id"))
	}
	if c.Incarnation == 0 {
		errs = append(errs, errors.New("Incarnation is 0: give a random number"))
	}
	if c.MinLevel > c.MaxLevel {
		errs = append(errs, fmt.Errorf("MinLevel %d is above MaxLevel %d", c.MinLevel, c.MaxLevel))
	}
	if _, _, err := net.SplitHostPort(c.Listen); err != nil {
		errs = append(errs, fmt.Errorf("Listen %q: want host:port: %w", c.Listen, err))
	}
	if c.Advertise != "" {
		if _, _, err := net.SplitHostPort(c.Advertise); err != nil {
			errs = append(errs, fmt.Errorf("Advertise %q: want host:port: %w", c.Advertise, err))
		}
	}
	for name, v := range map[string]int{"MaxCalls": c.MaxCalls, "MaxQueuedBytes": c.MaxQueuedBytes,
		"DialTimeout": int(c.DialTimeout), "WriteTimeout": int(c.WriteTimeout)} {
		if v < 0 {
			errs = append(errs, fmt.Errorf("%s is negative", name))
		}
	}
	if len(errs) > 0 {
		return fmt.Errorf("cluster: %w", errors.Join(errs...))
	}
	return nil
}
