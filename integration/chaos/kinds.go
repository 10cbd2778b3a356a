package main

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/cli/verify"
)

// kind is a kind of fault.
type kind struct {
	what        string        // description for the report
	least, most time.Duration // range of durations
	scope       faultScope
	earlier     bool           // needs a cluster bootstrapped by the earlier build, so runs only on request
	machines    bool           // needs more than three nodes; scenarios only
	special     bool           // scenarios only
	realDisk    bool           // has no simulated form
	load        verify.Options // the partitions and replicas that it needs
	orderly     bool           // a plan of only such faults must not lose records produced with acks=1
	expect      expectation    // nil: only the checks of the clients
	begin, end  func(*injector, step)
}

// faultScope selects the nodes that a fault affects.
type faultScope int

const (
	theNode faultScope = iota // of the step
	theOthers
	allNodes
)

// kinds are the faults by the names that -faults takes.
var kinds map[string]kind

func init() { // avoids an initialization cycle: the actions read kinds
	fill, free := byDisk(inProcessFault("disk=full"), (*diskInjector).fill), byDisk(inProcessFault(""), (*diskInjector).free)
	kinds = map[string]kind{
		"kill":     {what: "powered off (SIGKILL; unsynced writes may be lost)", least: 500 * time.Millisecond, most: 8 * time.Second, begin: (*injector).kill, end: (*injector).start},
		"kill-all": {what: "powered off simultaneously", least: 200 * time.Millisecond, most: 2 * time.Second, scope: allNodes, begin: (*injector).kill, end: (*injector).start},
		"late":     {what: "kept down after a power failure of all nodes", least: time.Second, most: 10 * time.Second, begin: (*injector).allButOne, end: (*injector).start},
		"alone":    {what: "isolated and then killed", least: 2 * time.Second, most: 10 * time.Second, begin: (*injector).cut, end: (*injector).killAndStartLate},
		"restart":  {what: "shut down (SIGTERM)", least: 500 * time.Millisecond, most: 5 * time.Second, orderly: true, begin: (*injector).stop, end: (*injector).start},
		"freeze":   {what: "frozen (SIGSTOP)", least: time.Second, most: 20 * time.Second, begin: (*injector).freeze, end: (*injector).thaw},
		"cut":      {what: "partitioned from the other nodes, but not from clients", least: 2 * time.Second, most: 15 * time.Second, begin: (*injector).cut, end: (*injector).heal},
		"deaf":     {what: "with inbound cluster traffic dropped", least: 2 * time.Second, most: 15 * time.Second, begin: (*injector).deafen, end: (*injector).heal},
		"mute":     {what: "with outbound cluster traffic dropped", least: 2 * time.Second, most: 15 * time.Second, begin: (*injector).mute, end: (*injector).heal},
		"bridge":   {what: "partitioned from one peer only", least: 2 * time.Second, most: 15 * time.Second, begin: (*injector).bridge, end: (*injector).heal},
		"delay":    {what: "with 200 ms of latency in both directions", least: 3 * time.Second, most: 15 * time.Second, begin: (*injector).delay, end: (*injector).heal},
		"full":     {what: "with a full disk", least: 2 * time.Second, most: 15 * time.Second, begin: fill, end: free},
		"full-two": {what: "with full disks", least: 2 * time.Second, most: 15 * time.Second, scope: theOthers, begin: fill, end: free},
		"slow":     {what: "with a slow disk (300 ms per sync)", least: 5 * time.Second, most: 15 * time.Second, begin: inProcessFault("disk=slow"), end: inProcessFault("")},
		"broken":   {what: "on a disk that fails each write", least: time.Second, most: 8 * time.Second, begin: byDisk(inProcessFault("disk=broken"), (*diskInjector).rejectAllWrites), end: byDisk((*injector).repairDisk, (*diskInjector).reboot)},
		"ahead":    {what: "with its clock an hour ahead", least: 3 * time.Second, most: 15 * time.Second, begin: inProcessFault("clock=1h"), end: inProcessFault("")},
		"behind":   {what: "with its clock an hour behind", least: 3 * time.Second, most: 15 * time.Second, begin: inProcessFault("clock=-1h"), end: inProcessFault("")},
		"rot":      {what: "killed, with a bit flipped in a partition log", least: 500 * time.Millisecond, most: 3 * time.Second, begin: (*injector).rot, end: (*injector).start},
		"torn":     {what: "killed, with a partition log truncated", least: 500 * time.Millisecond, most: 3 * time.Second, begin: (*injector).tear, end: (*injector).startAndAwaitReady},
		"forget":   {what: "killed, with a bit flipped in its metadata", least: 500 * time.Millisecond, most: 3 * time.Second, begin: (*injector).rotMetadata, end: (*injector).startAndAwaitReady},
		"wipe":     {what: "down to have its disk replaced by an empty one", least: 500 * time.Millisecond, most: 8 * time.Second, begin: (*injector).wipe, end: (*injector).replace},
		"upgrade":  {what: "shut down to change its version", least: 500 * time.Millisecond, most: 3 * time.Second, earlier: true, begin: (*injector).stop, end: (*injector).switchVersion},

		"stop-all":        {what: "shut down one after another", least: 200 * time.Millisecond, most: 3 * time.Second, scope: allNodes, orderly: true, expect: (*chaos).keepsAcksOne, begin: (*injector).stopInTurn, end: (*injector).startInTurn},
		"stop-together":   {what: "shut down simultaneously", least: 200 * time.Millisecond, most: 3 * time.Second, scope: allNodes, orderly: true, expect: (*chaos).keepsAcksOne, begin: (*injector).stopTogether, end: (*injector).startInTurn},
		"restart-stalled": {what: "shut down while a follower's disk stalls", least: 4 * time.Second, most: 6 * time.Second, orderly: true, expect: (*chaos).keepsAcksOne, begin: (*injector).stopBesideStall, end: (*injector).start},
		"hung":            {what: "with a hung disk", least: stallDetected, most: 20 * time.Second, expect: (*chaos).namesDisk, begin: inProcessFault("disk=hung"), end: inProcessFault("")},
		"hung-syncs":      {what: "with hung syncs", least: 2 * time.Second, most: 20 * time.Second, expect: (*chaos).namesDisk, begin: inProcessFault("disk=hung-syncs"), end: inProcessFault("")},
		"hung-writes":     {what: "with hung writes", least: 2 * time.Second, most: 20 * time.Second, expect: (*chaos).namesDisk, begin: inProcessFault("disk=hung-writes"), end: inProcessFault("")},
		"hung-reads":      {what: "with hung reads", least: 2 * time.Second, most: 20 * time.Second, begin: inProcessFault("disk=hung-reads"), end: inProcessFault("")},
		"stall":           {what: "with a briefly stalled disk", least: 3 * time.Second, most: 5 * time.Second, expect: (*chaos).keepsLeader, begin: inProcessFault("disk=hung-syncs"), end: inProcessFault("")},
		"slow-all":        {what: "with slow disks (2 s per sync)", least: 6 * time.Second, most: 20 * time.Second, scope: allNodes, expect: (*chaos).keepsLeader, begin: inProcessFault("sync=2s"), end: inProcessFault("")},
		"reject":          {what: "behind a firewall that rejects traffic between nodes", least: staleWindow + time.Second, most: 15 * time.Second, expect: (*chaos).losesLease, begin: (*injector).reject, end: (*injector).accept},

		"replay":  {what: "powered off, and again during recovery", least: 100 * time.Millisecond, most: time.Second, scope: allNodes, realDisk: true, begin: onRealDisk((*diskInjector).cutDuringRecovery), end: (*injector).start},
		"crash":   {what: "between a process crash and a power cut", least: 500 * time.Millisecond, most: 5 * time.Second, scope: allNodes, realDisk: true, begin: onRealDisk((*diskInjector).crash), end: onRealDisk((*diskInjector).rebootAfterCrash)},
		"eio":     {what: "between a failed write and a power cut", least: 500 * time.Millisecond, most: 3 * time.Second, realDisk: true, begin: onRealDisk((*diskInjector).rejectWrite), end: onRealDisk((*diskInjector).rebootWhenRecovered)},
		"eio-all": {what: "between a failed write and a power cut", least: 500 * time.Millisecond, most: 3 * time.Second, scope: allNodes, realDisk: true, begin: onRealDisk((*diskInjector).rejectWrite), end: onRealDisk((*diskInjector).rebootWhenRecovered)},

		"slow-one": {what: "with a persistently slow disk (300 ms per sync)", least: longFault, most: 20 * time.Second, expect: (*chaos).bypassesSlowDisk, begin: inProcessFault("disk=slow"), end: inProcessFault("")},
		"mtu":      {what: "on a link that drops large packets", least: longFault, most: 20 * time.Second, expect: (*chaos).resumesWrites, begin: (*injector).dropLargePackets, end: (*injector).heal},
		"rack":     {what: "powered off with its rack", machines: true, load: verify.Options{Replicas: maxNodes}, begin: (*injector).killRack, end: (*injector).startRack},

		"last": {what: "isolated, then killed with a partition log truncated", special: true, begin: (*injector).isolateWhenRedundant, end: (*injector).replaceTorn},
		"lead": {what: "elected leader and read from", special: true, begin: (*injector).forceLeader, end: (*injector).readAll},

		"join":    {what: "added to the cluster, before rebalancing", machines: true, begin: (*injector).join, end: (*injector).balance},
		"remove":  {what: "drained and stopped, but still registered", machines: true, begin: (*injector).drain, end: (*injector).unregister},
		"lose":    {what: "permanently lost", machines: true, begin: (*injector).wipe, end: (*injector).removeDead},
		"move":    {what: "reassigning all their replicas", scope: allNodes, machines: true, load: verify.Options{Partitions: 100}, begin: (*injector).moveAll, end: (*injector).awaitReassignments},
		"recover": {what: "the only voter that has not lost its disk", machines: true, load: verify.Options{Replicas: maxNodes}, begin: (*injector).loseVoters, end: (*injector).recover},
	}
}

