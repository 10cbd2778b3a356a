package peer

import "time"

// replaceIfSilentLocked precedes each call. TCP doubles the interval between retransmissions, so a
// connection can stay silent for twice as long as the network was down, whereas a new one works at once.
// Only the connection that carries the heartbeats is replaced.
func (c *Cluster) replaceIfSilentLocked(k peerKey) {
	p := c.peers[k]
	if p == nil || k.class != classControl || c.cfg.ReplaceSilentAfter == 0 {
		return
	}
	since := p.silentSince.Load()
	if since == nil {
		p.silentSince.Store(new(time.Now()))
	} else if time.Since(*since) > c.cfg.ReplaceSilentAfter {
		c.renewLocked(k, p)
	}
}
