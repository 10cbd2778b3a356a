package partition

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// AppendItem is one partition's part of a Produce request.
type AppendItem struct {
	Topic     string
	TopicID   id.TopicID // zero: any topic of the name; with an id, a topic without a name is unknown
	Partition int32
	Records   []byte // as on the wire; the Manager changes it, and keeps no part of it
	Version   int16  // of the Produce request: it decides which formats are allowed
	// TransactionalID is that of the request; "": none.
	TransactionalID string
	// Behind: this broker could not find out which transactions are open now. Records that it knows no transaction for are answered ErrNotLeader.
	Behind bool
}

// AppendResult answers one item.
type AppendResult struct {
	BaseOffset id.Offset // of the first record; -1 with an error, or when there was no record
	AppendTime int64     // ms, with message.timestamp.type=LogAppendTime; else -1
	LogStart   id.Offset // -1 while it is not agreed or another may lead, and with an error that is no RecordsError
	Err        error     // nil: appended, and with acks=all committed
}

// Appending is a set of appends that are in the logs, as far as they succeeded, and wait for their acks.
type Appending struct {
	m       *Manager
	results []AppendResult
	waits   []*ackWait // by item; nil: settled
	left    atomic.Int32
	done    chan struct{}
	begun   time.Time
	judges  bool // there are verdicts among the results
	one     bool // acks=1: it waits only around a shutdown or an election, which the producer's timeout does not allow for

	written, settled time.Duration // from begun; see Took
}

// ackWait is one append with acks=all that waits for the high watermark.
type ackWait struct {
	of      *Appending
	r       *replica
	need    id.Offset // the high watermark that settles it
	settled bool      // guarded by r.mu, as err
	err     error
	synced  time.Duration // from of.begun until this broker had it on disk; 0: not yet. Guarded by r.mu
}

// settle needs r.mu; a second call does nothing.
func (a *ackWait) settle(err error) {
	if a.settled {
		return
	}
	a.settled, a.err = true, err
	a.of.countDown()
}

// countDown ends the wait with the last that was waited for.
func (a *Appending) countDown() {
	if a.left.Add(-1) == 0 {
		a.settled = time.Since(a.begun)
		close(a.done)
	}
}

// Append appends and waits: with acks=0 never, with acks=1 rarely (acksone.go), with any other value until every in-sync replica, and at least
// min.insync.replicas, have the records on disk, at most for timeout (Kafka's TimeoutMs; 0 and less: no wait). Results are by
// item. An idempotent batch that is there already is answered with its first offset, and waited for like a new one.
//
// Errors of an item: ErrUnknownTopicOrPartition, ErrUnknownTopicID, ErrNotLeader, ErrNotEnoughReplicas (nothing written),
// ErrNotEnoughReplicasAfterAppend and ErrRequestTimedOut (written, may yet be committed), ErrOutOfOrderSequence,
// ErrInvalidProducerEpoch, ErrStorage, every sentinel of package record; and ctx's.
func (m *Manager) Append(ctx context.Context, items []AppendItem, acks int16, timeout time.Duration) []AppendResult {
	return m.BeginAppend(items, acks).Wait(ctx, timeout)
}

// newAppending counts one wait more than there are, so that done closes once. The caller counts it down when all items are in.
func (m *Manager) newAppending(items int) *Appending {
	a := &Appending{m: m, results: make([]AppendResult, items), waits: make([]*ackWait, items), done: make(chan struct{}), begun: time.Now()}
	a.left.Store(1)
	return a
}

// BeginAppend is the first half of Append: when it returns, the order of the records is settled, and the caller may begin
// another append before it waits for this one. Wait must be called once.
func (m *Manager) BeginAppend(items []AppendItem, acks int16) *Appending {
	a := m.newAppending(len(items))
	a.one = acks == 1
	for i := range items {
		a.results[i] = AppendResult{BaseOffset: -1, AppendTime: -1, LogStart: -1}
		a.results[i].Err = m.appendItem(a, i, &items[i], acks)
	}
	a.written = time.Since(a.begun)
	a.countDown()
	return a
}

