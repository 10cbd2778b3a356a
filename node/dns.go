package node

import (
	"context"
	"errors"
	"net"
	"time"
)

const (
	dnsRetry    = 500 * time.Millisecond
	dnsLogEvery = 20 // attempts
)

// retryDNS repeats attempt while it fails to resolve a name, until ctx ends. Kubernetes publishes a pod's name only after the
// pod has started.
func (n *node) retryDNS(ctx context.Context, attempt func() error) error {
	defer n.unresolved.note("")
	for tries := 0; ; tries++ {
		err := attempt()
		var dns *net.DNSError
		if !errors.As(err, &dns) {
			return err
		}
		n.unresolved.note("cannot resolve this node's host name: " + err.Error())
		if tries%dnsLogEvery == 0 {
			n.log.Warn("cannot resolve this node's host name; retrying", "host", dns.Name, "error", err)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(dnsRetry):
		}
	}
}
