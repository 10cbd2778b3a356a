package main

import (
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/fetchgate"
	"github.com/barnabas-mq/barnabas/internal/id"
)

const (
	// clientHost is the address of every client, so that brokers cannot use it to tell them apart.
	clientHost = "10.0.0.1"
	fetchEvery = 100 * time.Millisecond
	// maxWithheld is the longest that a fetch gate may delay a reader. It is
	// deliberately independent of fetchgate.MaxDelay.
	maxWithheld = 2 * time.Second
)

// reader fetches records with the group's name as its client ID.
type reader struct {
	name     string
	reads    func(partition int32) bool
	next     [partitions]id.Offset
	received [partitions]time.Duration // when it last got a record
}

// fetchConn is a connection to one broker. Its readers take turns, so each waits for the others'
// responses. It outlives ZooKeeper sessions and consumer IDs. Latency is not modeled.
type fetchConn struct {
	to      *node
	process int // of the broker
	readers []*reader
	gate    fetchgate.Conn

	turn     int                  // index in readers
	pending  []fetchgate.Position // of the fetch that awaits its response
	withheld time.Duration        // total of the delays that have followed each other closely
	delayed  time.Duration        // when a response was last delayed
}

// startReaders gives the consumer's process three readers: the group member, a bystander that shares
// its connections, and a bystander with connections of its own.
func (o *oldConsumer) startReaders() {
	all := func(int32) bool { return true }
	o.readers = []*reader{
		{name: o.name, reads: func(p int32) bool { return slices.Contains(o.owned, p) }},
		{name: "the bystander on the connections of " + o.name, reads: all},
		{name: "the bystander beside " + o.name, reads: all},
	}
	o.conns = nil
	for _, n := range o.w.cluster {
		o.conns = append(o.conns, &fetchConn{to: n, readers: o.readers[:2]}, &fetchConn{to: n, readers: o.readers[2:]})
	}
	o.every(fetchEvery, func() {
		for _, c := range o.conns {
			if n := c.to; n.up && !n.stopped && o.w.links[o.number][n.number].cuts+o.w.links[n.number][o.number].cuts == 0 {
				c.poll()
			}
		}
	})
}

// poll advances the current fetch, driving the gate as broker/fetchdelay.go does.
func (c *fetchConn) poll() {
	n, w := c.to, c.to.w
	if c.process != n.process {
		*c = fetchConn{to: n, process: n.process, readers: c.readers}
	}
	r := c.readers[c.turn]
	if c.pending == nil {
		for p := range int32(partitions) {
			if r.reads(p) && n.replicas[p].serving() {
				c.pending = append(c.pending, fetchgate.Position{TopicPartition: id.TopicPartition{Topic: topic, Partition: p}, Offset: r.next[p]})
			}
		}
		if c.pending != nil {
			c.gate.Observe(n.view, fetchgate.Fetch{ClientID: group, Host: clientHost, Arrived: n.clock(), Positions: c.pending}, n.clock())
		}
	}
	if d := c.gate.Delayed(n.view, n.clock()); d != nil && c.pending != nil {
		if w.now-c.delayed > maxWithheld/2 {
			c.withheld = 0
		}
		if c.withheld, c.delayed = c.withheld+fetchEvery, w.now; c.withheld > maxWithheld {
			w.failf("readers progress: %s has withheld records from %s for %v (gate %v)", n.name, r.name, c.withheld, d.Gate)
		}
		return
	}
	for _, p := range c.pending {
		if end := n.replicas[p.Partition].hw; end > p.Offset {
			r.next[p.Partition], r.received[p.Partition] = end, w.now
		}
	}
	c.pending, c.turn = nil, (c.turn+1)%len(c.readers)
}

// checkReaders verifies, in a healthy cluster, that every owner and bystander is receiving records.
func (w *world) checkReaders() {
	for _, o := range w.oldConsumers {
		for _, r := range o.readers {
			for p := range int32(partitions) {
				if idle := w.now - r.received[p]; r.reads(p) && idle > 2*maxWithheld {
					w.failf("readers progress: %s has received nothing from partition %d for %v", r.name, p, idle)
				}
			}
		}
	}
}