// Leads returns nil while this broker leads a partition and takes records for it.
func (m *Manager) Leads(topic string, partition int32) error {
	r, err := m.replica(topic, partition)
	if err == nil {
		_, err = r.leaderAt(-1)
	}
	return err
}

func (m *Manager) appendItem(a *Appending, i int, item *AppendItem, acks int16) error {
	r, err := m.replicaByID(item.Topic, item.TopicID, item.Partition)
	if err != nil {
		return err
	}
	conf := r.conf.Load()
	now := m.deps.Clock.Now().UnixMilli()
	var prepared record.Prepared
	if err := log.ToAppend.WithCodecs(func(codecs *record.Codecs) (err error) {
		prepared, err = codecs.PrepareProduce(item.Records, record.ProduceRules{
			Version: item.Version, MaxBatchBytes: conf.maxMessageBytes, TimestampType: conf.timestampType,
			Now: now, MaxBefore: conf.before, MaxAfter: conf.after, NeedKeys: conf.compacts, Deep: true,
			Compression: conf.compression, MaxRecordBytes: conf.maxRecordBytes,
		})
		return err
	}); err != nil {
		if _, no := r.leaderAt(-1); no != nil {
			return no
		}
		r.traffic.rejected.Add(int64(len(item.Records)))
		if wrong := (*RecordsError)(nil); errors.As(err, &wrong) { // as in Kafka, and with no other error
			a.results[i].LogStart = r.startForProducers(true)
		}
		return err
	}
	out, err := r.appendAsLeader(prepared.Batches, item, acks, a, i)
	if err != nil {
		return err
	}
	if !out.Duplicate {
		r.traffic.written.Add(int64(len(prepared.Batches)))
		r.traffic.records.Add(int64(prepared.Records))
	}
	res := &a.results[i]
	res.LogStart = r.startForProducers(acks == 1 || out.Duplicate || prepared.Records == 0)
	if prepared.Records > 0 {
		res.BaseOffset = out.Base
		if conf.timestampType == record.LogAppendTime {
			res.AppendTime = out.Timestamp
		}
	}
	return nil
}

// startForProducers is the log start, or -1 if the next leader may begin lower. A new leader takes records before it serves consumers.
// alone: no follower takes part in the answer, so a leader that was replaced would give it too. Its successor may begin higher.
func (r *replica) startForProducers(alone bool) id.Offset {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.s.role != leading || r.unagreedLocked() > 0 {
		return -1
	}
	start := r.s.log.LogStart()
	if alone {
		if _, err := r.rightLocked(r.m.deps.Clock.Boot()); err != nil {
			return -1
		}
	}
	return start
}

// appendAsLeader writes under the replica's order, wakes its followers, and enters the wait for the ack.
func (r *replica) appendAsLeader(batches []byte, item *AppendItem, acks int16, a *Appending, i int) (log.Appended, error) {
	r.appendMu.Lock()
	defer r.appendMu.Unlock()
	r.mu.Lock()
	err := r.leadsLocked(-1)
	all := acks != 0 && acks != 1
	if err == nil && all && len(r.s.isr) < r.minISRLocked() {
		err = fmt.Errorf("%w: %s has %d in sync, %d required", ErrNotEnoughReplicas, r, len(r.s.isr), r.minISRLocked())
	}
	if err == nil && !all {
		err = r.admitOneLocked()
	}
	l, epoch := r.s.log, r.s.epoch
	r.mu.Unlock()
	if err == nil {
		err = r.disk.admit(len(batches))
	}
	if err == nil {
		if err = r.inTransaction(l, batches, item.TransactionalID); err != nil {
			err = a.judge(r, epoch, err, item.Behind)
		}
	}
	if err != nil {
		return log.Appended{}, err
	}
	out, err := l.AppendAsLeader(batches, epoch, r.m.logNow())
	if err != nil {
		if err = r.checkDiskOfAppend(l, err); errors.Is(err, ErrOutOfOrderSequence) || errors.Is(err, ErrInvalidProducerEpoch) {
			err = a.judge(r, epoch, err, false)
		}
		return out, err
	}
	if out.Duplicate {
		if err := r.checkRepeated(l, out.Base); err != nil {
			return log.Appended{}, err
		}
	}
	r.mu.Lock()
	if !out.Duplicate && len(batches) > 0 {
		r.s.endWatch.wake()
		if r.m.cfg.UnsyncedAcks {
			r.advanceLocked()
		}
	}
	if all && len(batches) > 0 {
		r.awaitLocked(epoch, out.Last+1, a, i)
	} else if a.one && len(batches) > 0 {
		r.acknowledgeOneLocked(epoch, out.Last+1, a, i)
	}
	r.s.refusal = nil
	r.mu.Unlock()
	if !out.Duplicate && len(batches) > 0 {
		r.m.syncs.mark(r)
	}
	return out, nil
}

