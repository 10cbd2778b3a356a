package maintenance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Corruption in unread data could go unnoticed until every replica is affected. Each replica
// therefore slowly rereads its log every few days, and repairs corruption from another replica
// (Faults.Check). Progress is stored next to the log end checkpoint and survives restarts.

const (
	scrubChunk        = 1 << 20
	scrubSaveInterval = time.Minute // how often progress is saved
	scrubFile         = "scrubbed"
)

// scrubbed is the progress of a pass: all replicas before at are verified, and at itself up to
// offset. Between passes at is zero.
type scrubbed struct {
	began  int64 // wall clock, milliseconds
	at     state.TopicIDPartition
	offset id.Offset
}

func (s scrubbed) String() string {
	return fmt.Sprintf("barnabas scrubbed 1\n%d %s %d %d\n", s.began, logdir.EncodeID(s.at.Topic), s.at.Partition, s.offset)
}

// parseScrubbed returns the zero value for malformed input.
func parseScrubbed(text string) (s scrubbed) {
	var topic string
	if _, err := fmt.Sscanf(text, "barnabas scrubbed 1\n%d %s %d %d\n", &s.began, &topic, &s.at.Partition, &s.offset); err != nil {
		return scrubbed{}
	}
	s.at.Topic = logdir.DecodeID(topic)
	if s.String() != text {
		return scrubbed{}
	}
	return s
}

func compareKeys(a, b state.TopicIDPartition) int {
	return cmp.Or(strings.Compare(string(a.Topic[:]), string(b.Topic[:])), cmp.Compare(a.Partition, b.Partition))
}

// Scrub rereads all logs once per interval until ctx ends.
func (j *Jobs) Scrub(ctx context.Context, dir string, bytesPerSecond int64, interval time.Duration) {
	name := filepath.Join(dir, scrubFile)
	text, _ := vfs.ReadFile(j.env.FS, name) // without it a pass begins
	s := scrubber{Jobs: j, name: name, pace: pace{perSecond: float64(bytesPerSecond)}, scrubbed: parseScrubbed(string(text))}
	for ctx.Err() == nil {
		if s.at == (state.TopicIDPartition{}) {
			now := j.env.Date.Now().UnixMilli()
			// The next pass is not due yet. A wait above the interval means that the date has gone back, and is
			// skipped.
			if wait := interval - time.Duration(now-s.began)*time.Millisecond; wait > 0 && wait <= interval {
				select {
				case <-ctx.Done():
				case <-j.corruptionFound:
					s.saveProgress()
				case <-time.After(min(wait, time.Hour)): // a machine may sleep
				}
				continue
			}
			s.began = now
		}
		r := s.takeNext(s.at)
		if r == nil {
			s.at, s.offset = state.TopicIDPartition{}, 0
			s.saveProgress()
			continue
		}
		if key := r.Key(); key != s.at {
			s.at, s.offset = key, 0
		}
		s.read(ctx, r)
		s.verifyAborted(ctx, r)
		if ctx.Err() == nil {
			// This key need not exist. The pass continues with the first replica at or after it.
			s.at.Partition++
			s.offset = 0
		}
	}
	s.saveProgress()
}

// scrubber is the state of the Scrub goroutine. A pass visits the replicas in the order of compareKeys.
type scrubber struct {
	scrubbed
	*Jobs
	name    string        // of the progress file
	savedAt time.Duration // Boot time at which the progress was last saved
	pace    pace
	buf     []byte
	queue   []*replica.Replica // the rest of this pass, sorted
}

// saveProgress stores where to resume after a restart. That is never past unrepaired corruption,
// which is recorded nowhere else.
func (s *scrubber) saveProgress() {
	s.savedAt = s.env.Clock.Boot()
	next := s.scrubbed
	for _, r := range s.replicas.Active() {
		at := r.Status().CorruptFrom
		if at < 0 {
			continue
		}
		unset := next.at == state.TopicIDPartition{}
		earlier := cmp.Or(compareKeys(r.Key(), next.at), cmp.Compare(at, next.offset)) < 0
		if unset || earlier {
			next.at, next.offset = r.Key(), at
		}
	}
	if err := vfs.WriteFileAtomic(s.env.FS, s.name, []byte(next.String())); err != nil {
		s.env.Log.Debug("failed to save the progress of the log scrub", slog.Any("error", err))
	}
}

