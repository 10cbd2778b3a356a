// Package verify puts clients of every kind on a cluster and judges it by what they were told and saw: whatever else happens to the
// cluster, what it acknowledged is there, once, in order, and reaches every group. The cluster may be barnabas or Apache Kafka.
package verify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
)

// Options say which cluster is judged, and by how much load.
type Options struct {
	Brokers    []string
	ZooKeeper  string // host:port,...[/chroot]; "": without the clients of ZooKeeper
	Client     []kgo.Opt
	Seed       uint64 // of what the clients choose; it names their topics and groups
	Rate       int    // records a second of each of the two producers; the other clients keep pace
	Topics     int    // that are made in a second at most; 0: one at the usual rate
	Partitions int32
	Replicas   int16         // 0: three, or as many as there are brokers
	Patience   time.Duration // how long the clients may wait for what is missing while nothing arrives
	Keep       bool          // what the load has made is not removed at the end
	Log        *slog.Logger  // what clients complain of
}

const usualRate = 200

func (o *Options) fill() {
	o.Rate = cmp.Or(o.Rate, usualRate)
	o.Partitions = cmp.Or(o.Partitions, 6)
	o.Patience = cmp.Or(o.Patience, time.Minute)
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
}

// Run is a load under way, from Start to Finish.
type Run struct {
	o        Options
	name     string // with which its topics and groups begin
	records  string // topic of the idempotent producers
	batches  string // topic of the transactions
	client   *kgo.Client
	admin    *kadm.Client
	writers  crew // end before the readers
	readers  crew
	answers  crew // writers that have ended wait for their last answers until it ends
	founded  bool // the names are this run's
	groups   []*group
	ledger   ledger
	topics   topics
	znodes   []*znode // of the goroutine that makes them, until the writers have ended
	outcomes outcomes
	commits  commits
	table    table
	acksOne  acksOne
	progress progress
}

// crew are clients that end together.
type crew struct {
	cancel context.CancelFunc
	ctx    context.Context
	wg     sync.WaitGroup
}

func newCrew(ctx context.Context) crew {
	ctx, cancel := context.WithCancel(ctx)
	return crew{ctx: ctx, cancel: cancel}
}

func (c *crew) end() {
	c.cancel()
	c.wg.Wait()
}

// Name is what the topics, groups and znodes of a run begin with.
func Name(seed uint64) string { return fmt.Sprintf("verify-%x", seed) }

// Start makes the topics, in the time that ctx has, and starts the clients. They go on, whatever happens to the cluster, until Finish, or until life ends.
func Start(ctx, life context.Context, o Options) (*Run, error) {
	o.fill()
	r := &Run{o: o, name: Name(o.Seed), writers: newCrew(life), readers: newCrew(life), answers: newCrew(life)}
	r.records, r.batches = r.name+"-records", r.name+"-transactions"
	r.ledger.begin()
	var err error
	if r.client, err = r.newClient(); err != nil {
		return nil, err
	}
	r.admin = kadm.NewClient(r.client)
	if err := r.start(ctx); err != nil {
		r.Abandon(ctx)
		return nil, err
	}
	return r, nil
}

// Abandon ends the load without a verdict, and tries to remove what it has made.
func (r *Run) Abandon(ctx context.Context) {
	defer r.admin.Close()
	r.endClients()
	if r.founded {
		_ = r.tidy(context.WithoutCancel(ctx)) // some of it was never made
	}
}

func (r *Run) start(ctx context.Context) error {
	if r.o.Replicas == 0 {
		brokers, err := r.admin.ListBrokers(ctx)
		if err != nil {
			return err
		}
		r.o.Replicas = int16(min(3, len(brokers)))
	}
	for _, topic := range []string{r.records, r.batches} {
		if _, err := r.admin.CreateTopic(ctx, r.o.Partitions, r.o.Replicas, nil, topic); err != nil {
			return fmt.Errorf("create topic %s: %w", topic, err)
		}
		r.founded = true
	}
	if err := r.startGroups(); err != nil {
		return err
	}
	if err := r.startZnodes(ctx); err != nil {
		return err
	}
	for i := range 2 {
		if err := r.startProducer(fmt.Sprint("producer-", i+1)); err != nil {
			return err
		}
	}
	if err := r.startTransactions(); err != nil {
		return err
	}
	if err := r.startTable(ctx); err != nil {
		return err
	}
	if err := r.startAcksOne(ctx); err != nil {
		return err
	}
	if err := r.startCommits(); err != nil {
		return err
	}
	r.writers.wg.Go(r.makeTopics)
	r.writers.wg.Go(func() { r.watchMarks("high watermark", r.admin.ListEndOffsets, r.records) })
	r.writers.wg.Go(func() { r.watchMarks("last stable offset", r.admin.ListCommittedOffsets, r.batches) })
	if r.serves(alterPartitionReassignments) && r.o.Replicas > 1 {
		r.writers.wg.Go(r.movePartitions)
	}
	return nil
}

