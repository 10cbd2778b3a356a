package maintenance

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"path/filepath"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/internal/task"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A move between log directories (KIP-113) copies the log while it is in use. The reconciler then
// closes it, copies the rest and reopens it, during which clients retry. If a crash leaves both
// copies, the longer is used (logdir.Set.Place). Requests are not persisted, so unfinished ones
// must be repeated after a restart.

// Mover moves replicas between log directories.
type Mover struct {
	env       *env.Env
	replicas  *replica.Set
	dirs      *logdir.Set
	reconcile func(id.TopicPartition)

	mu     sync.Mutex
	wanted map[id.TopicPartition]*move
	kick   task.Signal // a move is pending
}

// move goes through three states. It is requested while copied is nil, then Run copies the log, and then it is
// ready for the reconciler. It is current for as long as Mover.wanted holds it, so removing it from there
// cancels it. Mover.mu guards copied and ready.
type move struct {
	to     *logdir.Dir
	copied *log.Move // nil until the copy begins
	pace   pace      // used only by Run
	ready  bool      // the reconciler may call Finish
}

// NewMover returns a Mover that calls reconcile when a replica is ready for Finish.
func NewMover(e *env.Env, replicas *replica.Set, dirs *logdir.Set, reconcile func(id.TopicPartition)) *Mover {
	return &Mover{
		env:       e,
		replicas:  replicas,
		dirs:      dirs,
		reconcile: reconcile,
		wanted:    map[id.TopicPartition]*move{},
		kick:      task.NewSignal(),
	}
}

// TakeDestination returns and forgets the directory requested for a replica that does not exist yet, or nil.
func (ms *Mover) TakeDestination(tp id.TopicPartition) *logdir.Dir {
	w := ms.moveOf(tp)
	if w == nil {
		return nil
	}
	ms.cancelIfCurrent(tp, w)
	return w.to
}

// Opened starts a move that was requested after the replica was placed, but before it was open.
func (ms *Mover) Opened(r *replica.Replica) {
	if ms.moveOf(r.ID) != nil {
		ms.kick.Notify()
	}
}

// Progress returns the destination of a replica's move and the bytes copied so far.
func (ms *Mover) Progress(tp id.TopicPartition) (dir string, bytes int64) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	if w := ms.wanted[tp]; w != nil && w.copied != nil {
		return filepath.Dir(w.to.Path), w.copied.Bytes()
	}
	return "", 0
}

// moveOf returns the move of a replica, or nil.
func (ms *Mover) moveOf(tp id.TopicPartition) *move {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	return ms.wanted[tp]
}

// Cancel forgets the move of a replica.
func (ms *Mover) Cancel(tp id.TopicPartition) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	ms.dropLocked(tp)
}

// cancelIfCurrent forgets w, unless a newer request has replaced it.
func (ms *Mover) cancelIfCurrent(tp id.TopicPartition, w *move) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	if ms.wanted[tp] == w {
		ms.dropLocked(tp)
	}
}

func (ms *Mover) dropLocked(tp id.TopicPartition) {
	w := ms.wanted[tp]
	delete(ms.wanted, tp)
	if w != nil && w.ready { // otherwise copyAhead cleans up
		_ = w.copied.GiveUp() // or the next start does it
	}
}

// take returns the move of a replica that has been copied, and forgets it.
func (ms *Mover) take(tp id.TopicPartition) *move {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	w := ms.wanted[tp]
	if w == nil || !w.ready {
		return nil
	}
	delete(ms.wanted, tp)
	return w
}

// nextMove returns a replica that is here and has not been copied.
// It drops the requests of replicas that are at their destination already.
func (ms *Mover) nextMove() (r *replica.Replica, w *move) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	for tp, w := range ms.wanted {
		if r := ms.replicas.Find(tp); r != nil && w.copied == nil {
			if r.Dir != w.to {
				return r, w
			}
			delete(ms.wanted, tp) // it was placed there anyway
		}
	}
	return nil, nil
}

// Run copies logs, one after the other.
func (ms *Mover) Run(ctx context.Context) {
	for ms.kick.Wait(ctx) {
		for r, w := ms.nextMove(); r != nil && ctx.Err() == nil; r, w = ms.nextMove() {
			if err := ms.copyAhead(ctx, r, w); err != nil {
				if ctx.Err() == nil && !errors.Is(err, errMoveOver) {
					ms.cancelIfCurrent(r.ID, w)
					r.Logger().Error("failed to move the replica; it remains in its current log directory",
						slog.String("directory", r.Dir.Path), slog.String("wanted", w.to.Path), slog.Any("error", err))
				}
				continue
			}
			ms.reconcile(r.ID)
		}
	}
}

var errMoveOver = errors.New("the move was cancelled or its destination changed")

// moveRate is how many bytes a second may be copied between directories.
func (ms *Mover) moveRate() float64 {
	return max(1, ms.env.Settings().Number(setting.ReplicaAlterLogDirsIOMaxBytesPerSecond.Name, math.MaxInt64))
}

// throttleMove waits for the quota of bytes, checking each second for a new rate or cancellation.
func (ms *Mover) throttleMove(ctx context.Context, tp id.TopicPartition, w *move, bytes int) {
	for bytes > 0 && ctx.Err() == nil && ms.moveOf(tp) == w {
		w.pace.perSecond = ms.moveRate()
		part := int(min(float64(bytes), w.pace.perSecond))
		_ = w.pace.wait(ctx, part) // the caller looks at ctx
		bytes -= part
	}
}

