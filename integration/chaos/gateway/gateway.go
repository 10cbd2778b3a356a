// Package gateway stands between one instance of an application and the cluster.
//
// A Gateway has a listener in front of each broker and each ZooKeeper server. It replaces the addresses that the
// cluster advertises with its own, so that a client never leaves it. It can cut and delay the connections, and
// fail or lose the responses to chosen requests. It also records the instance's commits and assignments in a
// Journal, which all gateways of a run share. The brokers take no part in this, so it works with Apache Kafka too.
//
// Each connection has one goroutine for its requests and one for its responses. All methods are safe for concurrent
// use.
package gateway

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/proxy"
)

// The ends of a gateway's network.
const (
	instanceEnd  = "instance"
	brokersEnd   = "brokers"
	zooKeeperEnd = "ZooKeeper"
)

// Config describes a gateway.
type Config struct {
	Instance  string   // its name, such as billing/2
	Brokers   []string // every address that the cluster may advertise
	ZooKeeper []string
	Security  *Security // nil is PLAINTEXT
	Journal   *Journal
	Say       func(format string, args ...any)
}

// Gateway is the network of one instance.
type Gateway struct {
	Config
	network  *proxy.Network
	fronts   map[string]string // its own addresses, by those of the cluster
	rejected sync.Once         // reports the first connection that fails TLS or SASL

	mu        sync.Mutex
	active    []*imposed
	connected map[string]bool     // the ends to which the instance has ever connected
	topics    map[[16]byte]string // by ID, from the Metadata responses
	members   []member            // the latest to join is last
	sessions  map[int64][]byte    // the passwords of its ZooKeeper sessions
}

// Open starts the listeners of a gateway.
func Open(c Config) (*Gateway, error) {
	g := &Gateway{Config: c, network: proxy.New(), fronts: map[string]string{},
		connected: map[string]bool{}, topics: map[[16]byte]string{}, sessions: map[int64][]byte{}}
	err := errors.Join(g.listen(brokersEnd, c.Brokers, g.relayKafka), g.listen(zooKeeperEnd, c.ZooKeeper, g.relayZooKeeper))
	if err != nil {
		g.Close()
		return nil, err
	}
	return g, nil
}

func (g *Gateway) listen(end string, targets []string, relay proxy.Relay) error {
	for _, target := range targets {
		front, err := g.network.Add(target, end, target, proxy.Always(instanceEnd))
		if err != nil {
			return err
		}
		g.fronts[target] = front
		g.network.ForwardRefusals(target, end)
		g.network.Intercept(target, end, func(client net.Conn, server *net.TCPConn) {
			g.mu.Lock()
			g.connected[end] = true
			g.mu.Unlock()
			relay(client, server)
		})
	}
	return nil
}

// Close ends all connections.
func (g *Gateway) Close() { g.network.Close() }

// Fronts returns the addresses at which the instance reaches those of the cluster.
func (g *Gateway) Fronts(addresses []string) (fronts []string) {
	for _, address := range addresses {
		fronts = append(fronts, g.fronts[address])
	}
	return fronts
}

// redirect replaces the address of a broker with the gateway's own, and reports whether it is one of the cluster.
func (g *Gateway) redirect(host *string, port *int32) bool {
	front, known := g.fronts[net.JoinHostPort(*host, strconv.Itoa(int(*port)))]
	if !known {
		return false
	}
	frontHost, frontPort, _ := net.SplitHostPort(front) // it is the address of a listener
	number, _ := strconv.Atoi(frontPort)
	*host, *port = frontHost, int32(number)
	return true
}

// Effect is what a fault does to the connections of an instance.
type Effect int

// The effects. A lost response ends its connection, as when a load balancer resets it.
const (
	CutAll Effect = iota
	CutBrokers
	CutZooKeeper
	Delay
	LoseProduceResponse
	FailCommit
	LoseCommitResponse
)

// affects reports whether the effect is one of the links to an end, rather than of single requests.
func (e Effect) affects(end string) bool {
	switch e {
	case CutAll, Delay:
		return true
	case CutBrokers:
		return end == brokersEnd
	case CutZooKeeper:
		return end == zooKeeperEnd
	}
	return false
}

