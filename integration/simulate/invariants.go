package main

import (
	"context"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/virtual"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/node"
)

// monitor observes the inside of the nodes, fires the triggers, and checks internal invariants.
// Violating one harms clients only if more faults follow at the right time, which a history rarely achieves.
//
// Its hooks run on the nodes' goroutines, so they wait neither for another node nor for run.mu.
type monitor struct {
	run *run

	mu      sync.Mutex
	running map[*virtual.Process]node.TracedNode
	newest  *state.View                            // the most advanced view of any node
	hashes  map[id.Index]uint64                    // of the first node that reached each index
	winners map[int]int                            // by Raft term
	nonces  map[id.BrokerEpoch]string              // of the registration that received each epoch
	led     map[partitionID]map[int]id.LeaderEpoch // the last epoch in which each node led

	elections []election
	staleWins map[int]time.Time // when each node last won a term that a later election had superseded

	takeovers map[partitionID][]takeover // in this episode
	elected   map[partitionID]partitionElections

	registered map[id.BrokerEpoch]time.Time // when each registration committed

	failedReads map[int]time.Time // when each node first logged one
}

func newMonitor(r *run) *monitor {
	return &monitor{run: r, running: map[*virtual.Process]node.TracedNode{}, newest: state.New().View(), hashes: map[id.Index]uint64{},
		winners: map[int]int{}, nonces: map[id.BrokerEpoch]string{}, led: map[partitionID]map[int]id.LeaderEpoch{},
		elected: map[partitionID]partitionElections{}, takeovers: map[partitionID][]takeover{},
		registered: map[id.BrokerEpoch]time.Time{}, failedReads: map[int]time.Time{}, staleWins: map[int]time.Time{}}
}

// attach observes every future process of a node.
func (m *monitor) attach(n *harness.Node) {
	n.Machine().ObserveLog = func(line []byte) {
		m.logged(n.ID, line)
		m.noteFenceProposal(n.ID, line)
		m.checkReadError(n.ID, line)
	}
	n.Machine().Trace = func(p *virtual.Process) *node.Trace {
		return &node.Trace{
			Started: func(inside node.TracedNode) func() { return m.started(n.ID, p, inside) },
			Proposing: func(command *statepb.Command) {
				if change := command.GetAlterPartition(); change != nil && p.Alive() {
					m.proposing(change)
				}
			},
		}
	}
}

func (m *monitor) started(node int, p *virtual.Process, inside node.TracedNode) (stopped func()) {
	raft := inside.Raft
	_, unsubscribe := raft.Subscribe(func(u raftmeta.Update) {
		if p.Alive() {
			m.applied(node, raft, u)
		}
	})
	m.mu.Lock()
	defer m.mu.Unlock()
	m.running[p] = inside
	return func() {
		unsubscribe()
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.running, p)
	}
}

// electionWon matches the only source that reports every election together with its term.
var electionWon = regexp.MustCompile(`msg="election won".* term=(\d+)`)

// logged checks that a Raft term has at most one leader.
func (m *monitor) logged(node int, line []byte) {
	match := electionWon.FindSubmatch(line)
	if match == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	term, _ := strconv.Atoi(string(match[1])) // the pattern matches only digits
	if other, won := m.winners[term]; won {
		m.run.violate("election safety", "nodes %d and %d both won the Raft term %d", other, node, term)
	}
	m.winners[term] = node
	if n := len(m.elections); n > 0 {
		isSuperseded := term < m.elections[n-1].term // its votes were on their way during a later election
		if isSuperseded {
			m.staleWins[node] = time.Now()
			return
		}
		go m.run.checkElection(m.lastControllerLocked())
	}
	m.elections = append(m.elections, election{term, time.Now(), node})
	m.run.triggers.fire(raftElection, node, healthyVoter)
}

// applied checks that equal indexes have equal states. It checks each entry on the first node that applies it.
func (m *monitor) applied(node int, raft *raftmeta.Node, u raftmeta.Update) {
	index, hash := raft.Hash() // of the state before u
	m.mu.Lock()
	defer m.mu.Unlock()
	if known, ok := m.hashes[index]; ok && known != hash {
		m.run.violate("metadata differs", "node %d has a different state at index %d", node, index)
	}
	m.hashes[index] = hash
	if u.View.Index() <= m.newest.Index() {
		return
	}
	for _, c := range u.Changes {
		switch c.Kind {
		case state.SessionEnded:
			if left := u.View.Ephemerals(c.Session); len(left) > 0 {
				m.run.violate("ephemeral znodes", "%v outlived their session", left)
			}
		case state.BrokerRegistered:
			b, _ := u.View.Broker(c.Broker)
			if other, given := m.nonces[b.Epoch]; given && other != b.Nonce {
				m.run.violate("broker epochs", "node %d registered with the reused epoch %d", b.ID, b.Epoch)
			}
			m.nonces[b.Epoch] = b.Nonce
			m.registered[b.Epoch] = time.Now()
		case state.BrokerFenced:
			if b, _ := u.View.Broker(c.Broker); b.Liveness == state.Fenced {
				for p, inside := range m.running {
					go m.run.checkFence(b, p, inside)
				}
			}
		case state.PartitionChanged:
			m.partitionChangedLocked(partitionID{c.Topic, c.Partition}, u.View)
		}
	}
	m.newest = u.View
}

