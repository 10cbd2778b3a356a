package maintenance

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/clock"
)

// wall is the wall time that records age by. Deleting needs more care than showing a time: it is the earlier of what this machine's clock said at
// the start and what the Raft leader's said with its last entry, each gone on by the time since. So no jump of one clock deletes anything early. But the clock may
// have been wrong at the start, and set right since: its new time counts when it has kept to it, and agreed with the Raft leader's clock, for jumpCounts.
type wall struct {
	own     atomic.Pointer[reading]
	cluster atomic.Pointer[reading]
	jumped  *reading // where own has jumped to, and when; nil: nowhere. Only watch touches it.
}

const (
	jumpCounts = time.Hour
	jumpLeast  = time.Minute // less is no jump
)

func (w *wall) begin(c clock.Clock) { w.own.Store(&reading{c.Now().UnixMilli(), c.Boot()}) }

// watch is called now and then with what this machine's clock says.
func (w *wall) watch(now int64, boot time.Duration, logger *slog.Logger) {
	off := func(r *reading) time.Duration { return time.Duration(now-r.at(boot)) * time.Millisecond }
	apart := func(r *reading) bool { return r != nil && off(r).Abs() >= jumpLeast }
	own := w.own.Load()
	switch {
	case !apart(own) || apart(w.cluster.Load()):
		w.jumped = nil
	case w.jumped == nil || apart(w.jumped):
		w.jumped = &reading{now, boot}
		logger.Warn("system clock jumped; retention will use the new time if it remains stable, so correct the clock if it is wrong",
			slog.Duration("by", off(own)), slog.Duration("in", jumpCounts))
	case boot-w.jumped.boot >= jumpCounts:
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

// heard notes the Raft leader's clock as an entry shows it.
func (w *wall) heard(ms int64, boot time.Duration) {
	if old := w.cluster.Load(); old == nil || old.ms != ms {
		w.cluster.Store(&reading{ms, boot})
	}
}

func (w *wall) at(boot time.Duration) int64 {
	now := w.own.Load().at(boot)
	if cluster := w.cluster.Load(); cluster != nil {
		now = min(now, cluster.at(boot))
	}
	return now
}
