package main

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// rampUp is the unmeasured start of a fixed-rate round, in which clients open their connections
// and fetch sessions.
const rampUp = 250 * time.Millisecond

// fixedRate produces keyed records on a schedule while one consumer tails the topic.
func fixedRate(ctx context.Context, b *bench, s *side) (result, error) {
	return withOpenLoop(ctx, b, s, func(loop openLoop) (result, error) {
		return s.timed(func() ([]time.Duration, error) { return loop.run(ctx, b.length) })
	})
}

// withOpenLoop connects a producer and a tailing consumer, and calls measure after their ramp-up.
func withOpenLoop(ctx context.Context, b *bench, s *side, measure func(openLoop) (result, error), opts ...kgo.Opt) (result, error) {
	producer, err := franzProducer(ctx, s, append(opts, kgo.ProducerLinger(time.Millisecond))...)
	if err != nil {
		return result{}, err
	}
	defer producer.Close()
	ends, err := kadm.NewClient(producer).ListEndOffsets(ctx, s.data.name)
	if err = errors.Join(err, ends.Error()); err != nil {
		return result{}, err
	}
	offsets := map[int32]kgo.Offset{}
	ends.Each(func(o kadm.ListedOffset) { offsets[o.Partition] = kgo.NewOffset().At(o.Offset) })
	consumer, err := s.data.client(append(opts, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{s.data.name: offsets}))...)
	if err != nil {
		return result{}, err
	}
	defer consumer.Close()
	loop := openLoop{producer: producer, consumer: consumer, value: randomBytes(s.size), rate: cmp.Or(s.rate, b.rate)}
	if _, err := loop.run(ctx, rampUp); err != nil {
		return result{}, err
	}
	return measure(loop)
}

// openLoop sends records without waiting for earlier ones.
type openLoop struct {
	producer, consumer *kgo.Client
	value              []byte
	rate               int // records per second
}

// run returns each record's latency from its scheduled send to its consumption, so a stall counts
// against every record that it delays. A record's key is its scheduled time since the start.
func (o openLoop) run(ctx context.Context, length time.Duration) ([]time.Duration, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, length+time.Minute, errors.New("records were not consumed within a minute; lower -rate"))
	defer cancel()
	total := o.records(length)
	work, start := newLoad(ctx), time.Now()
	work.client(func() error { return o.produce(ctx, work, start, total) })
	latencies := make([]time.Duration, 0, total)
	var err error
	for len(latencies) < total && err == nil {
		fetches := o.consumer.PollFetches(work.ctx)
		now := time.Since(start)
		for r := range fetches.RecordsAll() {
			if r.Key != nil { // franzProducer's probe has no key
				latencies = append(latencies, now-time.Duration(binary.BigEndian.Uint64(r.Key)))
			}
		}
		err = fetches.Err()
	}
	return latencies, cmp.Or(work.end(), err)
}

func (o openLoop) records(length time.Duration) int {
	return max(1, int(length.Seconds()*float64(o.rate)))
}

// produce sends total records on the schedule that begins at start, unless work ends first.
func (o openLoop) produce(ctx context.Context, work *load, start time.Time, total int) error {
	for n := 0; n < total && work.ctx.Err() == nil; n++ {
		due := time.Duration(n) * time.Second / time.Duration(o.rate)
		time.Sleep(due - time.Since(start))
		o.producer.Produce(ctx, &kgo.Record{Key: binary.BigEndian.AppendUint64(nil, uint64(due)), Value: o.value}, work.acked)
	}
	return o.producer.Flush(ctx)
}