// partitionChangedLocked records a change of a probed partition. For a new leader, it starts the check that the
// former ones no longer serve. m.newest must still be the view from before the change, and v is the one after
// it.
func (m *monitor) partitionChangedLocked(p partitionID, v *state.View) {
	old, existed := m.newest.Partition(p.topic, p.number)
	row, exists := v.Partition(p.topic, p.number)
	if !existed || !exists || !p.isProbed() {
		return
	}
	m.noteElectionLocked(p, old, row)
	if old.Leader == row.Leader {
		return
	}
	m.run.probeHandover(p, old.Leader, row.Leader)
	if m.led[p] == nil {
		m.led[p] = map[int]id.LeaderEpoch{}
	}
	if old.Leader != id.NoBroker {
		m.led[p][int(old.Leader)] = old.LeaderEpoch
	}
	if mayOverlapPredecessor(row) {
		clear(m.led[p])
	}
	if row.Leader == id.NoBroker {
		return
	}
	m.noteTakeoverLocked(p, row)
	delete(m.led[p], int(row.Leader))
	go m.run.checkSuccession(p, row, maps.Clone(m.led[p]))
	if old.Leader != id.NoBroker {
		m.run.triggers.fire(leaderChange, int(row.Leader), int(old.Leader))
	}
}

// mayOverlapPredecessor reports whether a former leader may still serve. Leases exclude only successors that
// were in sync or eligible.
func mayOverlapPredecessor(row *state.Partition) bool { return row.Unclean || row.Unsure }

// lastController returns the winner of the latest election. A cluster that has started has had one.
func (m *monitor) lastController() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.lastControllerLocked()
}

func (m *monitor) lastControllerLocked() int { return m.elections[len(m.elections)-1].winner }

func (m *monitor) wonElections() []election {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.elections
}

func (m *monitor) view() *state.View {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.newest
}

// row and topicID take what the oracle knows, which is never deleted.
func (m *monitor) row(p partitionID) *state.Partition {
	row, _ := m.view().Partition(p.topic, p.number)
	return row
}

func (m *monitor) topicID(name string) id.TopicID {
	t, _ := m.view().Topic(name)
	return t.ID
}

// proposing fires the triggers of ISR changes.
func (m *monitor) proposing(c *statepb.AlterPartition) {
	m.mu.Lock()
	defer m.mu.Unlock()
	t, known := m.newest.TopicByID(id.TopicID(c.TopicId))
	if !known {
		return
	}
	row, known := m.newest.Partition(t.Name, c.Partition)
	// A proposal that is based on another partition epoch cannot be compared with this ISR.
	if !known || int32(row.Epoch) != c.PartitionEpoch {
		return
	}
	for _, b := range row.Replicas {
		switch is, will := slices.Contains(row.ISR, b), slices.Contains(c.Isr, int32(b)); {
		case will && !is:
			m.run.triggers.fire(isrExpansion, int(c.Broker), int(b))
		case is && !will:
			m.run.triggers.fire(isrShrink, int(c.Broker), int(b))
		}
	}
}

// checkFence checks that a process holds no lease for a fenced broker epoch, because new leaders do
// not wait for it. It blocks while the process is frozen.
func (r *run) checkFence(fenced *state.Broker, p *virtual.Process, inside node.TracedNode) {
	lease, now := inside.Lease(), p.Boot()
	until, held := lease.Held(now)
	if _, epoch := inside.Self(); !held || epoch != fenced.Epoch || !p.Alive() {
		return
	}
	r.violate("fencing", "node %d is fenced, and its lease lasts for %v more", fenced.ID, until-now)
}

// checkSuccession checks that no earlier leader epoch serves a read once the epoch of row has served one.
func (r *run) checkSuccession(p partitionID, row *state.Partition, former map[int]id.LeaderEpoch) {
	if !r.beginsServing(int(row.Leader), p, row.LeaderEpoch) {
		return
	}
	for node, epoch := range former {
		go func() {
			if r.beginsServing(node, p, epoch) {
				r.violate("one leader", "node %d serves %v in epoch %d after node %d has in epoch %d", node, p, epoch, row.Leader, row.LeaderEpoch)
			}
		}()
	}
}

// beginsServing reports whether a node serves a read in a leader epoch within quickSearch.
func (r *run) beginsServing(node int, p partitionID, epoch id.LeaderEpoch) bool {
	ctx, cancel := context.WithTimeout(r.ctx, quickSearch)
	defer cancel()
	c := &connection{addr: r.cluster.Node(node).Kafka}
	defer c.close()
	for {
		_, err := p.endOffsetIn(ctx, c, int32(epoch))
		if err == nil || errors.Is(err, kerr.FencedLeaderEpoch) || !clock.Sleep(ctx, quickInterval) {
			return err == nil
		}
	}
}
