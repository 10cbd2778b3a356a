//go:build linux

package main

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

const (
	serialTopic = "serial"
	// serialPause separates the requests of a client that waits for each response.
	serialPause = 100 * time.Millisecond

	oldTopic      = "old"
	oldPartitions = 6
	oldRecords    = 200_000
	// oldRate is in records per second. It limits the reader, so that the clients do not take all CPU time.
	oldRate = 100_000
)

var value = make([]byte, recordSize)

// produce sends on a schedule, so that a stall counts against every record that it delays. A record's
// key is the time at which it is due.
func (r *round) produce(ctx context.Context) error {
	c, err := r.client(kgo.DefaultProduceTopic(r.topic()), kgo.RequiredAcks(kgo.LeaderAck()), kgo.ProducerLinger(r.linger),
		kgo.MaxBufferedRecords(max(r.rate, 32<<20/recordSize)))
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	acknowledged := func(_ *kgo.Record, err error) {
		if err != nil {
			fail(err)
		}
	}
	for n := time.Duration(0); ctx.Err() == nil; n++ {
		due := r.start.Add(n * time.Second / time.Duration(r.rate))
		time.Sleep(time.Until(due))
		c.Produce(ctx, &kgo.Record{Key: binary.BigEndian.AppendUint64(nil, uint64(due.UnixNano())), Value: value}, acknowledged)
	}
	return context.Cause(ctx)
}

// consume calls done once all measured records have arrived.
func (r *round) consume(ctx context.Context, from kadm.ListedOffsets, done func()) error {
	offsets := map[int32]kgo.Offset{}
	from.Each(func(o kadm.ListedOffset) { offsets[o.Partition] = kgo.NewOffset().At(o.Offset) })
	c, err := r.client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{r.topic(): offsets}))
	if err != nil {
		return err
	}
	defer c.Close()
	for len(r.delivery) < r.expected() {
		fetches := c.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		now := time.Since(r.start)
		if r.measures(now) {
			r.arrived += fetches.NumRecords()
		}
		for record := range fetches.RecordsAll() {
			if due := time.Duration(int64(binary.BigEndian.Uint64(record.Key)) - r.start.UnixNano()); r.measures(due) {
				r.delivery = append(r.delivery, sample{due, now - due})
			}
		}
	}
	done()
	return nil
}

// repeat times one request after another, with its retries. One that the end of the round interrupts counts with its time so far.
func (r *round) repeat(ctx context.Context, into *samples, c *kgo.Client, request func(context.Context, *kgo.Client, int64) error) error {
	for n := int64(0); clock.Sleep(ctx, serialPause); n++ {
		began := time.Since(r.start)
		err := request(ctx, c, n)
		for kerr.IsRetriable(err) && clock.Sleep(ctx, serialPause) {
			err = request(ctx, c, n)
		}
		if r.measures(began) {
			*into = append(*into, sample{began, time.Since(r.start) - began})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func sendOne(ctx context.Context, c *kgo.Client, n int64) error {
	return c.ProduceSync(ctx, &kgo.Record{Topic: serialTopic, Key: []byte{byte(n)}, Value: value}).FirstErr()
}

func commitOne(ctx context.Context, c *kgo.Client, n int64) error {
	var offsets kadm.Offsets
	offsets.AddOffset(serialTopic, 0, n, -1)
	return kadm.NewClient(c).CommitAllOffsets(ctx, serialTopic, offsets)
}

func (r *round) writeOldData(ctx context.Context, c *kgo.Client) error {
	if !r.reader {
		return nil
	}
	if _, err := createTopic(ctx, c, oldTopic, oldPartitions); err != nil {
		return err
	}
	failure := kgo.AbortingFirstErrPromise(c)
	for n := range oldRecords {
		c.Produce(ctx, &kgo.Record{Topic: oldTopic, Key: []byte{byte(n)}, Value: value}, failure.Promise())
	}
	return failure.Err()
}

// readOldData reads a topic from the disks, again and again.
func (r *round) readOldData(ctx context.Context) (err error) {
	for r.reader && err == nil {
		err = errors.Join(evict(r.dirs, oldTopic), r.readOldDataOnce(ctx))
	}
	return err
}

func (r *round) readOldDataOnce(ctx context.Context) error {
	c, err := r.client(kgo.ConsumeTopics(oldTopic), kgo.FetchMaxWait(100*time.Millisecond))
	if err != nil {
		return err
	}
	defer c.Close()
	for read, began := 0, time.Now(); read < oldRecords; {
		fetches := c.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		read += fetches.NumRecords()
		if r.measures(time.Since(r.start)) {
			r.readOld += fetches.NumRecords()
		}
		clock.Sleep(ctx, time.Duration(read)*time.Second/oldRate-time.Since(began))
	}
	return nil
}
