package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/config"
)

const healthTimeout = 4 * time.Second

// checkHealth returns an error unless the local broker with this configuration is ready.
func checkHealth(ctx context.Context, c config.Config) error {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	if c.AdminListen == "" { // the client ports open once the node is registered
		addr := c.ZooKeeperListen
		if bound := c.BoundListeners(); len(bound) > 0 {
			addr = bound[0].Address()
		} else if addr == "" || c.ZooKeeperReadOnly { // read-only service starts without a quorum
			return errors.New("no port of this controller-only node shows whether it is ready: set admin.port")
		}
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", localAddress(addr))
		if err != nil {
			return err
		}
		return conn.Close()
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+localAddress(c.AdminListen)+"/readyz", nil)
	if err != nil {
		return err
	}
	resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req) // without HTTP_PROXY
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	reasons, err := io.ReadAll(io.LimitReader(resp.Body, maxLogged))
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", resp.Status, bytes.TrimSpace(reasons))
	}
	return err
}

// localAddress turns a bind address into one to dial.
func localAddress(bind string) string {
	if host, port, err := net.SplitHostPort(bind); err == nil && (host == "" || net.ParseIP(host).IsUnspecified()) {
		return net.JoinHostPort("127.0.0.1", port)
	}
	return bind
}
