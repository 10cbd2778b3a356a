package partition

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// Bytes that nobody reads may have changed, and are found only when the other replicas have lost theirs too. So every replica reads all of
// its log again every few days, slowly, with the checks that every read has. What it finds damaged it gets from another replica (checkDisk).
// How far it has come is noted beside the log ends, so that a restart does not begin anew.

const (
	scrubChunk = 1 << 20
	scrubNote  = time.Minute // how often its place is written down
	scrubFile  = "scrubbed"
)

// scrubbed is how far a pass has come: all replicas before at, and that one up to offset. Between two passes at is zero.
type scrubbed struct {
	began  int64 // wall clock, milliseconds
	at     partitionKey
	offset id.Offset
}

func (s scrubbed) String() string {
	return fmt.Sprintf("barnabas scrubbed 1\n%d %s %d %d\n", s.began, encodeID(s.at.topic), s.at.partition, s.offset)
}

// parseScrubbed: what cannot be read says that nothing was done.
func parseScrubbed(text string) (s scrubbed) {
	var topic string
	if _, err := fmt.Sscanf(text, "barnabas scrubbed 1\n%d %s %d %d\n", &s.began, &topic, &s.at.partition, &s.offset); err != nil {
		return scrubbed{}
	}
	if s.at.topic = decodeID(topic); s.String() != text {
		return scrubbed{}
	}
	return s
}

func (a partitionKey) compare(b partitionKey) int {
	return cmp.Or(strings.Compare(string(a.topic[:]), string(b.topic[:])), cmp.Compare(a.partition, b.partition))
}

// scrub is the goroutine that reads all logs again.
func (m *Manager) scrub(ctx context.Context) {
	if m.cfg.ScrubBytesPerSecond <= 0 {
		return
	}
	select {
	case <-ctx.Done():
		return
	case <-m.ready:
	}
	name := filepath.Join(m.cfg.EndsDir, scrubFile)
	text, _ := vfs.ReadFile(m.deps.FS, name) // without it a pass begins
	s := scrubber{m: m, name: name, pace: pace{perSecond: float64(m.cfg.ScrubBytesPerSecond)}, scrubbed: parseScrubbed(string(text))}
	for ctx.Err() == nil {
		if s.at == (partitionKey{}) {
			now := m.wall.at(m.deps.Clock.Boot())
			if wait := m.cfg.ScrubEvery - time.Duration(now-s.began)*time.Millisecond; wait > 0 && wait <= m.cfg.ScrubEvery {
				select {
				case <-ctx.Done():
				case <-m.damaged:
					s.note()
				case <-time.After(min(wait, time.Hour)): // a machine may sleep
				}
				continue
			}
			s.began = now
		}
		r := m.notBefore(s.at)
		if r == nil {
			s.at, s.offset = partitionKey{}, 0
			s.note()
			continue
		}
		if key := r.key(); key != s.at {
			s.at, s.offset = key, 0
		}
		s.read(ctx, r)
		s.mend(ctx, r)
		if ctx.Err() == nil {
			s.at.partition++
			s.offset = 0
		}
	}
	s.note()
}

type scrubber struct {
	scrubbed
	m     *Manager
	name  string
	noted time.Duration // Boot time
	pace  pace
	buf   []byte
}

// note writes down where the next start goes on. That is not behind damage that is still there: nothing else remembers it.
func (s *scrubber) note() {
	s.noted = s.m.deps.Clock.Boot()
	next := s.scrubbed
	for _, r := range s.m.all() {
		r.mu.Lock()
		at := r.s.damagedAt
		r.mu.Unlock()
		if at >= 0 && (next.at == partitionKey{} || cmp.Or(r.key().compare(next.at), cmp.Compare(at, next.offset)) < 0) {
			next.at, next.offset = r.key(), at
		}
	}
	if err := vfs.WriteFileAtomic(s.m.deps.FS, s.name, []byte(next.String())); err != nil {
		s.m.log.Debug("failed to checkpoint log scrub progress", slog.Any("error", err))
	}
}

func (s *scrubber) buffer(size int) []byte {
	if cap(s.buf) < size {
		s.buf = make([]byte, size)
	}
	return s.buf[:size]
}

// notBefore is the first replica from a key on.
func (m *Manager) notBefore(k partitionKey) (first *replica) {
	for _, r := range m.all() {
		if r.key().compare(k) >= 0 && (first == nil || r.key().compare(first.key()) < 0) {
			first = r
		}
	}
	return first
}

// soundLog is the log of a replica; nil if it is closed, or known to be damaged.
func (r *replica) soundLog() *log.Log {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.s.damagedAt >= 0 || r.s.role == failed || r.s.role == gone {
		return nil
	}
	return r.s.log
}

// mend compares the log's lists of aborted transactions with its records.
func (s *scrubber) mend(ctx context.Context, r *replica) {
	l := r.soundLog()
	if l == nil {
		return
	}
	n, err := l.MendAborted(func() error { return s.pace.wait(ctx, scrubChunk) })
	if n > 0 {
		r.logger.Error("rebuilt outdated transaction indexes; consumers may have read aborted records as committed", slog.Int("files", n))
	}
	if err != nil && ctx.Err() == nil {
		_ = r.checkDisk("verify transaction indexes", l, err)
	}
}

// read reads a log from s.offset to its end, or to the first damage.
func (s *scrubber) read(ctx context.Context, r *replica) {
	for ctx.Err() == nil {
		l := r.soundLog()
		if l == nil {
			return
		}
		s.offset = max(s.offset, l.LogStart())
		data, err := l.Read(log.Fetch{Offset: s.offset, MaxBytes: scrubChunk, UpTo: log.All, MinOneBatch: true, Buffer: s.buffer})
		if errors.Is(err, log.ErrOffsetOutOfRange) && s.offset < l.LogStart() {
			continue // deleted meanwhile
		}
		if err != nil {
			_ = r.checkDisk("scrub the log", l, err) // which has told it
			return
		}
		if len(data) == 0 {
			return
		}
		s.offset = offsetBehind(data)
		if s.m.deps.Clock.Boot()-s.noted > scrubNote {
			s.note()
		}
		_ = s.pace.wait(ctx, len(data))
	}
}
