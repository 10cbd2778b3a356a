package main

import (
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/plan"
	"github.com/barnabas-mq/barnabas/integration/rig/virtual"
)

// The times within which an affected partition must accept writes after an event begins or ends.
const (
	// crashBound applies to a node that stops, starts or falls silent.
	crashBound = 15 * time.Second
	// partialBound applies to faults that must first be told from slowness: those of disks and links.
	partialBound = 40 * time.Second
)

// kind is how the simulator draws, injects and checks a plan.Fault.
type kind struct {
	plan.Fault
	name string

	// The weights for a lasting fault, for an event during one, and for a burst of short faults.
	lasting, meanwhile, racing int
	ambient                    int // the weight among the faults of the environment, which have no other
	// fits, unless nil, reports whether the kind may be added to a history.
	fits     func(h history, episode int) bool
	shared   int           // one in this many events affects all nodes; 0 means none
	maxDelay time.Duration // it uses event.Delay

	notInFixedSeeds bool // so that they keep their histories

	// These say what the checks expect of the cluster during the fault.
	detection detection
	leaves    condition
	bound     time.Duration // 0 if it must not interrupt writes
	latent    bool          // writes may succeed before it causes an outage
	silences  bool          // the others cannot tell it from a pause
	orderly   bool          // it must lose no record that was acknowledged with acks=1

	// A fault may have these, besides the effects that plan.Fault defines.
	begin, end func(*run, *fault, *harness.Node)
	// An operation has this instead.
	operate func(*run, event)
}

// kinds holds the entries of plan.Faults that the simulator supports.
var kinds map[string]kind

func init() { // avoids an initialization cycle: the actions read kinds
	kinds = map[string]kind{
		"kill": {
			lasting:   1,
			meanwhile: 3,
			racing:    3,
			shared:    6,
			leaves:    stopped,
			bound:     crashBound,
			detection: byRefusal,
			begin:     (*run).kill,
			end:       (*run).start,
		},
		"power": {
			lasting:   3,
			meanwhile: 4,
			racing:    6,
			shared:    3,
			leaves:    stopped,
			bound:     crashBound,
			detection: bySilence,
			silences:  true,
			begin:     (*run).powerOff,
			end:       (*run).start,
		},
		"restart": {
			lasting:   2,
			meanwhile: 14,
			racing:    3,
			shared:    8,
			leaves:    suspect,
			bound:     crashBound,
			detection: byRefusal,
			orderly:   true,
			begin:     (*run).stop,
			end:       (*run).start,
		},
		"freeze": {
			lasting:   1,
			meanwhile: 1,
			racing:    3,
			leaves:    stopped,
			bound:     crashBound,
			detection: bySilence,
			silences:  true,
			begin:     (*run).freeze,
			end:       (*run).thaw,
		},

		"cut":     {lasting: 1, meanwhile: 2, racing: 4, leaves: suspect, bound: crashBound, detection: bySilence, silences: true},
		"deaf":    {lasting: 1, meanwhile: 1, racing: 2, leaves: suspect, bound: partialBound},
		"mute":    {lasting: 1, meanwhile: 1, racing: 2, leaves: suspect, bound: partialBound},
		"bridge":  {lasting: 1, meanwhile: 1, racing: 2, leaves: bridged, bound: partialBound},
		"reject":  {lasting: 1, meanwhile: 1, racing: 1, leaves: suspect, bound: crashBound},
		"mtu":     {lasting: 1, meanwhile: 1, leaves: suspect, bound: partialBound, latent: true},
		"delay":   {lasting: 1, meanwhile: 1, maxDelay: 200 * time.Millisecond, leaves: working, bound: crashBound, orderly: true},
		"lag-in":  {racing: 3, maxDelay: 3 * time.Second, leaves: suspect, bound: partialBound},
		"lag-out": {racing: 3, maxDelay: 3 * time.Second, leaves: suspect, bound: partialBound},

		"slow":        {lasting: 7, meanwhile: 1, racing: 2, shared: 8, leaves: slow, bound: crashBound, orderly: true},
		"stall":       {lasting: 1, meanwhile: 1, racing: 3, shared: 2, maxDelay: 2 * time.Second, leaves: slow, bound: partialBound, orderly: true},
		"hung":        {lasting: 2, meanwhile: 1, racing: 1, shared: 2, leaves: stopped, bound: partialBound, detection: byStall},
		"hung-syncs":  {lasting: 3, meanwhile: 1, racing: 1, shared: 2, leaves: stopped, bound: partialBound, detection: byStall},
		"hung-writes": {lasting: 1, meanwhile: 1, racing: 1, shared: 2, leaves: stopped, bound: partialBound, detection: byStall},
		"hung-reads":  {lasting: 1, meanwhile: 1, leaves: suspect, bound: partialBound, latent: true},
		"full":        {lasting: 2, meanwhile: 1, racing: 1, shared: 4, leaves: suspect, bound: partialBound},
		"broken":      {lasting: 2, meanwhile: 1, racing: 1, leaves: stopped, bound: partialBound},

		"ahead":  {lasting: 1, racing: 1, orderly: true},
		"behind": {meanwhile: 1, racing: 1, orderly: true},

		"next-year": ambient(kind{}),
		"last-year": ambient(kind{}),
		"dns-slow":  failingDNS(virtual.DNS{Delay: 5 * time.Second}),
		"dns-down":  failingDNS(virtual.DNS{Delay: 10 * time.Second, Fails: true}),
		"copy":      ambient(kind{shared: 3, begin: (*run).startCopy, end: (*run).killCopy}),

		"wipe":   destroying((*run).wipe),
		"rot":    destroying((*run).rot),
		"torn":   destroying((*run).tear),
		"forget": destroying((*run).rotMetadata),

		"unreadable": drawnByNewSeeds(destroying((*run).breakBlock)),

		"roll":     {meanwhile: 4, operate: (*run).roll},
		"elect":    {meanwhile: 2, racing: 3, operate: (*run).elect},
		"move":     {meanwhile: 3, racing: 1, operate: (*run).move, fits: alone("join", "remove")},
		"join":     {meanwhile: 2, operate: (*run).join, fits: both(once("join"), alone("move", "remove"))},
		"remove":   {meanwhile: 3, operate: (*run).remove, fits: both(canShrink, alone("move", "join", "undelete"))},
		"level":    {meanwhile: 8, operate: (*run).raiseLevel, fits: both(once("level"), belowHighestLevel)},
		"undelete": {meanwhile: 2, operate: (*run).undelete, fits: alone("undelete", "remove")},
	}
	for name, k := range kinds {
		k.Fault, k.name = plan.Faults[name], name
		kinds[name] = k
	}
}

func (k kind) hasPeer() bool { return k.Links == plan.WithPeer }

// destroying returns a kind that kills a node and alters its disk. The guarantees cover one such
// disk, and only data that has another replica.
func destroying(alter func(*run, *fault, *harness.Node)) kind {
	return kind{lasting: 1, leaves: stopped, bound: partialBound, begin: alter, end: (*run).start,
		fits: func(h history, _ int) bool {
			return !slices.ContainsFunc(h.Config.Shapes, func(s shape) bool { return s.Replicas == 1 }) &&
				!slices.ContainsFunc(h.Events, func(e event) bool { return kinds[e.Kind].Destructive })
		}}
}

func drawnByNewSeeds(k kind) kind {
	k.notInFixedSeeds = true
	return k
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