// copyAhead copies the sealed segments, leaving little for Finish.
func (ms *Mover) copyAhead(ctx context.Context, r *replica.Replica, w *move) (err error) {
	st := r.Status()
	l := st.Log
	if l == nil || st.CorruptFrom >= 0 {
		return fmt.Errorf("%w: the log is corrupt or not open", errcode.ErrStorage)
	}
	copied, err := log.BeginMove(ms.env.FS, r.Path, w.to.Path, logdir.EncodeID(r.TopicID))
	if err != nil {
		return err
	}
	ms.mu.Lock()
	w.copied = copied
	ms.mu.Unlock()
	defer func() {
		if err != nil {
			err = errors.Join(err, copied.GiveUp())
		}
	}()
	work := func(bytes int) error {
		ms.throttleMove(ctx, r.ID, w, bytes)
		if ms.moveOf(r.ID) != w {
			return errMoveOver
		}
		return errors.Join(ctx.Err(), w.to.Admit(bytes))
	}
	// Each round copies what was appended during the previous one. A throttle can keep that large,
	// and clients wait for the final copy, so throttled moves have no round limit.
	for round := 0; round < 10 || ms.moveRate() < math.MaxInt64; round++ {
		before := copied.Bytes()
		if err := r.Faults.Check("roll a segment", l, l.Roll(ms.env.LogNow())); err != nil {
			return err
		}
		r.Touch()
		if err := copied.Ahead(l, work); err != nil {
			return err
		}
		if copied.Bytes()-before <= maxFinalCopy {
			break
		}
	}
	ms.mu.Lock()
	defer ms.mu.Unlock()
	// The move may have been cancelled or replaced since the last bytes were copied.
	if ms.wanted[r.ID] != w {
		return errMoveOver
	}
	w.ready = true
	return nil
}

// maxFinalCopy is the target for the bytes copied while the replica is closed.
const maxFinalCopy = 16 << 20

// Finish closes a copied replica and completes its move. It reports whether the caller must reopen
// the replica.
func (ms *Mover) Finish(ctx context.Context, r *replica.Replica) bool {
	w := ms.take(r.ID)
	if w == nil {
		return false
	}
	ms.replicas.Close(r, (*log.Log).Close)
	err := w.copied.End(func(bytes int) error { return errors.Join(ctx.Err(), w.to.Admit(bytes)) })
	if err == nil {
		err = log.Discard(ms.env.FS, r.Path, logdir.EncodeID(r.TopicID))
	} else {
		err = errors.Join(err, w.copied.GiveUp())
	}
	if err != nil {
		r.Logger().Error("failed to complete a replica move between log directories",
			slog.String("from", r.Dir.Path), slog.String("to", w.to.Path), slog.Any("error", err))
		return true
	}
	r.Dir.AddReplicas(-1)
	w.to.AddReplicas(1)
	r.Logger().Info("replica moved to another directory",
		slog.String("from", r.Dir.Path), slog.String("to", w.to.Path), slog.Int64("bytes", w.copied.Bytes()))
	ms.env.Go(func(context.Context) { r.Dir.FinishDeletes("replica was moved to another log directory") })
	return true
}

// Move requests a move. See partition.Manager.MoveReplica.
func (ms *Mover) Move(topic string, partition int32, dir string) error {
	var to *logdir.Dir
	for _, d := range ms.dirs.All {
		configured := filepath.Dir(d.Path)
		absolute, _ := filepath.Abs(configured) // empty on failure, which matches no cleaned path
		if asked := filepath.Clean(dir); asked == configured || asked == absolute {
			to = d
		}
	}
	if to == nil {
		return fmt.Errorf("%w: %s", errcode.ErrLogDirNotFound, dir)
	}
	if err := to.Offline(); err != nil {
		return err
	}
	tp := id.TopicPartition{Topic: topic, Partition: partition}
	if _, ok := ms.env.View().Partition(topic, partition); !ok {
		ms.prefer(tp, to)
		return fmt.Errorf("%w: %s-%d", errcode.ErrUnknownTopicOrPartition, topic, partition)
	}
	ms.mu.Lock()
	defer ms.mu.Unlock()
	r := ms.replicas.Find(tp) // under the lock, so that either this call or Opened sees the other
	if was := ms.wanted[tp]; was != nil && was.to == to {
		return nil
	}
	ms.dropLocked(tp)
	if r != nil && r.Dir == to {
		return nil
	}
	ms.wanted[tp] = &move{to: to}
	if r == nil {
		return fmt.Errorf("%w: %s-%d", errcode.ErrReplicaNotAvailable, topic, partition)
	}
	ms.kick.Notify()
	return nil
}

// maxPreferences bounds Mover.wanted against requests for partitions that are never created.
const maxPreferences = 10_000

// prefer records the directory for a partition that is not in this broker's metadata yet, as Kafka
// does, so that a replica can be placed before its topic is created.
func (ms *Mover) prefer(tp id.TopicPartition, to *logdir.Dir) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	ms.dropLocked(tp)
	if len(ms.wanted) < maxPreferences && state.ValidTopicName(tp.Topic) == "" {
		ms.wanted[tp] = &move{to: to}
	}
}