// newClient is a client like any other, but that it soon asks again who leads.
func (r *Run) newClient(opts ...kgo.Opt) (*kgo.Client, error) {
	base := []kgo.Opt{kgo.SeedBrokers(r.o.Brokers...), kgo.ClientID("barnabas-verify"), kgo.MetadataMinAge(100 * time.Millisecond),
		kgo.AlwaysRetryEOF(), // brokers die under it
		kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond })}
	return kgo.NewClient(append(append(base, r.o.Client...), opts...)...)
}

func (r *Run) random(name string) *rand.Rand {
	sum := uint64(14695981039346656037) // FNV-1a
	for _, b := range []byte(name) {
		sum = (sum ^ uint64(b)) * 1099511628211
	}
	return rand.New(rand.NewPCG(r.o.Seed, sum))
}

// pause waits, and says whether the clients still run.
func pause(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-t.C:
		return true
	}
}

// paced is the time in which a producer sends so many records. Rates above the usual one make only the producers faster.
func (r *Run) paced(records int) time.Duration {
	return time.Duration(records) * time.Second / time.Duration(min(r.o.Rate, usualRate))
}

func (r *Run) endClients() {
	r.answers.end()
	r.writers.end()
	r.readers.end()
}

// Verdict is what the clients found.
type Verdict struct {
	Faults                      []check.Fault
	Acked, Failed               int // records
	AckedOne, LostOne           int // records with acks=1
	Committed, Aborted, Unknown int // transactions
	Groups, Redelivered         int // groups that read everything; records that one of them got more than once
	ZnodeWrites, TopicsMade     int
	Commits, Events             int           // of offsets; of watches
	Moves                       int           // of partitions
	Stall                       time.Duration // longest wait for an acknowledgement
	Left                        string        // topics and groups that could not be removed, and why
	Unjudged                    []string      // histories that were too hard to judge in time
	Unfinished                  bool          // the end could not be read, so most was neither judged nor counted
	Final                       []check.Record
	Acks                        []check.Record
}

// Whole names the topics that keep every record.
func (r *Run) Whole() []string { return []string{r.records, r.batches, r.acksOne.topic} }

// Finish ends the load, which the cluster must be well for, waits until everything has arrived where it should, and judges.
// With an error comes what the clients had found before it.
func (r *Run) Finish(ctx context.Context) (Verdict, error) {
	defer r.admin.Close()
	defer r.endClients()
	v, err := r.judge(ctx)
	if err != nil {
		v = r.ledger.verdict()
		v.Unfinished = true
	}
	if err != nil || len(v.Faults) > 0 {
		v.Left = "what is named " + r.name + "-... is kept, to be looked at"
	} else if err := r.tidy(ctx); err != nil {
		v.Left = fmt.Sprintf("what is named %s-... could not be removed: %v", r.name, err)
	}
	return v, err
}

func (r *Run) judge(ctx context.Context) (Verdict, error) {
	for _, f := range r.AwaitProgress(ctx) {
		r.ledger.fault(f)
	}
	defer time.AfterFunc(r.o.Patience, r.answers.cancel).Stop()
	r.writers.end()
	everything, err := r.readAll(ctx, r.records)
	if err != nil {
		return Verdict{}, fmt.Errorf("read everything at the end: %w", err)
	}
	committed, err := Read(ctx, r.batches, r.o.Patience, append(r.o.Client, kgo.SeedBrokers(r.o.Brokers...), kgo.FetchIsolationLevel(kgo.ReadCommitted()))...)
	if err != nil {
		return Verdict{}, fmt.Errorf("read all transactions at the end: %w", err)
	}
	r.awaitGroups(ctx, len(everything), len(committed))
	r.readers.end()

	v := r.ledger.verdict()
	if err := r.countAcksOne(ctx, &v); err != nil {
		return Verdict{}, fmt.Errorf("read at the end what had acks=1: %w", err)
	}
	v.Final, v.Acks = everything, r.ledger.history.Acks()
	v.Faults = append(v.Faults, onceInOrder(v.Acks, everything)...)
	for _, g := range r.groups {
		missing := g.received.Missing(everything)
		if v.Redelivered += g.received.Again; len(missing) == 0 {
			v.Groups++
		}
		v.Faults = append(v.Faults, missing...)
	}
	r.judgeTransactions(&v, committed)
	r.judgeOwners(&v)
	r.judgeZooKeeper(ctx, &v)
	r.judgeCommits(&v)
	v.Faults = append(v.Faults, r.judgeTable(ctx)...)
	v.Faults = append(v.Faults, r.judgeTopics(ctx, &v)...)
	return v, nil
}