func (s *scrubber) buffer(size int) []byte {
	if cap(s.buf) < size {
		s.buf = make([]byte, size)
	}
	return s.buf[:size]
}

// takeNext takes the next replica off the queue, and returns nil at the end of the pass. An empty queue is first
// filled with the replicas whose key is k or later.
func (s *scrubber) takeNext(k state.TopicIDPartition) *replica.Replica {
	if len(s.queue) == 0 {
		s.queue = slices.DeleteFunc(s.replicas.All(), func(r *replica.Replica) bool { return compareKeys(r.Key(), k) < 0 })
		slices.SortFunc(s.queue, func(a, b *replica.Replica) int { return compareKeys(a.Key(), b.Key()) })
	}
	if len(s.queue) == 0 {
		return nil
	}
	first := s.queue[0]
	s.queue[0], s.queue = nil, s.queue[1:]
	return first
}

// verifyAborted compares the log's lists of aborted transactions with its records.
func (s *scrubber) verifyAborted(ctx context.Context, r *replica.Replica) {
	l := r.HealthyLog()
	if l == nil {
		return
	}
	n, err := l.Repairer().RebuildTxnIndexes(func() error { return s.pace.wait(ctx, scrubChunk) })
	if n > 0 {
		r.Logger().Error("rebuilt outdated transaction indexes; consumers may have read aborted records as committed",
			slog.Int("files", n))
	}
	if err != nil && ctx.Err() == nil {
		_ = r.Faults.Check("verify transaction indexes", l, err)
	}
}

// read reads a log from s.offset to its end, or to the first damage. It waits once for a read error to pass, which
// would otherwise leave the rest of the log unverified until the next pass.
func (s *scrubber) read(ctx context.Context, r *replica.Replica) {
	waitedAt := id.Offset(-1)
	for ctx.Err() == nil {
		l := r.HealthyLog()
		if l == nil {
			return
		}
		s.offset = max(s.offset, l.LogStart())
		began := s.env.Clock.Boot()
		next, read, err := s.verifyChunk(l)
		if errors.Is(err, log.ErrOffsetOutOfRange) && s.offset < l.LogStart() {
			continue // deleted meanwhile
		}
		if err != nil {
			err = r.Faults.Check("scrub the log", l, err) // which logs corruption
			if !errors.Is(err, vfs.ErrUnreadable) || waitedAt == s.offset {
				return
			}
			waitedAt = s.offset
			clock.Sleep(ctx, s.env.RetryFailed)
			continue
		}
		if read == 0 {
			return
		}
		s.offset = next
		if s.env.Clock.Boot()-s.savedAt > scrubSaveInterval {
			s.saveProgress()
		}
		clock.Sleep(ctx, s.env.Pressure.Pause(read, s.env.Clock.Boot()-began)) // commits go first
		_ = s.pace.wait(ctx, read)
	}
}

// verifyChunk verifies some records from s.offset on. read is 0 at the log end.
func (s *scrubber) verifyChunk(l *log.Log) (next id.Offset, read int, err error) {
	next, read, err = log.CheckMapped(l, s.offset, scrubChunk)
	// CheckMapped advances only in an intact segment of an old message format. Read decides all other cases.
	if err != nil || next > s.offset {
		return next, read, err
	}
	data, err := l.Read(log.Fetch{Offset: s.offset, MaxBytes: scrubChunk, UpTo: log.All, MinOneBatch: true, Buffer: s.buffer})
	if err != nil || len(data) == 0 {
		return s.offset, 0, err
	}
	return log.LastOffset(data) + 1, len(data), nil
}
