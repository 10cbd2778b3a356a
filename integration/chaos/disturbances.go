package main

import (
	"context"

	"github.com/barnabas-mq/barnabas/integration/chaos/apps"
	"github.com/barnabas-mq/barnabas/integration/chaos/gateway"
)

// disturbance begins a fault of an application's connections or input. Its result ends the fault, and returns why
// the fault affected nothing, if it did not.
type disturbance func(context.Context, *apps.Run, step) (end func() (missed error))

// ended is the result of a disturbance that leaves nothing to undo.
func ended(missed error) func() error { return func() error { return missed } }

func atGateway(effect gateway.Effect) disturbance {
	return func(_ context.Context, _ *apps.Run, s step) func() error {
		return s.instance.Impose(effect, s.Latency())
	}
}

func rebalance(ctx context.Context, _ *apps.Run, s step) func() error {
	leave, err := s.instance.Rebalance(ctx)
	if err != nil {
		return ended(err)
	}
	return func() error {
		leave()
		return nil
	}
}

func expireSession(ctx context.Context, _ *apps.Run, s step) func() error {
	return ended(s.instance.ExpireSessions(ctx))
}

func duplicate(_ context.Context, r *apps.Run, s step) func() error { return ended(r.Duplicate(s.app)) }

func poison(forms ...apps.Poison) disturbance {
	return func(_ context.Context, r *apps.Run, s step) func() error { return ended(r.Poison(s.app, forms)) }
}
