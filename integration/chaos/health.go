package main

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/audit"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// watchHealth probes the topics and canaryTopic until stop is called, and passes the first
// violation to fail. The client's seeds must be all brokers.
func watchHealth(client *kgo.Client, admins, topics []string, limit time.Duration, fail func(error)) (stop func()) {
	ledger := audit.NewHealthLedger(limit)
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	repeat := func(f func()) {
		wg.Go(func() {
			for clock.Sleep(ctx, limit/15) {
				f()
			}
		})
	}
	for _, broker := range client.SeedBrokers() {
		repeat(func() { probePartitions(ctx, broker, topics, ledger) })
	}
	var once sync.Once
	for _, admin := range admins {
		repeat(func() {
			green, err := audit.IsGreen(ctx, admin)
			if err != nil { // the other nodes must report what a dead one causes
				return
			}
			if err := ledger.Reported(green, time.Now()); err != nil {
				once.Do(func() { fail(err) })
			}
		})
	}
	return func() { cancel(); wg.Wait() }
}

// checkHealth creates canaryTopic, and checks that the nodes' health endpoints report outages (C17) until stop is
// called. Kafka and earlier versions do not promise that, and in a comparison the probes would load only some systems.
func (c *chaos) checkHealth(replicas int16) (stop func()) {
	if c.cluster.kafka || c.cluster.earlier || c.cluster.compared {
		return func() {}
	}
	c.ran("C17")
	var admins []string
	for _, n := range c.cluster.Nodes {
		admins = append(admins, n.Admin)
	}
	harness.CreateTopic(&c.t, []string{c.cluster.running()[0].Kafka}, canaryTopic, int32(len(admins)), cmp.Or(replicas, 3), nil)
	return watchHealth(harness.Client(&c.t, c.cluster.Brokers()), admins, c.injector.topics, audit.OutageLimit, func(err error) { c.t.Error(err) })
}
