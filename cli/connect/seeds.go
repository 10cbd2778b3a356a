package connect

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/machine"
)

// ResponsiveSeeds probes the seed brokers concurrently and returns those that respond first, or all
// seeds if none responds within limit. The kernel still accepts connections for a frozen broker, so
// a client that bootstrapped from one would hang.
func ResponsiveSeeds(network machine.Network, seeds []string, limit time.Duration) []string {
	if len(seeds) < 2 {
		return seeds
	}
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	// Each probe sends its seed if that responds, and then always "" to mark its end.
	answers := make(chan string, len(seeds))
	var wg sync.WaitGroup
	for _, seed := range seeds {
		wg.Go(func() {
			if isResponsive(ctx, network, seed) {
				answers <- seed
			}
			answers <- ""
		})
	}
	defer wg.Wait()
	defer cancel()
	var up []string
	for left := len(seeds); left > 0; {
		switch seed := <-answers; {
		case seed == "":
			left--
		case up == nil:
			// Wait briefly for the others, so that the client has seeds to fall back on.
			defer time.AfterFunc(50*time.Millisecond, cancel).Stop()
			fallthrough
		default:
			up = append(up, seed)
		}
	}
	if up == nil {
		return seeds
	}
	return up
}

// apiVersionsV0 is a framed ApiVersions v0 request with a null client ID.
var apiVersionsV0 = []byte{0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0xff, 0xff}

// isResponsive reports whether addr responds to ApiVersions or closes the connection, as brokers
// that predate that API do.
func isResponsive(ctx context.Context, network machine.Network, addr string) bool {
	if _, _, err := net.SplitHostPort(addr); err != nil {
		addr = net.JoinHostPort(addr, "9092")
	}
	nc, err := network.Dial(ctx, addr)
	if err != nil {
		return false
	}
	defer nc.Close()
	defer context.AfterFunc(ctx, func() { _ = nc.SetDeadline(time.Unix(1, 0)) })()
	if _, err := nc.Write(apiVersionsV0); err != nil {
		return false
	}
	_, err = nc.Read(make([]byte, 1))
	return err == nil || ctx.Err() == nil
}
