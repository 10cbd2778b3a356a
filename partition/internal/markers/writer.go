// Package markers writes the transaction markers of the partitions that this broker leads
// (docs/dev/design/transactions.md). A Writer appends them in decision order, and reports them to the
// metadata only once they are replicated. It is safe for concurrent use.
//
// No coordinator sends WriteTxnMarkers: a transaction's outcome is decided in the Raft log, and
// each leader learns from the metadata which markers are due.
package markers

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/internal/task"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Writer appends markers and reports them to the metadata log once they are replicated.
//
// It has three goroutines, each woken by a signal. write wakes writeMarkers, which takes due and appends the
// markers. reportDue wakes reportMarkers, which proposes written. inspect wakes endHanging, which takes
// suspects (hanging.go). The queues are only in memory: the metadata lists a marker as due until it is
// reported, and a new leader queues those again.
type Writer struct {
	env                       *env.Env
	replicas                  *replica.Set
	suspects                  task.Pending[id.TopicPartition] // may have hanging transactions
	write, reportDue, inspect task.Signal

	mu      sync.Mutex                     // guards due and written
	due     map[id.TopicPartition][]string // transactional ids
	written []*statepb.WrittenMarkers      // replicated, but not yet reported
}

// NewWriter returns a Writer that queues work until Start.
func NewWriter(e *env.Env, replicas *replica.Set) *Writer {
	return &Writer{
		env:       e,
		replicas:  replicas,
		due:       map[id.TopicPartition][]string{},
		write:     task.NewSignal(),
		reportDue: task.NewSignal(),
		inspect:   task.NewSignal(),
	}
}

// Start runs the background goroutines.
func (w *Writer) Start() {
	w.env.Go(w.writeMarkers)
	w.env.Go(w.reportMarkers)
	w.env.Go(w.endHanging)
}

// Add queues the markers of transactions that have ended.
func (w *Writer) Add(tp id.TopicPartition, transactionalIDs ...string) {
	w.mu.Lock()
	w.due[tp] = append(w.due[tp], transactionalIDs...)
	w.mu.Unlock()
	w.write.Notify()
}

func (w *Writer) takeDue() map[id.TopicPartition][]string {
	w.mu.Lock()
	defer w.mu.Unlock()
	due := w.due
	w.due = map[id.TopicPartition][]string{}
	return due
}

func (w *Writer) report(written ...*statepb.WrittenMarkers) {
	w.mu.Lock()
	w.written = append(w.written, written...)
	w.mu.Unlock()
	w.reportDue.Notify()
}

func (w *Writer) takeWritten() []*statepb.WrittenMarkers {
	w.mu.Lock()
	defer w.mu.Unlock()
	written := w.written
	w.written = nil
	return written
}

// AddMissing queues all markers that a partition lacks, for a new leader of it.
func (w *Writer) AddMissing(r *replica.Replica) {
	if lacks := inDecisionOrder(w.env.View(), r); len(lacks) > 0 {
		w.Add(r.ID, lacks...)
	}
}

// inDecisionOrder lists the transactional IDs whose markers a partition has not reported. Every log
// gets its markers in this order, so that a mirror can cut all logs between the same transactions.
func inDecisionOrder(v *state.View, r *replica.Replica) (ids []string) {
	var due []*state.Transaction
	v.MarkersDue(r.Key(), func(t *state.Transaction) bool {
		due = append(due, t)
		return true
	})
	slices.SortStableFunc(due, func(a, b *state.Transaction) int { return cmp.Compare(a.Decided, b.Decided) })
	for _, t := range due {
		ids = append(ids, t.ID)
	}
	return ids
}

// writeMarkers writes due markers on one goroutine per partition, so that a slow one delays no
// other.
func (w *Writer) writeMarkers(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	for w.write.Wait(ctx) {
		for tp, ids := range w.takeDue() {
			running.Go(func() { w.writeMarkersOf(ctx, tp, ids) })
		}
	}
}

