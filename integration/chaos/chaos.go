package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/cli/verify"
	"github.com/barnabas-mq/barnabas/integration/chaos/apps"
	"github.com/barnabas-mq/barnabas/integration/rig/audit"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/plan"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// This file has the course of one run. IDs such as "C1" name the checks of the report, which checks.go lists.
//
// The cluster's fields say what is under test. kafka means Apache Kafka, and release names another version or
// binary of barnabas. earlier means that the cluster was bootstrapped with harness.Earlier. compared marks each
// system of a comparison, this build included: it runs its ordinary binary, and gets only the faults that all
// systems support.

// chaos is one run of a plan against a cluster under load.
type chaos struct {
	job // the plan (Config, Events, Apps, Topics, Workload, Seed, Strict), its file and the skipped parts

	t                standaloneT
	cluster          cluster
	screen           *verify.Screen
	results          string // the directory for the plan, the history and the applications' output
	ownProcessGroups bool   // keeps Ctrl-C from reaching the nodes
	loadStarted      atomic.Bool

	load     *verify.Run // nil without the built-in workload
	apps     *apps.Run
	history  history
	watcher  *watcher
	injector *injector
	joined   atomic.Int32 // the number of join events that have begun

	// Only events that run one at a time use these.
	previous      int       // the node of the last event
	twoDisksFreed time.Time // when the last "full-two" fault, which fills all disks but the target's, ended

	verdict   verify.Verdict
	appResult apps.Result
	measures  []audit.Measure // of the cluster, in a comparison
	completed []string        // the IDs of the checks that ran
}

// ran records that checks have run. A check without findings passes only if it is recorded here.
func (c *chaos) ran(ids ...string) { c.completed = append(c.completed, ids...) }

// run executes the plan, and stops everything that it started.
func (c *chaos) run(ctx context.Context) report {
	if c.t.try("", func() { c.execute(ctx) }) {
		c.ran(runCheck)
	}
	if slices.ContainsFunc(c.checks(), func(row audit.Check) bool { return worst(row.Verdict) != audit.Passed }) {
		c.t.fail("") // keeps the nodes' logs and data
	}
	c.t.end()
	if c.t.Failed() {
		c.saveBrokerLogs()
	}
	return c.report()
}

// brokerLogPattern matches the names of the brokers' logs among the results.
const brokerLogPattern = "node-*.log"

// saveBrokerLogs copies the log of each start of each process to the results, as in node-2-run-1.log.
func (c *chaos) saveBrokerLogs() {
	if c.cluster.Cluster == nil {
		return
	}
	for _, n := range c.cluster.Nodes {
		for _, process := range processesOf(n) {
			prefix := "node-" + n.Name + "-"
			if process != n {
				prefix += "zookeeper-"
			}
			logs, _ := filepath.Glob(filepath.Join(filepath.Dir(process.LogFile()), "*.log")) // the pattern is valid
			for _, log := range logs {
				text, err := os.ReadFile(log)
				if err == nil {
					err = os.WriteFile(filepath.Join(c.results, prefix+filepath.Base(log)), text, 0o644)
				}
				if err != nil {
					c.t.Errorf("cannot keep the log of node %d: %v", n.ID, err)
				}
			}
		}
	}
}

