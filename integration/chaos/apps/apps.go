// Package apps runs a user's programs under `make chaos`, and reports how they fared.
//
// A feed produces the input of a topic and reads the topic back. An Instance supervises one process, and
// a ledger collects an application's output. The observer samples consumer groups through the Kafka and
// ZooKeeper protocols, and the gateway of each instance records its commits and assignments. Each records under
// its own lock; the functions of account.go, review.go, evidence.go and offsets.go then evaluate those records
// without any I/O.
//
// An application is a consumer of a feed's topic, or a producer to one. Its output mentions records by their identity
// (matcher.go): in a printed line, in a record that it copied to another topic, or in the listing of its stored
// results. An account matches those mentions with the topic's records, the review decides which of the losses are
// certain, and a sheet holds the resulting checks. A word in backticks, such as `lines`, is a key of plan.App or the
// name of a check.
//
// A run has three phases: a baseline without faults (baseline.go), the faults (progress.go and
// workers.go), and the final accounting (Finish). One goroutine calls Start, AwaitBaseline and Finish.
// The other methods and the instances are safe for concurrent use.
package apps

import (
	"cmp"
	"context"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/cli/verify"
	"github.com/barnabas-mq/barnabas/integration/chaos/gateway"
	"github.com/barnabas-mq/barnabas/integration/rig/audit"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/plan"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

const (
	pollInterval = 250 * time.Millisecond
	// settleTime is how long the run waits for further output from an application that seems to have
	// started, or to have finished.
	settleTime = 10 * time.Second
	// externalTimeout leaves a user time to start a program by hand.
	externalTimeout = 10 * time.Minute
)

// Options connects the applications to a run.
type Options struct {
	Brokers   []string
	Joining   []string // the addresses of the brokers that join later
	ZooKeeper string   // empty if the cluster has none
	Separate  bool     // the Kafka protocol does not show ZooKeeper-based groups, as in Apache Kafka
	Dir       string   // receives the programs' output
	Say       func(format string, args ...any)
	Trace     func(event string, detail any) // appends to the history
}

// Environment returns the addresses of the cluster as NAME=value.
func (o Options) Environment() []string {
	return []string{"KAFKA_BROKERS=" + strings.Join(o.Brokers, ","), "ZOOKEEPER_CONNECT=" + o.ZooKeeper}
}

// Run holds the topics and applications of a plan.
type Run struct {
	Options
	t        testing.TB
	ctx      context.Context // ends the goroutines of wg
	cancel   context.CancelFunc
	wg       sync.WaitGroup
	feeds    []*feed
	apps     []*app
	observer *observer
	journal  gateway.Journal
	runDir   string // an empty directory for the applications' files

	startedAt   time.Time
	baseline    context.Context // ends at readyAt
	endBaseline context.CancelFunc
	readyAt     time.Time
	counted     sync.Once // sets the applications' workforce
}

// app is one application.
type app struct {
	plan.App
	feed      *feed   // the topic that it consumes, or nil
	target    *feed   // the topic to which a producer writes, or nil
	ledger    *ledger // collects its output; nil without feed and target
	filter    *regexp.Regexp
	security  *gateway.Security // nil without a listener
	env       []string
	instances []*Instance
	initial   int // the number of instances that run before the faults

	whyUnclean   string // why it did not start with empty results, and the remedy
	workforce    workforce
	whyUnchecked string    // why its output cannot be accounted for, and the remedy
	shares       []int     // of its members, after the faults
	stoppedAt    time.Time // when Finish stopped it
	ownCheck     error     // the result of its `check` command

	mu            sync.Mutex
	stalls        []audit.Finding // found before a fault restarted it
	interruptedAt []time.Time     // when a process was killed, stopped or frozen, or a fault could take its partitions
	shortfall     *shortfall      // nil while it has all its workers
}

// unbuffered reports whether the run turns off the buffering of standard output. The lines that a killed
// program had buffered would count as lost, which is wrong for one that only logs there.
func (a *app) unbuffered() bool {
	return a.ledger != nil && a.Prints() && a.Output != plan.Stderr && !a.Buffered
}

func (a *app) showsOutput() bool { return a.Prints() || a.Results+a.OutputTopic() != "" }

// Start creates the topics, and starts the programs and their input.
func Start(t testing.TB, p plan.Plan, o Options) *Run {
	r := &Run{Options: o, t: t, startedAt: time.Now(), runDir: testtool.Folder(t)}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	r.baseline, r.endBaseline = context.WithCancel(r.ctx)
	t.Cleanup(r.cancel)
	feeds := map[string]*feed{}
	for _, topic := range slices.Concat(p.Topics, controlTopics(p)) {
		feeds[topic.Name] = r.newFeed(topic)
		r.feeds = append(r.feeds, feeds[topic.Name])
	}
	r.Say("export %s", strings.Join(o.Environment(), " ")) // only now, or a client could create the topics
	if len(p.Apps) > 0 {
		r.observer = r.observe()
	}
	for _, spec := range p.Apps {
		a := &app{App: spec, feed: feeds[spec.Topic], target: feeds[spec.Produces], filter: regexp.MustCompile(spec.Filter)}
		a.env = r.environmentOf(a, feeds[a.OutputTopic()])
		r.apps = append(r.apps, a)
		if f := cmp.Or(a.feed, a.target); f != nil {
			f.matcher = cmp.Or(f.matcher, matchForeign(f.Name))
		}
		if out := feeds[a.OutputTopic()]; out != nil {
			out.copiers = append(out.copiers, a)
			if out.ID == "" { // the next stage of a pipeline sees the same identities
				out.matcher = a.feed.matcher
			}
		}
	}
	for _, a := range r.apps { // before any starts, because they may share a database
		r.reset(a)
	}
	for _, a := range r.apps {
		r.launch(a, p)
	}
	for _, f := range r.feeds {
		f.matcher = cmp.Or(f.matcher, matchForeign(f.Name))
		if f.lines != nil {
			r.awaitMembers(f)
		}
		f.start(p.Length())
	}
	return r
}

func (r *Run) environmentOf(a *app, copiesTo *feed) []string {
	names := func(f *feed) string {
		if f == nil {
			return ""
		}
		return strings.Join(f.Names(), ",")
	}
	return slices.Concat(os.Environ(), r.Environment(), []string{
		"KAFKA_TOPIC=" + cmp.Or(names(a.feed), names(a.target), plan.None),
		"KAFKA_GROUP=" + cmp.Or(a.Group, a.Name),
		"KAFKA_OUTPUT_TOPIC=" + cmp.Or(names(copiesTo), names(a.target)),
		"RUN_DIR=" + r.runDir,
		"BARNABAS_TOOLS=" + testtool.Dir(r.t),
	})
}

// reset runs the command that removes the results of an earlier run, if the application has one.
func (r *Run) reset(a *app) {
	if a.Reset == "" {
		return
	}
	_, err := r.shell(a, "reset", a.Reset)
	if err != nil {
		a.whyUnclean = err.Error()
	}
}

func (r *Run) launch(a *app, p plan.Plan) {
	if f := cmp.Or(a.feed, a.target); f != nil {
		a.ledger = newLedger(a.App, *f.matcher)
		_ = r.listResults(a) // its database need not exist yet
		if a.ledger.distinct() > 0 && !a.ledger.matcher.orWhole {
			a.whyUnclean = cmp.Or(a.whyUnclean, staleResults)
		}
	}
	if a.Listener != (plan.Listener{}) {
		var err error
		a.security, err = gateway.Secure(a.Listener, testtool.Folder(r.t))
		if err != nil {
			r.t.Fatalf("cannot prepare the listener of %s: %v", a.Name, err)
		}
	}
	for i := 1; i <= a.Instances && !a.External; i++ {
		in := r.newInstance(a, i)
		a.instances = append(a.instances, in)
		if !p.StartsLate(a.Name, i) {
			a.initial++
			in.Start()
		}
	}
}

// awaitMembers delays an input file, which a consumer that starts at the end of the log would miss.
// A consumer without a group gives no sign, so the wait is limited.
func (r *Run) awaitMembers(f *feed) {
	for _, a := range r.apps {
		limit := settleTime
		if a.External && a.feed == f {
			limit = a.timeout()
			r.Say("waiting up to %v for %s to join a group on the topic %s", limit, a.Name, a.Topic)
		}
		for begun := time.Now(); a.feed == f && r.groupOf(a).name == "" && time.Since(begun) < limit; {
			time.Sleep(pollInterval)
		}
	}
}

func (a *app) timeout() time.Duration {
	if a.External {
		return cmp.Or(time.Duration(a.Timeout), externalTimeout)
	}
	return cmp.Or(time.Duration(a.Timeout), harness.StartLimit)
}

// groupsOf returns the application's group if the plan names it. Otherwise it returns the groups on its
// topic that belong to no other application.
func (r *Run) groupsOf(a *app) (candidates []group, named bool) {
	for _, g := range r.observer.groupsOn(a.Topic) {
		owns := func(b *app) bool { return g.name == cmp.Or(b.Group, b.Name) }
		if owns(a) {
			return []group{g}, true
		}
		if a.Group == "" && !slices.ContainsFunc(r.apps, owns) {
			candidates = append(candidates, g)
		}
	}
	return candidates, false
}

// groupOf returns the candidate that was last active, because a program may use a new group at each start.
func (r *Run) groupOf(a *app) (found group) {
	candidates, _ := r.groupsOf(a)
	for _, g := range candidates {
		if g.active.After(found.active) {
			found = g
		}
	}
	return found
}

// account matches the records of an application's topic with its output so far. The application must have a ledger.
func (r *Run) account(a *app) account {
	if a.target != nil {
		return reconcileSent(a.target.records(), a.ledger.mentions())
	}
	expected := a.feed.records()
	if a.Filter != "" {
		expected = slices.DeleteFunc(slices.Clone(expected), func(in topicRecord) bool { return !a.filter.MatchString(a.ledger.matcher.textOf(string(in.value))) })
	}
	return reconcile(expected, a.ledger.mentions(), r.groupOf(a).committed, cmp.Or(r.readyAt, time.Now()))
}

func (r *Run) app(name string) *app {
	return r.apps[slices.IndexFunc(r.apps, func(a *app) bool { return a.Name == name })]
}

// Instances returns the instances that a target selects.
func (r *Run) Instances(target plan.Target) []*Instance {
	a := r.app(target.Name)
	if target.Number == 0 {
		return a.instances
	}
	return a.instances[target.Number-1 : target.Number]
}

// Numbers adds the progress of the input and the applications to n.
func (r *Run) Numbers(n verify.Numbers) verify.Numbers {
	for _, f := range r.feeds {
		acked, wait := f.progress()
		n.Acked, n.Stall = n.Acked+acked, max(n.Stall, wait)
	}
	for _, a := range r.apps {
		if a.feed == nil {
			continue
		}
		committed := 0
		for _, offset := range r.groupOf(a).committed {
			committed += int(offset)
		}
		done := max(committed, a.ledger.distinct())
		n.Received, n.Unread = n.Received+done, max(n.Unread, len(a.feed.records())-done)
	}
	return n
}

const endOfRun = "the end of the run"

// Finish ends the input, lets the applications catch up, stops them and runs their checks. The cluster
// must be healthy.
func (r *Run) Finish() (result Result) {
	for _, a := range r.apps {
		a.shares = r.groupOf(a).shares()
		if a.target != nil && a.whyUnchecked == "" {
			r.requireProgress(r.ctx, a, time.Now(), endOfRun)
		}
		if !a.workforce.inGroup && len(a.stalls) == 0 { // its instances print only while there is input
			r.requireWorkers(r.ctx, a, endOfRun, noFault)
		}
	}
	for _, f := range r.feeds {
		f.finish()
	}
	for _, a := range r.apps { // producers stop first, so that consumers can reach the end
		if a.feed == nil {
			r.conclude(a)
		}
	}
	for _, a := range r.apps {
		if a.feed != nil {
			a.feed.readBack()
			caughtUp := r.awaitCatchUp(a)
			if caughtUp && a.workforce.inGroup { // by now, a dead member that had partitions has expired
				r.requireWorkers(r.ctx, a, endOfRun, noFault)
			}
			r.conclude(a)
		}
	}
	for _, f := range r.feeds {
		acked, _ := f.progress()
		result.Lost = append(result.Lost, f.readBack()...)
		if f.RetainsAll() {
			result.Acked += acked
		}
	}
	var sheets []*sheet
	for _, a := range r.apps {
		if a.Check != "" {
			r.Say("running the check of %s", a.Name)
			a.ownCheck = r.runCheck(a)
		}
		sheets = append(sheets, r.evaluate(a))
	}
	result.Idle, result.Disruptions = map[string][]Idle{}, map[string][]time.Time{}
	for _, s := range sheets {
		for _, in := range s.instances {
			result.Disruptions[s.Name] = append(result.Disruptions[s.Name], r.journal.Disruptions(in.Name)...)
		}
		result.Idle[s.Name] = r.workHistoryOf(s.app, s.account).idlePeriods()
	}
	for _, s := range sheets { // only now, because this adds records to the topics
		r.confirmLosses(s)
		r.confirmDoubts(s)
		result.add(s)
	}
	r.cancel()
	r.wg.Wait()
	return result
}

// conclude stops an application, and collects its final results.
func (r *Run) conclude(a *app) {
	a.stoppedAt = time.Now()
	a.stop()
	err := r.listResults(a)
	if err != nil {
		a.whyUnchecked = cmp.Or(a.whyUnchecked, err.Error())
	}
}

func (a *app) stop() {
	var stopping sync.WaitGroup
	for _, in := range a.instances {
		stopping.Go(in.Stop)
	}
	stopping.Wait()
}
