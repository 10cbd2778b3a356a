// Package apps runs a user's programs under `make chaos`, and reports how they fared.
//
// A feed produces the input of a topic and reads the topic back. An Instance supervises one process. The
// observer samples consumer groups through the Kafka and ZooKeeper protocols. Each records under its own
// lock; the functions of account.go and offsets.go then evaluate those records without any I/O.
//
// One goroutine calls Start, AwaitReady and Finish. Numbers and the instances are safe for concurrent use.
package apps

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/cli/verify"
	"github.com/barnabas-mq/barnabas/integration/harness"
	"github.com/barnabas-mq/barnabas/integration/internal/plan"
	"github.com/barnabas-mq/barnabas/internal/clock"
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
	ZooKeeper string // empty if the cluster has none
	Separate  bool   // the Kafka protocol does not show ZooKeeper-based groups, as in Apache Kafka
	Dir       string // receives the programs' output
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
	readyAt  time.Time // when all applications were consuming
}

// app is one application.
type app struct {
	plan.App
	feed      *feed // nil if it consumes nothing
	instances []*Instance
	stoppedAt time.Time // when Finish stopped it

	mu      sync.Mutex
	outputs []output
	seen    map[string]int // how often each identity is in outputs
}

// Start creates the topics, and starts the programs and their input.
func Start(t testing.TB, p plan.Plan, o Options) *Run {
	r := &Run{Options: o, t: t}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	t.Cleanup(r.cancel)
	feeds := map[string]*feed{}
	for _, topic := range p.Topics {
		feeds[topic.Name] = r.newFeed(topic)
		r.feeds = append(r.feeds, feeds[topic.Name])
	}
	r.Say("export %s", strings.Join(o.Environment(), " ")) // only now, or a client could create the topics
	if len(p.Apps) > 0 {
		r.observer = r.observe()
	}
	for _, spec := range p.Apps {
		a := &app{App: spec, feed: feeds[spec.Topic], seen: map[string]int{}}
		r.apps = append(r.apps, a)
		if out := feeds[a.OutputTopic()]; out != nil {
			out.copiers = append(out.copiers, a)
			out.matcher = cmp.Or(out.matcher, a.feed.matcher) // the next stage of a pipeline sees the same identities
		}
	}
	for _, f := range r.feeds {
		f.matcher = cmp.Or(f.matcher, &matcher{})
	}
	for _, a := range r.apps {
		for i := 1; i <= a.Instances && !a.External; i++ {
			a.instances = append(a.instances, r.startInstance(a, i))
		}
	}
	for _, f := range r.feeds {
		if f.lines != nil {
			r.awaitMembers(f)
		}
		f.start(p.Length())
	}
	return r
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

// processed notes the records that a line or a copied record names. source is the process or output partition.
func (a *app) processed(source, text string) {
	ids := a.feed.matcher.find(text)
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, id := range ids {
		a.outputs = append(a.outputs, output{id: id, source: source, at: time.Now()})
		a.seen[id]++
	}
}

func (a *app) promisesOutput() bool { return a.Output != "" && a.Output != plan.None }

// groupOf returns the application's group: the one that the plan names, or else the one that was last
// active on its topic and belongs to no other application.
func (r *Run) groupOf(a *app) (found group) {
	for _, g := range r.observer.groupsOn(a.Topic) {
		owns := func(b *app) bool { return g.name == cmp.Or(b.Group, b.Name) }
		if owns(a) {
			return g
		}
		if a.Group == "" && !slices.ContainsFunc(r.apps, owns) && g.active.After(found.active) {
			found = g
		}
	}
	return found
}

func (r *Run) account(a *app) account {
	a.mu.Lock()
	outputs := a.outputs
	a.mu.Unlock()
	return reconcile(a.feed.records(), outputs, r.groupOf(a).committed, r.readyAt)
}

// AwaitReady returns when every application consumes, so that the faults hit running programs.
func (r *Run) AwaitReady(ctx context.Context) {
	for _, a := range r.apps {
		if a.feed == nil {
			continue
		}
		r.Say("waiting up to %v for %s to consume the topic %s", a.timeout(), a.Name, a.Topic)
		begun, lastSilent := time.Now(), time.Now()
		for clock.Sleep(ctx, pollInterval) {
			r.requireNoCrash()
			sum, g := r.account(a), r.groupOf(a)
			silent := sum.processed == 0 && (a.promisesOutput() || g.name == "")
			if silent {
				lastSilent = time.Now()
			}
			everywhere := max(sum.partitions, len(g.committed)) >= int(a.feed.Partitions)
			if !silent && (everywhere || time.Since(lastSilent) > settleTime) {
				break
			}
			if silent && time.Since(begun) > a.timeout() {
				r.t.Fatalf("%s showed no sign of consuming the topic %s within %v. Check its addresses, `topic`, `group` and `output`, and its log in %s",
					a.Name, a.Topic, a.timeout(), r.Dir)
			}
		}
	}
	r.readyAt = time.Now()
}

func (r *Run) requireNoCrash() {
	for _, a := range r.apps {
		if crashes := a.crashes(); len(crashes) > 0 && !slices.Contains(a.Allow, "crashes") {
			r.t.Fatalf("before the first fault, %s", crashes[0].What)
		}
	}
}

// awaitCatchUp returns when the application has processed its input, or has stopped making progress.
func (r *Run) awaitCatchUp(a *app) {
	r.Say("waiting for %s to catch up, or to make no progress for %v", a.Name, a.timeout())
	var best account
	for progressed := time.Now(); time.Since(progressed) < a.timeout(); time.Sleep(pollInterval) {
		now := r.account(a)
		if now.processed > best.processed || now.reached > best.reached {
			best.processed, best.reached = now.processed, max(best.reached, now.reached)
			progressed = time.Now()
		}
		if len(now.behind) == 0 && (len(now.lost) == 0 || time.Since(progressed) > settleTime) {
			return
		}
	}
}

// Instances returns the instances that a target selects.
func (r *Run) Instances(target plan.Target) []*Instance {
	a := r.apps[slices.IndexFunc(r.apps, func(a *app) bool { return a.Name == target.Name })]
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
		a.mu.Lock()
		done := max(committed, len(a.seen))
		a.mu.Unlock()
		n.Received, n.Unread = n.Received+done, max(n.Unread, len(a.feed.records())-done)
	}
	return n
}

// Finish ends the input, lets the applications catch up, stops them and runs their checks. The cluster
// must be healthy.
func (r *Run) Finish() (result Result) {
	for _, f := range r.feeds {
		f.finish()
	}
	for _, a := range r.apps { // producers stop first, so that consumers can reach the end
		if a.feed == nil {
			a.stop()
		}
	}
	for _, a := range r.apps {
		if a.feed != nil {
			a.feed.readBack()
			r.awaitCatchUp(a)
			a.stop()
		}
	}
	for _, f := range r.feeds {
		acked, _ := f.progress()
		result.Lost = append(result.Lost, f.readBack()...)
		if f.RetainsAll() {
			result.Acked += acked
		}
	}
	r.cancel()
	r.wg.Wait()
	for _, a := range r.apps {
		checks, summary := r.evaluate(a)
		result.Checks = append(result.Checks, checks...)
		result.Summaries = append(result.Summaries, fmt.Sprint(a.Name, " ", summary))
	}
	return result
}

func (a *app) stop() {
	a.stoppedAt = time.Now()
	var stopping sync.WaitGroup
	for _, in := range a.instances {
		stopping.Go(in.Stop)
	}
	stopping.Wait()
}
