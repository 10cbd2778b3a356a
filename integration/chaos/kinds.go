package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/integration/chaos/apps"
	"github.com/barnabas-mq/barnabas/integration/chaos/gateway"
	"github.com/barnabas-mq/barnabas/integration/rig/plan"
)

// This file has the table of all kinds of fault, by the names that plans use. Package plan defines what each means
// (plan.Faults), and the table adds how to begin and end it on real processes. The injector acts on nodes; its impose
// and heal apply and remove the effects on links, disks and clocks that plan.Faults describes. A disturbance acts on
// an application's connections or input instead. A strict plan (Plan.Strict) also checks each kind's expectation.

// kind is how this program injects a plan.Fault.
type kind struct {
	plan.Fault
	least, most time.Duration         // range of durations in a random plan; zero if only scenarios use it
	earlier     bool                  // needs a cluster bootstrapped by the earlier build, so runs only on request
	joined      bool                  // needs a cluster that was formed by `cluster init`
	realDisk    bool                  // has no simulated form
	partitions  int32                 // that it needs in the workload
	everywhere  bool                  // needs a replica of the workload on every node
	stopsOthers bool                  // stops more nodes than its target
	restartsApp bool                  // it would end a hang of the application
	movesApp    bool                  // it can move the partitions of an application
	orderly     bool                  // a strict plan of only such faults must not lose records produced with acks=1
	expect      expectation           // nil: only the checks of the clients
	begin, end  func(*injector, step) // by default, impose and heal
	disturb     disturbance           // replaces begin and end
}

// waitKind is the one kind of event that injects nothing.
const waitKind = "wait"

// kinds holds the entries of plan.Faults that real processes support.
var kinds map[string]kind

