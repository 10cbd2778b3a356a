package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/integration/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// slow is how late bytes are between a node and the others.
const slow = 200 * time.Millisecond

// struck are the nodes that a step is about.
func (c *chaos) struck(s step) []*harness.Node {
	if kinds[s.kind].all {
		return c.cluster.Nodes
	}
	return []*harness.Node{c.cluster.Node(s.node)}
}

func (c *chaos) kill(s step) {
	for _, n := range c.struck(s) {
		n.Kill()
	}
}

func (c *chaos) start(s step) {
	for _, n := range c.struck(s) {
		n.Start()
	}
}

// allButOne has all lose power, and starts the others again.
func (c *chaos) allButOne(s step) {
	for _, n := range c.cluster.Nodes {
		n.Kill()
	}
	for _, n := range c.cluster.Nodes {
		if n.ID != s.node {
			n.Start()
		}
	}
}

// replaceOne has a node that was cut off lose power. It is back when the others have gone on without it.
func (c *chaos) replaceOne(s step) {
	n := c.cluster.Node(s.node)
	n.Kill()
	c.heal(s)
	time.Sleep(3 * time.Second)
	n.Start()
}

// wipe has a node lose its disk. The others have a copy of everything then.
func (c *chaos) wipe(s step) {
	c.awaitCopies()
	c.cluster.Node(s.node).Kill()
}

// replace starts the node with an empty disk. The next one may be lost when it votes.
func (c *chaos) replace(s step) {
	n := c.cluster.Node(s.node)
	n.Replace()
	n.Start()
	c.awaitCopies()
}

// awaitCopies returns when any one disk may be lost.
func (c *chaos) awaitCopies() {
	for _, n := range c.running() {
		n.AwaitVoters(3)
	}
	admin := kadm.NewClient(c.client)
	testtool.Eventually(&c.stage, harness.StartLimit, func() error {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		all, err := admin.ListTopicsWithInternal(ctx)
		if err != nil {
			return err
		}
		for _, t := range all {
			for _, p := range t.Partitions {
				if len(p.ISR) < 2 {
					return fmt.Errorf("%s-%d is on one disk: in sync are %v of %v", t.Topic, p.Partition, p.ISR, p.Replicas)
				}
			}
		}
		return nil
	})
}

// exchange starts a node with the other build.
func (c *chaos) exchange(s step) {
	n := c.cluster.Node(s.node)
	to := harness.StruckBinary(&c.stage)
	if c.upgraded[s.node] {
		to, _ = harness.Earlier(&c.stage)
	}
	c.upgraded[s.node] = !c.upgraded[s.node]
	n.Use(to)
	n.Start()
}

func (c *chaos) stop(s step)   { c.cluster.Node(s.node).Stop() }
func (c *chaos) freeze(s step) { c.cluster.Node(s.node).Pause() }
func (c *chaos) thaw(s step)   { c.cluster.Node(s.node).Resume() }
func (c *chaos) heal(step)     { c.cluster.Net.Heal() }

// order returns a fault that happens inside the broker.
func order(text string) func(*chaos, step) {
	return func(c *chaos, s step) { c.cluster.Node(s.node).Strike(text) }
}

// mend gives the node a sound disk. It may have ended meanwhile, and is started again in any case, as an operator would.
func (c *chaos) mend(s step) {
	n := c.cluster.Node(s.node)
	n.Strike("")
	n.Kill()
	n.Start()
}

func (c *chaos) others(s step) (names []string) {
	for _, n := range c.cluster.Nodes {
		if n.ID != s.node {
			names = append(names, n.Name)
		}
	}
	return names
}

func (c *chaos) cut(s step) { c.cluster.Net.Isolate(fmt.Sprint(s.node), c.others(s)...) }

func (c *chaos) deafen(s step) {
	for _, other := range c.others(s) {
		c.cluster.Net.Cut(other, fmt.Sprint(s.node))
	}
}

func (c *chaos) mute(s step) {
	for _, other := range c.others(s) {
		c.cluster.Net.Cut(fmt.Sprint(s.node), other)
	}
}

func (c *chaos) bridge(s step) {
	c.cluster.Net.Isolate(fmt.Sprint(s.node), fmt.Sprint(s.node%len(c.cluster.Nodes)+1))
}

func (c *chaos) delay(s step) {
	for _, other := range c.others(s) {
		c.cluster.Net.Delay(fmt.Sprint(s.node), other, slow)
		c.cluster.Net.Delay(other, fmt.Sprint(s.node), slow)
	}
}

// rot changes one bit of one record that the killed node holds. Its next scrub is due: else changed bits would gather until no copy is whole.
func (c *chaos) rot(s step) {
	n := c.cluster.Node(s.node)
	n.Kill()
	files, err := filepath.Glob(filepath.Join(c.replicaDir(n.ID, "verify", "*"), "*.log"))
	if err != nil || len(files) == 0 {
		c.stage.Fatalf("node %d has no log of the load: %v", s.node, err)
	}
	if err := os.RemoveAll(filepath.Join(n.Property("log.dirs"), "raft", "scrubbed")); err != nil {
		c.stage.Fatal(err)
	}
	name := files[c.random.IntN(len(files))]
	c.rotten = append(c.rotten, filepath.Dir(name))
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		c.stage.Fatalf("change a bit: %v", err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || info.Size() == 0 {
		c.note("no bit changed: %s is empty", strings.TrimPrefix(name, c.cluster.Dir))
		return
	}
	at, b := c.random.Int64N(info.Size()), make([]byte, 1)
	if _, err := f.ReadAt(b, at); err != nil {
		c.stage.Fatalf("change a bit: %v", err)
	}
	b[0] ^= 1 << c.random.IntN(8)
	if _, err := f.WriteAt(b, at); err != nil {
		c.stage.Fatalf("change a bit: %v", err)
	}
	c.note("a bit of byte %d of %s is changed", at, strings.TrimPrefix(name, c.cluster.Dir))
}
