package lifecycle

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

const (
	dnsRetry    = 500 * time.Millisecond
	dnsLogEvery = 20 // attempts
)

// RetryDNS repeats attempt while it fails to resolve a name, until ctx ends. Kubernetes publishes a pod's name only after the
// pod has started.
func (s *State) RetryDNS(ctx context.Context, log *slog.Logger, attempt func() error) error {
	defer s.Unresolved.Set("")
	for tries := 0; ; tries++ {
		err := attempt()
		var dns *net.DNSError
		if !errors.As(err, &dns) {
			return err
		}
		s.Unresolved.Set("cannot resolve this node's host name: " + err.Error())
		if tries%dnsLogEvery == 0 {
			log.Warn("cannot resolve this node's host name; retrying", "host", dns.Name, "error", err)
		}
		if !clock.Sleep(ctx, dnsRetry) {
			return ctx.Err()
		}
	}
}
