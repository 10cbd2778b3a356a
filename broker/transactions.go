package broker

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// There is no transaction coordinator that remembers anything: transactions are in the metadata (docs/design/transactions.md).

// transactionWait is how long a request waits for the markers of the last transaction. Error 51 would cost its client 20 ms and more.
const transactionWait = 5 * time.Second

// transactionWatch tells who waits for a transactional id to come into some state.
type transactionWatch struct {
	newest  atomic.Pointer[state.View] // of the last applied entry: who waits hears of it before Views has it
	mu      sync.Mutex
	waiting map[string][]*transactionWaiter
}

type transactionWaiter struct {
	done func(*state.Transaction) bool
	seen chan struct{}
}

// Applied takes in an applied entry; the node calls it for each, in order. It does not wait.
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

// awaitTransaction waits until this node knows a transactional id in a state that done likes, or none of that name; false: it took too long.
func (h *transactionHandlers) awaitTransaction(ctx context.Context, name string, limit time.Duration, done func(*state.Transaction) bool) bool {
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

// transactAsCoordinator is transact for what producers ask of their coordinator. The client may have given up here, and gone on at the next
// coordinator. So only the broker that FindCoordinator names takes them, and only for its term: one that was frozen does not know that it was replaced.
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

// unlessCutOff returns a context that ends after outOfTouch, if this broker has no lease then. By then the others have elected a new coordinator.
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

// transact puts a command about a transactional id into the log. It waits for the markers of the last transaction.
func (h *transactionHandlers) transact(ctx context.Context, name string, cmd *statepb.Command) (*statepb.Result, error) {
	cmd.Level = state.TransactionsLevel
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

// transactionFault is what the client of a transactional request is told. Before the versions that know it, PRODUCER_FENCED is
// INVALID_PRODUCER_EPOCH (KIP-588).
func transactionFault(r *statepb.Result, err error, knowsFenced bool) *fault {
	f := resultFault(r, err)
	switch {
	case f == nil:
		return nil
	case err != nil:
		f.code = kerr.CoordinatorNotAvailable.Code // clients repeat it, and a repeat gets the first answer
	case f.code == kerr.NotController.Code:
		f.code = kerr.NotCoordinator.Code
	case r.Code == statepb.Code_PRODUCER_FENCED && !knowsFenced:
		f.code = kerr.InvalidProducerEpoch.Code
	}
	return f
}

// joinTransaction sees to it that this node knows a producer's transaction, with the partitions that it writes to. From v12 on the broker
// adds them (KIP-890). Before, the client has done so at another broker, whose entry may not be here yet. It runs on the connection's reader, so that
// nothing of the producer overtakes a Produce that waits. false: it could not find out, or the last transaction has not ended yet.
func (h *transactionHandlers) joinTransaction(ctx context.Context, version int16, name string, items []partition.AppendItem) bool {
	p, missing := h.outsideTransaction(name, items)
	if len(missing) == 0 {
		return true
	}
	if version >= 12 {
		add := &statepb.AddToTransaction{Id: name, Producer: p.ID, Epoch: int32(p.Epoch), Partitions: missing}
		// Whatever it comes to, the partition's leader looks for itself.
		r, err := h.transact(ctx, name, &statepb.Command{Body: &statepb.Command_AddToTransaction{AddToTransaction: add}})
		return err == nil && r.Code != statepb.Code_MARKERS_MISSING
	}
	known := func(*state.Transaction) bool {
		_, missing := h.outsideTransaction(name, items)
		return len(missing) == 0
	}
	if h.awaitTransaction(ctx, name, entryWait, known) && known(nil) { // nobody waits for an id that is not known here
		return true
	}
	// What is applied here after it was proposed comes after all that was answered before.
	_, err := h.propose(ctx, 0, &statepb.Command{Body: &statepb.Command_Tick{Tick: &statepb.Tick{}}})
	return err == nil
}

// entryWait is longer than an entry of the log usually takes from one node to the next.
const entryWait = 10 * time.Millisecond

// outsideTransaction returns the producer of records, and those of their partitions that its open transaction has not.
func (h *transactionHandlers) outsideTransaction(name string, items []partition.AppendItem) (p state.ProducerEpoch, missing []*statepb.TopicPartitions) {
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

func aborted(in []partition.AbortedTransaction) []kmsg.FetchResponseTopicPartitionAbortedTransaction {
	out := make([]kmsg.FetchResponseTopicPartitionAbortedTransaction, len(in)) // null means read_uncommitted
	for i, t := range in {
		out[i].ProducerID, out[i].FirstOffset = t.ProducerID, int64(t.First)
	}
	return out
}
