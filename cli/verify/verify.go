// Package verify runs client workloads against a barnabas or Apache Kafka cluster and checks their
// histories. Whatever failures occur, every record acknowledged with acks=all must be stored once,
// in order, and delivered to every group.
//
// A Run starts and stops the workloads and produces a Verdict. Each workload runs its own
// goroutines and checks its own history; shared state is in load. Writers stop first, then the
// topics are read in full, and readers stop once they have caught up. A fault is a detected
// violation. Labels such as C1 name the checks in docs/reference/chaos.md.
//
// The final read is that full read of a topic, and is the reference for the checks. The ledger collects
// counts and faults while the clients run. A client's progress is its count of successes; one that stops
// succeeding for longer than Options.Patience is a fault too. load.paced converts Options.Rate into the
// pauses of the other clients.
//
// The records topic is the one that the idempotent producers write (records.go), and the transactions topic that of
// the transactional producer. The groups consume them (groups.go).
package verify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/verify/check"
)

// Options selects the cluster and the load.
type Options struct {
	Brokers    []string
	ZooKeeper  string // host:port,...[/chroot]; empty disables the ZooKeeper workloads
	Client     []kgo.Opt
	Seed       uint64 // seeds random choices, and determines topic and group names
	Rate       int    // records per second for each of the two producers; also paces other clients
	Topics     int    // maximum topics created per second; 0 means one at the default Rate
	Partitions int32
	Replicas   int16         // 0 means min(3, brokers)
	Patience   time.Duration // how long to wait without progress
	NoMoves    bool          // disables partition reassignments
	Handovers  bool          // adds a ZooKeeper-based group whose members keep expiring, and checks that no reader is starved
	Keep       bool          // disables cleanup
	Log        *slog.Logger  // receives client errors
	// Dial connects to the ZooKeeper servers, and their consumers to the brokers. nil is TCP.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// Trace, unless nil, receives the history from many goroutines: "ack" and "read" with a check.Record,
	// "violation" with each check.Fault found while running, and finally "operation" for znodes and offsets.
	Trace func(event string, detail any)
}

const defaultRate = 200

func (o *Options) fill() {
	o.Rate = cmp.Or(o.Rate, defaultRate)
	o.Partitions = cmp.Or(o.Partitions, 6)
	o.Patience = cmp.Or(o.Patience, time.Minute)
	if o.Dial == nil {
		o.Dial = (&net.Dialer{Timeout: 10 * time.Second}).DialContext
	}
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
}

// Name returns the prefix of a run's topics, groups and znodes.
func Name(seed uint64) string { return fmt.Sprintf("verify-%x", seed) }

// workload is a set of clients with their checks. Each is in a file of the same name.
type workload interface {
	// start launches the clients; ctx bounds only the setup. Faults found while running go to the
	// ledger.
	start(ctx context.Context) error
	// verify adds its results to v after all clients have stopped. An error leaves the verdict
	// unfinished.
	verify(ctx context.Context, v *Verdict) error
	// left returns the resources to clean up. It must work even if start was not called.
	left() leftovers
}

// leftovers names the resources that a workload may have created.
type leftovers struct{ topics, groups, znodes []string }

// Run is a verification in progress, from Start to Finish.
type Run struct {
	*load
	workloads []workload // in reporting order

	// Workloads that are also accessed directly.
	records      *records
	transactions *transactions
	groups       *groups
	acksOne      *acksOne

	ownsNames bool // this run created the first topic, so cleanup is safe
}

// Start creates the topics and starts the clients. ctx bounds the setup. The clients run through
// cluster failures until Finish is called or life ends.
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
	r.workloads = []workload{
		r.records,
		r.groups,
		r.transactions,
		r.acksOne,
		&znodes{load: l},
		&commits{load: l},
		&table{load: l},
		&topics{load: l},
		marks{l},
		moves{l},
		handovers{l, r.groups},
	}
	return r
}

// start creates the two shared topics and starts the workloads.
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

// Numbers returns the run's current statistics, and starts a new interval for Numbers.Stall.
func (r *Run) Numbers() Numbers {
	n := r.ledger.numbers(r.groups.slowest())
	n.Rebalances = r.groups.mostRebalances()
	return n
}

// AwaitProgress (C13) waits until every client, and every group in every partition, makes progress.
// It returns a fault for each stall.
func (r *Run) AwaitProgress(ctx context.Context) []check.Fault {
	if still := r.progress.await(ctx, r.o.Patience+minSuccesses*r.paced(20)); len(still) > 0 {
		return still
	}
	return r.groups.awaitProgress(ctx)
}

// Whole returns the topics that retain every record.
func (r *Run) Whole() []string {
	return []string{r.recordsTopic, r.transactionsTopic, r.acksOne.topic()}
}

// Abandon stops the run without a verdict and attempts to clean up.
func (r *Run) Abandon(ctx context.Context) {
	defer r.admin.Close()
	r.endClients()
	if r.ownsNames {
		_ = r.cleanUp(context.WithoutCancel(ctx)) // some resources may not exist
	}
}

// Finish stops the writers, waits for the consumers to catch up and runs all checks. The cluster
// must be healthy. On error, the verdict has the faults found while running.
func (r *Run) Finish(ctx context.Context) (Verdict, error) {
	defer r.admin.Close()
	defer r.endClients()
	v, err := r.verify(ctx)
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

func (r *Run) verify(ctx context.Context) (Verdict, error) {
	for _, f := range r.AwaitProgress(ctx) {
		r.ledger.fault(f)
	}
	// The writers send nothing new from here on, but may wait this long for their outstanding responses.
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
		if err := k.verify(ctx, &v); err != nil {
			return Verdict{}, err
		}
	}
	return v, nil
}

// cleanUp deletes the run's topics, groups and znodes, unless Options.Keep is set.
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
	_, err2 := connect.DeleteWholeGroups(ctx, r.adminClient, groups)
	return errors.Join(err, err2, r.removeZnodes(znodes))
}

// Verdict is the result of a run.
type Verdict struct {
	Faults                      []check.Fault
	Acked, Failed               int // records
	AckedOne, LostOne           int // records with acks=1
	Committed, Aborted, Unknown int // transactions
	Groups, Redelivered         int // groups that read everything; records that one of them got more than once
	ZnodeWrites, TopicsMade     int
	Commits, Events             int           // offset commits and watch events
	Moves                       int           // of partitions
	Stall                       time.Duration // longest wait for an acknowledgement
	Left                        string        // topics and groups that could not be removed, and why
	Unjudged                    []string      // histories whose linearizability check timed out
	Unfinished                  bool          // the final read failed, so most checks and counts are missing
	Final                       []check.Record
	Acks                        []check.Record
}
