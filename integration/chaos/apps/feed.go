package apps

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/verify"
	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/plan"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// This file produces the records that the applications consume, either generated or from the lines of an input file.
// It also reads each topic, to learn what the cluster has stored. The run's baseline is its first phase, without
// faults. A matcher extracts a record's identity, by which the applications' output is compared with the topic.

// defaultRate is the number of generated records per second.
const defaultRate = 50

// feed produces the input of one plan.Topic with acks=all, and follows what the topic holds.
type feed struct {
	plan.Topic
	run        *Run
	lines      []*kgo.Record // of the input file; nil without one
	partitions []partition
	matcher    *matcher
	copiers    []*app              // the applications whose output this topic is
	ends       map[partition]int64 // as of the last readBack

	stopPacing context.CancelFunc
	produced   chan struct{} // closed when every record has a response
	acks       check.History

	mu      sync.Mutex
	pending map[*kgo.Record]time.Time // when each unacknowledged record was sent
	acked   int
	failure error         // of the first rejected record
	stored  []topicRecord // in the order of offsets within each partition
	readAt  map[check.Record]time.Time
	extra   map[check.Place]bool // the duplicate and poison records that faults have added
}

func (r *Run) newFeed(t plan.Topic) *feed {
	f := &feed{Topic: t, run: r, produced: make(chan struct{}), pending: map[*kgo.Record]time.Time{}, readAt: map[check.Record]time.Time{},
		extra: map[check.Place]bool{}}
	var labels map[string]string
	switch t.Input {
	case plan.None:
	case "":
		f.matcher = matchNumbered(t.Name)
	default:
		var err error
		f.lines, labels, err = ReadInput(t)
		if err != nil {
			r.t.Fatal(err)
		}
		var values []string
		for _, line := range f.lines {
			values = append(values, cmp.Or(labels[string(line.Value)], string(line.Value)))
		}
		f.matcher = matchValues(values)
	}
	if t.ID != "" {
		f.matcher = &matcher{pattern: regexp.MustCompile(t.ID)}
	}
	if labels != nil {
		f.matcher.labels = labels
	}
	for _, line := range f.lines {
		f.matcher.noteAlarming(string(line.Key), f.matcher.textOf(string(line.Value)))
	}
	configs := map[string]*string{}
	if t.Replicas == 1 { // Kafka would reject every write under the cluster's minimum
		configs["min.insync.replicas"] = new("1")
	}
	for key, value := range t.Settings {
		configs[key] = &value
	}
	for _, name := range t.Names() {
		harness.CreateTopic(r.t, r.Brokers, name, t.Partitions, int16(t.Replicas), configs)
		for number := range t.Partitions {
			f.partitions = append(f.partitions, partition{name, number})
		}
	}
	return f
}

// client returns a client that soon gives up on a frozen broker, so that it adds little to an outage.
func (r *Run) client(opts ...kgo.Opt) *kgo.Client {
	client := harness.Client(r.t, r.Brokers, append(opts, kgo.ClientID("barnabas-chaos"), kgo.MetadataMaxAge(2*time.Second),
		kgo.RequestTimeoutOverhead(2*time.Second), kgo.ProduceRequestTimeout(5*time.Second), kgo.FetchMaxWait(time.Second),
		kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }))...)
	context.AfterFunc(r.ctx, client.Close)
	return client
}

// start begins to produce and to read. Without a rate, a file is spread over the plan's length.
func (f *feed) start(length time.Duration) {
	partitioner := kgo.RoundRobinPartitioner()
	if f.Separator != "" {
		partitioner = kgo.StickyKeyPartitioner(nil)
	}
	client := f.run.client(kgo.RecordPartitioner(partitioner), kgo.ProducerLinger(0), kgo.UnknownTopicRetries(-1),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ConsumeTopics(f.Names()...), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	var pacing context.Context
	pacing, f.stopPacing = context.WithCancel(f.run.ctx)
	f.run.wg.Go(func() { f.produce(pacing, client, length) })
	f.run.wg.Go(func() {
		for f.run.ctx.Err() == nil {
			fetches := client.PollFetches(f.run.ctx)
			f.mu.Lock()
			fetches.EachRecord(func(rec *kgo.Record) {
				if in, fresh := f.noteReadLocked(rec); fresh {
					f.stored = append(f.stored, in)
				}
			})
			f.mu.Unlock()
		}
	})
}

// interval returns the time between two records, if the remaining lines of a file are to last for a period.
func (f *feed) interval(period time.Duration, lines int) time.Duration {
	if f.lines != nil && f.Rate == 0 {
		return period / time.Duration(lines)
	}
	return time.Second / time.Duration(cmp.Or(f.Rate, defaultRate))
}

// produce generates records until pacing ends. The rest of a file is then sent at once.
func (f *feed) produce(pacing context.Context, client *kgo.Client, length time.Duration) {
	defer close(f.produced)
	topics := f.Names()
	interval := f.interval(length+settleTime, len(f.lines))
	due := time.Now()
	inBaseline := true
	for i := 0; i < len(f.lines) || f.Input == "" && pacing.Err() == nil; i++ {
		if f.lines != nil && i > len(f.lines)/2 { // however long the baseline takes, records remain for the faults
			<-f.run.baseline.Done()
		}
		if inBaseline && f.run.baseline.Err() != nil {
			inBaseline = false
			interval = f.interval(length+observedTime, len(f.lines)-i)
			due = time.Now()
		}
		clock.Sleep(pacing, time.Until(due))
		due = due.Add(interval)
		id := fmt.Sprintf("%s-%08d", f.Name, i+1)
		rec := kgo.KeyStringRecord(id, id)
		if f.lines != nil {
			rec = f.lines[i]
		}
		rec.Topic = topics[i%len(topics)]
		f.mu.Lock()
		f.pending[rec] = time.Now()
		f.mu.Unlock()
		client.Produce(f.run.ctx, rec, f.responded)
	}
	_ = client.Flush(f.run.ctx) // fails only if the run was aborted
}

func (f *feed) responded(rec *kgo.Record, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.pending, rec)
	if f.failure = cmp.Or(f.failure, err); err == nil {
		f.acked++
		f.acks.Acked(summarize(rec))
		f.run.Trace("ack", summarize(rec))
	}
}

