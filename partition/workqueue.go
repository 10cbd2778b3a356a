package partition

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/parallel"
	"github.com/barnabas-mq/barnabas/partition/internal/fetcher"
	"github.com/barnabas-mq/barnabas/partition/internal/maintenance"
	"github.com/barnabas-mq/barnabas/partition/internal/schedule"
	"github.com/barnabas-mq/barnabas/partition/internal/task"
)

// workQueue collects what the reconciler must revisit. It holds only names, because the reconciler
// reads the newest view.
type workQueue struct {
	mu            sync.Mutex
	b             batch
	kick          task.Signal
	rolesAssigned atomic.Pointer[chan struct{}] // closed when the reconciler's latest round has assigned its roles
}

// batch is what was queued between two rounds.
type batch struct {
	all        bool
	deleted    []maintenance.DeletedTopic // in order
	topics     map[string]struct{}
	configs    map[string]struct{}
	partitions map[id.TopicPartition]struct{}
	brokers    map[id.BrokerID]struct{}
	ended      endedTasks
}

// endedTasks are those that have finished since the last round.
type endedTasks struct {
	updates   []id.TopicPartition
	deletions []maintenance.DeletedTopic
	scan      bool
}

// reportTo passes the ended tasks and the new deletions to the schedule, and adds the partitions
// that were waiting for those tasks to the batch.
func (b *batch) reportTo(tasks *schedule.Schedule[maintenance.DeletedTopic]) {
	for _, tp := range b.ended.updates {
		if tasks.EndUpdate(tp) {
			b.partitions[tp] = struct{}{}
		}
	}
	for _, t := range b.ended.deletions {
		tasks.EndDeletion(t.Name)
	}
	if b.ended.scan {
		tasks.EndScan()
	}
	for _, t := range b.deleted {
		tasks.RequestDeletion(t.Name, t)
	}
	for _, tp := range tasks.Resumed() {
		b.partitions[tp] = struct{}{}
	}
}

func newBatch() batch {
	return batch{
		topics: map[string]struct{}{}, configs: map[string]struct{}{},
		partitions: map[id.TopicPartition]struct{}{}, brokers: map[id.BrokerID]struct{}{},
	}
}

func (b *batch) empty() bool {
	return !b.all && len(b.deleted)+len(b.topics)+len(b.configs)+len(b.partitions)+len(b.brokers) == 0
}

func newWorkQueue() workQueue { return workQueue{b: newBatch(), kick: task.NewSignal()} }

func (q *workQueue) do(fn func(*batch)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	fn(&q.b)
}

func (q *workQueue) everything()          { q.do(func(b *batch) { b.all = true }) }
func (q *workQueue) topic(t string)       { q.do(func(b *batch) { b.topics[t] = struct{}{} }) }
func (q *workQueue) config(t string)      { q.do(func(b *batch) { b.configs[t] = struct{}{} }) }
func (q *workQueue) broker(n id.BrokerID) { q.do(func(b *batch) { b.brokers[n] = struct{}{} }) }
func (q *workQueue) partition(tp id.TopicPartition) {
	q.do(func(b *batch) { b.partitions[tp] = struct{}{} })
}
func (q *workQueue) delete(t maintenance.DeletedTopic) {
	q.do(func(b *batch) { b.deleted = append(b.deleted, t) })
}

// ended records the end of tasks, and wakes the reconciler.
func (q *workQueue) ended(record func(*endedTasks)) {
	q.do(func(b *batch) { record(&b.ended) })
	q.kick.Notify()
}

// wake starts a round if work is queued. Most metadata entries, such as offset commits, queue none.
func (q *workQueue) wake() {
	q.do(func(b *batch) {
		if !b.empty() {
			q.kick.Notify()
		}
	})
}

func (q *workQueue) take() batch {
	q.mu.Lock()
	defer q.mu.Unlock()
	b := q.b
	q.b = newBatch()
	return b
}

// InParallel runs fn on each item, at most n at a time, and waits for all. One item runs on the caller's goroutine.
func InParallel[T any](items []T, n int, fn func(T)) {
	parallel.Each(items, n, fn)
}

// awaitRoles waits until the reconciler's current round has assigned its roles. Thousands may
// change at once, and rescanning all replicas after each would occupy a CPU. The wait is bounded in
// case a disk hangs.
func (q *workQueue) awaitRoles(ctx context.Context) {
	given := q.rolesAssigned.Load()
	if given == nil {
		return
	}
	limit := time.NewTimer(fetcher.MaxBackoff)
	defer limit.Stop()
	select {
	case <-*given:
	case <-limit.C:
	case <-ctx.Done():
	}
}

// reconcile queues one partition and wakes the reconciler.
func (q *workQueue) reconcile(tp id.TopicPartition) {
	q.partition(tp)
	q.wake()
}