// execute starts the cluster and the clients, plays the events, and runs the final checks. The clients have a
// context of their own, so that a run whose ctx has ended still gets a verdict.
func (c *chaos) execute(ctx context.Context) {
	c.prepareResults()
	fmt.Println("starting the brokers; in a clone, their first build takes minutes")
	c.cluster.t = &c.t
	c.cluster.startFor(c.Plan, c.ownProcessGroups)
	life, end := context.WithCancel(context.Background())
	defer end()
	c.injector = &injector{cluster: &c.cluster, topics: c.startClients(life), upgraded: map[int]bool{},
		corrupter: audit.Corrupter{T: &c.t, FS: vfs.OS(), Random: rand.New(rand.NewPCG(c.Seed, 1)), Say: c.screen.Say, Root: c.cluster.Dir}}
	// The witness is an additional workload on real disks. It remembers which of its records were acknowledged.
	stopWitness := func() {}
	if c.cluster.disks != nil {
		c.injector.realDisks = &diskInjector{cluster: &c.cluster, random: rand.New(rand.NewPCG(c.Seed, 2)), screen: c.screen}
		c.injector.realDisks.witness, stopWitness = startWitness(&c.t, c.cluster.Brokers(), witnessPartitions(c.Config.Device))
		defer stopWitness()
		c.injector.realDisks.awaitWriteCache(c.Config.Device)
	}
	stopHealth := c.checkHealth(c.replicas())
	defer stopHealth()
	established := c.apps.AwaitBaseline(ctx)
	if !established {
		c.Events = nil
		c.skipped = append(c.skipped, "all faults: no application could be checked without faults")
	}
	c.screen.Begin()
	c.loadStarted.Store(true)
	defer c.screen.Clear()
	c.screen.Say("%d brokers are running. Planned faults: %d. Logs: %s",
		len(c.cluster.running()), c.faults(), c.cluster.Dir)
	var stop func()
	c.watcher, stop = watch(&c.cluster, c.numbers, c.screen)
	defer stop()
	if c.cluster.compared {
		c.playAndMeasure(ctx)
	} else {
		c.play(ctx)
	}
	stopWitness()
	// cuts counts the power cuts. Without one, C18 (each disk keeps what it acknowledged) has checked nothing.
	if real := c.injector.realDisks; real != nil && real.cuts > 0 {
		real.requireCutOfWriteCache()
		c.ran("C18")
	}
	c.screen.Say("fault injection finished; reading all records")
	c.finishClients(life)
	stopHealth()
	c.screen.Say("comparing replicas")
	c.inspect()
}

// removeResults deletes what an earlier run or comparison wrote to a directory, so that no stale verdict remains.
func removeResults(dir string) {
	for _, pattern := range []string{
		apps.LogPattern, brokerLogPattern, "report.json", "junit.xml", "plan.yaml", "history.jsonl", "comparison.json",
		"run-*.html", "run-*-results",
	} {
		stale, _ := filepath.Glob(filepath.Join(dir, pattern))
		for _, file := range stale {
			os.RemoveAll(file)
		}
	}
}

// prepareResults replaces the files of an earlier run with the plan and an empty history.
func (c *chaos) prepareResults() {
	removeResults(c.results)
	err := errors.Join(os.MkdirAll(c.results, 0o755), os.WriteFile(filepath.Join(c.results, "plan.yaml"), c.file, 0o644),
		c.history.open(filepath.Join(c.results, "history.jsonl")))
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() {
		if err := c.history.close(); err != nil {
			c.t.Error(err)
		}
	})
}

// hasWorkload reports whether the clients of `barnabas verify` run. Applications replace them by default.
func (c *chaos) hasWorkload() bool {
	return len(c.Apps) == 0 || c.Strict || c.Workload != plan.Workload{}
}

// replicas returns the replication factor of the workload.
func (c *chaos) replicas() int16 {
	// A kind of fault is marked everywhere if it needs a replica of the workload on every node.
	if needs(c.Plan, func(k kind) bool { return k.everywhere }) {
		return int16(c.Config.Nodes)
	}
	return int16(c.Config.MainShape().Replicas)
}

// hasHandovers reports whether the workload has a ZooKeeper-based group whose members keep expiring.
// Up to 0.2.0, blocking a former owner's fetches could stall a live consumer.
// Kafka, a cluster that begins on an earlier version and the systems of a comparison run without that group.
func (c *chaos) hasHandovers() bool {
	return !c.cluster.kafka && !c.cluster.earlier && !c.cluster.compared
}

