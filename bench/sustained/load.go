package main

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"os"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/barnabas-mq/barnabas/bench/rig/measure"
)

const (
	// rampUp is the unmeasured start of a round, in which clients open connections and fetch sessions.
	rampUp = time.Second
	// maxLag is how long after the end of a round its last record may arrive.
	maxLag = 10 * time.Second
)

var errSaturated = errors.New("the system cannot keep up with the load")

var value = func() []byte {
	b := make([]byte, recordSize)
	_, _ = rand.Read(b) // never fails
	return b
}()

// load describes one round.
type load struct {
	name     string
	rate     int // records per second
	consumer []kgo.Opt
	during   func(context.Context) error // the round measures the records that are due while it runs
}

// lasting returns a load.during that only waits.
func lasting(d time.Duration) func(context.Context) error {
	return func(ctx context.Context) error {
		select {
		case <-time.After(d):
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// result is what one round measured.
type result struct {
	length  time.Duration
	records series  // from the scheduled send to the consumer
	disk    series  // of the probe's syncs
	cpu     float64 // cores used by all brokers
	jit     float64 // the share of cpu that JIT compilers used
	steal   float64 // the share of the machine's CPU time that its hypervisor withheld
	deleted int64   // records, by retention; only steady rounds count them
}

// openLoop sends records on a schedule, without waiting for earlier ones. A stall therefore counts
// against every record that it delays. A record's key is its position in the schedule.
type openLoop struct {
	producer, consumer *kgo.Client
	rate               int
	start              time.Time
	total              atomic.Int64 // the number of records to await; MaxInt64 until the round ends
}

func (o *openLoop) due(n int64) time.Duration {
	return time.Duration(n) * time.Second / time.Duration(o.rate)
}

// produce runs until ctx ends, so that the last measured records meet the same load as the others.
func (o *openLoop) produce(ctx context.Context, fail func(error)) {
	acknowledged := func(_ *kgo.Record, err error) {
		if err != nil {
			fail(err)
		}
	}
	for n := int64(0); ctx.Err() == nil; n++ {
		time.Sleep(o.due(n) - time.Since(o.start))
		o.producer.Produce(context.Background(), &kgo.Record{Key: binary.BigEndian.AppendUint64(nil, uint64(n)), Value: value}, acknowledged)
	}
}

// consume returns once each of the first o.total records has arrived.
func (o *openLoop) consume(ctx context.Context) (series, error) {
	var all series // by position in the schedule; took is 0 until the record arrives
	for complete := int64(0); complete < o.total.Load(); {
		fetches := o.consumer.PollFetches(ctx)
		now := time.Since(o.start)
		if err := fetches.Err(); ctx.Err() != nil {
			return nil, context.Cause(ctx)
		} else if errors.Is(err, kerr.OffsetOutOfRange) {
			return nil, fmt.Errorf("%w: retention overtook the consumer", errSaturated)
		} else if err != nil {
			return nil, err
		}
		for r := range fetches.RecordsAll() {
			n := int64(binary.BigEndian.Uint64(r.Key))
			all = append(all, make(series, max(0, n+1-int64(len(all))))...)
			if all[n].took != 0 {
				return nil, fmt.Errorf("record %d arrived twice", n)
			}
			all[n] = sample{at: o.due(n), took: now - o.due(n)}
		}
		for complete < int64(len(all)) && all[complete].took != 0 {
			complete++
		}
	}
	return all[:o.total.Load()], nil
}

func newOpenLoop(ctx context.Context, s *system, l load) (*openLoop, error) {
	ends, err := s.admin.ListEndOffsets(ctx, loadTopic)
	if err = errors.Join(err, ends.Error()); err != nil {
		return nil, err
	}
	offsets := map[int32]kgo.Offset{}
	ends.Each(func(o kadm.ListedOffset) { offsets[o.Partition] = kgo.NewOffset().At(o.Offset) })
	o := &openLoop{rate: l.rate}
	o.total.Store(math.MaxInt64)
	o.producer, err = s.client(kgo.DefaultProduceTopic(loadTopic), kgo.ProducerLinger(time.Millisecond),
		kgo.MaxBufferedRecords(32<<20/recordSize), kgo.RecordDeliveryTimeout(time.Minute))
	if err != nil {
		return nil, err
	}
	o.consumer, err = s.client(append(l.consumer, kgo.ConsumeResetOffset(kgo.NoResetOffset()),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{loadTopic: offsets}))...)
	if err != nil {
		o.producer.Close()
	}
	return o, err
}

// round runs one load against one system.
func (b *bench) round(parent context.Context, s *system, l load) (r result, err error) {
	if err := b.settle(parent); err != nil {
		return r, err
	}
	o, err := newOpenLoop(parent, s, l)
	if err != nil {
		return r, err
	}
	defer o.consumer.Close()
	defer o.producer.Close()
	ctx, stop := context.WithCancelCause(parent)
	defer stop(nil)
	stolenBefore, err := stolen()
	if err != nil {
		return r, err
	}
	var clients errgroup.Group
	var from time.Duration
	o.start = time.Now()
	clients.Go(func() error {
		o.produce(ctx, stop)
		return o.producer.Flush(parent) // no record may arrive in the next round
	})
	clients.Go(func() (err error) {
		r.disk, err = probeDisk(ctx, b.dir, o.start)
		return err
	})
	clients.Go(func() error {
		time.Sleep(rampUp)
		from = time.Since(o.start)
		used, err := s.metered(func() (err error) {
			r.jit, err = measure.JITShare(s.PIDs(), func() error { return l.during(ctx) })
			return err
		})
		r.length = time.Since(o.start) - from
		r.cpu = used.Seconds() / r.length.Seconds()
		if err == nil {
			o.total.Store(int64((from + r.length).Seconds() * float64(l.rate)))
			_ = lasting(maxLag)(ctx) // ctx ends when the consumer is done
			err = errSaturated
		}
		stop(err)
		return nil
	})
	records, err := o.consume(ctx)
	stop(err)
	if err = errors.Join(err, clients.Wait()); err != nil {
		return r, fmt.Errorf("%s, %s at %d/s: %w", s.name, l.name, l.rate, err)
	}
	r.records, r.disk = records.window(from, r.length), r.disk.window(from, r.length)
	stolenAfter, err := stolen()
	r.steal = (stolenAfter - stolenBefore).Seconds() / time.Since(o.start).Seconds()
	b.progress(s, l, r)
	return r, err
}

// metered returns the CPU time that the brokers use while work runs.
func (s *system) metered(work func() error) (time.Duration, error) {
	before, err := measure.CPU(s.PIDs())
	if err != nil {
		return 0, err
	}
	if err := work(); err != nil {
		return 0, err
	}
	after, err := measure.CPU(s.PIDs())
	return after - before, err
}

func (b *bench) progress(s *system, l load, r result) {
	d := r.records.sorted()
	fmt.Fprintf(os.Stderr, "%s, %s at %d/s for %.0f s: p50 %.1f, p99 %.1f, p99.9 %.1f ms; disk p99 %.1f ms; %.2f cores, JIT %.0f%%, steal %.0f%%\n",
		s.name, l.name, l.rate, r.length.Seconds(), d.ms(50), d.ms(99), d.ms(99.9), r.disk.sorted().ms(99), r.cpu, 100*r.jit, 100*r.steal)
	if b.verbose {
		fmt.Fprintf(os.Stderr, "  records %3.0f\n  disk    %3.0f\n", r.records.perSecond(100), r.disk.perSecond(100))
	}
}
