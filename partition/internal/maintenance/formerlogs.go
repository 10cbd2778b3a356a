package maintenance

import (
	"bytes"
	"context"
	"encoding/binary"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/peerwire"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/internal/task"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// formerLogs compares the logs that former replicas have kept after an unclean election with their leaders' logs.
// The metadata does not say whether such an election has lost records, and only a loss needs an operator.
// The result decides what is reported, and never what is deleted.
type formerLogs struct {
	env *env.Env
	due task.Signal

	mu     sync.Mutex
	byPath map[string]formerLog
}

// formerLog is a log that may be the only copy of some records.
type formerLog struct {
	reassignedLog
	end log.EpochEnd
	// silentUntil is the Boot time until which the report waits for the first comparison.
	silentUntil time.Duration
	// held means that the leader of the epoch heldIn had committed all its records.
	held   bool
	heldIn id.LeaderEpoch
}

func newFormerLogs(e *env.Env) *formerLogs {
	return &formerLogs{env: e, due: task.NewSignal(), byPath: map[string]formerLog{}}
}

// found records what a scan has found at path. end is zero if there is nothing to compare.
func (f *formerLogs) found(r reassignedLog, path string, end log.EpochEnd) {
	f.mu.Lock()
	defer f.mu.Unlock()
	known := f.byPath[path]
	switch {
	case end == log.EpochEnd{}:
		delete(f.byPath, path)
	case known.reassignedLog != r || known.end != end:
		f.byPath[path] = formerLog{reassignedLog: r, end: end, silentUntil: f.env.Clock.Boot() + env.PeerTimeout}
		f.due.Notify()
	}
}

// isSilent reports whether the directory at path is left out of the reports.
func (f *formerLogs) isSilent(path string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	l, ok := f.byPath[path]
	if !ok {
		return false
	}
	return f.env.Clock.Boot() < l.silentUntil || l.isHeld(f.env.View())
}

// isHeld reports whether the partition's replicas still have all the records.
func (l formerLog) isHeld(v *state.View) bool {
	if !l.held || !hasFullHistory(v, l.ID, l.TopicID) {
		return false
	}
	row, _ := v.Partition(l.ID.Topic, l.ID.Partition)
	return !replica.MayHaveLost(v, l.ID.Topic, row, l.heldIn)
}

// run compares each new log at once, and repeats that for those that are not held, because a leader may be
// unreachable or change. It forgets the logs that are resolved.
func (f *formerLogs) run(ctx context.Context, resolved func(path string) bool) {
	var again <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-f.due:
		case <-again:
		}
		f.mu.Lock()
		logs := maps.Clone(f.byPath)
		f.mu.Unlock()
		for path, l := range logs {
			switch {
			case resolved(path):
				f.found(l.reassignedLog, path, log.EpochEnd{})
			case !l.isHeld(f.env.View()):
				f.compare(ctx, path, l)
			}
		}
		again = nil
		if len(logs) > 0 {
			again = time.After(f.env.RetryFailed)
		}
	}
}

// compare asks the leader about a log, and records the result unless a scan has found another log meanwhile.
func (f *formerLogs) compare(ctx context.Context, path string, l formerLog) {
	compared := l
	compared.silentUntil = 0
	compared.heldIn, compared.held = f.askLeader(ctx, l)
	if compared.held {
		f.env.Log.Info("the leader has all the records of a former replica, whose directory can be removed",
			slog.String("directory", path))
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.byPath[path] == l {
		f.byPath[path] = compared
	}
}

// askLeader returns false if the leader lacks records or does not respond.
func (f *formerLogs) askLeader(ctx context.Context, l formerLog) (_ id.LeaderEpoch, held bool) {
	row, ok := f.env.View().Partition(l.ID.Topic, l.ID.Partition)
	if !ok || row.Leader == id.NoBroker {
		return 0, false
	}
	ctx, cancel := context.WithTimeout(ctx, env.PeerTimeout)
	defer cancel()
	request, _ := binary.Append(nil, binary.BigEndian, peerwire.HoldsRequest{ // all fields have a fixed size
		Key:         state.TopicIDPartition{Topic: l.TopicID, Partition: l.ID.Partition},
		LeaderEpoch: row.LeaderEpoch, LastEpoch: l.end.Epoch, End: l.end.End,
	})
	response, err := f.env.Call(ctx, row.Leader, peerwire.MethodHolds, request)
	return row.LeaderEpoch, err == nil && bytes.Equal(response, []byte{1})
}
