package partition

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"path/filepath"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// An operator moves replicas from one directory of a broker to another (KIP-113). The log is copied while it is in use. Then the reconciler closes it, copies
// the rest, and opens it in its new place; clients of a leader ask again for a moment. A crash in between leaves both copies, and the longer one is
// opened (disks.go). What was not copied when the broker stopped has to be asked for again, as has a replica that is not here yet.

// moves are the replicas that are to lie in another directory.
type moves struct {
	mu     sync.Mutex
	wanted map[id.TopicPartition]*move
	kick   chan struct{} // there is one to copy
}

// move is one of them.
type move struct {
	to     *disk
	copied *log.Move // nil until the copy begins
	pace   pace      // of the goroutine that copies
	ready  bool      // for the reconciler
}

func newMoves() moves {
	return moves{wanted: map[id.TopicPartition]*move{}, kick: make(chan struct{}, 1)}
}

// MoveReplica has a replica lie in one of Config.Dirs, named as DiskInfo does. Errors: ErrLogDirNotFound, ErrStorage, ErrUnknownTopicOrPartition, and
// ErrReplicaNotAvailable for one that is not here; it will be made there.
func (m *Manager) MoveReplica(topic string, partition int32, dir string) error {
	var to *disk
	for _, d := range m.disks {
		if filepath.Dir(d.path) == filepath.Clean(dir) {
			to = d
		}
	}
	if to == nil {
		return fmt.Errorf("%w: %s", ErrLogDirNotFound, dir)
	}
	if lost := to.lost.Load(); lost != nil {
		return lost.why
	}
	tp := id.TopicPartition{Topic: topic, Partition: partition}
	if _, ok := m.view().Partition(topic, partition); !ok {
		return fmt.Errorf("%w: %s-%d", ErrUnknownTopicOrPartition, topic, partition)
	}
	r := m.find(tp)
	m.moves.mu.Lock()
	defer m.moves.mu.Unlock()
	if was := m.moves.wanted[tp]; was != nil && was.to == to {
		return nil
	}
	m.moves.dropLocked(tp)
	if r != nil && r.disk == to {
		return nil
	}
	m.moves.wanted[tp] = &move{to: to}
	if r == nil {
		return fmt.Errorf("%w: %s-%d", ErrReplicaNotAvailable, topic, partition)
	}
	select {
	case m.moves.kick <- struct{}{}:
	default:
	}
	return nil
}

// future is where a replica is being copied to, and how far that is.
func (ms *moves) future(tp id.TopicPartition) (dir string, bytes int64) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	if w := ms.wanted[tp]; w != nil && w.copied != nil {
		return filepath.Dir(w.to.path), w.copied.Bytes()
	}
	return "", 0
}

// want returns the move of a replica.
func (ms *moves) want(tp id.TopicPartition) *move {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	return ms.wanted[tp]
}

// drop forgets the move of a replica.
func (ms *moves) drop(tp id.TopicPartition) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	ms.dropLocked(tp)
}

func (ms *moves) dropLocked(tp id.TopicPartition) {
	w := ms.wanted[tp]
	delete(ms.wanted, tp)
	if w != nil && w.ready { // else who copies finds out
		_ = w.copied.GiveUp() // or the next start does it
	}
}

// take returns the move of a replica that has been copied, and forgets it.
func (ms *moves) take(tp id.TopicPartition) *move {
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
func (m *Manager) nextMove() (r *replica, w *move) {
	m.moves.mu.Lock()
	defer m.moves.mu.Unlock()
	for tp, w := range m.moves.wanted {
		if r := m.find(tp); r != nil && w.copied == nil {
			return r, w
		}
	}
	return nil, nil
}

// moveReplicas copies logs, one after the other.
func (m *Manager) moveReplicas(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.moves.kick:
		}
		for r, w := m.nextMove(); r != nil && ctx.Err() == nil; r, w = m.nextMove() {
			if err := m.copyAhead(ctx, r, w); err != nil {
				if ctx.Err() == nil && !errors.Is(err, errMoveOver) {
					m.moves.drop(r.tp)
					r.logger.Error("failed to move the replica; it remains in its current log directory", slog.String("directory", r.disk.path), slog.String("wanted", w.to.path), slog.Any("error", err))
				}
				continue
			}
			m.work.partition(r.tp)
			m.work.wake()
		}
	}
}

