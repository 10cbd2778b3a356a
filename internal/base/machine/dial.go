package machine

import (
	"context"
	"crypto/tls"
	"net"
	"time"
)

// DialFunc is the form of dialer that net/http and franz-go take. It ignores network.
type DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

// Dialer returns a function that connects through n, with TLS unless secure is nil. As with
// tls.Dialer, a positive timeout includes the handshake, and the server name defaults to the host
// that is dialed.
func Dialer(n Network, timeout time.Duration, secure *tls.Config) DialFunc {
	return func(ctx context.Context, _, addr string) (net.Conn, error) {
		if timeout > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, timeout)
			defer cancel()
		}
		conn, err := n.Dial(ctx, addr)
		if err != nil || secure == nil {
			return conn, err
		}
		config := secure.Clone()
		if config.ServerName == "" {
			config.ServerName, _, _ = net.SplitHostPort(addr) // Dial has accepted addr
		}
		client := tls.Client(conn, config)
		if err := client.HandshakeContext(ctx); err != nil {
			_ = conn.Close() // the handshake's error says more
			return nil, err
		}
		return client, nil
	}
}
