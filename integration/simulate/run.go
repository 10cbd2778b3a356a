package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/cli/verify"
	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/virtual"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// violation is a broken rule.
type violation struct{ Rule, What string }

func (v violation) String() string { return v.Rule + ": " + v.What }

// run is one execution of a history.
type run struct {
	history
	t       *testing.T
	report  func(outcome)
	ctx     context.Context // ends with the first violation
	cancel  context.CancelFunc
	began   time.Time
	random  *rand.Rand // for the goroutine of the test
	turn    atomic.Int64
	broken  sync.Once
	excused [numExemptions]atomic.Int64 // see tally

	triggers triggers
	checking atomic.Pointer[context.Context] // of the probes; nil until they start

	// Constant once the events begin.
	world      *virtual.World
	cluster    *harness.Cluster
	monitor    *monitor
	dirs       map[int][]string // log directories by node
	peerAddrs  map[int]string
	admin      *kadm.Client
	topics     []topic      // those that reassignments move, and the oracle knows
	load       *verify.Run  // nil if the history has only probes
	groupTopic string       // the workload topic that the groups read
	mixed      *mixedGroups // nil unless a migrated cluster has workloads
	lock       *lock        // nil without contenders
	kafkaFiles []kafkaFile
	probes     []*probe
	synced     *syncTracker
	saved      []check.Record // the content of savedTopic

	rotten string // the name of the replica directory in which a bit was flipped

	// mu guards the fields below. past holds every fault that has begun, in that order, including the active
	// ones. oracle is nil until the first recovery, and repairing is 0 if no node has lost data.
	mu            sync.Mutex
	members       []int // the nodes that belong to the cluster
	active, past  []*fault
	oracle        *oracle
	wide          []check.Record // the acknowledged records of wideTopic
	recoveredAt   time.Time      // when this episode began
	recoveredFrom int            // the number of faults in past that belong to earlier episodes
	operated      bool           // an operation has begun in this episode
	moves         []time.Time    // when each operation that moves replicas began, in all episodes
	movers        int            // how many of those have yet to make their last request
	repairing     int            // the node that lost data in this episode

	disconnections []disconnection // of this episode
}

// play runs a history in virtual time. It reports the first violation, and
// otherwise returns the outcome.
func play(t *testing.T, h history, report func(outcome)) (result outcome) {
	virtual.Run(t, func(t *testing.T) {
		r := &run{history: h, t: t, report: report, began: time.Now(), random: rand.New(rand.NewPCG(h.Seed, 1)), world: virtual.Of(t)}
		r.ctx, r.cancel = context.WithCancel(t.Context())
		defer r.cancel()
		defer func() { result = r.outcome(nil) }()
		r.startCluster()
		r.createProbes()
		r.startWorkloads()
		r.place()
		if h.Config.Imported {
			r.importLogs()
		}
		stopWideLoad := r.startWideLoad()
		r.awaitRecovery()
		stopChecks := r.startChecks()
		r.warmUp()
		for _, episode := range h.episodes() {
			if r.ctx.Err() == nil {
				r.playEpisode(episode)
				r.awaitReread(episode)
				r.awaitRecovery()
				r.awaitWrites()
				r.checkDisconnections()
			}
		}
		stopChecks()
		stopWideLoad()
		if r.ctx.Err() == nil {
			r.audit()
		}
	})
	return result
}

// count adds one to the tally of an exemption.
func (r *run) count(e exemption) { r.excused[e].Add(1) }

func (r *run) outcome(v *violation) outcome {
	o := outcome{Violation: v, Virtual: time.Since(r.began)}
	for e := range r.excused {
		o.Tally[e] = int(r.excused[e].Load())
	}
	return o
}

// warmUp lets the probes find their leaders, and the groups form, before the first event.
func (r *run) warmUp() {
	if r.Config.OnlyProbes {
		r.sleep(probeInterval)
	} else {
		r.sleep(10 * time.Second)
	}
}

func (r *run) playEpisode(events []event) {
	var wg sync.WaitGroup
	defer wg.Wait()
	began := time.Now()
	for _, e := range events {
		if !r.sleep(time.Until(began.Add(time.Duration(e.At)))) {
			return
		}
		if e.When != "" {
			r.beginOnTrigger(e, &wg)
		} else {
			r.begin(e, &wg)
		}
	}
}

// begin starts an event, which continues in wg.
func (r *run) begin(e event, wg *sync.WaitGroup) {
	if e.Node == raftLeader {
		e.Node = r.raftLeader()
	}
	if operate := kinds[e.Kind].operate; operate != nil {
		r.logf("begins: %v", e)
		r.mu.Lock()
		r.operated = true
		r.mu.Unlock()
		wg.Go(func() { operate(r, e) })
	} else {
		r.startFault(e, wg)
	}
}

// repeat calls f at an interval until ctx ends.
func repeat(ctx context.Context, wg *sync.WaitGroup, interval time.Duration, f func()) {
	wg.Go(func() {
		for clock.Sleep(ctx, interval) {
			f()
		}
	})
}

// sleep returns false if the run ends first.
func (r *run) sleep(d time.Duration) bool { return clock.Sleep(r.ctx, d) }

// logf prints the time of day too, for comparison with the logs of the nodes.
func (r *run) logf(format string, args ...any) {
	fmt.Fprintf(r.t.Output(), "%s %7.3f s  %s\n", time.Now().Format("15:04:05.000"), time.Since(r.began).Seconds(), fmt.Sprintf(format, args...))
}

// violate ends the run. Later violations may be consequences, and are dropped.
func (r *run) violate(rule, format string, args ...any) {
	if r.ctx.Err() != nil {
		return
	}
	r.broken.Do(func() {
		v := violation{rule, fmt.Sprintf(format, args...)}
		r.logf("BROKEN: %v", v)
		r.report(r.outcome(&v))
		r.cancel()
	})
}

func (r *run) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *run) memberNodes() (nodes []*harness.Node) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, id := range r.members {
		nodes = append(nodes, r.cluster.Node(id))
	}
	return nodes
}
