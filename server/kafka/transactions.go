package kafka

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// The transaction coordinator is stateless: transactions are stored in the metadata
// (docs/dev/design/transactions.md).

// transactionWait is how long a request waits for the previous transaction's markers. Returning
// CONCURRENT_TRANSACTIONS would cost the client a backoff of 20 ms or more.
const transactionWait = 5 * time.Second

// transactionWatch wakes requests that wait for a transaction's state to change. Server.Applied drives it. mu
// guards waiting, which is keyed by transactional ID.
type transactionWatch struct {
	newest  atomic.Pointer[state.View] // last applied view; waiters can wake before Views publishes it
	mu      sync.Mutex
	waiting map[string][]*transactionWaiter
}

type transactionWaiter struct {
	done func(*state.Transaction) bool
	seen chan struct{} // closed once done holds, or the ID no longer exists
}

// Applied must be called for each applied Raft entry, in order. It does not block.
func (s *Server) Applied(v *state.View, changes []state.Change) {
	s.handlers.watch.newest.Store(v)
	for i := range changes {
		if changes[i].Kind == state.TransactionChanged {
			s.handlers.watch.changed(v, changes[i].Name)
		}
	}
}

func (w *transactionWatch) changed(v *state.View, name string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	waiting, ok := w.waiting[name]
	if !ok {
		return
	}
	t, _ := v.Transaction(name)
	left := waiting[:0]
	for _, x := range waiting {
		if t == nil || x.done(t) {
			close(x.seen)
		} else {
			left = append(left, x)
		}
	}
	w.keep(name, left)
}

func (w *transactionWatch) keep(name string, waiting []*transactionWaiter) {
	if len(waiting) == 0 {
		delete(w.waiting, name)
	} else {
		w.waiting[name] = waiting
	}
}

// awaitTransaction waits until done holds for the transactional ID in the local view, or the ID
// does not exist. It returns false on timeout or cancellation.
func (h *transactionHandlers) awaitTransaction(
	ctx context.Context,
	name string,
	limit time.Duration,
	done func(*state.Transaction) bool,
) bool {
	w, x := &h.watch, &transactionWaiter{done: done, seen: make(chan struct{})}
	w.mu.Lock()
	if w.waiting == nil {
		w.waiting = map[string][]*transactionWaiter{}
	}
	w.waiting[name] = append(w.waiting[name], x)
	w.mu.Unlock()
	defer func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		var left []*transactionWaiter
		for _, other := range w.waiting[name] {
			if other != x {
				left = append(left, other)
			}
		}
		w.keep(name, left)
	}()
	if t, ok := h.newest().Transaction(name); !ok || done(t) {
		return true
	}
	defer waiting(ctx)()
	late := time.NewTimer(limit)
	defer late.Stop()
	select {
	case <-x.seen:
		return true
	case <-late.C:
	case <-ctx.Done():
	}
	return false
}

// newest is the state after the last applied entry.
func (h *transactionHandlers) newest() *state.View {
	v := h.deps.Views.View()
	if applied := h.watch.newest.Load(); applied != nil && applied.Index() > v.Index() {
		return applied
	}
	return v // a snapshot was installed, or nothing was applied yet
}

// transactAsCoordinator is transact for coordinator APIs. The client may have timed out here and
// moved on to a new coordinator, so only the coordinator accepts the command, and ties it to its
// Raft term. That fences a paused broker that is unaware of being replaced.
func (h *transactionHandlers) transactAsCoordinator(ctx context.Context, name string, cmd *statepb.Command) (*statepb.Result, error) {
	v := h.deps.Views.View()
	if coordinator, _ := v.Controller(); coordinator != h.cfg.ID {
		return &statepb.Result{Code: statepb.Code_STALE_TERM}, nil
	}
	cmd.Term = uint64(v.ControllerTerm())
	ctx, done := h.unlessCutOff(ctx)
	defer done()
	return h.transact(ctx, name, cmd)
}

