package main

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// writer is a transactional producer. Two writers share each transactional ID and keep fencing each
// other in mid-transaction.
type writer struct {
	machine
	transactional string // transactional ID
	bumpsEpoch    bool   // each transaction gets a new epoch (KIP-890)

	producer  state.ProducerEpoch
	sequences [partitions]int32
	asked     int // number of the outstanding request
}

// transaction records the outcome as seen by the writer and by read_committed consumers.
type transaction struct {
	number          uint64 // also the offset that it commits
	by              string
	commitRequested bool
	committed       bool // the commit was acknowledged
	seen            fate
}

// fate is a transaction's outcome as consumers see it, or "" before it is stable.
type fate string

const (
	readable fate = "can be read"
	skipped  fate = "was aborted"
)

const transactionTimeout = 10 * time.Second

func (t *writer) boot() {
	t.start()
	t.after(t.w.between(3*time.Second, 6*time.Second), t.begin)
}

// begin initializes the transactional ID, fencing its previous producer.
func (t *writer) begin() {
	t.command(&statepb.Command{Body: &statepb.Command_InitTransactionalId{InitTransactionalId: &statepb.InitTransactionalId{
		Id: t.transactional, Producer: -1, Epoch: -1, TimeoutMs: int32(transactionTimeout.Milliseconds())}}}, func(res *statepb.Result) {
		t.adoptEpoch(res)
		t.transact()
	})
}

// adoptEpoch resets the sequence numbers if the producer ID or epoch changed.
func (t *writer) adoptEpoch(res *statepb.Result) {
	if p := (state.ProducerEpoch{ID: res.Value, Epoch: int16(res.Epoch)}); p != t.producer {
		t.producer, t.sequences = p, [partitions]int32{}
	}
}

// transact runs one transaction: it writes records and an offset, then commits or aborts.
func (t *writer) transact() {
	t.w.produced++
	x := &transaction{number: t.w.produced, by: t.transactional}
	t.w.rules.transactions[x.number] = x
	in := []int32{0, 1, 2}[:1+t.w.random.IntN(partitions)]
	var records []int32 // their partitions
	for range 1 + t.w.random.IntN(4) {
		records = append(records, in[t.w.random.IntN(len(in))])
	}
	if t.bumpsEpoch { // the partitions' leaders add these
		t.write(x, records)
		return
	}
	t.command(t.adds(in...), func(*statepb.Result) { t.write(x, records) })
}

// adds returns the command that adds partitions to the transaction, opening it if needed.
func (t *writer) adds(in ...int32) *statepb.Command {
	return &statepb.Command{Body: &statepb.Command_AddToTransaction{AddToTransaction: &statepb.AddToTransaction{Id: t.transactional, Producer: t.producer.ID,
		Epoch: int32(t.producer.Epoch), Partitions: []*statepb.TopicPartitions{{TopicId: topicID, Partitions: slices.Clone(in)}}}}}
}

func (t *writer) write(x *transaction, records []int32) {
	if len(records) == 0 {
		t.commitOffset(x)
		return
	}
	p := records[0]
	t.w.produced++
	b := recordBatch{value: t.w.produced, producer: t.producer, sequence: t.sequences[p], transactional: t.transactional}
	t.sequences[p]++
	t.w.rules.transactions[b.value] = x
	t.request(func(n *node) *node { return n.leaderOf(p) }, func(n *node, answer func(*statepb.Result)) { n.produceIn(t.bumpsEpoch, p, b, answer) },
		func(*statepb.Result) { t.write(x, records[1:]) })
}

func (t *writer) commitOffset(x *transaction) {
	offsets := &statepb.CommitOffsets{Group: t.transactional, Generation: -1, From: statepb.OffsetOrigin_ORIGIN_KAFKA,
		Items: []*statepb.OffsetItem{{Topic: topic, Offset: int64(x.number), LeaderEpoch: -1, RetentionMs: -1, TopicId: topicID}}}
	t.command(&statepb.Command{Body: &statepb.Command_StageOffsets{StageOffsets: &statepb.StageOffsets{Id: t.transactional, Producer: t.producer.ID,
		Epoch: int32(t.producer.Epoch), Offsets: offsets}}}, func(*statepb.Result) { t.end(x) })
}

func (t *writer) end(x *transaction) {
	x.commitRequested = t.w.random.IntN(4) > 0
	t.command(&statepb.Command{Body: &statepb.Command_EndTransaction{EndTransaction: &statepb.EndTransaction{Id: t.transactional, Producer: t.producer.ID,
		Epoch: int32(t.producer.Epoch), Commit: x.commitRequested, NextEpoch: t.bumpsEpoch}}}, func(res *statepb.Result) {
		if x.commitRequested {
			t.w.rules.committed(t.w, x)
		}
		t.adoptEpoch(res)
		t.after(t.w.between(0, 500*time.Millisecond), t.transact)
	})
}

// command proposes a command through a random broker.
func (t *writer) command(c *statepb.Command, done func(*statepb.Result)) {
	t.request(func(n *node) *node { return n }, func(n *node, answer func(*statepb.Result)) { n.propose(proto.Clone(c).(*statepb.Command), answer) }, done)
}

// request sends a request, with retries, to the broker that whom picks from a random node's
// metadata. A rejection means that the writer was fenced, and it reinitializes later.
func (t *writer) request(whom func(*node) *node, what func(n *node, answer func(*statepb.Result)), done func(*statepb.Result)) {
	t.asked++
	number, to := t.asked, whom(t.w.cluster[t.w.random.IntN(len(t.w.cluster))])
	answered := func(do func()) {
		if t.asked == number {
			t.asked++
			do()
		}
	}
	again := func() { t.request(whom, what, done) }
	if to == nil {
		t.after(100*time.Millisecond, again)
		return
	}
	t.ask(&to.machine, func(answer func(func())) {
		what(to, func(res *statepb.Result) {
			answer(func() {
				answered(func() {
					switch {
					case res == nil || res.Code == statepb.Code_MARKERS_MISSING:
						t.after(t.w.between(10*time.Millisecond, 100*time.Millisecond), again)
					case res.Code != statepb.Code_OK:
						t.w.logf("%s is refused: %s", t.name, res.Text)
						t.after(t.w.between(5*time.Second, 15*time.Second), t.begin)
					default:
						done(res)
					}
				})
			})
		})
	})
	t.after(3*time.Second, func() {
		answered(func() {
			if t.bumpsEpoch {
				again()
			} else {
				t.begin() // in the same epoch, a request that is still on its way could count for the next transaction (KIP-890)
			}
		})
	})
}

// leaderOf returns the partition's leader according to this node, or nil.
func (n *node) leaderOf(p int32) *node {
	if row, ok := n.view.Partition(topic, p); ok && row.Leader != id.NoBroker {
		return n.w.cluster[row.Leader]
	}
	return nil
}
