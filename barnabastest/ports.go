package barnabastest

import (
	"fmt"
	"math/rand/v2"
	"net"
)

// Ports lie below the ephemeral range, so that no outgoing connection takes one while its node is stopped.
const firstPort, portCount = 10000, 5000

// ports reserves TCP ports against other users of this package, in any process, by holding the UDP ports with the same numbers.
type ports []net.PacketConn

func (p *ports) reserve() (addr string, err error) {
	for range portCount {
		addr = fmt.Sprintf("127.0.0.1:%d", firstPort+rand.IntN(portCount))
		var lock net.PacketConn
		if lock, err = net.ListenPacket("udp", addr); err != nil {
			continue
		}
		var probe net.Listener
		if probe, err = net.Listen("tcp", addr); err != nil {
			lock.Close()
			continue
		}
		*p = append(*p, lock)
		return addr, probe.Close()
	}
	return "", fmt.Errorf("no free port from %d to %d: %w", firstPort, firstPort+portCount-1, err)
}

func (p *ports) release() {
	for _, lock := range *p {
		lock.Close()
	}
}
