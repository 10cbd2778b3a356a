package harness

import (
	"context"
	"errors"
	"net"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Direct makes a client bypass Cluster.Links. It then acts as a client in the cluster's own data center, while cuts and delays of the end
// "client" affect remote clients such as a mirror.
//
// A killed node appears as a dial timeout. franz-go retries those, whereas two refused coordinator lookups in a row fail a request,
// whatever its retry settings.
func (c *Cluster) Direct() kgo.Opt {
	listeners := map[string]string{}
	if c.Net != nil {
		for _, n := range c.Nodes {
			listeners[n.Kafka] = strings.TrimPrefix(n.Property("listeners"), "PLAINTEXT://")
		}
	}
	return kgo.Dialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
		if listener, ok := listeners[addr]; ok {
			addr = listener
		}
		conn, err := dial(ctx, network, addr, false)
		if failed, ok := errors.AsType[*net.OpError](err); ok && ctx.Err() == nil {
			failed.Err = os.ErrDeadlineExceeded
		}
		return conn, err
	})
}

// DialDirect connects to the node's Kafka port, bypassing Cluster.Links.
func (n *Node) DialDirect(ctx context.Context) (net.Conn, error) {
	return dial(ctx, "tcp", strings.TrimPrefix(n.Property("listeners"), "PLAINTEXT://"), false)
}