// unlessCutOff returns a context that is canceled if this broker has no lease after leaseWait. By then the
// other nodes have elected a new coordinator. The lease is checked once, and without waiting, because the
// timeout's context has ended when InTouch gets it.
func (h *transactionHandlers) unlessCutOff(ctx context.Context) (_ context.Context, done func()) {
	ctx, giveUp := context.WithCancelCause(ctx)
	patience, cancel := context.WithTimeout(ctx, leaseWait)
	stop := context.AfterFunc(patience, func() {
		if h.deps.InTouch == nil {
			return
		}
		if err := h.deps.InTouch(patience); err != nil {
			giveUp(err)
		}
	})
	return ctx, func() { stop(); cancel(); giveUp(nil) }
}

// transact proposes a transaction command, retrying for up to transactionWait while the previous
// transaction's markers are pending.
func (h *transactionHandlers) transact(ctx context.Context, name string, cmd *statepb.Command) (*statepb.Result, error) {
	until := time.Now().Add(transactionWait)
	for {
		r, err := h.propose(ctx, 0, cmd)
		if err != nil || r.Code != statepb.Code_MARKERS_MISSING {
			return r, err
		}
		if !h.awaitTransaction(ctx, name, time.Until(until), func(t *state.Transaction) bool { return !t.MarkersMissing() }) {
			return r, nil
		}
	}
}

// transactionFault maps the outcome of a transaction command to a Kafka error. Versions before
// KIP-588 get INVALID_PRODUCER_EPOCH instead of PRODUCER_FENCED.
func transactionFault(r *statepb.Result, err error, knowsFenced bool) *fault {
	f := resultFault(r, err)
	switch {
	case f == nil:
		return nil
	case err != nil:
		f.code = kerr.CoordinatorNotAvailable.Code // clients retry, and the commands are idempotent
	case f.code == kerr.NotController.Code:
		f.code = kerr.NotCoordinator.Code
	case r.Code == statepb.Code_PRODUCER_FENCED && !knowsFenced:
		f.code = kerr.InvalidProducerEpoch.Code
	}
	return f
}

// joinTransaction brings the local row of a transaction up to date for the partitions of a
// Produce. From v12 the broker adds them itself (KIP-890). Older clients have added them at the
// coordinator, but that entry may not be applied here yet.
//
// It runs on the connection's reader, so later requests cannot overtake it. It returns false if the
// state is unknown or the previous transaction is still completing.
func (h *transactionHandlers) joinTransaction(ctx context.Context, version int16, name string, items []partition.AppendItem) bool {
	p, missing := h.outsideTransaction(name, items)
	if len(missing) == 0 {
		return true
	}
	if version >= 12 {
		add := &statepb.AddToTransaction{Id: name, Producer: p.ID, Epoch: int32(p.Epoch), Partitions: missing}
		// A rejection needs no handling here, because the append validates the transaction again.
		r, err := h.transact(ctx, name, &statepb.Command{Body: &statepb.Command_AddToTransaction{AddToTransaction: add}})
		return err == nil && r.Code != statepb.Code_MARKERS_MISSING
	}
	known := func(*state.Transaction) bool {
		_, missing := h.outsideTransaction(name, items)
		return len(missing) == 0
	}
	if h.awaitTransaction(ctx, name, entryWait, known) && known(nil) { // awaitTransaction also returns true for an unknown ID
		return true
	}
	// Use a Tick as a read barrier: once it is applied here, so is every previously acknowledged
	// entry.
	_, err := h.propose(ctx, 0, &statepb.Command{Body: &statepb.Command_Tick{Tick: &statepb.Tick{}}})
	return err == nil
}

// entryWait exceeds the usual replication delay of a Raft entry.
const entryWait = 10 * time.Millisecond

// outsideTransaction returns the producer of the transactional items, and their partitions that are
// missing from its open transaction.
func (h *transactionHandlers) outsideTransaction(
	name string,
	items []partition.AppendItem,
) (p state.ProducerEpoch, missing []*statepb.TopicPartitions) {
	v := h.newest()
	t, known := v.Transaction(name)
	for i := range items {
		by, transactional := items[i].Transactional()
		topic, ok := v.Topic(items[i].Topic)
		if !transactional || !ok {
			continue
		}
		p = by
		if !known || !t.Takes(p, state.TopicIDPartition{Topic: topic.ID, Partition: items[i].Partition}) {
			missing = append(missing, &statepb.TopicPartitions{TopicId: topic.ID[:], Partitions: []int32{items[i].Partition}})
		}
	}
	return p, missing
}
