// Package virtual runs whole nodes in a synctest bubble, on in-memory disks and an in-memory
// network. The nodes run the code of the binary. Time advances only when every goroutine waits, so
// waiting is almost free and a busy machine cannot trip a timeout. Tests use it through package
// harness.
//
// A World holds the network and the Machines of one test. A Machine keeps its disks and injected faults across
// restarts, and a Process is one run of a node on it.
//
// A process has at most one World at a time.
package virtual

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/memnet"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// addresses holds all machines. They are on loopback, so a client that bypasses the World by
// mistake reaches no other host.
var addresses = netip.MustParsePrefix("127.200.0.0/16")

// World is the network and the machines of one test.
type World struct {
	Net *memnet.Network
	// Clients is the host whose links a test may degrade, and Operator one whose links stay intact.
	// Both have the address 127.0.0.1.
	Clients, Operator Client

	test  string
	names sync.Map       // IP addresses by host name
	runs  sync.WaitGroup // of all processes, including the killed ones

	mu       sync.Mutex
	random   *rand.Rand
	machines []*Machine
}

// Client is a host without a node.
type Client struct {
	Host *memnet.Host
	*memnet.Process
}

var (
	// oneAtATime keeps the locks of one bubble out of the others; see LetTimePassUnderMutexes.
	oneAtATime sync.Mutex
	current    atomic.Pointer[World]
)

// Of returns the world in which the test runs, or nil.
func Of(t testing.TB) *World {
	if w := current.Load(); w != nil && w.test == t.Name() {
		return w
	}
	return nil
}

// At returns the world that host:port belongs to, or nil for a real address.
func At(addr string) *World {
	if at, err := netip.ParseAddrPort(addr); err == nil && addresses.Contains(at.Addr()) {
		return current.Load()
	}
	return nil
}

// Run runs a test in a new world, whose time starts at the real time.
func Run(t *testing.T, test func(*testing.T)) {
	t.Helper()
	oneAtATime.Lock()
	defer oneAtATime.Unlock()
	synctest.LetTimePassUnderMutexes(t)
	defer emptyPools()
	now, seed := time.Now(), testtool.Seed(t)
	tick, stop := watchClock()
	defer stop()
	defer current.Store(nil)
	defer tolerateBlockedGoroutines()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(now))
		w := &World{Net: memnet.New(), test: t.Name(), random: rand.New(rand.NewPCG(seed, 0))}
		w.Clients, w.Operator = w.newClient(), w.newClient()
		current.Store(w)
		ended := make(chan struct{})
		go tick(ended)
		t.Cleanup(func() { // runs last
			defer close(ended)
			w.end(t)
		})
		test(t)
	})
}

// emptyPools keeps pooled zstd coders, whose channels belong to this bubble, out of the next one. A
// sync.Pool forgets an item after two collections.
func emptyPools() {
	runtime.GC()
	runtime.GC()
}

// tolerateBlockedGoroutines lets a bubble end with goroutines that wait for ever, because
// hashicorp/raft leaves some futures unresolved at shutdown.
func tolerateBlockedGoroutines() {
	if r := recover(); r != nil && !strings.Contains(fmt.Sprint(r), "main bubble goroutine has exited") {
		panic(r)
	}
}

func (w *World) newClient() Client {
	host := w.Net.AddHost(netip.AddrFrom4([4]byte{127, 0, 0, 1}))
	return Client{host, host.Start()}
}

// Machines returns all machines, of all clusters.
func (w *World) Machines() []*Machine {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.machines
}

// newRandom returns a generator that derives from the test's seed.
func (w *World) newRandom() *rand.Rand {
	w.mu.Lock()
	defer w.mu.Unlock()
	return rand.New(rand.NewPCG(w.random.Uint64(), 0))
}

// exitLimit is how long the goroutines of a killed node may take to end.
const exitLimit = 10 * time.Minute

func (w *World) end(t *testing.T) {
	for _, m := range w.Machines() {
		m.discard()
	}
	w.Clients.Kill()
	w.Operator.Kill()
	exited := make(chan struct{})
	go func() { w.runs.Wait(); close(exited) }()
	select {
	case <-exited:
	case <-time.After(exitLimit):
		t.Errorf("a node did not return within %v of its cancellation:\n%s",
			exitLimit, stacks(func(g string) bool { return strings.Contains(g, "barnabas/node.") }))
	}
}
