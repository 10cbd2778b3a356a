package main

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/bench/rig/measure"
)

// compare measures a comparison's operations on new clusters, and adds them to the report.
func (o options) compare(ctx context.Context, c comparison, out *report) (err error) {
	var systems []*system
	for _, name := range []string{c.peer, barnabas} {
		if o.only != "" && o.only != name {
			continue
		}
		s, startErr := start(ctx, name, o.bin, c)
		if startErr != nil {
			return fmt.Errorf("%s: %w", name, startErr)
		}
		defer func() { err = errors.Join(err, s.close()) }()
		if err := o.warmUp(ctx, s, c.operations, out); err != nil {
			return fmt.Errorf("%s: warm-up: %w", name, err)
		}
		systems = append(systems, s)
	}
	if systems == nil {
		return nil
	}
	syscall.Sync() // writing back the warm-up's data must not slow a round
	for _, roundTrip := range o.roundTrips {
		for _, s := range systems {
			if err := s.SetRoundTrip(roundTrip); err != nil {
				return err
			}
		}
		for _, op := range c.operations {
			for _, concurrent := range []int{1, clients} {
				var r row
				if err := measure.UntilJITWarm(func() (share float64, err error) {
					r = row{operation: op, peer: c.peer, roundTrip: roundTrip, clients: concurrent}
					err = o.measure(ctx, systems, &r)
					warmsPeer := r.compiling != nil && o.jitTime > 0
					if !warmsPeer {
						return 0, err
					}
					return mean(r.compiling), err
				}); err != nil {
					return err
				}
				out.addRow(r)
			}
		}
	}
	return nil
}

// warmUp runs the operations at full speed and without delay: once on barnabas, and on a peer until
// its JIT compiler is mostly idle.
func (o options) warmUp(ctx context.Context, s *system, operations []operation, out *report) error {
	pass := func() error {
		for _, op := range operations {
			err := saturate(ctx, s.loads[op.name], o.length)
			// At full speed, an offset commit of Kafka 1.1.1 occasionally times out.
			isKafkasTimeout := s.name == kafka && errors.Is(err, kerr.RequestTimedOut)
			if err != nil && !isKafkasTimeout {
				return fmt.Errorf("%s: %w", op.name, err)
			}
		}
		return nil
	}
	if err := pass(); err != nil || s.name == barnabas {
		return err
	}
	began := time.Now()
	if err := measure.AwaitJIT(s.PIDs(), o.jitTime, pass); err != nil {
		return err
	}
	out.addWarmUp(s.name, time.Since(began), o.jitTime)
	return nil
}

// measure adds the rounds to a row. The systems take turns to go first.
func (o options) measure(ctx context.Context, systems []*system, r *row) error {
	for round := range o.rounds {
		for i := range systems {
			s := systems[(i+round)%len(systems)]
			var took sample
			compiling, err := measure.JITShare(s.PIDs(), func() (err error) {
				took, err = timeRound(ctx, s.loads[r.operation.name], clientSets(r.clients, round), o.length)
				return err
			})
			if err == nil {
				err = r.add(s.name, took, compiling)
			}
			if err != nil {
				return fmt.Errorf("%s: %s at %v: %w", s.name, r.operation.name, r.roundTrip, err)
			}
		}
	}
	return nil
}