func init() { // avoids an initialization cycle: the actions read kinds
	fill, free := byDisk((*injector).impose, (*diskInjector).fill), byDisk((*injector).heal, (*diskInjector).free)
	kinds = map[string]kind{
		"kill":     {least: 500 * time.Millisecond, most: 8 * time.Second, begin: (*injector).kill, end: (*injector).start},
		"kill-all": {least: 200 * time.Millisecond, most: 2 * time.Second, begin: (*injector).kill, end: (*injector).start},
		"late":     {least: time.Second, most: 10 * time.Second, stopsOthers: true, begin: (*injector).allButOne, end: (*injector).start},
		"alone":    {least: 2 * time.Second, most: 10 * time.Second, begin: (*injector).impose, end: (*injector).killAndStartLate},
		"restart":  {least: 500 * time.Millisecond, most: 5 * time.Second, orderly: true, begin: (*injector).stop, end: (*injector).start},
		"freeze":   {least: time.Second, most: 20 * time.Second, begin: (*injector).freeze, end: (*injector).thaw},
		"cut":      {least: 2 * time.Second, most: 15 * time.Second},
		"deaf":     {least: 2 * time.Second, most: 15 * time.Second},
		"mute":     {least: 2 * time.Second, most: 15 * time.Second},
		"bridge":   {least: 2 * time.Second, most: 15 * time.Second},
		"delay":    {least: 3 * time.Second, most: 15 * time.Second},
		"full":     {least: 2 * time.Second, most: 15 * time.Second, begin: fill, end: free},
		"full-two": {least: 2 * time.Second, most: 15 * time.Second, begin: fill, end: free},
		"slow":     {least: 5 * time.Second, most: 15 * time.Second},
		"broken": {
			least: time.Second,
			most:  8 * time.Second,
			begin: byDisk((*injector).impose, (*diskInjector).rejectAllWrites),
			end:   byDisk((*injector).repairDisk, (*diskInjector).reboot),
		},
		"ahead":   {least: 3 * time.Second, most: 15 * time.Second},
		"behind":  {least: 3 * time.Second, most: 15 * time.Second},
		"rot":     {least: 500 * time.Millisecond, most: 3 * time.Second, begin: (*injector).rot, end: (*injector).start},
		"torn":    {least: 500 * time.Millisecond, most: 3 * time.Second, begin: (*injector).tear, end: (*injector).startAndAwaitReady},
		"forget":  {least: 500 * time.Millisecond, most: 3 * time.Second, begin: (*injector).rotMetadata, end: (*injector).startAndAwaitReady},
		"wipe":    {least: 500 * time.Millisecond, most: 8 * time.Second, begin: (*injector).wipe, end: (*injector).replace},
		"upgrade": {least: 500 * time.Millisecond, most: 3 * time.Second, earlier: true, begin: (*injector).stop, end: (*injector).switchVersion},

		"stop-all": {
			least:   200 * time.Millisecond,
			most:    3 * time.Second,
			orderly: true,
			expect:  (*chaos).keepsAcksOne,
			begin:   (*injector).stopInSequence,
			end:     (*injector).startInSequence,
		},
		"stop-together": {
			least:   200 * time.Millisecond,
			most:    3 * time.Second,
			orderly: true,
			expect:  (*chaos).keepsAcksOne,
			begin:   (*injector).stopTogether,
			end:     (*injector).startInSequence,
		},
		"restart-stalled": {
			least:   4 * time.Second,
			most:    6 * time.Second,
			orderly: true,
			expect:  (*chaos).keepsAcksOne,
			begin:   (*injector).stopBesideHungDisk,
			end:     (*injector).start,
		},
		"hung":        {least: diskStallDetected, most: 20 * time.Second, expect: (*chaos).namesDisk},
		"hung-syncs":  {least: 2 * time.Second, most: 20 * time.Second, expect: (*chaos).namesDisk},
		"hung-writes": {least: 2 * time.Second, most: 20 * time.Second, expect: (*chaos).namesDisk},
		"hung-reads":  {least: 2 * time.Second, most: 20 * time.Second},
		"stall":       {least: 3 * time.Second, most: 5 * time.Second, expect: (*chaos).keepsLeader},
		"slow-all":    {least: 6 * time.Second, most: 20 * time.Second, expect: (*chaos).keepsLeader},
		"reject":      {least: staleWindow + time.Second, most: 15 * time.Second, expect: (*chaos).losesLease},

		"replay": {
			least:    100 * time.Millisecond,
			most:     time.Second,
			realDisk: true,
			begin:    onRealDisk((*diskInjector).cutDuringRecovery),
			end:      (*injector).start,
		},
		"crash": {
			least:    500 * time.Millisecond,
			most:     5 * time.Second,
			realDisk: true,
			begin:    onRealDisk((*diskInjector).crash),
			end:      onRealDisk((*diskInjector).rebootAfterCrash),
		},
		"eio": {
			least:    500 * time.Millisecond,
			most:     3 * time.Second,
			realDisk: true,
			begin:    onRealDisk((*diskInjector).rejectWrite),
			end:      onRealDisk((*diskInjector).rebootWhenRecovered),
		},
		"eio-all": {
			least:    500 * time.Millisecond,
			most:     3 * time.Second,
			realDisk: true,
			begin:    onRealDisk((*diskInjector).rejectWrite),
			end:      onRealDisk((*diskInjector).rebootWhenRecovered),
		},

		"slow-one": {least: longFault, most: 20 * time.Second, expect: (*chaos).bypassesSlowDisk},
		"mtu":      {least: longFault, most: 20 * time.Second, expect: (*chaos).resumesWrites, begin: (*injector).dropLargePackets, end: (*injector).heal},
		"rack":     {joined: true, everywhere: true, stopsOthers: true, begin: (*injector).killRack, end: (*injector).startRack},

		"last": {begin: (*injector).isolateWhenRedundant, end: (*injector).replaceTorn},
		"lead": {begin: (*injector).forceLeader, end: (*injector).readAll},

		"join":    {joined: true, begin: (*injector).join, end: (*injector).balance},
		"remove":  {joined: true, begin: (*injector).drain, end: (*injector).unregister},
		"lose":    {joined: true, begin: (*injector).wipe, end: (*injector).removeDead},
		"move":    {joined: true, partitions: 100, begin: (*injector).moveAll, end: (*injector).awaitReassignments},
		"recover": {joined: true, everywhere: true, begin: (*injector).loseVoters, end: (*injector).recover},
		"roll":    {begin: (*injector).roll},
		"elect":   {begin: (*injector).elect},

		"power":     {begin: (*injector).kill, end: (*injector).start},
		waitKind:    {},
		"lag-in":    {},
		"lag-out":   {},
		"next-year": {},
		"last-year": {},

		"kill-app": {
			least:       time.Second,
			most:        8 * time.Second,
			restartsApp: true,
			movesApp:    true,
			begin:       onInstance((*apps.Instance).Kill),
			end:         onInstance((*apps.Instance).Start),
		},
		"restart-app": {
			least:       time.Second,
			most:        5 * time.Second,
			restartsApp: true,
			movesApp:    true,
			begin:       onInstance((*apps.Instance).Stop),
			end:         onInstance((*apps.Instance).Start),
		},
		"start-app": {movesApp: true, begin: onInstance((*apps.Instance).Start)},
		"freeze-app": {
			least:    time.Second,
			most:     20 * time.Second,
			movesApp: true,
			begin:    signalling(syscall.SIGSTOP),
			end:      signalling(syscall.SIGCONT),
		},

		// A cut from ZooKeeper outlasts a session of 6 s and the check `zombies`, and a fault of commits the usual
		// commit interval of 5 s.
		"cut-app":               {least: 5 * time.Second, most: 15 * time.Second, movesApp: true, disturb: atGateway(gateway.CutAll)},
		"cut-app-brokers":       {least: 5 * time.Second, most: 15 * time.Second, movesApp: true, disturb: atGateway(gateway.CutBrokers)},
		"cut-app-zookeeper":     {least: 20 * time.Second, most: 25 * time.Second, movesApp: true, disturb: atGateway(gateway.CutZooKeeper)},
		"delay-app":             {least: 4 * time.Second, most: 8 * time.Second, disturb: atGateway(gateway.Delay)},
		"lose-produce-response": {least: 2 * time.Second, most: 4 * time.Second, disturb: atGateway(gateway.LoseProduceResponse)},
		"fail-commit":           {least: 6 * time.Second, most: 8 * time.Second, disturb: atGateway(gateway.FailCommit)},
		"lose-commit-response":  {least: 6 * time.Second, most: 8 * time.Second, disturb: atGateway(gateway.LoseCommitResponse)},
		"rebalance":             {least: 4 * time.Second, most: 6 * time.Second, movesApp: true, disturb: rebalance},
		"expire-session":        {most: time.Second, movesApp: true, disturb: expireSession},

		"duplicate":        {most: time.Second, disturb: duplicate},
		"poison":           {most: time.Second, disturb: poison(apps.Empty, apps.Null, apps.InvalidUTF8, apps.Truncated, apps.Large)},
		"poison-empty":     {most: time.Second, disturb: poison(apps.Empty)},
		"poison-null":      {most: time.Second, disturb: poison(apps.Null)},
		"poison-utf8":      {most: time.Second, disturb: poison(apps.InvalidUTF8)},
		"poison-truncated": {most: time.Second, disturb: poison(apps.Truncated)},
		"poison-large":     {most: time.Second, disturb: poison(apps.Large)},
	}
	for name, k := range kinds {
		k.Fault = plan.Faults[name]
		if k.begin == nil {
			k.begin = (*injector).impose
		}
		if k.end == nil {
			k.end = (*injector).heal
		}
		kinds[name] = k
	}
}

