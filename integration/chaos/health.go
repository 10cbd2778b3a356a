package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/harness"
	"github.com/barnabas-mq/barnabas/internal/clock"
)

// outageLimit is how long a partition may be unusable while /healthz reports nothing (C17).
const outageLimit = 30 * time.Second

// healthLedger compares what clients can do with what the nodes report.
type healthLedger struct {
	limit time.Duration

	mu         sync.Mutex
	succeeded  map[string]time.Time // by operation, such as "read t-0": its last success, or first sighting
	green, red time.Time            // the last response of each kind from any node
	greenSince time.Time            // start of the uninterrupted green responses
}

func newHealthLedger(limit time.Duration) *healthLedger {
	return &healthLedger{limit: limit, succeeded: map[string]time.Time{}}
}

func (l *healthLedger) attempted(operation string, ok bool, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, known := l.succeeded[operation]; ok || !known {
		l.succeeded[operation] = now
	}
}

// reported records one node's health, and returns an error if an outage is being hidden. Health
// must have been green for two thirds of the limit, because a restarted node needs time to detect one.
func (l *healthLedger) reported(green bool, now time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !green {
		l.red = now
		return nil
	}
	if !l.red.Before(l.green) || now.Sub(l.green) > l.limit/3 { // a gap: no node was responding
		l.greenSince = now
	}
	l.green = now
	var failing []string
	for operation, at := range l.succeeded {
		if now.Sub(at) >= l.limit {
			failing = append(failing, operation)
		}
	}
	if failing == nil || now.Sub(l.greenSince) < l.limit*2/3 {
		return nil
	}
	slices.Sort(failing)
	return fmt.Errorf("C17: no node's /healthz reports a problem, but for %v clients could not %s", l.limit, strings.Join(failing, ", "))
}

// isGreen queries /healthz. A directory that was set aside explains no outage, and would disable
// the check for the rest of the run.
func isGreen(ctx context.Context, admin string) (bool, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+admin+"/healthz?verbose", nil)
	if err != nil {
		return false, err
	}
	resp, err := adminClient.Do(req)
	if err != nil {
		return false, err
	}
	defer resp.Body.Close()
	type reason struct{ Name string }
	var body struct{ Reasons []reason }
	err = json.NewDecoder(resp.Body).Decode(&body)
	return !slices.ContainsFunc(body.Reasons, func(r reason) bool { return r.Name != "unknown directory" }), err
}

// watchHealth probes the topics and canaryTopic until stop is called, and passes the first
// violation to fail. The client's seeds must be all brokers.
func watchHealth(client *kgo.Client, admins, topics []string, limit time.Duration, fail func(error)) (stop func()) {
	ledger := newHealthLedger(limit)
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
			green, err := isGreen(ctx, admin)
			if err != nil { // the other nodes must report what a dead one causes
				return
			}
			if err := ledger.reported(green, time.Now()); err != nil {
				once.Do(func() { fail(err) })
			}
		})
	}
	return func() { cancel(); wg.Wait() }
}

// checkHealth runs C17 until stop is called. Kafka and earlier versions do not promise it.
func (c *chaos) checkHealth(replicas int16) (stop func()) {
	if c.cluster.kafka || c.cluster.earlier {
		return func() {}
	}
	var admins []string
	for _, n := range c.cluster.Nodes {
		admins = append(admins, n.Admin)
	}
	harness.CreateTopic(&c.t, []string{c.cluster.running()[0].Kafka}, canaryTopic, int32(len(admins)), cmp.Or(replicas, 3), nil)
	return watchHealth(harness.Client(&c.t, c.cluster.Brokers()), admins, c.load.Whole(), outageLimit, func(err error) { c.t.Error(err) })
}
