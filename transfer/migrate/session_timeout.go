package migrate

import (
	"context"
	"fmt"
	"strconv"

	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

const kafkaSessionKey = "zookeeper.session.timeout.ms"

// ZooKeeper's default bounds on a session timeout, in milliseconds.
const (
	defaultMinSession = 4000
	defaultMaxSession = 40_000
)

// sessionTimeout returns for how many milliseconds a broker of Kafka could be silent. That is the
// timeout that ZooKeeper granted, which can differ from the configured one.
func (pl *planner) sessionTimeout(ctx context.Context, in *inspection) string {
	var granted int32
	for _, b := range in.cluster.Brokers { // only ZooKeeper's files list the sessions
		registration := in.tree.Nodes[fmt.Sprintf("%s/brokers/ids/%d", in.plan.Chroot, b.ID)]
		granted = max(granted, in.tree.Sessions[registration.Session])
	}
	wanted := in.plan.Release.SessionTimeoutMs()
	configured, err := strconv.ParseInt(pl.Properties[kafkaSessionKey], 10, 32)
	if err == nil {
		wanted = int32(configured)
	}
	if in.tree.Live {
		for i := 0; granted <= 0 && i < len(pl.ZooKeeper.Addrs); i++ {
			granted = kafkameta.NegotiateSession(ctx, pl.ZooKeeper, pl.ZooKeeper.Addrs[i], wanted)
		}
	}
	// Without an answer from ZooKeeper, an earlier step's value applies, or else ZooKeeper's default bounds.
	remembered := pl.record.Derived[kafkameta.SessionTimeoutKey]
	switch {
	case granted > 0:
		return fmt.Sprint(granted)
	case remembered != "":
		return remembered
	}
	return fmt.Sprint(min(max(wanted, defaultMinSession), defaultMaxSession))
}

// keepSessionTimeout lists the timeout as kept instead of ignored.
func (r *CheckReport) keepSessionTimeout(properties map[string]string, p plan) {
	const key = kafkameta.SessionTimeoutKey
	if properties[key] != "" || p.Derived[key] == "" {
		return
	}
	delete(r.Ignored, kafkaSessionKey)
	r.KeptDefaults = append(r.KeptDefaults, kafkameta.Default{
		Key:    key,
		Value:  p.Derived[key],
		Reason: "a broker may be silent for as long as its ZooKeeper session lasted",
	})
}