// maxNodes is the cluster size for membership scenarios.
const maxNodes = 5

// These stand for a node that is chosen when the step begins.
const (
	leader          = -iota // of the Raft quorum
	partitionLeader         // of partition 0 of the first workload topic
	sameNode                // the previous step's target
)

// step is one fault of a plan.
type step struct {
	kind  string
	node  int           // node ID, or one of the placeholders above
	after time.Duration // pause after the previous step
	lasts time.Duration
}

func (s step) String() string {
	who := fmt.Sprint("node ", s.node)
	switch kinds[s.kind].scope {
	case allNodes:
		who = "all nodes"
	case theOthers:
		who = "all but " + who
	}
	return fmt.Sprintf("%s %s for %v", who, kinds[s.kind].what, s.lasts)
}

// longFault is the duration from which a single-node fault is held until the other nodes have
// served clients. Shorter faults may end in the middle of a failover.
const longFault = 10 * time.Second

func (s step) isLong() bool { return kinds[s.kind].scope == theNode && s.lasts >= longFault }

// meanPause is the mean time between two faults.
const meanPause = 5 * time.Second

// randomPlan draws faults that fit into total. The plan is deterministic for a given r.
func randomPlan(r *rand.Rand, names []string, nodes int, total time.Duration) (plan []step) {
	between := func(least, most time.Duration) time.Duration {
		return (least + time.Duration(r.Int64N(int64(most-least)+1))).Round(time.Millisecond)
	}
	for at := time.Duration(0); ; {
		s := step{kind: names[r.IntN(len(names))], node: r.IntN(2 * nodes), after: between(meanPause/2, meanPause*3/2)}
		if s.node > nodes {
			s.node = leader // as often as all others together
		}
		s.lasts = between(kinds[s.kind].least, kinds[s.kind].most)
		if at += s.after + s.lasts; at > total {
			return plan
		}
		plan = append(plan, s)
	}
}

// signals lists the faults that need neither broker hooks nor the proxy. Only these work with
// Apache Kafka.
const signals = "kill,kill-all,late,restart,freeze"

// faultNames returns the faults that a random plan may use.
func faultNames() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(kinds)), func(name string) bool { return kinds[name].machines || kinds[name].special })
}

// choose parses a list of fault names. An empty list selects all that need neither the earlier
// build nor real disks.
func choose(list string) ([]string, error) {
	all := faultNames()
	if list == "" {
		return slices.DeleteFunc(all, func(name string) bool { return kinds[name].earlier || kinds[name].realDisk }), nil
	}
	names := strings.Split(list, ",")
	for _, n := range names {
		if !slices.Contains(all, n) {
			return nil, fmt.Errorf("there is no fault %q: %s", n, strings.Join(all, ", "))
		}
	}
	return names, nil
}
