package partition

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/fetcher"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/internal/maintenance"
	"github.com/barnabas-mq/barnabas/partition/internal/task"
)

// The reconciler (reconcile.go) is one goroutine. Each time that it wakes, it takes the queued batch and starts
// three kinds of task in the background:
//   - An update makes one partition's replica match the view. The updates that start together form a round
//     (update.go).
//   - A deletion removes the logs of deleted topics.
//   - The scan searches the log directories for entries that the metadata does not know.
//
// task.Schedule holds back a task that conflicts with a running one. Each task reports its end through this
// queue, so that the reconciler can start those that have waited for it.

// workQueue collects what the reconciler must revisit. It holds only names, because the reconciler
// reads the newest view.
//
// It is safe for concurrent use. Only wake, reconcile, directoryReturned and ended wake the reconciler. The
// other methods just queue work, so that a caller can add several items and then call wake once.
type workQueue struct {
	mu            sync.Mutex
	b             batch // guarded by mu
	kick          task.Signal
	rolesAssigned atomic.Pointer[chan struct{}] // set by the reconciler for each round, and closed at its end
}

// batch is what was queued since the reconciler last woke.
type batch struct {
	all        bool                       // revisit every partition, and scan
	deleted    []maintenance.DeletedTopic // in order
	returned   []*logdir.Dir              // log directories that are back online, to be scanned
	topics     map[string]struct{}
	configs    map[string]struct{} // topics whose configuration has changed
	partitions map[id.TopicPartition]struct{}
	brokers    map[id.BrokerID]struct{}
	ended      endedTasks
}

// endedTasks are those that have finished since the reconciler last woke.
type endedTasks struct {
	updates   []id.TopicPartition
	deletions []maintenance.DeletedTopic
	scan      bool
}

// reportTo passes the ended tasks and the new deletions to the schedule, and adds the partitions
// that were waiting for those tasks to the batch.
func (b *batch) reportTo(tasks *task.Schedule[maintenance.DeletedTopic]) {
	for _, tp := range b.ended.updates {
		if tasks.EndUpdate(tp) { // it was requested again while its update ran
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
	// These could not open or close their logs during a deletion or the scan, and now can.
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

// empty ignores the ended tasks and the returned directories, which wake the reconciler by themselves.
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

// directoryReturned records that a log directory is back online, and wakes the reconciler.
func (q *workQueue) directoryReturned(d *logdir.Dir) {
	q.do(func(b *batch) { b.returned = append(b.returned, d) })
	q.kick.Notify()
}

// wake wakes the reconciler if work is queued. Most metadata entries, such as offset commits, queue none.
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

// awaitRoles waits until the latest round has ended, and so has assigned its roles. Fetchers call it before
// they rebuild a request that a role change has outdated. Thousands of roles may change at once, and a rebuild
// after each would occupy a CPU. The wait is bounded in case a disk hangs.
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