func summarize(rec *kgo.Record) check.Record {
	return check.NewRecord("the input producer", rec.Topic, rec.Partition, rec.Offset, rec.Key, rec.Value)
}

// noteReadLocked describes a stored record. If it was not read before, it notes the time, and adds the record to
// the output of the copiers.
func (f *feed) noteReadLocked(rec *kgo.Record) (_ topicRecord, fresh bool) {
	summary, value := summarize(rec), string(rec.Value)
	fresh = f.readAt[summary].IsZero()
	if fresh {
		f.readAt[summary] = time.Now()
		for _, a := range f.copiers {
			f.run.Trace("copy", map[string]any{"app": a.Name, "place": summary.Place().String(), "value": value})
			a.ledger.add(origin{stream: a.Output, source: partition{rec.Topic, rec.Partition}.String()}, value)
		}
	}
	in := topicRecord{Place: summary.Place(), id: f.matcher.identity(value), key: rec.Key, value: rec.Value, at: f.readAt[summary], sent: rec.Timestamp}
	if in.sent.Before(f.run.startedAt) || in.sent.After(in.at) {
		in.sent = in.at
	}
	return in, fresh
}

// records returns those that an application must process. It may skip a duplicate or a poison record.
func (f *feed) records() []topicRecord {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.extra) == 0 {
		return f.stored
	}
	return slices.DeleteFunc(slices.Clone(f.stored), func(in topicRecord) bool { return f.extra[in.Place] })
}

func (f *feed) extraPlaces() map[check.Place]bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return maps.Clone(f.extra)
}

// progress returns the number of acknowledged records, and the age of the oldest other one.
func (f *feed) progress() (acked int, wait time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, sent := range f.pending {
		wait = max(wait, time.Since(sent))
	}
	return f.acked, wait
}

// finish waits for the remaining acknowledgements, for as long as they keep arriving.
func (f *feed) finish() {
	f.stopPacing()
	for {
		before, _ := f.progress()
		select {
		case <-f.produced:
			if f.failure != nil {
				f.run.t.Errorf("the cluster rejected input of %s: %v", f.Name, f.failure)
			}
			return
		case <-time.After(harness.StartLimit):
			if now, _ := f.progress(); now == before {
				f.run.t.Fatalf("C13: %s has accepted no input for %v after the faults", f.Name, harness.StartLimit)
			}
		}
	}
}

// readBack replaces the stored records with a new read of the topic, so that an application is not
// blamed for what the cluster has lost or deleted. It returns the acknowledged records that are missing.
func (f *feed) readBack() []check.Fault {
	r := f.run
	admin := kadm.NewClient(r.client())
	testtool.Eventually(r.t, harness.StartLimit, func() error {
		ends, err := admin.ListEndOffsets(r.ctx, f.Names()...)
		f.ends = map[partition]int64{}
		ends.Each(func(end kadm.ListedOffset) { f.ends[partition{end.Topic, end.Partition}] = end.Offset })
		return cmp.Or(err, ends.Error())
	})
	var all []*kgo.Record
	for _, topic := range f.Names() {
		records, err := verify.Read(r.ctx, topic, harness.StartLimit, append(harness.ClientOptions(r.Brokers), kgo.FetchIsolationLevel(kgo.ReadCommitted()))...)
		if err != nil {
			r.t.Fatal(err)
		}
		all = append(all, records...)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	var final []check.Record
	f.stored = nil
	for _, rec := range all {
		in, _ := f.noteReadLocked(rec)
		f.stored, final = append(f.stored, in), append(final, summarize(rec))
	}
	if !f.RetainsAll() {
		return nil
	}
	return check.NoLoss(f.acks.Acks(), final)
}
