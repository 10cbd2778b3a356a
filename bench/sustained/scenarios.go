package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/bench/rig/launch"
	"github.com/barnabas-mq/barnabas/bench/rig/measure"
)

// alternate runs the rounds of all systems in turn, and returns them by system.
func (b *bench) alternate(run func(*system) (result, error)) ([][]result, error) {
	all := make([][]result, len(b.systems))
	for range b.rounds {
		for i, s := range b.systems {
			r, err := run(s)
			if err != nil {
				return nil, err
			}
			all[i] = append(all[i], r)
		}
	}
	return all, nil
}

// steady measures the latency of the undisturbed load.
func (b *bench) steady(ctx context.Context) (string, error) {
	all, err := b.alternate(func(s *system) (result, error) { return b.steadyRound(ctx, s) })
	if err != nil {
		return "", err
	}
	t := newTable(fmt.Sprintf("Steady load, %d rounds of %.0f s", b.rounds, b.length.Seconds()),
		"System", "p50 ms", "p99 ms", "Ratio", "p99.9 ms", "Ratio", "Maximum ms", "Disk probe p99, p99.9 ms", "Cores", "JIT %", "Steal %", "Memory MB")
	for i, s := range b.systems {
		r := pooled(all[i])
		if r.deleted == 0 {
			return "", fmt.Errorf("%s deleted no segment; raise -time or -rate, or lower -segment", s.name)
		}
		records, disk := r.records.sorted(), r.disk.sorted()
		memory, err := measure.Resident(s.PIDs())
		if err != nil {
			return "", err
		}
		t.row("%s | %.1f | %.1f | %s | %.1f | %s | %.0f | %.1f, %.1f | %.2f | %.0f | %.0f | %d", s.name, records.ms(50),
			records.ms(99), ratio(all[i], all[0], latency(99)), records.ms(99.9), ratio(all[i], all[0], latency(99.9)),
			records.ms(100), disk.ms(99), disk.ms(99.9), r.cpu, 100*r.jit, 100*r.steal, memory/1e6)
	}
	return t.String(), nil
}

func (b *bench) steadyRound(ctx context.Context, s *system) (result, error) {
	l := load{name: "steady", rate: b.rate, during: lasting(b.length)}
	if b.profile != "" && !s.isKafka() {
		l.during = func(ctx context.Context) error {
			return launch.SaveProfile(ctx, s.Admin[0], filepath.Join(b.profile, s.name+".cpu"), b.length)
		}
	}
	before, err := s.deleted(ctx)
	if err != nil {
		return result{}, err
	}
	r, err := b.round(ctx, s, l)
	if err != nil {
		return r, err
	}
	after, err := s.deleted(ctx)
	r.deleted = after - before
	return r, err
}

// minBytes measures the brokers' CPU use with a consumer that batches its reads.
func (b *bench) minBytes(ctx context.Context) (string, error) {
	l := load{name: "min-bytes", rate: b.rate, during: lasting(b.step / 2),
		consumer: []kgo.Opt{kgo.FetchMinBytes(1 << 20), kgo.FetchMaxWait(5 * time.Second)}}
	all, err := b.alternate(func(s *system) (result, error) { return b.round(ctx, s, l) })
	if err != nil {
		return "", err
	}
	t := newTable(fmt.Sprintf("`fetch.min.bytes` of 1 MiB, %d rounds of %.0f s", b.rounds, b.step.Seconds()/2), "System", "Cores", "Ratio")
	for i, s := range b.systems {
		t.row("%s | %.2f | %s", s.name, pooled(all[i]).cpu, ratio(all[i], all[0], func(r result) float64 { return r.cpu }))
	}
	return t.String(), nil
}

const p99LimitMs = 100

// maxRate searches for the highest rate whose p99 stays below the limit.
func (b *bench) maxRate(ctx context.Context) (string, error) {
	t := newTable(fmt.Sprintf("Highest rate with a p99 below %d ms, steps of %.0f s", p99LimitMs, b.step.Seconds()),
		"System", "Records/s", "Its p99 ms", "Lowest rate that failed", "Its p99 ms")
	for _, s := range b.systems {
		p99 := map[int]string{}
		try := func(rate int) (bool, error) {
			r, err := b.round(ctx, s, load{name: "max-rate", rate: rate, during: lasting(b.step)})
			if errors.Is(err, errSaturated) {
				p99[rate] = "saturated"
				return false, nil
			}
			ms := latency(99)(r)
			p99[rate] = fmt.Sprintf("%.0f", ms)
			return ms < p99LimitMs, err
		}
		passed, failed, err := search(b.rate, func(rate int) (bool, error) {
			if err := b.scaleSegments(ctx, s, rate); err != nil {
				return false, err
			}
			if ok, err := try(rate); ok || err != nil {
				return ok, err
			}
			return try(rate) // one stall of the machine must not decide the search
		})
		if err = errors.Join(err, b.scaleSegments(ctx, s, b.rate), b.stopKafka()); err != nil {
			return "", err
		}
		t.row("%s | %d | %s | %d | %s", s.name, passed, p99[passed], failed, p99[failed])
	}
	return t.String(), nil
}

// scaleSegments makes the partitions roll as often at a higher rate as at -rate. A lower size would
// make them all roll in the same instant from then on, so each gets another fraction of a segment.
func (b *bench) scaleSegments(ctx context.Context, s *system, rate int) error {
	bytes := b.segmentMiB << 20 * max(rate, b.rate) / b.rate
	if err := s.configure(ctx, loadTopic, "segment.bytes", fmt.Sprint(bytes)); err != nil {
		return err
	}
	c, err := s.client(kgo.DefaultProduceTopic(loadTopic), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchMaxBytes(64<<10))
	if err != nil {
		return err
	}
	defer c.Close()
	failure := kgo.AbortingFirstErrPromise(c)
	for p := range loadPartitions {
		for range bytes / recordSize * p / loadPartitions {
			c.Produce(ctx, &kgo.Record{Partition: int32(p), Value: value}, failure.Promise())
		}
	}
	return failure.Err()
}

// search doubles or halves a rate until it has seen both outcomes, and then bisects until they are
// within a fifth of each other. passed is 0 if even an eighth of the first rate fails.
func search(first int, passes func(rate int) (bool, error)) (passed, failed int, err error) {
	for rate := first; rate >= max(first/8, 1) && rate != passed; {
		ok, err := passes(rate)
		if err != nil {
			return 0, 0, err
		}
		if ok {
			passed = rate
		} else {
			failed = rate
		}
		switch {
		case failed == 0:
			rate *= 2
		case passed == 0:
			rate /= 2
		case failed*5 <= passed*6:
			return passed, failed, nil
		default:
			rate = int(math.Sqrt(float64(passed) * float64(failed)))
		}
	}
	return passed, failed, nil
}
