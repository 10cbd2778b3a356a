package proxy

import (
	"net"
	"time"
)

// ForwardRefusals makes a listener refuse connections while its running target has closed its port.
// Clients treat a refusal differently from a reset. The listener reopens a little later than the
// target, so do not use it where a refusal counts as proof of death.
func (n *Network) ForwardRefusals(kind, name string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ports[kind+"/"+name].forwardsRefusals = true
}

// refuseLikeTarget closes the listener until the target accepts again, or Down is called.
func (n *Network) refuseLikeTarget(p *port) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !p.forwardsRefusals || !p.reached || p.listener == nil {
		return
	}
	p.listener.Close()
	p.listener = nil
	n.wg.Go(func() {
		for !n.reopen(p) {
			time.Sleep(20 * time.Millisecond)
		}
	})
}

// reopen listens again if the target accepts connections. It also reports done if there is nothing left to wait
// for: the network is closed, or Down or Up has been called meanwhile.
func (n *Network) reopen(p *port) (done bool) {
	probe, err := net.DialTimeout("tcp", p.target, time.Second)
	if err == nil {
		probe.Close()
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.closed || !p.reached || p.listener != nil || err == nil && n.listenLocked(p) == nil
}
