package main

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/verify"
	"github.com/barnabas-mq/barnabas/integration/harness"
)

// chaos is one run.
type chaos struct {
	stage   stage
	cluster *harness.Cluster
	client  *kgo.Client // that asks how the cluster is
	load    *verify.Run
	random  *rand.Rand
	screen  *verify.Screen
	begun   time.Time
	kafka   bool        // Apache Kafka is struck, in place of barnabas
	apart   bool        // this program hears a Ctrl-C, and the nodes do not
	loaded  atomic.Bool // the clients have begun

	mu      sync.Mutex
	leads   int     // the node that leads the Raft quorum, as somebody said last; 0: nobody said so yet
	named   []int32 // whom each node has just named as that leader
	present string  // a line about the fault under way
	events  []event
	samples []sample

	upgraded map[int]bool   // nodes of a cluster that the earlier build has founded
	rotten   []string       // folders of replicas in which a bit was changed
	moving   kadm.TopicsSet // partitions that have not arrived yet
}

// event is a fault that struck, or a note.
type event struct {
	Nodes       []int
	Kind, What  string
	From, Until time.Duration // since the start
}

// sample is how the load went in one second.
type sample struct {
	At    time.Duration
	Leads int
	verify.Numbers
}

// run returns the verdict, and why there is none, or what else was wrong.
func (c *chaos) run(ctx context.Context, plan []step, o verify.Options) (v verify.Verdict, broken []string) {
	defer func() {
		if p := recover(); p != nil {
			o, ok := p.(over)
			if !ok {
				panic(p)
			}
			c.stage.fail(o.why)
		}
		if len(v.Faults) > 0 {
			c.stage.fail("")
		}
		c.stage.end()
		broken = c.stage.faults
	}()
	fmt.Println("building and starting the brokers; the first build takes minutes")
	c.found(plan)
	if o.Brokers, o.Keep = c.cluster.Brokers(), true; !c.kafka {
		o.ZooKeeper = c.cluster.ZooKeeper()
	}
	for _, s := range plan {
		needs := kinds[s.kind].load
		o.Partitions, o.Replicas = max(o.Partitions, needs.Partitions), max(o.Replicas, needs.Replicas)
	}
	life, end := context.WithCancel(context.Background())
	defer end()
	load, err := verify.Start(life, life, o)
	if err != nil {
		c.stage.Fatal(err)
	}
	c.load, c.begun = load, time.Now()
	c.screen.Begin()
	c.loaded.Store(true)
	defer c.screen.Clear()
	c.screen.Say("%d brokers run; %d faults will strike them. Their logs: %s", len(c.running()), len(plan), c.cluster.Dir)
	watched, quiet := context.WithCancel(life)
	var watching sync.WaitGroup
	watching.Go(func() { c.watch(watched) })
	watching.Go(func() { c.askWhoLeads(watched) })
	defer watching.Wait()
	defer quiet()
	for _, s := range plan {
		if c.stage.Failed() || !wait(ctx, s.after) {
			break
		}
		c.strike(ctx, s)
		if c.kafka { // it needs longer to start than the next fault to come, and would never serve
			c.cluster.AwaitServing()
		}
	}
	wait(ctx, calm/2)
	c.nobodyEnded()
	c.cluster.AwaitServing()
	c.screen.Say("the faults are over; everything is read")
	v, err = load.Finish(life)
	v.Left = "" // the cluster is gone when the verdict is read
	if err != nil {
		c.stage.Fatal(err)
	}
	c.screen.Say("the nodes are compared")
	c.compareNodes()
	return v, nil
}

// found starts the cluster.
func (c *chaos) found(plan []step) {
	o := harness.Options{Nodes: 3, Proxied: true, Struck: true, Kafka44: c.kafka, Properties: map[string]string{"min.insync.replicas": "2",
		// What takes days elsewhere happens between two faults: new segments, compactions, snapshots.
		"log.roll.ms": "20000", "log.cleaner.backoff.ms": "2000", "metadata.log.max.record.bytes.between.snapshots": "32768"}}
	if slices.ContainsFunc(plan, func(s step) bool { return kinds[s.kind].machines }) {
		o.Nodes, o.Joined, o.Proxied = mostNodes, true, false
		o.Properties["barnabas.voter.replace.after"] = "10s"
	}
	c.cluster = harness.Prepare(&c.stage, o)
	c.cluster.Apart = c.apart
	if slices.ContainsFunc(plan, func(s step) bool { return kinds[s.kind].earlier }) {
		c.upgraded = map[int]bool{}
		earlier, _ := harness.Earlier(&c.stage)
		for _, n := range c.cluster.Nodes {
			n.Use(earlier)
		}
	}
	for _, n := range c.cluster.Nodes {
		if !slices.ContainsFunc(plan, func(s step) bool { return s.kind == "join" && s.node == n.ID }) {
			n.Start()
		}
		if o.Joined && n.ID == 1 {
			n.Init()
		}
	}
	c.cluster.AwaitServing()
	if !c.kafka {
		c.cluster.Node(1).AwaitVoters(3)
	}
	c.client = harness.Client(&c.stage, c.cluster.Brokers(), kgo.AlwaysRetryEOF())
}

