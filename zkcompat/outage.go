package zkcompat

import "time"

// outageLimit is how long a connection stays open, with its responses held, while the node has no
// contact with the Raft leader. That is the broker's own session timeout, kept between one and two thirds
// of the client's. The last third is left for reaching another node, as ZooKeeper's clients do themselves.
func (c *conn) outageLimit() time.Duration {
	return min(max(c.s.cfg.BrokerSessionTimeout, c.timeout/3), c.timeout*2/3)
}

// awaitLease waits until the session is sure to last until the client's next ping. After an outage, that
// requires the Raft leader to acknowledge a TouchReport. It returns false if the session may have expired, or the
// connection has closed.
func (c *conn) awaitLease() bool {
	for {
		nextAck := *c.s.nextAck.Load()
		c.mu.Lock()
		lease := c.lease
		c.mu.Unlock()
		now := c.s.cfg.Clock.Boot()
		if lease.Lasts(now) || lease.MayHaveExpired(now) {
			return lease.Lasts(now)
		}
		select {
		case <-nextAck:
		case <-c.ctx.Done():
			return false
		}
	}
}