// imposed is an active fault.
type imposed struct {
	effect  Effect
	latency time.Duration // in each direction
	met     bool          // it has affected a request
}

// Impose begins a fault, beside any others. Only Delay uses the latency. The result ends the fault, and returns an
// error if the fault met nothing that it could affect.
func (g *Gateway) Impose(effect Effect, latency time.Duration) (heal func() error) {
	fault := &imposed{effect: effect, latency: latency}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.active = append(g.active, fault)
	g.applyLocked()
	return func() error {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.active = slices.DeleteFunc(g.active, func(other *imposed) bool { return other == fault })
		g.applyLocked()
		return g.missedLocked(fault)
	}
}

func (g *Gateway) missedLocked(fault *imposed) error {
	for end := range g.connected {
		if fault.effect.affects(end) {
			return nil
		}
	}
	switch {
	case fault.met:
		return nil
	case fault.effect == LoseProduceResponse:
		return errors.New("it sent no Produce request that has a response in that time")
	case fault.effect == FailCommit, fault.effect == LoseCommitResponse:
		return errors.New("it sent no commit in that time. Let the fault last longer than its commit interval")
	case fault.effect == CutZooKeeper:
		return errors.New("it never connected to $ZOOKEEPER_CONNECT")
	}
	return errors.New("it never connected to $KAFKA_BROKERS")
}

// applyLocked gives each link the combined effect of the active faults.
func (g *Gateway) applyLocked() {
	for _, end := range []string{brokersEnd, zooKeeperEnd} {
		cut := false
		var latency time.Duration
		for _, fault := range g.active {
			if fault.effect == Delay {
				latency = max(latency, fault.latency)
			} else if fault.effect.affects(end) {
				cut = true
			}
		}
		for _, link := range [][2]string{{instanceEnd, end}, {end, instanceEnd}} {
			if cut {
				g.network.Cut(link[0], link[1])
			} else {
				g.network.Restore(link[0], link[1])
			}
			g.network.Delay(link[0], link[1], latency)
		}
	}
}

// tryInject reports whether an active fault has the effect, and notes that it has met a request.
func (g *Gateway) tryInject(effect Effect) (active bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, fault := range g.active {
		if fault.effect == effect {
			fault.met, active = true, true
		}
	}
	return active
}

// errInjected ends a connection on behalf of a fault.
var errInjected = errors.New("a fault has ended the connection")

// pump runs both directions of a connection until the responses end. If the requests end with io.EOF, the server
// may still respond. It notes a disruption if the server ends the connection first.
func (g *Gateway) pump(client net.Conn, server *net.TCPConn, requests, responses func() error) {
	requestsEnded := make(chan struct{})
	var both sync.WaitGroup
	both.Go(func() {
		err := requests()
		close(requestsEnded)
		if errors.Is(err, io.EOF) {
			_ = server.CloseWrite() // after a failure, the responses end too
		} else {
			server.Close()
		}
	})
	err := responses()
	select {
	case <-requestsEnded:
	default:
		if !errors.Is(err, errInjected) {
			g.Journal.noteDisruption(g.Instance)
		}
	}
	client.Close()
	server.Close()
	both.Wait()
}

// maxFrame exceeds the largest request or response of either protocol under its usual limits. The four letters of
// a ZooKeeper command read as a larger size.
const maxFrame = 1 << 30

// readFrame returns the body of the next frame. It allocates only as much as has arrived.
func readFrame(r io.Reader) ([]byte, error) {
	var head [4]byte
	_, err := io.ReadFull(r, head[:])
	if err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(head[:])
	if size > maxFrame {
		return nil, fmt.Errorf("a frame announces %d bytes", size)
	}
	body, err := io.ReadAll(io.LimitReader(r, int64(size)))
	if err == nil && len(body) < int(size) {
		err = io.ErrUnexpectedEOF
	}
	return body, err
}

func writeFrame(w io.Writer, body []byte) error {
	_, err := w.Write(append(binary.BigEndian.AppendUint32(make([]byte, 0, 4+len(body)), uint32(len(body))), body...))
	return err
}
