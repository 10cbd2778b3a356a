// Package verify puts clients of every kind on a cluster and judges it by what they were told and saw: whatever else happens to the
// cluster, what it acknowledged is there, once, in order, and reaches every group. The cluster may be barnabas or Apache Kafka.
//
// A Run starts, finishes and abandons the kinds of clients. Each kind owns what its clients were told, and judges it. What they share is the load.
package verify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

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
	NoMoves    bool          // partitions stay with their replicas
	Handovers  bool          // adds a ZooKeeper-based group whose members keep expiring, and checks that no reader is starved
	Keep       bool          // what the load has made is not removed at the end
	Log        *slog.Logger  // what clients complain of
}

const defaultRate = 200

func (o *Options) fill() {
	o.Rate = cmp.Or(o.Rate, defaultRate)
	o.Partitions = cmp.Or(o.Partitions, 6)
	o.Patience = cmp.Or(o.Patience, time.Minute)
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
}

// Name is what the topics, groups and znodes of a run begin with.
func Name(seed uint64) string { return fmt.Sprintf("verify-%x", seed) }

// kind is a kind of client. Each has a file of its name.
type workload interface {
	// start starts its clients, in the time that ctx has. What they find while they run goes into the ledger.
	start(ctx context.Context) error
	// judge adds to the verdict when all clients have ended. After an error there is no verdict.
	judge(ctx context.Context, v *Verdict) error
	// left is what it may have made on the cluster, also if it has not started.
	left() leftovers
}

// leftovers are names of what is on the cluster.
type leftovers struct{ topics, groups, znodes []string }

// Run is a load under way, from Start to Finish.
type Run struct {
	*load
	workloads []workload // in the order of the verdict, which shows only its first faults

	// These kinds are also needed by name.
	records      *records
	transactions *transactions
	groups       *groups
	acksOne      *acksOne

	ownsNames bool // the names are this run's
}

// Start makes the topics, in the time that ctx has, and starts the clients. They go on, whatever happens to the cluster, until Finish, or until life ends.
func Start(ctx, life context.Context, o Options) (*Run, error) {
	l := newLoad(life, o)
	if err := l.connect(); err != nil {
		return nil, err
	}
	r := newRun(l)
	if err := r.start(ctx); err != nil {
		r.Abandon(ctx)
		return nil, err
	}
	return r, nil
}

func newRun(l *load) *Run {
	r := &Run{load: l, records: &records{load: l}, transactions: &transactions{load: l}, acksOne: &acksOne{load: l}}
	r.groups = &groups{load: l, records: r.records, transactions: r.transactions}
	r.workloads = []workload{r.records, r.groups, r.transactions, r.acksOne, &znodes{load: l}, &commits{load: l}, &table{load: l}, &topics{load: l}, marks{l}, moves{l},
		handovers{l, r.groups}}
	return r
}

// start first makes the two topics that several kinds use.
func (r *Run) start(ctx context.Context) error {
	if r.o.Replicas == 0 {
		brokers, err := r.admin.ListBrokers(ctx)
		if err != nil {
			return err
		}
		r.o.Replicas = int16(min(3, len(brokers)))
	}
	for _, topic := range []string{r.recordsTopic, r.transactionsTopic} {
		if err := r.createTopic(ctx, topic, r.o.Partitions, nil); err != nil {
			return err
		}
		r.ownsNames = true
	}
	for _, k := range r.workloads {
		if err := k.start(ctx); err != nil {
			return err
		}
	}
	return nil
}

// Numbers tells how the load goes.
func (r *Run) Numbers() Numbers {
	n := r.ledger.numbers(r.groups.slowest())
	n.Rebalances = r.groups.mostRebalances()
	return n
}

// AwaitProgress (C13) returns when each kind of client has gone on, and each group in each partition. It has a fault for each one that stands still.
func (r *Run) AwaitProgress(ctx context.Context) []check.Fault {
	if still := r.progress.await(ctx, r.o.Patience+minSuccesses*r.paced(20)); len(still) > 0 {
		return still
	}
	return r.groups.awaitProgress(ctx)
}

// Whole names the topics that keep every record.
func (r *Run) Whole() []string {
	return []string{r.recordsTopic, r.transactionsTopic, r.acksOne.topic()}
}

// Abandon ends the load without a verdict, and tries to remove what it has made.
func (r *Run) Abandon(ctx context.Context) {
	defer r.admin.Close()
	r.endClients()
	if r.ownsNames {
		_ = r.cleanUp(context.WithoutCancel(ctx)) // some of it was never made
	}
}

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
		v.Left = "topics, groups and znodes named " + r.name + "-... are kept for inspection"
	} else if err := r.cleanUp(ctx); err != nil {
		v.Left = fmt.Sprintf("topics, groups and znodes named %s-... could not be removed: %v", r.name, err)
	}
	return v, err
}

func (r *Run) judge(ctx context.Context) (Verdict, error) {
	for _, f := range r.AwaitProgress(ctx) {
		r.ledger.fault(f)
	}
	defer time.AfterFunc(r.o.Patience, r.answers.cancel).Stop()
	r.writers.end()
	if err := r.records.readFinal(ctx); err != nil {
		return Verdict{}, err
	}
	if err := r.transactions.readFinal(ctx); err != nil {
		return Verdict{}, err
	}
	r.groups.awaitFinal(ctx)
	r.readers.end()

	v := r.ledger.verdict()
	for _, k := range r.workloads {
		if err := k.judge(ctx, &v); err != nil {
			return Verdict{}, err
		}
	}
	return v, nil
}

// tidy removes what the load has left, when there is nothing to look at.
func (r *Run) cleanUp(ctx context.Context) error {
	if r.o.Keep {
		return nil
	}
	var topics, groups, znodes []string
	for _, k := range r.workloads {
		left := k.left()
		topics, groups, znodes = append(topics, left.topics...), append(groups, left.groups...), append(znodes, left.znodes...)
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	_, err := r.admin.DeleteTopics(ctx, topics...)
	_, err2 := r.admin.DeleteGroups(ctx, groups...)
	return errors.Join(err, err2, r.removeZnodes(znodes))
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
