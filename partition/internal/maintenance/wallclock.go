package maintenance

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/clock"
)

// retentionClock is the wall clock by which records age. It is the earlier of the local clock at
// startup and the Raft leader's clock in its last entry, each advanced by Boot time, so a jump of
// one clock deletes nothing early. The local clock may have been wrong at startup, so a jump is
// accepted once it has been stable and agreed with the Raft leader for jumpAcceptedAfter.
type retentionClock struct {
	own     atomic.Pointer[reading]
	cluster atomic.Pointer[reading]
	jumped  *reading // the local clock after a jump not yet accepted; only watch uses it
}

const (
	jumpAcceptedAfter = time.Hour
	minJump           = time.Minute // smaller differences are ignored
)

func (w *retentionClock) begin(c clock.Clock) { w.own.Store(&reading{c.Now().UnixMilli(), c.Boot()}) }

// watch detects and accepts jumps. It is called periodically with the local time.
func (w *retentionClock) watch(now int64, boot time.Duration, logger *slog.Logger) {
	off := func(r *reading) time.Duration { return time.Duration(now-r.at(boot)) * time.Millisecond }
	apart := func(r *reading) bool { return r != nil && off(r).Abs() >= minJump }
	own := w.own.Load()
	switch {
	case !apart(own) || apart(w.cluster.Load()):
		w.jumped = nil
	case w.jumped == nil || apart(w.jumped):
		w.jumped = &reading{now, boot}
		logger.Warn("system clock jumped; retention will use the new time if it remains stable, so correct the clock if it is wrong",
			slog.Duration("by", off(own)), slog.Duration("in", jumpAcceptedAfter))
	case boot-w.jumped.boot >= jumpAcceptedAfter:
		logger.Info("retention now uses the changed system clock", slog.Duration("jumpedBy", off(own)))
		w.own.Store(&reading{now, boot})
		w.jumped = nil
	}
}

// reading is a wall clock at a Boot time.
type reading struct {
	ms   int64
	boot time.Duration
}

func (r *reading) at(boot time.Duration) int64 { return r.ms + (boot - r.boot).Milliseconds() }

// observeLeader records the Raft leader's clock from an applied entry.
func (w *retentionClock) observeLeader(ms int64, boot time.Duration) {
	if old := w.cluster.Load(); old == nil || old.ms != ms {
		w.cluster.Store(&reading{ms, boot})
	}
}

func (w *retentionClock) at(boot time.Duration) int64 {
	now := w.own.Load().at(boot)
	if cluster := w.cluster.Load(); cluster != nil {
		now = min(now, cluster.at(boot))
	}
	return now
}
