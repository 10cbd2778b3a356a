package verify

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

const (
	probeEvery = 250 * time.Millisecond
	// probeRounds take 3 s: the promised bound of 2 s, and one for a busy machine.
	probeRounds = 12
)

// fetchProbe detects a broker that withholds records from a reader. To tell that from an outage, an
// unrelated client sends the same fetch.
type fetchProbe struct {
	*load
	who             string
	reader, control *kgo.Client
	offset          func(partition int32) int64 // of a record that exists
}

// newProbeClient returns a client that only leaders serve. It is closed when the writers end.
func (l *load) newProbeClient(clientID string) (*kgo.Client, error) {
	client, err := l.newClient(kgo.MaxVersions(kversion.V2_1_0()), kgo.ClientID(clientID))
	if err == nil {
		context.AfterFunc(l.writers.ctx, client.Close)
	}
	return client, err
}

// run probes every seed broker until ctx ends. It completes the probes in progress, because
// canceling a request would close the reader's connection.
func (p *fetchProbe) run(ctx context.Context, succeeded func()) {
	var wg sync.WaitGroup
	for broker := range p.o.Brokers {
		wg.Go(func() {
			for clock.Sleep(ctx, probeEvery) {
				if p.probe(broker) {
					succeeded()
				}
			}
		})
	}
	wg.Wait()
}

// probe reports whether the reader got records of all partitions that the broker serves. It records
// a fault if only the control client gets some partition for probeRounds.
func (p *fetchProbe) probe(broker int) bool {
	offsets := make([]int64, p.o.Partitions)
	for i := range offsets {
		offsets[i] = p.offset(int32(i))
	}
	control := func() []int32 {
		ctx, cancel := context.WithTimeout(p.writers.ctx, time.Second)
		defer cancel()
		return p.fetch(ctx, p.control.SeedBrokers()[broker], offsets)
	}
	// owed holds the partitions that the control client has received in every round, and the reader in none.
	owed := control()
	if len(owed) == 0 {
		return false
	}
	ctx, cancel := context.WithCancel(p.writers.ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	responses, pending := make(chan []int32, 1), false
	for range probeRounds {
		if !pending {
			pending = true
			wg.Go(func() { responses <- p.fetch(ctx, p.reader.SeedBrokers()[broker], offsets) })
		}
		if !clock.Sleep(ctx, probeEvery) {
			return false
		}
		if len(responses) > 0 {
			received := <-responses
			pending = false
			if owed = slices.DeleteFunc(owed, func(p int32) bool { return slices.Contains(received, p) }); len(owed) == 0 {
				return true
			}
		}
		served := control() // leaders may move meanwhile
		if owed = slices.DeleteFunc(owed, func(p int32) bool { return !slices.Contains(served, p) }); len(owed) == 0 {
			return false
		}
	}
	p.ledger.fault(check.Fault{Rule: "withheld", What: fmt.Sprintf("for %v, %s served partitions %v of %s to another client, but not to %s",
		probeRounds*probeEvery, p.o.Brokers[broker], owed, p.recordsTopic, p.who)})
	return false
}

// fetch returns the partitions of which the broker sends records, in order.
func (p *fetchProbe) fetch(ctx context.Context, broker *kgo.Broker, offsets []int64) (served []int32) {
	topic := kmsg.FetchRequestTopic{Topic: p.recordsTopic}
	for i, offset := range offsets {
		part := kmsg.NewFetchRequestTopicPartition()
		part.Partition, part.FetchOffset, part.PartitionMaxBytes = int32(i), offset, 1<<20
		topic.Partitions = append(topic.Partitions, part)
	}
	req := kmsg.NewPtrFetchRequest()
	req.Topics = []kmsg.FetchRequestTopic{topic}
	resp, err := req.RequestWith(ctx, broker)
	if err != nil {
		return nil
	}
	for _, t := range resp.Topics {
		for _, part := range t.Partitions {
			if len(part.RecordBatches) > 0 {
				served = append(served, part.Partition)
			}
		}
	}
	slices.Sort(served)
	return served
}
