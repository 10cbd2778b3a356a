package replica

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/log"
)

func TestCheckpointIsLoweredBeforeATruncation(t *testing.T) {
	type result struct {
		truncated bool
		during    logdir.Span // the checkpoint when the truncation ran
	}
	var to id.Offset
	observe := func(x *fixture) (r result) {
		err := x.store.lowerCheckpointAnd(to, func() error {
			x.must(x.set.CheckpointEnds([]*Replica{x.Replica})) // the periodic one must not undo it
			r = result{true, x.checkpointed()}
			return nil
		})
		if (err == nil) != r.truncated {
			x.t.Errorf("got the error %v, and truncated = %v", err, r.truncated)
		}
		return r
	}
	runScenariosFrom(t, newFollower, observe, []scenario[result]{
		{"below the checkpoint", func(*fixture) { to = 3 }, result{true, logdir.Span{End: 3}}},
		{"above it", func(*fixture) { to = 9 }, result{true, logdir.Span{End: 4}}},
		{"a known loss stays recorded", func(x *fixture) {
			to = 3
			x.must(x.store.checkpointLoss(0, 9))
			x.integrity.opened(9)
		}, result{true, logdir.Span{End: 9, Lost: true}}},
		{"the checkpoint cannot be synced", func(x *fixture) {
			to = 3
			x.failOn(vfs.OpSync, logdir.EndsFile)
		}, result{}},
	})
}

func TestCheckpointNeverOverstatesTheLog(t *testing.T) {
	observe := func(x *fixture) logdir.Span {
		x.must(x.set.CheckpointEnds([]*Replica{x.Replica}))
		return x.checkpointed()
	}
	runScenariosFrom(t, newFollower, observe, []scenario[logdir.Span]{
		{"unsynced records", func(x *fixture) { x.writeUnsynced(3, 6) }, logdir.Span{End: 4}},
		{"lost records", func(x *fixture) { x.integrity.opened(9) }, logdir.Span{End: 9, Lost: true}},
		{"a closed replica", func(x *fixture) {
			x.writeUnsynced(3, 6)
			x.set.Close(x.Replica, (*log.Log).Close)
		}, logdir.Span{End: 4}},
		{"a replica without a log", (*fixture).loseLog, logdir.Span{End: 4}},
	})
}

func TestLogStartIsCheckpointedOnlyWithinTheSyncedLog(t *testing.T) {
	type result struct {
		failed bool
		span   logdir.Span
	}
	observe := func(x *fixture) result { return result{x.store.advanceStart(x.store.log, 5) != nil, x.checkpointed()} }
	runScenariosFrom(t, newFollower, observe, []scenario[result]{
		{"unsynced records are synced", func(x *fixture) {
			x.writeUnsynced(3, 6)
		}, result{false, logdir.Span{Start: 5, End: 6}}},
		{"that sync fails", func(x *fixture) {
			x.writeUnsynced(3, 6)
			x.failOn(vfs.OpSync, ".log")
		}, result{true, logdir.Span{End: 4}}},
		{"beyond the log end", nothing, result{true, logdir.Span{End: 4}}},
	})
}
