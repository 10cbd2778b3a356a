package fetcher

import (
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/replication"
)

// A replica that catches up shares the disk and the CPU with in-sync replicas, whose producers wait.
// Under env.Pressure it therefore skips some fetches, but only while it still gains on its leader.
// Pressure follows the latency of the disk's commits, and its Rate is 0 while no producer waits for one.

// progress is a replica's fetch offset and its leader's high watermark at one response.
type progress struct{ offset, highWatermark id.Offset }

// canAffordPause reports whether the replica has advanced at least twice as fast as its leader since
// an earlier response, and is not about to reach it.
func (now progress) canAffordPause(before progress) bool {
	fetched, produced := now.offset-before.offset, now.highWatermark-before.highWatermark
	return fetched >= 2*produced && now.highWatermark-now.offset > 2*fetched
}

// pauses schedules the pauses of one fetcher. They add up, so that its partitions resume one after another.
type pauses[S Sink] struct {
	began time.Time       // of the last fetch
	due   []*partition[S] // of its response
	bytes int             // that these received
	until time.Time       // when the last pause ends
}

// noteProgress decides whether a partition that has received records pauses after their sync.
func (f *fetcher[S]) noteProgress(p *partition[S], res *replication.Response) {
	before := p.progress
	p.progress = progress{max(p.pos.Offset, p.pos.Received), res.HighWatermark}
	mayPause := f.cfg.MayPause != nil && p.progress.canAffordPause(before) && f.cfg.MayPause(p.sink)
	if mayPause && f.env.Pressure.Rate() > 0 {
		f.pauses.due = append(f.pauses.due, p)
		f.pauses.bytes += len(res.Records)
	}
}

// start delays the partitions that are due. The last response has been synced.
func (s *pauses[S]) start(pressure *env.Pressure) {
	due, bytes := s.due, s.bytes
	if len(due) == 0 {
		return
	}
	s.due, s.bytes = nil, 0
	worked := time.Since(s.began)
	pause := pressure.Pause(bytes, worked)
	if pause == 0 {
		return
	}
	if s.until.Before(s.began) {
		s.until = s.began
	}
	for _, p := range due {
		s.until = s.until.Add((worked + pause) / time.Duration(len(due)))
		p.notBefore = s.until
	}
}
