package verify

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
)

// load is the state that all workloads share.
type load struct {
	o                 Options
	life              context.Context // its end abandons the run, and cuts every wait short
	name              string          // prefix of topic and group names
	recordsTopic      string
	transactionsTopic string
	admin             *kadm.Client
	adminClient       *kgo.Client // the one that admin wraps
	writers           clientGroup // end before the readers
	readers           clientGroup
	answers           clientGroup // bounds how long stopped writers wait for outstanding responses
	ledger            ledger
	progress          progress
	staleUntil        atomic.Pointer[time.Time] // see Run.AllowStaleOffsets
}

func newLoad(life context.Context, o Options) *load {
	o.fill()
	name := Name(o.Seed)
	l := &load{o: o, life: life, name: name, recordsTopic: name + "-records", transactionsTopic: name + "-transactions",
		writers: newClientGroup(life), readers: newClientGroup(life), answers: newClientGroup(life)}
	l.ledger.begin()
	l.ledger.tracer = o.Trace
	return l
}

func (l *load) connect() error {
	client, err := l.newClient()
	if err == nil {
		l.admin, l.adminClient = kadm.NewClient(client), client
	}
	return err
}

// newClient returns a client with fast metadata refreshes and retries.
func (l *load) newClient(opts ...kgo.Opt) (*kgo.Client, error) {
	base := []kgo.Opt{kgo.SeedBrokers(l.o.Brokers...), kgo.ClientID(kafkaext.VerifierID), kgo.MetadataMinAge(100 * time.Millisecond),
		kgo.AlwaysRetryEOF(), // brokers may be killed during the run
		kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond })}
	return kgo.NewClient(append(append(base, l.o.Client...), opts...)...)
}

func (l *load) createTopic(ctx context.Context, name string, partitions int32, configs map[string]*string) error {
	if _, err := l.admin.CreateTopic(ctx, partitions, l.o.Replicas, configs, name); err != nil {
		return fmt.Errorf("create topic %s: %w", name, err)
	}
	return nil
}

// Keys of requests that not every cluster serves.
const (
	alterPartitionReassignments = 45
	consumerGroupHeartbeat      = 68
)

// serves reports whether every broker supports an API key. It returns false if one cannot be asked.
func (l *load) serves(key int16) bool {
	ctx, cancel := context.WithTimeout(l.readers.ctx, 10*time.Second)
	defer cancel()
	versions, err := l.admin.ApiVersions(ctx)
	if err != nil {
		return false
	}
	for _, v := range versions {
		if _, ok := v.KeyMaxVersion(key); v.Err != nil || !ok {
			return false
		}
	}
	return true
}

// random returns a generator whose sequence depends only on the run's seed and on name.
func (l *load) random(name string) *rand.Rand {
	sum := uint64(14695981039346656037) // FNV-1a
	for _, b := range []byte(name) {
		sum = (sum ^ uint64(b)) * 1099511628211
	}
	return rand.New(rand.NewPCG(l.o.Seed, sum))
}

// paced returns the time that a producer takes to send the given number of records. The rate is
// capped at defaultRate, so higher rates speed up only the producers.
func (l *load) paced(records int) time.Duration {
	return time.Duration(records) * time.Second / time.Duration(min(l.o.Rate, defaultRate))
}

// retry calls try until it succeeds, Options.Patience elapses or ctx ends.
func (l *load) retry(ctx context.Context, try func() error) error {
	for begun := time.Now(); ; {
		if err := try(); err == nil || time.Since(begun) > l.o.Patience || !clock.Sleep(ctx, 100*time.Millisecond) {
			return err
		}
	}
}

// sinceStart returns the nanoseconds since the run began, which is the clock of the operation histories.
func (l *load) sinceStart() int64 { return int64(time.Since(l.ledger.begun)) }

// clientGroup is a set of client goroutines that are stopped together.
type clientGroup struct {
	cancel context.CancelFunc
	ctx    context.Context
	wg     sync.WaitGroup
}

func newClientGroup(ctx context.Context) clientGroup {
	ctx, cancel := context.WithCancel(ctx)
	return clientGroup{ctx: ctx, cancel: cancel}
}

func (c *clientGroup) end() {
	c.cancel()
	c.wg.Wait()
}

func (l *load) endClients() {
	l.answers.end()
	l.writers.end()
	l.readers.end()
}