func wait(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// strike lets one fault happen, and ends it.
func (c *chaos) strike(ctx context.Context, s step) {
	c.nobodyEnded()
	c.mu.Lock()
	if s.node == leader {
		s.node = max(c.leads, 1)
	}
	e := event{Kind: s.kind, What: s.String(), From: time.Since(c.begun)}
	for _, n := range c.struck(s) {
		e.Nodes = append(e.Nodes, n.ID)
	}
	c.present = "now: " + e.What
	c.mu.Unlock()
	c.screen.Say("%s", e.What)
	defer func() { // also when the run ends in it
		e.Until = time.Since(c.begun)
		c.mu.Lock()
		defer c.mu.Unlock()
		c.present, c.events = "", append(c.events, e)
	}()
	kinds[s.kind].begin(c, s)
	if s.stays() {
		c.outlast(ctx, s)
	} else {
		wait(ctx, s.lasts)
	}
	kinds[s.kind].end(c, s)
}

// outlast (C13) lets a fault stay until the clients have gone on in spite of it. The others do not elect again and again meanwhile.
func (c *chaos) outlast(ctx context.Context, s step) {
	other := c.cluster.Node(s.node%len(c.cluster.Nodes) + 1)
	begun, before := time.Now(), c.metrics(other)
	if !wait(ctx, s.lasts) {
		return
	}
	if still := c.load.AwaitProgress(ctx); len(still) > 0 && ctx.Err() == nil {
		c.stage.Errorf("with %s, the others did not serve: %v", s, still)
	}
	if err := noStorm(before, c.metrics(other), time.Since(begun)); err != nil {
		c.stage.Errorf("with %s: %v", s, err)
	}
}

// nobodyEnded ends the run when a node has ended by itself. The next fault might start it again, and hide that.
func (c *chaos) nobodyEnded() {
	for _, n := range c.cluster.Nodes {
		if n.Ended() {
			c.stage.Fatalf("node %d has ended by itself:\n%s", n.ID, n.Log(5))
		}
	}
}

// note keeps a line that explains a fault.
func (c *chaos) note(format string, args ...any) { c.screen.Say(format, args...) }

// watch takes a sample each second, and shows it.
func (c *chaos) watch(ctx context.Context) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	var before verify.Numbers
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		now := c.load.Numbers()
		c.mu.Lock()
		c.samples = append(c.samples, sample{time.Since(c.begun), agreed(c.named), now})
		lines := []string{now.Line(before, time.Second), picture(c.named), c.present}
		c.mu.Unlock()
		before = now
		c.screen.Draw(lines...)
	}
}

// picture is a line about the nodes, from the Raft leader that each has named.
func picture(named []int32) string {
	var parts []string
	for i, whom := range named {
		how := "up"
		switch {
		case whom == silent:
			how = "SILENT"
		case agreed(named) == i+1:
			how = "Raft leader"
		}
		parts = append(parts, fmt.Sprintf("%d %s", i+1, how))
	}
	return "nodes: " + strings.Join(parts, ", ")
}

// agreed is the Raft leader; 0: none. Two nodes must say the same: one that is cut off does not know that it was replaced.
func agreed(named []int32) int {
	for i, whom := range named {
		if whom > 0 && slices.Contains(named[:i], whom) {
			return int(whom)
		}
	}
	return 0
}

// askWhoLeads keeps up with what each node says. One that is silent does not hold up the others.
func (c *chaos) askWhoLeads(ctx context.Context) {
	nodes := c.client.SeedBrokers()
	c.mu.Lock()
	c.named = make([]int32, len(nodes))
	c.mu.Unlock()
	var asking sync.WaitGroup
	for i, node := range nodes {
		asking.Go(func() {
			for more := true; more; more = wait(ctx, 250*time.Millisecond) {
				asked, cancel := context.WithTimeout(ctx, time.Second)
				whom := c.leaderAt(asked, node)
				cancel()
				c.mu.Lock()
				c.named[i] = whom
				c.leads = cmp.Or(agreed(c.named), c.leads)
				c.mu.Unlock()
			}
		})
	}
	asking.Wait()
}

// silent stands for the answer of a node that gives none.
const silent = 0

// leaderAt is the Raft leader that a node names; less than 0: none.
func (c *chaos) leaderAt(ctx context.Context, node *kgo.Broker) int32 {
	if c.kafka {
		leader, _ := harness.QuorumLeader(ctx, node)
		return int32(leader)
	}
	req := kmsg.NewPtrMetadataRequest() // the earlier build does not describe its quorum
	req.Topics = []kmsg.MetadataRequestTopic{}
	resp, err := req.RequestWith(ctx, node)
	if err != nil {
		return silent
	}
	return resp.ControllerID
}
