package config

import (
	"cmp"
	"time"
)

const heartbeatTimeoutKey = "cluster.heartbeat.timeout.ms"

// deriveHeartbeatTimeout raises the default heartbeat timeout with the session timeout, so that the controller
// outlasts the stalls that the brokers outlast. The rest of the session timeout is left for the election: the
// successor must be able to fence the silent broker when its session ends.
func (p *parser) deriveHeartbeatTimeout(f *Failover) {
	longest := time.Duration(known[heartbeatTimeoutKey].max) * time.Millisecond
	derived := min((f.SessionTimeout-time.Second)*4/5, longest).Truncate(time.Millisecond)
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
