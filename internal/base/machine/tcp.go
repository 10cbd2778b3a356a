package machine

import (
	"context"
	"net"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/faultinject"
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
	// The first probe is early, because a firewall may reset only the leader's end of a connection. The follower then
	// waits for its fetch until a probe reveals that, and acks=all waits for the follower.
	keepAlive := net.KeepAliveConfig{Enable: true, Idle: time.Second, Interval: time.Second, Count: 9}
	return &tcp{
		listener: net.ListenConfig{KeepAliveConfig: keepAlive},
		dialer:   net.Dialer{KeepAliveConfig: keepAlive, Control: faultinject.Control},
	}
}
