package maintenance

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// A description is a saved copy of a log's segment list, indexes, epochs and producer state, which spares a start
// after a crash from scanning the log. This file decides when an open log gets a new one.
// A log's backlog is what that start would have to read without a new one. These numbers affect only the duration
// of the start.
//
// In each round, log.DescriptionStore captures the due logs, which means that it describes them in memory, and then
// flushes those descriptions whose records are synced. A description's cost is its size in bytes. The budget
// limits what the rounds write, so that logs with many producers do not keep the disk busy.
const (
	descriptionRound = time.Second
	// syncGrace is the time in which the records of a captured log are usually synced.
	syncGrace = 100 * time.Millisecond

	// Logs under an even load become due together. So that requests do not queue behind them for the CPU, a
	// round pauses after every logsPerStep, for at most maxStepPause each time and maxRoundPause in total.
	logsPerStep   = 8
	maxStepPause  = 10 * time.Millisecond
	maxRoundPause = descriptionRound * 3 / 4

	// A backlog of urgentBacklog is due at once, and one of minBacklog after patientRounds.
	urgentBacklog = 1 << 20
	minBacklog    = 16 << 10
	patientRounds = 10
	// urgentRatio is how many times its description an urgent backlog must be. Many producers make descriptions large.
	urgentRatio = 20
	// largeLog is the size from which a changed log is checked for an invalid description without delay.
	largeLog = 32 << 20

	// A round may write roundBudget bytes, and one for every backlogPerByte that it saves.
	roundBudget    = 256 << 10
	backlogPerByte = 1000
)

// descriptionSchedule holds the replicas of a directory that have changed since their last description.
// Only the directory's SaveDescriptions goroutine uses it.
type descriptionSchedule struct {
	store  *log.DescriptionStore
	waited map[*replica.Replica]int // the rounds for which each has waited
	budget int64                    // negative after a large description
	paused time.Duration            // in the latest round
}

// SaveDescriptions saves the descriptions of a directory's logs until ctx ends. It does not visit idle replicas.
func (j *Jobs) SaveDescriptions(ctx context.Context, d *logdir.Dir) {
	s := descriptionSchedule{store: d.Descriptions, waited: map[*replica.Replica]int{}}
	changed := &j.toDescribe[d.Number]
	failing := false
	for clock.Sleep(ctx, descriptionRound-s.paused) { // ticks could follow each other too closely for Capture
		s.paused = 0
		s.add(changed.Take())
		if d.Offline() != nil || d.Full() != nil {
			continue
		}
		captured := s.capture(ctx)
		if captured {
			clock.Sleep(ctx, syncGrace)
		}
		err := d.Descriptions.Flush()
		if err == nil {
			// Only a flush that had something to write shows that the fault is over.
			failing = failing && !captured
			continue
		}
		if !failing {
			j.env.Log.Warn("failed to save the log descriptions; a start after a crash takes longer until a retry succeeds",
				slog.String("directory", d.Path), slog.Any("error", err))
		}
		failing = true
		// After a failed flush, every log has its whole backlog again.
		s.add(slices.DeleteFunc(j.replicas.All(), func(r *replica.Replica) bool { return r.Dir != d }))
		clock.Sleep(ctx, j.env.RetryFailed)
	}
}

func (s *descriptionSchedule) add(replicas []*replica.Replica) {
	for _, r := range replicas {
		if _, waits := s.waited[r]; !waits {
			s.waited[r] = 0
		}
	}
}

// dueLog is a log that a round examines.
type dueLog struct {
	replica       *replica.Replica
	log           *log.Log
	backlog, cost int64
	overdue       bool
}

// due begins a round. It returns the largest backlogs first.
func (s *descriptionSchedule) due() (logs []dueLog) {
	for r := range s.waited {
		l := r.HealthyLog()
		if l == nil || l.Size() < minBacklog {
			delete(s.waited, r)
			continue
		}
		s.waited[r]++
		backlog, cost := s.store.Backlog(l)
		overdue := s.waited[r] >= patientRounds
		if overdue || backlog >= urgentBacklog || l.Size() >= largeLog {
			logs = append(logs, dueLog{r, l, backlog, cost, overdue})
		}
	}
	slices.SortFunc(logs, func(a, b dueLog) int { return cmp.Compare(b.backlog, a.backlog) })
	return logs
}

// capture runs one round, and reports whether it has described any log.
func (s *descriptionSchedule) capture(ctx context.Context) (captured bool) {
	s.budget = min(s.budget+roundBudget, roundBudget)
	due := s.due()
	for i, d := range due {
		if i > 0 && i%logsPerStep == 0 {
			s.pause(ctx, len(due)/logsPerStep)
		}
		if ctx.Err() != nil {
			break
		}
		final := d.overdue && s.budget > 0 // a log that is not worth a description now must change first
		var worthwhile int64               // the smallest backlog for which the log is captured now
		switch {
		case final:
			worthwhile = max(minBacklog, 2*d.cost)
		case s.budget > 0:
			worthwhile = max(urgentBacklog, urgentRatio*d.cost)
		case d.backlog >= urgentBacklog:
			worthwhile = backlogPerByte * d.cost
		default:
			continue
		}
		// bytes is 0 if the log was not captured. again then means that a later round may succeed without a change
		// of the log.
		bytes, again := s.store.Capture(d.log, worthwhile)
		s.budget -= max(bytes-d.backlog/backlogPerByte, 0)
		captured = captured || bytes > 0
		if bytes > 0 || final && !again {
			delete(s.waited, d.replica)
		}
	}
	if len(s.waited) == 0 {
		s.waited = map[*replica.Replica]int{} // an emptied map would keep its size
	}
	return captured
}

// pause separates two of a round's steps.
func (s *descriptionSchedule) pause(ctx context.Context, steps int) {
	length := min(maxStepPause, maxRoundPause/time.Duration(steps))
	clock.Sleep(ctx, length)
	s.paused += length
}
