package config

import (
	"cmp"
	"time"
)

const heartbeatTimeoutKey = "cluster.heartbeat.timeout.ms"

// maxDerivedHeartbeatTimeout bounds the time without a controller. Healthy leaders lose their leases in it, and
// no ZooKeeper session is served, so it must stay below the usual session timeout of 6 s.
const maxDerivedHeartbeatTimeout = 4 * time.Second

// deriveHeartbeatTimeout raises the default heartbeat timeout with the session timeout, so that the controller
// outlasts short stalls as the brokers do. The rest of the session timeout is left for the election: the
// successor must be able to fence the silent broker when its session ends.
func (p *parser) deriveHeartbeatTimeout(f *Failover) {
	derived := min((f.SessionTimeout-time.Second)*4/5, maxDerivedHeartbeatTimeout).Truncate(time.Millisecond)
	if p.has(heartbeatTimeoutKey) || derived <= f.HeartbeatTimeout {
		return
	}
	f.RetryTimeout = f.HeartbeatTimeout
	f.HeartbeatTimeout = derived
	p.ints[heartbeatTimeoutKey] = int64(derived) // for Config.Settings
}

// RandomizedTimeout returns the timeout of which Raft may wait a random multiple, up to three, before an election
// begins or is retried.
func (f Failover) RandomizedTimeout() time.Duration {
	return cmp.Or(f.RetryTimeout, f.HeartbeatTimeout)
}
