package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/cli/verify"
	"github.com/barnabas-mq/barnabas/integration/harness"
	"github.com/barnabas-mq/barnabas/integration/internal/audit"
	"github.com/barnabas-mq/barnabas/internal/clock"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// chaos is one run of a fault plan against a cluster under load.
type chaos struct {
	t                standaloneT
	cluster          cluster
	limits           limits
	screen           *verify.Screen
	ownProcessGroups bool // keeps Ctrl-C from reaching the nodes
	loadStarted      atomic.Bool

	load     *verify.Run
	watcher  *watcher
	injector *injector

	twoDisksFreed time.Time // when the last full-two fault ended
}

// run executes the plan. It returns the clients' verdict and any failures found by other checks.
func (c *chaos) run(ctx context.Context, plan []step, o verify.Options) (v verify.Verdict, broken []string) {
	defer func() {
		if p := recover(); p != nil {
			o, ok := p.(fatalError)
			if !ok {
				panic(p)
			}
			c.t.fail(o.why)
		}
		if len(v.Faults) > 0 {
			c.t.fail("")
		}
		c.t.end()
		broken = c.t.faults
	}()
	fmt.Println("building and starting the brokers; the first build takes minutes")
	c.cluster.t = &c.t
	c.cluster.startFor(plan, c.ownProcessGroups)
	if o.Brokers, o.Keep = c.cluster.Brokers(), true; !c.cluster.kafka {
		o.ZooKeeper = c.cluster.ZooKeeper()
		// Handovers adds a ZooKeeper-based group whose members keep expiring. It is off if the cluster starts
		// on an earlier build: up to 0.2.0, blocking a former owner's fetches could stall a live consumer.
		o.Handovers = !c.cluster.earlier
	}
	for _, s := range plan {
		needs := kinds[s.kind].load
		o.Partitions, o.Replicas = max(o.Partitions, needs.Partitions), max(o.Replicas, needs.Replicas)
	}
	life, end := context.WithCancel(context.Background())
	defer end()
	var err error
	if c.load, err = verify.Start(life, life, o); err != nil {
		c.t.Fatal(err)
	}
	// Whole lists the workload topics that retain every record.
	c.injector = &injector{cluster: &c.cluster, topics: c.load.Whole(), upgraded: map[int]bool{},
		corrupter: audit.Corrupter{T: &c.t, FS: vfs.OS(), Random: rand.New(rand.NewPCG(o.Seed, 1)), Say: c.screen.Say, Root: c.cluster.Dir}}
	stopWitness := func() {}
	if c.cluster.disks != nil {
		c.injector.real = &diskInjector{cluster: &c.cluster, random: rand.New(rand.NewPCG(o.Seed, 2)), screen: c.screen}
		c.injector.real.witness, stopWitness = startWitness(&c.t, o.Brokers)
		defer stopWitness()
	}
	c.screen.Begin()
	c.loadStarted.Store(true)
	defer c.screen.Clear()
	c.screen.Say("%d brokers are running; %d faults are planned. Logs: %s", len(c.cluster.running()), len(plan), c.cluster.Dir)
	var stop func()
	c.watcher, stop = watch(&c.cluster, c.load, c.screen)
	defer stop()
	stopHealth := c.checkHealth(o.Replicas)
	defer stopHealth()
	c.play(ctx, plan)
	stopWitness()
	c.screen.Say("fault injection finished; reading all records")
	v, err = c.load.Finish(life)
	stopHealth()
	v.Left = "" // the cluster is gone when the verdict is read
	if err != nil {
		c.t.Fatal(err)
	}
	c.screen.Say("comparing replicas")
	in := inspection{&c.cluster, c.load.Whole(), c.injector.corrupted, c.injector.recovered}
	in.compareNodes()
	return v, nil
}

// play injects the faults in order and waits until the cluster serves again.
func (c *chaos) play(ctx context.Context, plan []step) {
	if c.limits.rebalances > 0 {
		defer c.countRebalances(ctx)()
	}
	// If no fault in the plan may lose acks=1 records, losing one fails the run.
	if isOrderly(plan) && !c.cluster.kafka {
		defer c.load.RequireAcksOne()()
	}
	last := 0
	for _, s := range plan {
		if c.t.Failed() || !clock.Sleep(ctx, s.after) {
			break
		}
		c.cluster.checkNoExits()
		switch s.node {
		case leader:
			s.node = c.watcher.raftLeader()
		case partitionLeader:
			s.node = c.partitionLeader()
		case sameNode:
			s.node = last
		}
		last = s.node
		c.inject(ctx, s)
		if c.cluster.kafka { // Kafka starts too slowly to recover between faults
			c.cluster.AwaitServing()
		}
	}
	clock.Sleep(ctx, meanPause/2)
	c.cluster.checkNoExits()
	c.cluster.AwaitServing()
}

// partitionLeader returns the leader of partition 0 of the first workload topic.
func (c *chaos) partitionLeader() (node int) {
	testtool.Eventually(&c.t, harness.StartLimit, func() error {
		topic := c.load.Whole()[0]
		if node = int(harness.Leaders(&c.t, c.cluster.Brokers(), topic)[0]); node < 1 {
			return fmt.Errorf("%s-0 has no leader", topic)
		}
		return nil
	})
	return node
}

// inject runs one fault from beginning to end. Checks specific to its kind run just before it ends
// (atPeak) and afterwards, except in upgrade tests. A long single-node fault (isLong) is held until
// the other nodes have served the clients.
func (c *chaos) inject(ctx context.Context, s step) {
	var atPeak, afterwards func()
	if expect := kinds[s.kind].expect; expect != nil && !c.cluster.earlier {
		atPeak, afterwards = expect(c, ctx, s)
	}
	defer c.watcher.begin(s)() // records the event even if the run fails during the fault
	kinds[s.kind].begin(c.injector, s)
	begun := time.Now()
	var before metrics
	if s.isLong() {
		before = c.cluster.metrics(c.cluster.next(s.node))
	}
	if c.limits.failOver > 0 {
		c.timeFailOver(ctx, s, begun)
	}
	if clock.Sleep(ctx, s.lasts-time.Since(begun)) && s.isLong() && !c.reportsSafeWait(s, begun) {
		c.awaitProgressUnderFault(ctx, s, begun, before)
	}
	if atPeak != nil && ctx.Err() == nil {
		atPeak()
	}
	kinds[s.kind].end(c.injector, s)
	if s.kind == "full-two" {
		c.twoDisksFreed = time.Now()
	}
	if afterwards != nil {
		afterwards()
	}
}

// awaitProgressUnderFault (C13) waits until the clients progress despite the fault, and checks that
// the other nodes have no election storm.
func (c *chaos) awaitProgressUnderFault(ctx context.Context, s step, begun time.Time, before metrics) {
	if still := c.load.AwaitProgress(ctx); len(still) > 0 && ctx.Err() == nil {
		c.t.Errorf("with %s, the remaining nodes did not serve clients: %v", s, still)
	}
	if err := checkElectionRate(before, c.cluster.metrics(c.cluster.next(s.node)), time.Since(begun)); err != nil {
		c.t.Errorf("with %s: %v", s, err)
	}
}
