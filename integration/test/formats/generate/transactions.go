package main

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/test/formats"
)

// transactionTimeout is the largest that a node accepts by default. It does not run while the node is down, so
// an open transaction is still open when the test starts.
const transactionTimeout = 15 * time.Minute

// transact commits one transaction and aborts the next of the same producer.
func (w *writer) transact(topic string) error {
	if !w.supports(kmsg.EndTxn) {
		return nil
	}
	id := topic + "-ended"
	client, err := w.client(kgo.TransactionalID(id), kgo.TransactionTimeout(transactionTimeout))
	if err != nil {
		return err
	}
	committed, err := w.beginTransaction(client, id, topic, formats.Committed, 7)
	if err != nil {
		return err
	}
	if err := client.EndTransaction(w.ctx, kgo.TryCommit); err != nil {
		return fmt.Errorf("committing a transaction: %w", err)
	}
	w.contents.Offsets[committed.Group] = committed.Offsets
	if _, err := w.beginTransaction(client, id, topic, formats.Aborted, 8); err != nil {
		return err
	}
	if err := client.EndTransaction(w.ctx, kgo.TryAbort); err != nil {
		return fmt.Errorf("aborting a transaction: %w", err)
	}
	return nil
}

func (w *writer) leaveTransactionOpen(topic string) error {
	if !w.supports(kmsg.EndTxn) {
		return nil
	}
	id := topic + "-open"
	client, err := w.client(kgo.TransactionalID(id), kgo.TransactionTimeout(transactionTimeout))
	if err != nil {
		return err
	}
	w.contents.Open, err = w.beginTransaction(client, id, topic, formats.Open, 11)
	return err
}

// beginTransaction writes to partitions 0 and 1 in a new transaction, and adds an offset of partition 0 to it.
// The group has the name of the transactional ID.
func (w *writer) beginTransaction(client *kgo.Client, id, topic string, outcome formats.Outcome, offset int64) (*formats.Transaction, error) {
	if err := client.BeginTransaction(); err != nil {
		return nil, err
	}
	for partition := range int32(2) {
		if err := w.contents.Produce(w.ctx, client, topic, partition, outcome); err != nil {
			return nil, err
		}
	}
	producer, epoch, err := client.ProducerID(w.ctx)
	if err != nil {
		return nil, err
	}

	add := kmsg.NewPtrAddOffsetsToTxnRequest()
	add.TransactionalID, add.ProducerID, add.ProducerEpoch, add.Group = id, producer, epoch, id
	added, err := add.RequestWith(w.ctx, client)
	if err == nil {
		err = kerr.ErrorForCode(added.ErrorCode)
	}
	if err != nil {
		return nil, fmt.Errorf("adding a group to the transaction: %w", err)
	}

	pending := formats.Offset{At: offset, Metadata: string(outcome)}
	commit := kmsg.NewPtrTxnOffsetCommitRequest()
	commit.TransactionalID, commit.ProducerID, commit.ProducerEpoch, commit.Group = id, producer, epoch, id
	commit.Topics = []kmsg.TxnOffsetCommitRequestTopic{{
		Topic: topic, TopicID: [16]byte(w.contents.Topics[topic].ID),
		Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: pending.At, LeaderEpoch: -1, Metadata: &pending.Metadata}},
	}}
	committed, err := commit.RequestWith(w.ctx, client)
	if err == nil {
		err = kerr.ErrorForCode(committed.Topics[0].Partitions[0].ErrorCode)
	}
	if err != nil {
		return nil, fmt.Errorf("committing an offset in the transaction: %w", err)
	}
	return &formats.Transaction{ID: id, ProducerID: producer, ProducerEpoch: epoch, Group: id, Offsets: map[string]formats.Offset{topic + "/0": pending}}, nil
}
