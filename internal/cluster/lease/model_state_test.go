package lease

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// The replicated state machine of the lease model (see model_world_test.go): a reduced version of
// the broker and partition state in raftmeta/state.

type command struct {
	kind                  string // barrier, register, fence, alter, elect
	broker                int
	nonce                 int
	brokerEpoch           id.BrokerEpoch
	knownDead             bool
	part                  int
	epoch, partitionEpoch int
	isr                   []int
	isrEpochs             []id.BrokerEpoch
	term                  int // Raft term of a controller command
	leader                int
}

type brokerRow struct {
	brokerEpoch id.BrokerEpoch
	nonce       int
	live        bool
}

type partRow struct {
	replicas, isr                 []int
	eligible                      []int // eligible leader replicas (KIP-966)
	leader, epoch, partitionEpoch int
	grace                         bool // an earlier leader may still be serving
}

// machine is immutable; apply returns the next one.
type machine struct {
	brokers [brokers]brokerRow
	parts   []partRow
	// controller and predecessor are the last two Raft leaders that began a term, or -1.
	controller, predecessor int
}

func newMachine(w *world) *machine {
	m := &machine{controller: -1, predecessor: -1}
	for p := range w.nparts {
		r := partRow{leader: -1}
		for k := range replicas {
			r.replicas = append(r.replicas, (p+k)%brokers)
		}
		r.isr = slices.Clone(r.replicas)
		m.parts = append(m.parts, r)
	}
	return m
}

func (m *machine) apply(c command, index int, plant plants) *machine {
	n := &machine{brokers: m.brokers, parts: slices.Clone(m.parts), controller: m.controller, predecessor: m.predecessor}
	switch c.kind {
	case "barrier":
		n.controller, n.predecessor = c.broker, m.controller
		if n.predecessor == n.controller {
			n.predecessor = -1
		}
	case "register":
		old := m.brokers[c.broker]
		if old.nonce == c.nonce && old.live || old.nonce > c.nonce {
			return m
		}
		n.brokers[c.broker] = brokerRow{brokerEpoch: id.BrokerEpoch(index), nonce: c.nonce, live: true}
		if old.live {
			n.handOver(c.broker, true, true, plant)
		}
		for p := range n.parts {
			if r := &n.parts[p]; r.leader < 0 && slices.Contains(append(slices.Clone(r.isr), r.eligible...), c.broker) {
				n.lead(r, c.broker, true, plant)
				r.partitionEpoch++
			}
		}
	case "fence":
		if old := m.brokers[c.broker]; old.brokerEpoch != c.brokerEpoch || !old.live {
			return m
		}
		n.brokers[c.broker].live = false
		n.handOver(c.broker, c.knownDead, false, plant)
	case "alter":
		r, b := &n.parts[c.part], m.brokers[c.broker]
		if b.brokerEpoch != c.brokerEpoch || !b.live || r.leader != c.broker || r.epoch != c.epoch || r.partitionEpoch != c.partitionEpoch {
			return m
		}
		for i, x := range c.isr {
			if m.brokers[x].brokerEpoch != c.isrEpochs[i] || !m.brokers[x].live {
				return m
			}
		}
		r.changeISR(c.isr)
		r.grace = false
		r.partitionEpoch++
	case "elect":
		r := &n.parts[c.part]
		if r.partitionEpoch != c.partitionEpoch || !slices.Contains(r.isr, c.leader) || !m.brokers[c.leader].live {
			return m
		}
		n.lead(r, c.leader, false, plant)
		r.partitionEpoch++
	}
	return n
}

func (m *machine) lead(r *partRow, to int, resigned bool, plant plants) {
	if r.leader >= 0 {
		if plant.graceForgotten {
			r.grace = !resigned
		} else {
			r.grace = r.grace || !resigned
		}
	}
	if slices.Contains(r.eligible, to) {
		all := append(slices.Clone(r.isr), r.eligible...)
		r.isr, r.eligible = []int{to}, slices.DeleteFunc(all, func(x int) bool { return x == to })
	}
	r.leader = to
	r.epoch++
}

// changeISR sets the ISR. If it is below minISR, the removed replicas stay eligible to lead.
func (r *partRow) changeISR(isr []int) {
	const minISR = replicas
	all := append(slices.Clone(r.isr), r.eligible...)
	r.isr, r.eligible = isr, nil
	if len(isr) < minISR {
		r.eligible = slices.DeleteFunc(all, func(x int) bool { return slices.Contains(isr, x) })
	}
}

// handOver elects new leaders for a fenced or restarted broker's partitions. A restarted one still
// has its log, and stays in the ISRs.
func (m *machine) handOver(gone int, knownDead, returned bool, plant plants) {
	for p := range m.parts {
		r := &m.parts[p]
		in := slices.Contains(r.isr, gone)
		if !in && r.leader != gone {
			continue
		}
		if in && len(r.isr) > 1 && !returned {
			r.changeISR(slices.DeleteFunc(slices.Clone(r.isr), func(x int) bool { return x == gone }))
		}
		if r.leader == gone {
			to := -1
			for _, x := range r.replicas {
				if x != gone && slices.Contains(r.isr, x) && m.brokers[x].live {
					to = x
					break
				}
			}
			for _, x := range r.eligible {
				if to < 0 && !returned && m.brokers[x].live {
					to = x
				}
			}
			m.lead(r, to, knownDead, plant)
		}
		r.partitionEpoch++
	}
}
