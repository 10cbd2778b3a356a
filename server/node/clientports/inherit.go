package clientports

import (
	"net"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/machine"
)

// inheritingNetwork hands out listeners that another process has opened, each once. Only Serve calls Listen.
type inheritingNetwork struct {
	machine.Network
	listeners []net.Listener
}

// Listen returns an inherited listener on the port of addr, preferably one with the same IP address. It opens
// a new one only if there is none.
func (n *inheritingNetwork) Listen(addr string) (net.Listener, error) {
	host, port, _ := net.SplitHostPort(addr) // an invalid address matches nothing
	match := -1
	for i, l := range n.listeners {
		if h, p, _ := net.SplitHostPort(l.Addr().String()); p == port && (match < 0 || net.ParseIP(h).Equal(net.ParseIP(host))) {
			match = i
		}
	}
	if match < 0 {
		return n.Network.Listen(addr)
	}
	l := n.listeners[match]
	n.listeners = slices.Delete(n.listeners, match, match+1)
	return l, nil
}