// checkRepeated reads the batch that another one seems to repeat. A start takes sequences from headers that it does not check. After a changed bit, a new batch
// would be acknowledged and not written.
func (r *replica) checkRepeated(l *log.Log, at id.Offset) error {
	_, err := l.Read(log.Fetch{Offset: at, UpTo: log.All, MinOneBatch: true})
	if corrupt := (*log.CorruptError)(nil); !errors.As(err, &corrupt) {
		return nil // it may be deleted
	}
	return r.checkDisk("verify a duplicate batch", l, err)
}

// checkDiskOfAppend is checkDisk for errors that may be the client's. What the disk refused, after which the log is as it was, is answered;
// with nobody to hand over to the replica goes on leading, since its readers are not harmed.
func (r *replica) checkDiskOfAppend(l *log.Log, err error) error {
	if l.Failed() != nil {
		// appendMu is held, which fail does not take.
		r.fail("append", err)
		return fmt.Errorf("%w: %w", ErrStorage, err)
	}
	err = translate(err)
	if Code(err) == ErrStorage.Code {
		r.refusedByDisk(err)
	}
	return err
}

// verdict is an answer that a producer may not survive. It is given only by who surely led when it was found, which Wait looks at: a leader that was
// replaced may answer consumers for a while, but its successor takes records at once, and may have those that seem to be missing here.
type verdict struct {
	error
	r     *replica
	epoch id.LeaderEpoch
}

const verdictWait = time.Second // for the metadata to say who leads

// judge makes it. A broker that is behind the metadata has none to give.
func (a *Appending) judge(r *replica, epoch id.LeaderEpoch, err error, behind bool) error {
	if behind {
		return r.doubt(errors.New("this broker's metadata may be stale"), err)
	}
	//plant:replaced-judges return err
	a.judges = true
	return &verdict{err, r, epoch}
}

func (r *replica) doubt(why, verdict error) error {
	return fmt.Errorf("%w: %s cannot validate producer state: %w: %v", ErrNotLeader, r, why, verdict)
}

// deliver gives the verdicts that stand. What is applied here after it was proposed comes after all elections before.
func (a *Appending) deliver(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, verdictWait)
	defer cancel()
	_, unknown := a.m.deps.Proposer.Propose(ctx, &statepb.Command{Version: state.CommandVersion, Level: state.MinLevel, Body: &statepb.Command_Tick{Tick: &statepb.Tick{}}})
	for i := range a.results {
		v, ok := a.results[i].Err.(*verdict)
		if !ok {
			continue
		}
		a.results[i].Err = v.error
		why := unknown
		if why == nil {
			v.r.mu.Lock()
			if why = v.r.leadsLocked(-1); why == nil && v.r.s.epoch != v.epoch {
				why = errors.New("leader epoch changed")
			}
			v.r.mu.Unlock()
		}
		if why != nil {
			a.results[i].Err = v.r.doubt(why, v.error)
		}
	}
}

