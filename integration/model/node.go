package main

import (
	"bytes"
	"cmp"
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/lease"
	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// node is a simulated broker, with its durable and in-memory state.
type node struct {
	machine
	disk      raftDisk
	saved     snapshot
	files     *vfs.Mem // holds the partition logs
	directory string   // directory ID of files
	diskFull  int      // active faults that leave no space for records

	slow  struct{ log, disk, commands time.Duration } // injected delays of apply, sync and proposals
	waits bool                                        // a delayed apply is scheduled
	raft
	broker
	term *term // nil unless the node runs the controller and the coordinator
}

// snapshot is the state as it was after an entry.
type snapshot struct {
	index int
	bytes []byte
}

const snapshotEvery = 200 // entries

// broker is a node's in-memory state, apart from Raft's.
type broker struct {
	state *state.State
	view  *state.View
	nonce string // of its registration
	self  lease.Member
	again bool // this process has registered before

	sequence []*proposal // pending proposals, in order
	proposed uint64      // last sequence number used

	lease    lease.Lease
	reported time.Duration // when the last report was sent
	answered time.Duration // send time of the last acknowledged report

	sessions map[id.SessionID]*attachment
	replicas []*replica
	lag      replication.LagClock
	lastSync time.Duration // how long the latest sync took
}

// proposal is a command of this incarnation.
type proposal struct {
	command *statepb.Command
	settled func(*statepb.Result) // receives nil if the outcome is unknown because the incarnation ended
}

func (n *node) newDisk() {
	n.files = vfs.NewMem(func() time.Time { return time.UnixMilli(n.clockMs()) })
	n.directory = fmt.Sprintf("%s/%d", n.name, n.process)
}

// knownTo reports whether the metadata has the node's current directory ID.
func (n *node) knownTo(v *state.View) bool {
	row, ok := v.Broker(id.BrokerID(n.number))
	return ok && string(row.Directory) == n.directory
}

func (n *node) boot() {
	n.start()
	n.waits, n.term = false, nil
	n.broker = broker{state: state.New(), sessions: map[id.SessionID]*attachment{}}
	n.startRaft()
	if n.saved.index > 0 {
		s, err := state.Restore(bytes.NewReader(n.saved.bytes), true)
		if err != nil {
			panic(err)
		}
		n.state, n.applied, n.committed = s, n.saved.index, n.saved.index
	} else {
		n.state.TrackHash()
	}
	n.view = n.state.View()
	n.openReplicas()
	n.every(200*time.Millisecond, n.register)
	n.every(250*time.Millisecond, n.resendProposals)
	n.every(lease.ReportEvery, n.report)
	n.every(200*time.Millisecond, n.probePeers)
}

// apply applies a committed entry and notifies the node's components.
func (n *node) apply(i id.Index, t id.Term, data []byte) []state.Settled {
	a := n.state.Apply(i, t, data)
	n.view = a.View
	n.w.rules.applied(n, a)
	if int(i)-n.saved.index >= snapshotEvery {
		var b bytes.Buffer
		if _, err := n.state.Snapshot().WriteTo(&b); err != nil {
			panic(err)
		}
		n.saved = snapshot{int(i), b.Bytes()}
	}
	n.updateRegistration()
	n.sessionsChanged(a.View, a.Changes)
	n.partitionsChanged(a.Changes)
	n.fireMemberWatches()
	n.settle(a.Settled)
	if n.term != nil {
		n.term.applied(a.View, a.Changes)
	}
	return a.Settled
}

// register requests a broker epoch if the process has none, after startup or fencing.
func (n *node) register() {
	if n.self.Epoch != 0 {
		return
	}
	if n.nonce == "" {
		n.nonce = fmt.Sprintf("%s/%d/%d", n.name, n.process, n.w.now)
	}
	known := cmp.Or(n.w.rules.newest, n.view) // a broker catches up before it registers
	n.sendToLeader(&statepb.Command{Body: &statepb.Command_RegisterBroker{RegisterBroker: &statepb.RegisterBroker{
		DirectoryId: n.directory, Replace: n == n.w.wiped, Nonce: n.nonce, WantedId: int32(n.number), MinLevel: state.MinLevel, MaxLevel: state.MaxLevel, KeepsLog: true, Alone: !n.again,
		EndsBelow: known.EndsBelow(id.DirectoryID(n.directory)), Endpoints: []*statepb.Endpoint{{Listener: "PLAINTEXT", Host: n.name, Port: 9092}}}}})
}

// updateRegistration detects in the metadata that this process was registered or fenced.
func (n *node) updateRegistration() {
	row, ok := n.view.Broker(id.BrokerID(n.number))
	live := ok && n.nonce != "" && row.Nonce == n.nonce && row.Liveness == state.Live
	switch {
	case live && n.self.Epoch == 0:
		n.self = lease.Member{Broker: row.ID, Epoch: row.Epoch}
		n.proposed = 0
	case !live && n.self.Epoch != 0:
		n.w.logf("%s was fenced", n.name)
		n.self, n.nonce, n.again = lease.Member{}, "", true
		lost := n.sequence
		n.sequence = nil
		for _, p := range lost {
			p.settled(nil)
		}
	}
}

// sendToLeader forwards commands to the Raft leader, without retries.
func (n *node) sendToLeader(cs ...*statepb.Command) {
	if n.leader >= 0 {
		l := n.w.cluster[n.leader]
		n.send(&l.machine, func() {
			l.after(n.slow.commands, func() { l.offer(cs, func([]state.Settled) {}) })
		})
	}
}

// propose submits a command, which is applied at most once despite retries and leader changes.
// settled receives the result after the local apply.
func (n *node) propose(c *statepb.Command, settled func(*statepb.Result)) {
	if n.self.Epoch == 0 {
		settled(nil)
		return
	}
	n.proposed++
	c.BrokerEpoch, c.Seq, c.Seen = uint64(n.self.Epoch), n.proposed, n.proposed-1-uint64(len(n.sequence))
	n.sequence = append(n.sequence, &proposal{c, settled})
	n.sendToLeader(c)
}

// resendProposals resends the pending commands. The state machine deduplicates them.
func (n *node) resendProposals() {
	if len(n.sequence) == 0 {
		return
	}
	var all []*statepb.Command
	for _, p := range n.sequence {
		all = append(all, p.command)
	}
	n.sendToLeader(all...)
}

// settle takes the results of this incarnation's commands from an entry. They come in order.
func (n *node) settle(all []state.Settled) {
	for _, s := range all {
		if len(n.sequence) == 0 || s.BrokerEpoch != uint64(n.self.Epoch) || s.Seq != n.sequence[0].command.Seq || s.Result.Code == statepb.Code_OUT_OF_ORDER_SEQUENCE {
			continue
		}
		p := n.sequence[0]
		n.sequence = n.sequence[1:]
		p.settled(s.Result)
	}
}

// lose simulates a power failure. Peers see their connections break and probe the node.
func (n *node) lose() {
	n.kill()
	n.files = n.files.CrashClone(n.w.random, vfs.Crash{Keep: n.w.random.Float64(), Torn: true})
	for _, o := range n.w.cluster {
		if o != n && o.up {
			o.after(n.w.between(0, 5*time.Millisecond), func() { o.probe(n) })
		}
	}
}