// onceInOrder (C1, C2) judges a topic that keeps every record.
func onceInOrder(acks, final []check.Record) []check.Fault {
	return slices.Concat(check.NoLoss(acks, final), check.NoDuplicate(final), check.InOrder(final))
}

// tidy removes what the load has left, when there is nothing to look at.
func (r *Run) tidy(ctx context.Context) error {
	if r.o.Keep {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	names := append(r.topics.left(), r.records, r.batches, r.table.topic, r.acksOne.topic)
	_, err := r.admin.DeleteTopics(ctx, slices.DeleteFunc(names, func(name string) bool { return name == "" })...)
	groups := slices.Collect(maps.Keys(r.commits.history))
	for _, g := range r.groups {
		groups = append(groups, g.name)
	}
	_, err2 := r.admin.DeleteGroups(ctx, groups...)
	return errors.Join(err, err2, r.removeZnodes())
}

// awaitGroups returns when every group has received everything, or nothing more arrives.
func (r *Run) awaitGroups(ctx context.Context, records, committed int) {
	last, since := -1, time.Now()
	for time.Since(since) < r.o.Patience {
		got, whole := 0, true
		for _, g := range r.groups {
			n := g.received.Count()
			got += n
			whole = whole && n >= records
			if g.committed != nil {
				n = g.committed.Count()
				got += n
				whole = whole && n >= committed
			}
		}
		if whole {
			return
		}
		if got != last {
			last, since = got, time.Now()
		}
		if !pause(ctx, 50*time.Millisecond) {
			return
		}
	}
}

func (r *Run) readAll(ctx context.Context, topic string) ([]check.Record, error) {
	final, err := Read(ctx, topic, r.o.Patience, append(r.o.Client, kgo.SeedBrokers(r.o.Brokers...))...)
	everything := make([]check.Record, len(final))
	for i, rec := range final {
		everything[i] = recordOf("final", rec)
	}
	return everything, err
}

// Read reads every partition of a topic from its start to what is its end now. It fails when nothing arrives for as long as it has patience.
func Read(ctx context.Context, topic string, patience time.Duration, opts ...kgo.Opt) ([]*kgo.Record, error) {
	asker, err := kgo.NewClient(opts...)
	if err != nil {
		return nil, err
	}
	defer asker.Close()
	offsets, left, err := bounds(ctx, kadm.NewClient(asker), topic, patience)
	if err != nil || len(left) == 0 {
		return nil, err
	}
	reader, err := kgo.NewClient(append(slices.Clone(opts), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: offsets}), kgo.KeepControlRecords())...)
	if err != nil {
		return nil, err
	}
	defer reader.Close()
	var all []*kgo.Record
	for len(left) > 0 {
		polled, cancel := context.WithTimeout(ctx, patience)
		fetches := reader.PollFetches(polled)
		cancel()
		if fetches.NumRecords() == 0 && polled.Err() != nil {
			return nil, fmt.Errorf("%d records of %s read, and no more for %v; partitions and ends left: %v", len(all), topic, patience, left)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if !r.Attrs.IsControl() {
				all = append(all, r)
			}
			if r.Offset >= left[r.Partition]-1 {
				delete(left, r.Partition)
			}
		})
	}
	return all, nil
}

// bounds are the start and, where there are records, the end of each partition.
func bounds(ctx context.Context, admin *kadm.Client, topic string, patience time.Duration) (map[int32]kgo.Offset, map[int32]int64, error) {
	deadline := time.Now().Add(patience)
	for {
		starts, err := admin.ListStartOffsets(ctx, topic)
		ends, err2 := admin.ListEndOffsets(ctx, topic)
		if err = errors.Join(err, err2); err == nil {
			err = errors.Join(starts.Error(), ends.Error())
		}
		if err == nil {
			offsets, left := map[int32]kgo.Offset{}, map[int32]int64{}
			ends.Each(func(end kadm.ListedOffset) {
				if start, ok := starts.Lookup(topic, end.Partition); ok && start.Offset < end.Offset {
					offsets[end.Partition], left[end.Partition] = kgo.NewOffset().At(start.Offset), end.Offset
				}
			})
			return offsets, left, nil
		}
		if time.Now().After(deadline) || !pause(ctx, 50*time.Millisecond) {
			return nil, nil, fmt.Errorf("ends of %s: %w", topic, err)
		}
	}
}

func recordOf(client string, r *kgo.Record) check.Record {
	return check.NewRecord(client, r.Topic, r.Partition, r.Offset, r.Key, r.Value)
}
