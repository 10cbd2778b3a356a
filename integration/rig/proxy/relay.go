package proxy

import "net"

// Relay carries one connection between a client and its target, and may read and change what passes. It returns
// when it has finished with both. Closing the client ends the connection.
type Relay func(client net.Conn, target *net.TCPConn)

// Intercept passes the connections of a listener through a relay. The relay is on the target's side of the link,
// so it sees a request only when the cuts and delays have let it pass.
func (n *Network) Intercept(kind, name string, relay Relay) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ports[kind+"/"+name].relay = relay
}

// relayed returns what stands for the target on a link: the target itself, or a connection to the port's relay.
// wait returns when the relay has ended.
func (n *Network) relayed(p *port, target net.Conn) (conn net.Conn, wait func()) {
	n.mu.Lock()
	relay := p.relay
	n.mu.Unlock()
	if relay == nil {
		return target, func() {}
	}
	requestsIn, requestsOut := net.Pipe()
	responsesIn, responsesOut := net.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		client := duplex{Conn: requestsOut, out: responsesIn}
		defer client.Close()
		relay(client, target.(*net.TCPConn))
	}()
	return duplex{Conn: responsesOut, out: requestsIn}, func() { <-done }
}

// duplex reads from one pipe and writes to another, so that each direction can end by itself, as in TCP.
type duplex struct {
	net.Conn
	out net.Conn
}

func (d duplex) Write(p []byte) (int, error) { return d.out.Write(p) }
func (d duplex) CloseWrite() error           { return d.out.Close() }

func (d duplex) Close() error {
	_ = d.out.Close() // closing a pipe cannot fail
	return d.Conn.Close()
}
