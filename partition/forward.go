package partition

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/memory"
	"github.com/barnabas-mq/barnabas/partition/internal/mirror"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/internal/task"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// A mirror copies a topic from a source cluster. If it forwards, producers may write here, and package mirror sends
// their records to the source. This file hands it those writes, and waits for their results. A promotion ends the
// mirroring, and writes that are still queued then come back to be appended here.

// ForwardStatus is what the leader of a partition knows about the writes that it forwards.
type ForwardStatus = mirror.ForwardStatus

// MaxForwardHold is how long HoldForwards delays writes.
const MaxForwardHold = mirror.MaxHold

// forwardedBatch is one batch of an AppendItem. Only an old producer's large message set has several.
type forwardedBatch struct {
	mirror.Write
	item  int
	local *Appending // set before Done if the batch was appended here, after the promotion
}

// mustForward reports whether an item belongs in its partition's queue of forwarded writes.
func (m *Manager) mustForward(r *replica.Replica, item *AppendItem) bool {
	if item.Forward {
		return true
	}
	return m.mirrors.Forwarder.Intercepts(r, item.Records) && !item.dequeued && item.TransactionalID == ""
}

// prepareForward validates item i by this cluster's rules, so that the promotion changes nothing for its producer.
func (m *Manager) prepareForward(a *Appending, i int, r *replica.Replica, item *AppendItem, acks int16) error {
	if self, _ := m.env.Self(); r.Row().Leader != self {
		return fmt.Errorf("%w: %s", ErrNotLeader, r)
	}
	rules := m.produceRules(r.Config(), item.Version)
	// The source applies the topic's codec and timestamp type.
	rules.Compression = record.Compression{}
	if rules.TimestampType == record.LogAppendTime {
		rules.TimestampType, rules.MaxBefore, rules.MaxAfter = record.CreateTime, 0, 0
	}
	var sent []byte
	if magic, _, _ := record.PeekEncoding(item.Records); magic < 2 {
		sent = bytes.Clone(item.Records)
	}
	var batches []byte
	err := log.ToAppend.WithCodecs(func(codecs *record.Codecs) error {
		prepared, err := codecs.PrepareProduce(item.Records, rules)
		batches = bytes.Clone(prepared.Batches)
		return err
	})
	if err != nil {
		r.Traffic.Rejected.Add(int64(len(item.Records)))
		return err
	}
	var split []record.Batch
	for len(batches) > 0 {
		var b record.Batch
		if b, batches, err = record.Next(batches); err != nil {
			return err
		}
		if b.IsTransactional() {
			return fmt.Errorf("%w: %s: a transactional batch requires a transactional ID", ErrTransactionState, r)
		}
		if b.ProducerID() >= 0 { // the source orders this producer's batches, and the log may never see its first
			m.firstBatches.refused.remove(producerOf(item, b))
		}
		b.Assign(0, -1)
		split = append(split, b)
	}
	if len(split) > 1 {
		sent = nil
	}
	for _, b := range split {
		f := &forwardedBatch{item: i, Replica: r, Batch: b, MessageSet: sent, Connection: item.Connection,
			Timeout: item.Timeout, Silent: acks == 0}
		local := AppendItem{Topic: r.ID.Topic, TopicID: item.TopicID, Partition: item.Partition, Version: item.Version, dequeued: true}
		f.AppendLocally = func(records []byte) {
			local.Records = records
			f.local = m.BeginAppend([]AppendItem{local}, acks)
		}
		a.forwarded = append(a.forwarded, f)
	}
	return nil
}

// forward queues all batches of a request at once, so that they can share a request to the source.
func (m *Manager) forward(batches []*forwardedBatch) {
	writes := make([]*mirror.Write, len(batches))
	for i, f := range batches {
		writes[i] = &f.Write
	}
	m.mirrors.Forwarder.Forward(writes)
}

// awaitForwarded gives each forwarded item the result of its first batch, or its first error.
func (a *Appending) awaitForwarded(ctx context.Context, timeout time.Duration) {
	for n, f := range a.forwarded {
		res := f.wait(ctx, timeout)
		isFirst := n == 0 || a.forwarded[n-1].item != f.item
		isFirstError := res.Err != nil && a.results[f.item].Err == nil
		if isFirst || isFirstError {
			a.results[f.item] = res
		}
	}
}

func (f *forwardedBatch) wait(ctx context.Context, timeout time.Duration) AppendResult {
	none := AppendResult{BaseOffset: -1, AppendTime: -1, LogStart: -1}
	// With acks=0, waiting would limit the producer to the few requests that a connection reads ahead.
	if f.Silent && !f.Backlogged && !task.Closed(f.Done) {
		return none
	}
	select {
	case <-f.Done:
	case <-ctx.Done():
		none.Err = fmt.Errorf("forward to the source of %s: %w", f.Replica, context.Cause(ctx))
		return none
	}
	res := AppendResult(f.Outcome)
	if res.Err == nil && f.local != nil {
		local := f.local.Wait(ctx, timeout)[0]
		if beganAtSource := res.BaseOffset >= 0; local.Err != nil || !beganAtSource {
			res = local
		}
	}
	// An error would close the connection, which loses the producer's records for other topics too.
	if f.Silent && !errors.Is(res.Err, ErrNotLeader) {
		return none
	}
	return res
}

// ForwardStatus returns false unless this broker forwards the writes of a partition.
func (m *Manager) ForwardStatus(topic string, partition int32) (ForwardStatus, bool) {
	r, err := m.replicas.Lookup(topic, partition)
	if err != nil {
		return ForwardStatus{}, false
	}
	return m.mirrors.Forwarder.Status(r)
}

// HoldForwards delays the forwarded writes of some topics until their promotion, ReleaseForwards or the end of
// MaxForwardHold. It returns when those under way have been copied back, or at that end.
func (m *Manager) HoldForwards(ctx context.Context, topics []string) {
	m.mirrors.Forwarder.Hold(ctx, topics)
}

// ReleaseForwards ends HoldForwards early.
func (m *Manager) ReleaseForwards(topics []string) { m.mirrors.Forwarder.Release(topics) }

// ForwardMemoryUsage returns the state of the pool for forwarded writes.
func (m *Manager) ForwardMemoryUsage() memory.Usage { return m.mirrors.Forwarder.MemoryUsage() }

// MirrorStatus lists the mirrored partitions that this broker leads, in no order.
func (m *Manager) MirrorStatus() []mirror.Status { return m.mirrors.Status() }
