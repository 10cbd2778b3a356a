package maintenance

import (
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock/date"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/internal/task"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// Jobs are a broker's background work on its logs: retention, compaction (cleaner.go), the scan for corruption
// (scrub.go), the expiry of producers, and saving the state that spares a start from scanning a log
// (descriptions.go). Each runs on a goroutine of its own, and most visit only the replicas that Changed has queued
// for them.
type Jobs struct {
	env             *env.Env
	replicas        *replica.Set
	corruptionFound task.Signal
	accounts        growthAccounts // see newgrowth.go

	// The replicas that each job has to look at in its next round.
	toRetain, toExpire      []task.Pending[*replica.Replica] // by Dir.Number
	toDescribe              []task.Pending[*replica.Replica] // likewise
	toRetainRemote, toClean task.Pending[*replica.Replica]
	cleaning                atomic.Bool // Clean runs
	failed                  failedCompactions
}

// NewJobs starts nothing.
func NewJobs(e *env.Env, replicas *replica.Set, dirs int) *Jobs {
	return &Jobs{
		env:             e,
		replicas:        replicas,
		corruptionFound: task.NewSignal(),
		toDescribe:      make([]task.Pending[*replica.Replica], dirs),
		toRetain:        make([]task.Pending[*replica.Replica], dirs),
		toExpire:        make([]task.Pending[*replica.Replica], dirs),
	}
}

// noDate stands for the present until a majority of the voters has confirmed the date. Nothing is old enough to
// expire by it, so only the limits on size apply.
const noDate int64 = 1

// confirmedNow returns the date by which records expire, in milliseconds, or noDate.
func (j *Jobs) confirmedNow() int64 { return reachedMs(j.env.Date.Status()) }

func reachedMs(s date.Status) int64 {
	if s.Confirmed {
		return s.Reached.UnixMilli()
	}
	return noDate
}

// segments lists a log's segments, with modification times that allow for a system clock that was behind.
func (j *Jobs) segments(l *log.Log) ([]log.SegmentInfo, error) {
	segments, err := l.Segments()
	for i, s := range segments {
		segments[i].ModTime = j.env.Date.FileTime(time.UnixMilli(s.ModTime)).UnixMilli()
	}
	return segments, err
}

// FoundCorruption makes the scrubber save the position of corrupt data.
func (j *Jobs) FoundCorruption() { j.corruptionFound.Notify() }

// Changed queues replicas whose log, role or configuration may have changed. Others are not visited until something in
// them is due.
func (j *Jobs) Changed(replicas []*replica.Replica) {
	for _, r := range replicas {
		j.toDescribe[r.Dir.Number].Add(r)
		j.toRetain[r.Dir.Number].Add(r)
		j.toExpire[r.Dir.Number].Add(r)
	}
	if j.env.Remote != nil {
		j.toRetainRemote.Add(replicas...)
	}
	if j.cleaning.Load() {
		j.toClean.Add(replicas...)
	}
}

// ExpireProducers forgets the producers of a directory's logs that were last seen before a time.
func (j *Jobs) ExpireProducers(d *logdir.Dir, before int64) {
	for _, r := range j.toExpire[d.Number].Take() {
		if st := r.Status(); st.Log != nil && st.Role != replica.Closed {
			st.Log.Producers().Expire(before)
			if st.Log.Producers().Count() > 0 {
				j.toExpire[d.Number].Add(r)
			}
		}
	}
}
