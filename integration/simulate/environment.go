package main

import (
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/plan"
	"github.com/barnabas-mq/barnabas/integration/rig/virtual"
	"github.com/barnabas-mq/barnabas/internal/testtool/memnet"
)

// Faults of a node's environment: a wrong date, failing DNS, and a running copy. They accompany the
// other events of an episode, and excuse nothing.

// ambient completes the kind of such a fault. A node without metadata knows neither the voters nor
// their addresses, so it does need its own clock and DNS.
func ambient(k kind) kind {
	k.ambient, k.orderly, k.fits = 1, true, alone("join", "wipe", "forget")
	return k
}

// drawAmbient adds a fault of the environment to about half of the episodes.
func (d *drawer) drawAmbient() {
	for d.episode = 0; d.episode < episodesPerHistory; d.episode++ {
		if d.oneIn(2) && ambient(kind{}).fits(d.history, d.episode) {
			e := d.newEvent(func(k kind) int { return k.ambient })
			e.At, e.Lasts = d.between(0, 10*time.Second), d.between(15*time.Second, 60*time.Second)
			d.add(e)
		}
	}
}

// prepareEnvironment configures the nodes for the faults that the history has.
func (r *run) prepareEnvironment() {
	if slices.ContainsFunc(r.Events, func(e event) bool { return kinds[e.Kind].Uses == plan.NameServers }) {
		r.cluster.UseHostNames()
	}
	if r.has("last-year") { // a leader that no majority corrects takes the present for the future, as in Kafka
		for _, n := range r.cluster.Nodes {
			n.Configure(map[string]string{"log.message.timestamp.after.max.ms": "9223372036854775807"})
		}
	}
}

func settingDNS(dns virtual.DNS) func(*run, *fault, *harness.Node) {
	return func(_ *run, _ *fault, n *harness.Node) { n.Machine().SetDNS(dns) }
}

// failingDNS returns a kind that changes the name servers of one node or all.
func failingDNS(dns virtual.DNS) kind {
	return ambient(kind{shared: 2, begin: settingDNS(dns), end: settingDNS(virtual.DNS{})})
}

// startCopy hides the original from the copy, which would otherwise find it and exit.
func (r *run) startCopy(f *fault, n *harness.Node) {
	f.duplicate = n.Copy()
	r.world.Net.Change(f.duplicate.Machine().Host, n.Machine().Host, func(l *memnet.Link) { l.Cut = true })
	f.duplicate.Start()
}

func (r *run) killCopy(f *fault, _ *harness.Node) { f.duplicate.Kill() }