var errMoveOver = errors.New("the move was cancelled or its destination changed")

// moveRate is how many bytes a second may be copied between directories.
func (m *Manager) moveRate() float64 {
	return max(1, m.settings().Number("replica.alter.log.dirs.io.max.bytes.per.second", math.MaxInt64))
}

// throttleMove waits for as long as so many bytes may take. Each second it looks whether the rate has changed, or the move is over.
func (m *Manager) throttleMove(ctx context.Context, tp id.TopicPartition, w *move, bytes int) {
	for bytes > 0 && ctx.Err() == nil && m.moves.want(tp) == w {
		w.pace.perSecond = m.moveRate()
		part := int(min(float64(bytes), w.pace.perSecond))
		_ = w.pace.wait(ctx, part) // the caller looks at ctx
		bytes -= part
	}
}

// copyAhead copies what is not written any more, so that little is left for the end.
func (m *Manager) copyAhead(ctx context.Context, r *replica, w *move) (err error) {
	r.mu.Lock()
	l, whole := r.s.log, r.s.damagedAt < 0
	r.mu.Unlock()
	if l == nil || !whole {
		return fmt.Errorf("%w: the log is corrupt or not open", ErrStorage)
	}
	copied, err := log.BeginMove(m.deps.FS, r.dir, w.to.path, encodeID(r.topicID))
	if err != nil {
		return err
	}
	m.moves.mu.Lock()
	w.copied = copied
	m.moves.mu.Unlock()
	defer func() {
		if err != nil {
			err = errors.Join(err, copied.GiveUp())
		}
	}()
	work := func(bytes int) error {
		m.throttleMove(ctx, r.tp, w, bytes)
		if m.moves.want(r.tp) != w {
			return errMoveOver
		}
		return errors.Join(ctx.Err(), w.to.admit(bytes))
	}
	// Each time there is only what came during the last. A throttle may keep that large, and clients wait while the rest is copied: so it goes on.
	for round := 0; round < 10 || m.moveRate() < math.MaxInt64; round++ {
		before := copied.Bytes()
		if err := l.Roll(m.logNow()); err != nil {
			return err
		}
		if err := copied.Ahead(l, work); err != nil {
			return err
		}
		if copied.Bytes()-before <= littleLeft {
			break
		}
	}
	m.moves.mu.Lock()
	defer m.moves.mu.Unlock()
	if m.moves.wanted[r.tp] != w {
		return errMoveOver
	}
	w.ready = true
	return nil
}

// littleLeft is how many bytes may be copied while the replica is closed.
const littleLeft = 16 << 20

// finishMove closes a replica that was copied, and leaves its log where it is to be opened; false: there is nothing to finish.
func (m *Manager) finishMove(r *replica) bool {
	w := m.moves.take(r.tp)
	if w == nil {
		return false
	}
	m.release(r, (*log.Log).Close)
	err := w.copied.End(func(bytes int) error { return errors.Join(m.ctx.Err(), w.to.admit(bytes)) })
	if err == nil {
		err = log.Discard(m.deps.FS, r.dir, encodeID(r.topicID))
	} else {
		err = errors.Join(err, w.copied.GiveUp())
	}
	if err != nil {
		r.logger.Error("failed to complete a replica move between log directories", slog.String("from", r.disk.path), slog.String("to", w.to.path), slog.Any("error", err))
		return true
	}
	r.disk.replicas.Add(-1)
	w.to.replicas.Add(1)
	r.logger.Info("replica moved to another directory", slog.String("from", r.disk.path), slog.String("to", w.to.path), slog.Int64("bytes", w.copied.Bytes()))
	m.spawn(func(context.Context) { r.disk.finishDeletes("replica was moved to another log directory") })
	return true
}

// goOnFrom makes a replica the same one as before its move: whom it followed, and where it may not lead, still counts. A leader asks for the next epoch.
func (r *replica) goOnFrom(moved *replica, row *state.Partition) {
	self, _ := r.m.deps.Self()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.s.followed, r.s.overEpoch = moved.s.followed, moved.s.overEpoch
	if r.s.role == idle && row.Leader == self && row.LeaderEpoch == r.s.overEpoch {
		r.s.refused = row.LeaderEpoch
		r.m.resign(r, row.LeaderEpoch, self)
	}
}
