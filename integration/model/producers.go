package main

import (
	"errors"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// producer writes records to all partitions, idempotently and with acks=all, and waits for each.
type producer struct {
	sequences [partitions]int32
	epoch     int16
}

// recordBatch is a batch of one record. value identifies the record and is stored as its timestamp.
type recordBatch struct {
	value         uint64
	producer      state.ProducerEpoch
	sequence      int32
	transactional string // its producer's transactional id, if it belongs to a transaction
}

func (b recordBatch) encode() []byte {
	h := record.PlainHeader()
	h.ProducerID, h.ProducerEpoch, h.BaseSequence, h.Transactional = b.producer.ID, b.producer.Epoch, b.sequence, b.transactional != ""
	batch, err := new(record.Codecs).Build(nil, h, []record.Record{{Timestamp: int64(b.value), Value: []byte("simulated")}})
	if err != nil {
		panic(err)
	}
	return batch
}

// plainProducers is the first ID of non-transactional producers. The cluster allocates the other
// IDs.
const plainProducers = 1 << 20

var errNotLeader = errors.New("not the leader")

func (c *client) startProducer() {
	c.producer = producer{epoch: int16(c.process)}
	for p := range int32(partitions) {
		c.after(c.w.between(3*time.Second, 4*time.Second), func() { c.produce(p) })
	}
}

// produce sends the next record of a partition until it is acknowledged.
func (c *client) produce(p int32) {
	c.w.produced++
	b := recordBatch{value: c.w.produced, producer: state.ProducerEpoch{ID: plainProducers + int64(c.number), Epoch: c.epoch}, sequence: c.sequences[p]}
	c.sequences[p]++
	c.sendBatch(p, b)
}

func (c *client) sendBatch(p int32, b recordBatch) {
	over := false
	done := func(pause time.Duration, next func()) {
		if !over {
			over = true
			c.after(pause, next)
		}
	}
	again := func() { c.sendBatch(p, b) }
	c.after(2*time.Second, func() { done(0, again) })
	any := c.w.cluster[c.w.random.IntN(len(c.w.cluster))]
	c.ask(&any.machine, func(answer func(func())) {
		row, ok := any.view.Partition(topic, p)
		if !ok || row.Leader == id.NoBroker {
			answer(func() { done(100*time.Millisecond, again) })
			return
		}
		leader := c.w.cluster[row.Leader]
		answer(func() {
			c.ask(&leader.machine, func(answer func(func())) {
				leader.replicas[p].produce(b, func(err error) {
					answer(func() {
						switch {
						case err == nil:
							done(c.w.between(0, 400*time.Millisecond), func() { c.produce(p) })
						case err == errNotLeader:
							done(100*time.Millisecond, again)
						case !over:
							c.w.failf("spurious producer error: %s rejects record %d of %s: %v", leader.name, b.value, c.name, err)
						}
					})
				})
			})
		})
	})
}