// awaitLocked enters the wait for the high watermark to reach need, or settles it at once.
func (r *replica) awaitLocked(epoch id.LeaderEpoch, need id.Offset, a *Appending, i int) {
	w := &ackWait{of: a, r: r, need: need}
	a.waits[i] = w
	a.left.Add(1)
	switch {
	case r.s.role != leading || r.s.epoch != epoch: // failed since the append
		w.settle(fmt.Errorf("%w: %s lost its leadership after the append", ErrNotLeader, r))
	case r.s.hw >= need && new(r.leaderLocked(0)).Acknowledges():
		w.settle(nil)
	default:
		at, _ := slices.BinarySearchFunc(r.s.lead.acks, need, func(w *ackWait, n id.Offset) int { return int(max(-1, min(1, w.need-n))) })
		if at == len(r.s.lead.acks) {
			r.s.lead.acks = append(r.s.lead.acks, w)
		} else { // the repeat of an older batch
			r.s.lead.acks = slices.Insert(r.s.lead.acks, at, w)
		}
	}
}

// noteSyncedLocked notes which appends wait for followers alone from now on.
func (r *replica) noteSyncedLocked(end id.Offset) {
	for _, w := range r.s.lead.acks {
		if w.need > end {
			return
		}
		if w.synced == 0 {
			w.synced = max(time.Since(w.of.begun), 1)
		}
	}
}

// Took says, after Wait, how long this broker took to write and sync the records, and how much longer the followers took.
func (a *Appending) Took() (disk, followers time.Duration) {
	disk = a.written
	for _, w := range a.waits {
		if w != nil && !a.m.cfg.UnsyncedAcks {
			disk = max(disk, cmp.Or(w.synced, a.settled))
		}
	}
	disk = min(disk, a.settled)
	return disk, a.settled - disk
}

// Settled says that Wait will return at once.
func (a *Appending) Settled() bool {
	if a.judges {
		return false
	}
	select {
	case <-a.done:
		return true
	default:
		return false
	}
}

// Wait is the second half of Append. The timeout counts from the beginning of the first: of many requests that wait for each other's answers, the last is not
// answered many timeouts later.
func (a *Appending) Wait(ctx context.Context, timeout time.Duration) []AppendResult {
	select {
	case <-a.done:
	default:
		a.wait(ctx, timeout)
	}
	if a.judges {
		a.deliver(ctx)
	}
	for i, w := range a.waits {
		if w == nil {
			continue
		}
		w.r.mu.Lock()
		err := w.err
		w.r.mu.Unlock()
		if err != nil {
			a.results[i] = AppendResult{BaseOffset: -1, AppendTime: -1, LogStart: -1, Err: err}
		}
	}
	return a.results
}

func (a *Appending) wait(ctx context.Context, timeout time.Duration) {
	if a.one {
		timeout = max(timeout, waitsAtLeast)
	}
	timer := time.NewTimer(max(timeout-time.Since(a.begun), 0))
	defer timer.Stop()
	var late func(r *replica) error
	select {
	case <-a.done:
		return
	case <-timer.C:
		late = func(r *replica) error {
			if !a.one && len(r.s.isr) < r.minISRLocked() && r.s.role == leading {
				return fmt.Errorf("%w: %s has %d in sync, %d required", ErrNotEnoughReplicasAfterAppend, r, len(r.s.isr), r.minISRLocked())
			}
			return fmt.Errorf("%w: %s was not replicated within %v", ErrRequestTimedOut, r, timeout)
		}
	case <-ctx.Done():
		late = func(r *replica) error { return fmt.Errorf("append to %s: %w", r, context.Cause(ctx)) }
	}
	for _, w := range a.waits {
		if w == nil {
			continue
		}
		w.r.mu.Lock()
		if !w.settled {
			acks := &w.r.s.lead.acks
			if at := slices.Index(*acks, w); at >= 0 {
				*acks = slices.Delete(*acks, at, at+1)
			}
			w.settle(late(w.r))
		}
		w.r.mu.Unlock()
	}
}
