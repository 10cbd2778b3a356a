package partition

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// What a leader does for transactions (docs/design/transactions.md). It learns from the metadata alone which are open and which have ended.
// Both are looked at under appendMu, so no record lands behind the marker of its transaction.

// AbortedTransaction is one whose records a consumer is to leave out.
type AbortedTransaction = log.AbortedTransaction

// Transactional returns who wrote the records, if they belong to a transaction.
func (item *AppendItem) Transactional() (by state.ProducerEpoch, ok bool) {
	b, _, err := record.Next(item.Records)
	if err != nil || !b.IsTransactional() {
		return by, false
	}
	return state.ProducerEpoch{ID: b.ProducerID(), Epoch: b.ProducerEpoch()}, true
}

// inTransaction says why a batch may not be appended: it belongs to a transaction that is not open here. appendMu is held.
func (r *replica) inTransaction(l *log.Log, batches []byte, transactionalID string) error {
	b, _, err := record.Next(batches)
	if err != nil || !b.IsTransactional() {
		return nil // what is wrong with it the log says
	}
	if b.IsControl() {
		return fmt.Errorf("%w: %s: clients cannot write control batches", record.ErrInvalidRecord, r)
	}
	if transactionalID == "" {
		return fmt.Errorf("%w: %s: a transactional batch requires a transactional ID", ErrTransactionState, r)
	}
	p := state.ProducerEpoch{ID: b.ProducerID(), Epoch: b.ProducerEpoch()}
	t, ok := r.m.view().Transaction(transactionalID)
	switch {
	case !ok || t.Producer.ID != p.ID && t.Former != p:
		return fmt.Errorf("%w: %s: transactional id %q does not belong to producer %d", ErrUnknownProducer, r, transactionalID, p.ID)
	case t.Producer != p:
		return fmt.Errorf("%w: %s: transactional id %q has epoch %d now, not %d", ErrInvalidProducerEpoch, r, transactionalID, t.Producer.Epoch, p.Epoch)
	case !t.Takes(p, r.topicIDPartition()):
		return fmt.Errorf("%w: %s is not in an open transaction of %q", ErrTransactionState, r, transactionalID)
	}
	if epoch, _, open := l.OpenTransaction(p.ID); open && epoch < p.Epoch { // its marker was lost, and it would end as this one does
		r.m.hanging.add(r.tp)
		return fmt.Errorf("%w: %s is still aborting an earlier transaction of %q", ErrNotLeader, r, transactionalID)
	}
	return nil
}

func (r *replica) topicIDPartition() state.TopicIDPartition {
	return state.TopicIDPartition{Topic: r.topicID, Partition: r.tp.Partition}
}

// markers is what there is to write into partitions that this broker leads, and to tell when it is written.
type markers struct {
	mu      sync.Mutex
	due     map[id.TopicPartition][]string // transactional ids
	written []*statepb.WrittenMarkers
	write   chan struct{}
	tell    chan struct{}
}

func newMarkers() *markers {
	return &markers{due: map[id.TopicPartition][]string{}, write: make(chan struct{}, 1), tell: make(chan struct{}, 1)}
}

func kick(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (w *markers) add(tp id.TopicPartition, transactionalIDs ...string) {
	w.mu.Lock()
	w.due[tp] = append(w.due[tp], transactionalIDs...)
	w.mu.Unlock()
	kick(w.write)
}

func (w *markers) takeDue() map[id.TopicPartition][]string {
	w.mu.Lock()
	defer w.mu.Unlock()
	due := w.due
	w.due = map[id.TopicPartition][]string{}
	return due
}

func (w *markers) report(written ...*statepb.WrittenMarkers) {
	w.mu.Lock()
	w.written = append(w.written, written...)
	w.mu.Unlock()
	kick(w.tell)
}

func (w *markers) takeWritten() []*statepb.WrittenMarkers {
	w.mu.Lock()
	defer w.mu.Unlock()
	written := w.written
	w.written = nil
	return written
}

// oweMarkers queues all markers that a partition lacks, for a new leader of it.
func (m *Manager) oweMarkers(r *replica) {
	var lacks []string
	m.view().MarkersDue(r.topicIDPartition(), func(t *state.Transaction) bool {
		lacks = append(lacks, t.ID)
		return true
	})
	if len(lacks) > 0 {
		m.markers.add(r.tp, lacks...)
	}
}

// writeMarkers ends transactions in the logs that this broker leads. A partition that waits for its followers holds no other up.
func (m *Manager) writeMarkers(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.markers.write:
		}
		for tp, ids := range m.markers.takeDue() {
			running.Go(func() { m.writeMarkersOf(ctx, tp, ids) })
		}
	}
}

// markerWait is how long replicas may take before the leader looks again whether it still leads.
const markerWait = 10 * time.Second