// startClients starts the workload and the applications. It returns the topics that retain every record.
func (c *chaos) startClients(life context.Context) (whole []string) {
	o := apps.Options{Brokers: c.cluster.addresses(), ZooKeeper: c.cluster.zooKeeperConnect(), Separate: c.cluster.zooKeeper,
		Dir: c.results, Say: c.screen.Say, Trace: c.history.add}
	for _, n := range c.cluster.Nodes[c.Config.Nodes:] {
		o.Joining = append(o.Joining, n.Kafka)
	}
	if c.hasWorkload() {
		load := verify.Options{Brokers: o.Brokers, ZooKeeper: o.ZooKeeper, Seed: c.Seed, Rate: c.Workload.Rate, Topics: c.Workload.Topics,
			NoMoves: c.Workload.NoMoves, Replicas: c.replicas(), Patience: harness.StartLimit, Keep: true, Handovers: c.hasHandovers(), Trace: o.Trace}
		for _, e := range c.Events {
			load.Partitions = max(load.Partitions, kinds[e.Kind].partitions)
		}
		var err error
		// The first context bounds the setup, and the second the clients. Neither ends with the run's context.
		if c.load, err = verify.Start(life, life, load); err != nil {
			c.t.Fatal(err)
		}
		whole = c.load.Whole()
		if !c.Strict { // a fault at time 0 must find groups and records
			c.load.AwaitProgress(life)
		}
	}
	c.apps = apps.Start(&c.t, c.Plan, o)
	for _, t := range c.Topics {
		if t.RetainsAll() {
			whole = append(whole, t.Names()...)
		}
	}
	return whole
}

func (c *chaos) numbers() (n verify.Numbers) {
	if c.load != nil {
		n = c.load.Numbers()
	}
	return c.apps.Numbers(n)
}

func (c *chaos) finishClients(life context.Context) {
	if c.load != nil {
		var err error
		if c.verdict, err = c.load.Finish(life); err != nil {
			c.t.Fatal(err)
		}
		c.ran("C2", "C3", "C4", "C5", "C6", "C7", "C8", "C14", "C20")
		if c.cluster.zooKeeperConnect() != "" {
			c.ran("C9", "C10", "C11") // znodes, watches and sessions
		}
		if c.hasHandovers() {
			c.ran("C16") // no broker withholds records
		}
	}
	c.appResult = c.apps.Finish()
	if c.load != nil || c.appResult.Acked > 0 {
		c.ran("C1") // acknowledged records are kept
	}
}

// inspect checks the nodes after all clients have stopped.
func (c *chaos) inspect() {
	unsynced := func(settings map[string]string) bool { return strings.EqualFold(settings["flush.on.ack"], "false") }
	in := inspection{cluster: &c.cluster, topics: c.injector.topics, corrupted: c.injector.corrupted, recovered: c.injector.recovered,
		unsynced: unsynced(c.Config.Settings) || slices.ContainsFunc(c.Topics, func(t plan.Topic) bool { return unsynced(t.Settings) })}
	var topics kadm.TopicDetails
	var ends kadm.ListedOffsets
	if !c.t.try("C13: ", func() { topics, ends = in.awaitInSync() }) {
		return
	}
	in.checkNoExits()
	c.ran("C13", "C15") // service resumes, and brokers do not crash or leak
	// The remaining checks read files and metrics in the formats of this build.
	if in.kafka || in.release != "" {
		return
	}
	stillInUse := slices.ContainsFunc(c.Apps, func(a plan.App) bool { return a.External })
	if !in.earlier && !stillInUse {
		c.t.try("C15: ", func() {
			testtool.Eventually(in.t, harness.StartLimit, func() error { return in.nothingLeftOver(topics) })
			in.awaitIdle(topics)
		})
	}
	c.t.try("C12: ", func() { in.compareNodes(topics, ends) })
	c.ran("C12") // replicas and metadata are identical
}
