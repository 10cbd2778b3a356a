package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/test/formats"
	"github.com/barnabas-mq/barnabas/transfer/livedata"
)

// abortTransaction creates formats.MarkerTopic, whose partition 0 begins with an aborted transaction.
func (w *writer) abortTransaction() error {
	if err := w.createTopic(formats.MarkerTopic); err != nil {
		return err
	}
	client, err := w.client(kgo.TransactionalID(formats.MarkerTopic))
	if err != nil {
		return err
	}
	if _, err := w.beginTransaction(client, formats.MarkerTopic, formats.MarkerTopic, formats.Aborted, 1); err != nil {
		return err
	}
	return client.EndTransaction(w.ctx, kgo.TryAbort)
}

// skipMarker corrupts that transaction's marker in the stopped node, and lets a recovery skip it. If the
// release records no skip, it restores the intact data.
func (n *node) skipMarker(ctx context.Context) error {
	data, intact := filepath.Join(n.dir, dataDir), filepath.Join(n.dir, "intact")
	if err := n.copyData(ctx, intact); err != nil {
		return err
	}
	live, err := livedata.Resolve(data)
	if err != nil {
		return err
	}
	log := filepath.Join(live, "partitions", formats.MarkerTopic+"-0")
	if err := corruptMarker(log); err != nil {
		return err
	}
	if err := n.start(); err != nil {
		return err
	}
	if err := errors.Join(n.awaitReady(ctx), n.stop()); err != nil {
		return err
	}
	if skips, err := filepath.Glob(filepath.Join(log, "*.skipped")); len(skips) > 0 || err != nil {
		return err
	}
	fmt.Println("the release wrote no .skipped file, so its samples have no corruption")
	return errors.Join(os.RemoveAll(data), os.Rename(intact, data))
}

// corruptMarker corrupts the second batch of a log, and removes the files that spare a recovery from reading it.
func corruptMarker(log string) error {
	const lengthAt, magicAt = 8, 16 // in a batch, whose length counts the bytes behind that field
	segment := filepath.Join(log, "00000000000000000000.log")
	batches, err := os.ReadFile(segment)
	if err != nil {
		return err
	}
	second := lengthAt + 4 + binary.BigEndian.Uint32(batches[lengthAt:])
	batches[second+magicAt] = 0xff
	snapshots, err := filepath.Glob(filepath.Join(log, "*.producers"))
	for _, file := range append(snapshots, filepath.Join(log, "..", "barnabas.closed")) {
		err = errors.Join(err, os.Remove(file))
	}
	return errors.Join(err, os.WriteFile(segment, batches, 0))
}