func (m *Manager) writeMarkersOf(ctx context.Context, tp id.TopicPartition, transactionalIDs []string) {
	transactionalIDs = slices.Compact(slices.Sorted(slices.Values(transactionalIDs))) // a new leader may have been told of one twice
	for ctx.Err() == nil {
		r := m.find(tp)
		if r == nil {
			return // the next leader finds them in the metadata
		}
		var written []*statepb.WrittenMarkers
		a, err := r.appendMarkers(func(v *state.View, l *log.Log) (lacks []log.Marker) {
			lacks, written = replication.MarkersDue(v, r.topicIDPartition(), transactionalIDs, l.OpenTransaction)
			return lacks
		})
		if err == nil {
			err = a.Wait(ctx, markerWait)[0].Err
		}
		if err == nil {
			m.markers.report(written...)
			return
		}
		r.mu.Lock()
		leads := r.s.role == leading
		r.mu.Unlock()
		if !leads {
			return
		}
		r.logger.Debug("failed to write transaction markers; will retry", slog.Int("transactions", len(transactionalIDs)), slog.Any("error", err))
		select {
		case <-ctx.Done():
		case <-time.After(proposePause):
		}
	}
}

// appendMarkers ends transactions in the log: those that due finds, which is called under appendMu. What it returns waits until all in-sync replicas
// have the markers, those from before included.
func (r *replica) appendMarkers(due func(*state.View, *log.Log) []log.Marker) (*Appending, error) {
	r.appendMu.Lock()
	defer r.appendMu.Unlock()
	r.mu.Lock()
	err := r.leadsLocked(-1)
	l, epoch := r.s.log, r.s.epoch
	r.mu.Unlock()
	if err != nil {
		return nil, err
	}
	v := r.m.view()
	_, coordinator := v.Controller()
	for _, marker := range due(v, l) {
		marker.CoordinatorEpoch, marker.Timestamp = coordinator, r.m.deps.Clock.Now().UnixMilli()
		if _, err := l.AppendMarker(marker, epoch, r.m.logNow()); err != nil {
			return nil, r.checkDiskOfAppend(l, err)
		}
	}
	a := r.m.newAppending(1)
	r.mu.Lock()
	r.s.endWatch.wake()
	if r.m.cfg.UnsyncedAcks {
		r.advanceLocked()
	}
	r.awaitLocked(epoch, l.LogEnd(), a, 0)
	r.mu.Unlock()
	a.countDown()
	r.m.syncs.mark(r)
	return a, nil
}

// tellMarkers puts into the metadata which markers are written. What comes while a command is under way goes into the next one.
func (m *Manager) tellMarkers(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.markers.tell:
		}
		written := m.markers.takeWritten()
		for len(written) > 0 && ctx.Err() == nil {
			n := portion(written)
			cmd := &statepb.Command{Version: state.CommandVersion, Level: state.TransactionsLevel,
				Body: &statepb.Command_MarkersWritten{MarkersWritten: &statepb.MarkersWritten{Transactions: joined(written[:n])}}}
			once, cancel := context.WithTimeout(ctx, proposeTimeout)
			res, err := m.deps.Proposer.Propose(once, cmd)
			cancel()
			if err == nil && res.Code == statepb.Code_OK {
				written = written[n:]
				continue
			}
			m.log.Debug("failed to report written transaction markers; will retry", slog.Any("error", err), slog.String("code", res.GetCode().String()))
			select {
			case <-ctx.Done():
			case <-time.After(proposePause):
			}
		}
	}
}

// toldAtOnce is how many bytes of written markers go into a command: half of what an entry of the metadata log holds.
const toldAtOnce = 512 << 10

// portion returns how many of the written markers go into the next command.
func portion(written []*statepb.WrittenMarkers) int {
	size := 0
	for i, w := range written {
		if size += proto.Size(w); size > toldAtOnce {
			return max(i, 1)
		}
	}
	return len(written)
}

// joined makes one item of all partitions of a transaction: each item costs a new row.
func joined(written []*statepb.WrittenMarkers) []*statepb.WrittenMarkers {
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

// aborted lists the aborted transactions that have records in an answer.
func (r *replica) aborted(l *log.Log, from, end id.Offset, res *FetchResult) ([]AbortedTransaction, error) {
	switch {
	case res.File != nil:
		end = res.File.UpTo
	case len(res.Records) == 0:
		return nil, nil
	default:
		end = min(end, log.LastOffset(res.Records)+1)
	}
	found, err := l.Aborted(from, end)
	if err != nil {
		return nil, r.checkDisk("read aborted transactions", l, err)
	}
	if start := l.LogStart(); from < start { // deleted since they were read, and the list with them
		return nil, fmt.Errorf("%w: %s has log start offset %d, requested %d", ErrOffsetOutOfRange, r, start, from)
	}
	return found, nil
}