// needs reports whether any kind in the plan has a property.
func needs(p plan.Plan, property func(kind) bool) bool {
	return slices.ContainsFunc(p.Events, func(e plan.Event) bool { return property(kinds[e.Kind]) })
}

// step is a plan.Event whose target has been resolved to one node, or to one instance (process) of an application.
type step struct {
	plan.Event
	node     int            // 0 for an application
	app      string         // empty for a node
	instance *apps.Instance // nil for a node, and for a fault of the input
	lasts    time.Duration
	held     bool // it also lasts until the clients have made progress
}

func (s step) String() string {
	k, who := kinds[s.Kind], fmt.Sprint("node ", s.node)
	if strings.Trim(s.Target, "0123456789") != "" && !s.All {
		who += " (" + s.Target + ")"
	}
	switch k.Scope {
	case plan.AllNodes:
		who = "all nodes"
	case plan.OtherNodes:
		who = "all but " + who
	case plan.Application:
		who = s.app
		if s.instance != nil {
			who = s.instance.Name
		}
	}
	text := who + " " + k.What
	if s.Latency() > 0 {
		text += fmt.Sprintf(" (%v)", s.Latency())
	}
	if s.Peer > 0 {
		text += fmt.Sprintf(" (node %d)", s.Peer)
	}
	if s.Dir > 0 {
		text += fmt.Sprintf(" (log directory %d)", s.Dir)
	}
	return text
}

// longFault is the duration from which a strict plan holds a single-node fault until the other nodes have
// served clients. Shorter faults may end in the middle of a failover.
const longFault = 10 * time.Second

const (
	// signals lists the faults that need neither broker hooks nor the proxy, and so work with Apache Kafka.
	signals = "kill,kill-all,late,restart,freeze"
	// The default faults of a run with an application. They are the same for Apache Kafka.
	externalAppDefaults = "kill,restart,freeze"
	processDefaults     = externalAppDefaults + ",kill-app,restart-app,freeze-app"
	producerDefaults    = processDefaults + ",cut-app,delay-app,lose-produce-response"
	consumerDefaults    = processDefaults + ",cut-app,delay-app,fail-commit,lose-commit-response,rebalance,expire-session"
)

// choose parses a list of faults for a random plan. An empty list selects all that need neither the
// earlier build, real disks nor an application.
func choose(list string) ([]string, error) {
	all := slices.DeleteFunc(slices.Sorted(maps.Keys(kinds)), func(name string) bool { return kinds[name].most == 0 })
	if list == "" {
		return slices.DeleteFunc(all, func(name string) bool {
			k := kinds[name]
			return k.earlier || k.realDisk || k.Scope == plan.Application
		}), nil
	}
	names := strings.Split(list, ",")
	for _, n := range names {
		if !slices.Contains(all, n) {
			return nil, fmt.Errorf("there is no fault %q for random plans; choose from %s", n, strings.Join(all, ", "))
		}
	}
	return names, nil
}
