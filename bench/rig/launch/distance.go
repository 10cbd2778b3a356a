package launch

import (
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// SetRoundTrip delays the traffic between any two nodes by half of roundTrip in each direction, also
// on open connections. Clients are not delayed.
func (c *Cluster) SetRoundTrip(roundTrip time.Duration) error {
	if c.links == nil {
		return errors.New("only a Proxied cluster can be delayed")
	}
	for from := 1; from <= Nodes; from++ {
		for to := 1; to <= Nodes; to++ {
			if from != to {
				c.links.Delay(strconv.Itoa(from), strconv.Itoa(to), roundTrip/2)
			}
		}
	}
	return nil
}

// advertiseDirectly makes Kafka clients bypass the proxies of barnabas nodes, as they do those of peers.
func advertiseDirectly(nodes []*harness.Node) {
	for _, n := range nodes {
		listener := n.Property("listeners")
		n.Configure(Settings{"advertised.listeners": listener})
		n.Kafka = strings.TrimPrefix(listener, "PLAINTEXT://")
	}
}