// markerWait is how long to wait for replication before checking the leadership again.
const markerWait = 10 * time.Second

// writeMarkersOf appends a partition's due markers, waits until the ISR has them, and queues their report. It
// retries for as long as this broker leads the partition.
func (w *Writer) writeMarkersOf(ctx context.Context, tp id.TopicPartition, transactionalIDs []string) {
	transactionalIDs = slices.Compact(slices.Sorted(slices.Values(transactionalIDs))) // a new leader may have queued an ID twice
	for ctx.Err() == nil {
		r := w.replicas.Find(tp)
		if r == nil {
			return // the next leader finds them in the metadata
		}
		var written []*statepb.WrittenMarkers
		a, err := r.Transactions.AppendMarkers(func(v *state.View, l *log.Log) (lacks []log.Marker) {
			// Only the queued transactions are reported, but all due markers are appended. Several calls may
			// run for one partition, and the decision order must hold whichever comes first.
			_, written = replication.MarkersDue(v, r.Key(), transactionalIDs, l.Producers().OpenTransaction)
			lacks, _ = replication.MarkersDue(v, r.Key(), inDecisionOrder(v, r), l.Producers().OpenTransaction)
			return lacks
		})
		if err == nil {
			a.Wait(ctx, markerWait)
			err = a.Result(0, nil)
		}
		if err == nil {
			w.report(written...)
			return
		}
		if r.Status().Role != replica.Leading {
			return
		}
		r.Logger().Debug("failed to write transaction markers; will retry",
			slog.Int("transactions", len(transactionalIDs)), slog.Any("error", err))
		clock.Sleep(ctx, env.RetryBackoff)
	}
}

// reportMarkers proposes the written markers, batching those that arrive during a proposal.
func (w *Writer) reportMarkers(ctx context.Context) {
	for w.reportDue.Wait(ctx) {
		written := w.takeWritten()
		for len(written) > 0 && ctx.Err() == nil {
			n := portion(written)
			cmd := &statepb.Command{Version: state.CommandVersion,
				Body: &statepb.Command_MarkersWritten{MarkersWritten: &statepb.MarkersWritten{Transactions: Merge(written[:n])}}}
			once, cancel := context.WithTimeout(ctx, env.ProposeTimeout)
			res, err := w.env.Propose(once, cmd)
			cancel()
			if err == nil && res.Code == statepb.Code_OK {
				written = written[n:]
				continue
			}
			w.env.Log.Debug("failed to report written transaction markers; will retry",
				slog.Any("error", err), slog.String("code", res.GetCode().String()))
			clock.Sleep(ctx, env.RetryBackoff)
		}
	}
}

// maxReportBytes is how many bytes of written markers go into a command: half of what an entry of the metadata log holds.
const maxReportBytes = 512 << 10

// portion returns how many of the written markers go into the next command.
func portion(written []*statepb.WrittenMarkers) int {
	size := 0
	for i, w := range written {
		size += proto.Size(w)
		if size > maxReportBytes {
			return max(i, 1)
		}
	}
	return len(written)
}

// Merge combines the items of each transaction, because applying an item rewrites its metadata row.
func Merge(written []*statepb.WrittenMarkers) []*statepb.WrittenMarkers {
	type transaction struct {
		id       string
		producer state.ProducerEpoch
		began    uint64
	}
	by := map[transaction]*statepb.WrittenMarkers{}
	for _, w := range written {
		key := transaction{w.Id, state.ProducerEpoch{ID: w.Producer, Epoch: int16(w.Epoch)}, w.Began}
		if by[key] == nil {
			by[key] = &statepb.WrittenMarkers{Id: w.Id, Producer: w.Producer, Epoch: w.Epoch, Began: w.Began}
		}
		by[key].Partitions = append(by[key].Partitions, w.Partitions...)
	}
	return slices.Collect(maps.Values(by))
}
