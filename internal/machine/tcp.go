package machine

import (
	"context"
	"net"
	"time"

	"github.com/barnabas-mq/barnabas/internal/faultinject"
)

// TCP returns the network of the operating system, with Go's default socket options.
func TCP() Network { return &tcp{} }

type tcp struct {
	listener net.ListenConfig
	dialer   net.Dialer
}

func (t *tcp) Listen(addr string) (net.Listener, error) {
	return t.listener.Listen(context.Background(), "tcp", addr)
}

func (t *tcp) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return t.dialer.DialContext(ctx, "tcp", addr)
}

// ForPeers returns n with the socket options of the cluster port, which detect a dead host within
// ten seconds. Only the network of the operating system has socket options.
func ForPeers(n Network) Network {
	if _, ok := n.(*tcp); !ok {
		return n
	}
	keepAlive := net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: time.Second, Count: 5}
	return &tcp{
		listener: net.ListenConfig{KeepAliveConfig: keepAlive},
		dialer:   net.Dialer{KeepAliveConfig: keepAlive, Control: faultinject.Control},
	}
}
