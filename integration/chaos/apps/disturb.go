package apps

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/chaos/gateway"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// This file has the faults of an instance's connections and of an application's input. An error of theirs says why
// the fault affected nothing.

// Impose begins a fault of the instance's connections; see gateway.Gateway.Impose.
func (in *Instance) Impose(effect gateway.Effect, latency time.Duration) (heal func() error) {
	if slices.Contains([]gateway.Effect{gateway.CutAll, gateway.CutBrokers, gateway.CutZooKeeper}, effect) {
		in.app.noteInterruption()
	}
	return in.gateway.Impose(effect, latency)
}

// Rebalance adds a member to the instance's group, until leave is called.
func (in *Instance) Rebalance(ctx context.Context) (leave func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, in.app.timeout())
	defer cancel()
	var topics []string
	if in.app.feed != nil {
		topics = in.app.feed.Names()
	}
	leave, err = in.gateway.Rebalance(ctx, topics)
	if err == nil {
		in.app.noteInterruption()
	}
	return leave, err
}

// ExpireSessions ends the instance's ZooKeeper sessions and its memberships of groups.
func (in *Instance) ExpireSessions(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, in.app.timeout())
	defer cancel()
	client := in.run.client()
	defer client.Close()
	in.app.noteInterruption()
	return in.gateway.ExpireSessions(ctx, client)
}

// Readers returns the names of all instances that consume the topic of an application.
func (r *Run) Readers(name string) (instances []string) {
	for _, a := range r.apps {
		for i := 1; i <= a.Instances && a.feed == r.app(name).feed; i++ {
			instances = append(instances, fmt.Sprint(a.Name, "/", i))
		}
	}
	return instances
}

const (
	// duplicated is the number of records that Duplicate sends again.
	duplicated = 10
	// maxPoisoned bounds the partitions that get poison records.
	maxPoisoned = 10
	// largeValue is just below the default limits of brokers and clients, in bytes.
	largeValue = 990_000
)

var errNoInput = errors.New("its topic had no record yet")

// Duplicate sends the latest records of an application's topic again, each to its partition.
func (r *Run) Duplicate(name string) error {
	f := r.app(name).feed
	records := f.records()
	if len(records) == 0 {
		return errNoInput
	}
	client := r.manualProducer()
	defer client.Close()
	for _, in := range records[max(0, len(records)-duplicated):] {
		err := f.addExtra(client, &kgo.Record{Topic: in.Topic, Partition: in.Partition, Key: in.key, Value: in.value})
		if err != nil {
			r.t.Fatalf("cannot send a duplicate to %s: %v", in.Topic, err)
		}
	}
	return nil
}

// Poison is a form of record that an application may be unable to parse.
type Poison int

// The forms.
const (
	Empty Poison = iota
	Null
	InvalidUTF8
	Truncated
	Large
)

// value returns a poison value, in which the matcher finds no identity. like is a valid one.
func (p Poison) value(like []byte, m *matcher) []byte {
	switch p {
	case Empty:
		return []byte{}
	case InvalidUTF8:
		return []byte("\xff\xfe poison \xc3\x28")
	case Truncated:
		cut := like[:len(like)/2]
		for len(cut) > 0 && m.find(string(cut)) != nil {
			cut = cut[:len(cut)/2]
		}
		return cut
	case Large:
		return bytes.Repeat([]byte{'~'}, largeValue)
	}
	return nil
}

// Poison sends a record of each form to the partitions of an application's topic that were written last.
func (r *Run) Poison(name string, forms []Poison) error {
	f := r.app(name).feed
	client := r.manualProducer()
	defer client.Close()
	poisoned := map[partition]bool{}
	for _, in := range slices.Backward(f.records()) {
		if poisoned[in.partition()] || len(poisoned) == maxPoisoned {
			continue
		}
		poisoned[in.partition()] = true
		for _, form := range forms {
			err := f.addPoison(client, in, form.value(in.value, f.matcher))
			if err != nil {
				r.t.Fatalf("cannot send a poison record to %s: %v", in.Topic, err)
			}
		}
	}
	if len(poisoned) == 0 {
		return errNoInput
	}
	return nil
}

// poisonKey replaces the key of a real record, which a null value would delete, and a log line would name.
const poisonKey = "poison"

// addPoison sends a value to the partition of a record. It halves one that exceeds the topic's limit.
func (f *feed) addPoison(client *kgo.Client, beside topicRecord, value []byte) error {
	for {
		rec := &kgo.Record{Topic: beside.Topic, Partition: beside.Partition, Value: value}
		if beside.key != nil {
			rec.Key = []byte(poisonKey)
		}
		err := f.addExtra(client, rec)
		isTooLarge := errors.Is(err, kerr.MessageTooLarge) || errors.Is(err, kerr.RecordListTooLarge)
		if !isTooLarge || len(value) == 0 {
			return err
		}
		value = value[:len(value)/2]
	}
}

// addExtra sends a record that no application has to process.
func (f *feed) addExtra(client *kgo.Client, rec *kgo.Record) error {
	ctx, cancel := context.WithTimeout(f.run.ctx, harness.StartLimit)
	defer cancel()
	err := client.ProduceSync(ctx, rec).FirstErr()
	if err != nil {
		return err
	}
	place := summarize(rec).Place()
	f.run.Trace("extra", place.String())
	f.mu.Lock()
	defer f.mu.Unlock()
	f.extra[place] = true
	return nil
}

// manualProducer returns a client that sends each record to the partition that the record names.
func (r *Run) manualProducer() *kgo.Client {
	return r.client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0))
}
