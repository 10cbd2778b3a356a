package main

import (
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/integration/harness"
	"github.com/barnabas-mq/barnabas/integration/internal/virtual"
	"github.com/barnabas-mq/barnabas/internal/testtool/memnet"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// The times within which an affected partition must accept writes after an event begins or ends.
const (
	// crashBound applies to a node that stops, starts or falls silent.
	crashBound = 15 * time.Second
	// partialBound applies to faults that must first be told from slowness: those of disks and links.
	partialBound = 40 * time.Second
)

// resource is what an event needs for itself on a node. It skips a node on which another event has it.
type resource int

const (
	nothing resource = iota
	process
	disks
	wallClock
	nameServers
)

// kind is a kind of event.
type kind struct {
	what string

	// The weights for a lasting fault, for an event during one, and for a burst of short faults.
	lasting, meanwhile, racing int
	ambient                    int // the weight among the faults of the environment, which have no other
	// fits, unless nil, reports whether the kind may be added to a history.
	fits        func(h history, episode int) bool
	shared      int           // one in this many events affects all nodes; 0 means none
	hasPeer     bool          // it uses event.Peer
	maxDelay    time.Duration // it uses event.Delay
	clusterWide bool          // it uses no node
	destructive bool          // it destroys data, so it begins while all replicas are in sync

	uses     resource
	leaves   condition
	bound    time.Duration // 0 if it must not interrupt writes
	latent   bool          // writes may succeed before it causes an outage
	silences bool          // the others cannot tell it from a pause
	orderly  bool          // it must lose no record that was acknowledged with acks=1
	mayExit  bool          // the node may exit if the fault affects its first log directory

	// A fault has any of these.
	inject     string // in the syntax of internal/faultinject; DELAY stands for event.Delay
	link       func(f *fault, from, to int, l *memnet.Link)
	begin, end func(*run, *fault, *harness.Node)
	// An operation has this instead.
	operate func(*run, event)
}

// kinds holds all kinds by name. The faults have the names that `make chaos` uses.
var kinds map[string]kind

func init() { // avoids an initialization cycle: the actions read kinds
	kinds = map[string]kind{
		"kill": {what: "the process is killed", lasting: 1, meanwhile: 3, racing: 3, shared: 6,
			uses: process, leaves: stopped, bound: crashBound, begin: (*run).kill, end: (*run).start},
		"power": {what: "the host loses power", lasting: 3, meanwhile: 4, racing: 6, shared: 3,
			uses: process, leaves: stopped, bound: crashBound, silences: true, begin: (*run).powerOff, end: (*run).start},
		"restart": {what: "a clean stop and a start", lasting: 2, meanwhile: 14, racing: 3, shared: 8,
			uses: process, leaves: suspect, bound: crashBound, orderly: true, begin: (*run).stop, end: (*run).start},
		"freeze": {what: "the process is suspended", lasting: 1, meanwhile: 1, racing: 3,
			uses: process, leaves: stopped, bound: crashBound, silences: true, begin: (*run).freeze, end: (*run).thaw},

		"cut": {what: "the node cannot reach the others, but its clients", lasting: 1, meanwhile: 2, racing: 4,
			leaves: suspect, bound: crashBound, silences: true, link: cutting(either)},
		"deaf":   {what: "inbound traffic is dropped", lasting: 1, meanwhile: 1, racing: 2, leaves: suspect, bound: partialBound, link: cutting(inbound)},
		"mute":   {what: "outbound traffic is dropped", lasting: 1, meanwhile: 1, racing: 2, leaves: suspect, bound: partialBound, link: cutting(outbound)},
		"bridge": {what: "two nodes cannot reach each other", lasting: 1, meanwhile: 1, racing: 2, hasPeer: true, leaves: bridged, bound: partialBound, link: cutting(withPeer)},
		"reject": {what: "a firewall rejects traffic between nodes", lasting: 1, meanwhile: 1, racing: 1, leaves: suspect, bound: crashBound},
		"mtu":    {what: "the node's links drop large packets", lasting: 1, meanwhile: 1, leaves: suspect, bound: partialBound, latent: true, link: limitingPackets},
		"delay": {what: "the node's links have high latency", lasting: 1, meanwhile: 1, maxDelay: 200 * time.Millisecond,
			leaves: working, bound: crashBound, orderly: true, link: delaying(either)},
		"lag-in":  {what: "inbound traffic takes seconds", racing: 3, maxDelay: 3 * time.Second, leaves: suspect, bound: partialBound, link: delaying(inbound)},
		"lag-out": {what: "outbound traffic takes seconds", racing: 3, maxDelay: 3 * time.Second, leaves: suspect, bound: partialBound, link: delaying(outbound)},

		"slow": {what: "a sync takes 300 ms", lasting: 7, meanwhile: 1, racing: 2, shared: 8,
			uses: disks, leaves: slow, bound: crashBound, orderly: true, inject: "disk=slow"},
		"stall": {what: "a sync takes up to 2 s", lasting: 1, meanwhile: 1, racing: 3, shared: 2, maxDelay: 2 * time.Second,
			uses: disks, leaves: slow, bound: partialBound, orderly: true, inject: "sync=DELAY"},
		"hung":        {what: "the disk blocks", lasting: 2, meanwhile: 1, racing: 1, shared: 2, uses: disks, leaves: stopped, bound: partialBound, inject: "disk=hung"},
		"hung-syncs":  {what: "syncs block", lasting: 3, meanwhile: 1, racing: 1, shared: 2, uses: disks, leaves: stopped, bound: partialBound, inject: "disk=hung-syncs"},
		"hung-writes": {what: "writes block", lasting: 1, meanwhile: 1, racing: 1, shared: 2, uses: disks, leaves: stopped, bound: partialBound, inject: "disk=hung-writes"},
		"hung-reads":  {what: "reads block", lasting: 1, meanwhile: 1, uses: disks, leaves: suspect, bound: partialBound, latent: true, inject: "disk=hung-reads"},
		"full":        {what: "the disk is full", lasting: 2, meanwhile: 1, racing: 1, shared: 4, uses: disks, leaves: suspect, bound: partialBound, mayExit: true, inject: "disk=full"},
		"broken":      {what: "the disk fails each write", lasting: 2, meanwhile: 1, racing: 1, uses: disks, leaves: stopped, bound: partialBound, mayExit: true, inject: "disk=broken"},

		"ahead":  {what: "the clock is an hour ahead", lasting: 1, racing: 1, uses: wallClock, orderly: true, inject: "clock=1h"},
		"behind": {what: "the clock is an hour behind", meanwhile: 1, racing: 1, uses: wallClock, orderly: true, inject: "clock=-1h"},

		"next-year": ambient(kind{what: "the clock is a year ahead", uses: wallClock, inject: "clock=8760h"}),
		"last-year": ambient(kind{what: "the clock is a year behind", uses: wallClock, inject: "clock=-8760h"}),
		"dns-slow":  failingDNS("the first name server is down", virtual.DNS{Delay: 5 * time.Second}),
		"dns-down":  failingDNS("all name servers are down", virtual.DNS{Delay: 10 * time.Second, Fails: true}),
		"copy":      ambient(kind{what: "a snapshot of the node runs on another machine", shared: 3, begin: (*run).startCopy, end: (*run).killCopy}),

		"wipe":   destroying("the node is replaced by an empty one", (*run).wipe),
		"rot":    destroying("a bit flips in a partition log", (*run).rot),
		"torn":   destroying("a partition log loses its tail", (*run).tear),
		"forget": destroying("a bit flips in the metadata", (*run).rotMetadata),

		"roll":     {what: "a rolling restart that waits for `cluster health --insync`", meanwhile: 4, clusterWide: true, operate: (*run).roll},
		"elect":    {what: "a preferred leader election", meanwhile: 2, racing: 3, clusterWide: true, operate: (*run).elect},
		"move":     {what: "a reassignment of all partitions", meanwhile: 3, racing: 1, clusterWide: true, operate: (*run).move, fits: alone("join", "remove")},
		"join":     {what: "a new broker, and `cluster balance`", meanwhile: 2, clusterWide: true, operate: (*run).join, fits: both(once("join"), alone("move", "remove"))},
		"remove":   {what: "`cluster remove` of the last broker", meanwhile: 3, clusterWide: true, operate: (*run).remove, fits: both(canShrink, alone("move", "join", "undelete"))},
		"level":    {what: "`cluster level`", meanwhile: 8, clusterWide: true, operate: (*run).raiseLevel, fits: both(once("level"), belowHighestLevel)},
		"undelete": {what: "a topic is deleted and restored", meanwhile: 2, clusterWide: true, operate: (*run).undelete, fits: both(canUndelete, alone("undelete", "remove"))},
	}
}

// destroying returns a kind that kills a node and alters its disk. The guarantees cover one such
// disk, and only data that has another replica.
func destroying(what string, alter func(*run, *fault, *harness.Node)) kind {
	return kind{what: what, lasting: 1, destructive: true, uses: process, leaves: stopped, bound: partialBound, begin: alter, end: (*run).start,
		fits: func(h history, _ int) bool {
			return !slices.ContainsFunc(h.Config.Shapes, func(s shape) bool { return s.Replicas == 1 }) &&
				!slices.ContainsFunc(h.Events, func(e event) bool { return kinds[e.Kind].destructive })
		}}
}

func both(a, b func(history, int) bool) func(history, int) bool {
	return func(h history, episode int) bool { return a(h, episode) && b(h, episode) }
}

func once(name string) func(history, int) bool {
	return func(h history, _ int) bool { return !h.has(name) }
}

// alone excludes episodes that have one of the kinds.
func alone(names ...string) func(history, int) bool {
	return func(h history, episode int) bool {
		return !slices.ContainsFunc(h.Events, func(e event) bool { return e.Episode == episode && slices.Contains(names, e.Kind) })
	}
}

func canShrink(h history, _ int) bool         { return h.Config.Nodes > h.Config.Voters && !h.has("remove") }
func belowHighestLevel(h history, _ int) bool { return h.Config.Level > 0 }

func canUndelete(h history, _ int) bool {
	return h.Config.Level == 0 || h.Config.Level >= state.Release03Level
}

// A direction selects the links that a fault affects.
type direction func(f *fault, from, to int) bool

func inbound(f *fault, _, to int) bool    { return to == f.node }
func outbound(f *fault, from, _ int) bool { return from == f.node }
func either(f *fault, from, to int) bool  { return from == f.node || to == f.node }

func withPeer(f *fault, from, to int) bool {
	return either(f, from, to) && (from == f.Peer || to == f.Peer)
}

func cutting(affects direction) func(*fault, int, int, *memnet.Link) {
	return func(f *fault, from, to int, l *memnet.Link) { l.Cut = l.Cut || affects(f, from, to) }
}

func delaying(affects direction) func(*fault, int, int, *memnet.Link) {
	return func(f *fault, from, to int, l *memnet.Link) {
		if affects(f, from, to) {
			l.Delay = max(l.Delay, time.Duration(f.Delay))
		}
	}
}

// largestPacket lets heartbeats and TLS handshakes pass.
const largestPacket = 8950

func limitingPackets(f *fault, from, to int, l *memnet.Link) {
	if either(f, from, to) {
		l.MaxPacket = largestPacket
	}
}
