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

func (l *load) newFetchProbe(who, clientID string, offset func(int32) int64) (p *fetchProbe, err error) {
	p = &fetchProbe{load: l, who: who, offset: offset}
	leadersOnly := kgo.MaxVersions(kversion.V2_1_0())
	if p.control, err = l.newClient(leadersOnly); err != nil {
		return nil, err
	}
	if p.reader, err = l.newClient(leadersOnly, kgo.ClientID(clientID)); err != nil {
		p.control.Close()
		return nil, err
	}
	return p, nil
}

func (p *fetchProbe) close() {
	p.reader.Close()
	p.control.Close()
}

// run probes every seed broker until ctx ends. It completes the probes in progress, because
// canceling a request would close the reader's connection.
func (p *fetchProbe) run(ctx context.Context, succeeded func()) {
	var wg sync.WaitGroup
	for broker := range p.o.Brokers {
		wg.Go(func() {
			for pause(ctx, probeEvery) {
				if p.probe(broker) {
					succeeded()
				}
			}
		})
	}
	wg.Wait()
}

// probe reports whether the reader got records of all partitions that the broker serves. It records
// a fault if only the control client gets them for probeRounds.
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
	served := control()
	if len(served) == 0 {
		return false
	}
	waiting, stop := context.WithCancel(p.writers.ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	wg.Go(func() {
		defer stop()
		for {
			if slices.Equal(p.fetch(waiting, p.reader.SeedBrokers()[broker], offsets), served) || !pause(waiting, probeEvery) {
				return
			}
		}
	})
	for range probeRounds {
		if !pause(waiting, probeEvery) {
			return true
		}
		if !slices.Equal(control(), served) {
			return false
		}
	}
	p.ledger.fault(check.Fault{Rule: "withheld", What: fmt.Sprintf("for %v, %s served partitions %v of %s to another client, but not to %s",
		probeRounds*probeEvery, p.o.Brokers[broker], served, p.recordsTopic, p.who)})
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
