package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/integration/harness"
)

// slow is how late bytes are between a node and the others.
const slow = 200 * time.Millisecond

// struck are the nodes that a step is about.
func (c *chaos) struck(s step) []*harness.Node {
	switch kinds[s.kind].whom {
	case allNodes:
		return c.cluster.Nodes
	case theOthers:
		return slices.Delete(slices.Clone(c.cluster.Nodes), s.node-1, s.node)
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
	return func(c *chaos, s step) {
		for _, n := range c.struck(s) {
			n.Strike(text)
		}
	}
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
