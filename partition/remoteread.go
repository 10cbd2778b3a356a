package partition

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/task"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/tier"
)

// A cold read is a consumer's read of records that are only in object storage. They come in blocks of batches
// through a cache (tier.Remote). A read never waits for a download: it starts one, and returns tier.ErrPending.
// The item is then blocked, and Manager.Fetch reads it again after a wakeup or remoteRetry. If the fetch has
// other records meanwhile, it returns those, and the blocked item is empty.

const (
	// remoteWait is how long a request waits for object storage. It is below the shortest default
	// request timeout of the clients, franz-go's 10 s.
	remoteWait = 8 * time.Second
	// remoteRetry is the interval at which a waiting fetch repeats a remote read.
	remoteRetry = 250 * time.Millisecond
	// maxColdWaiting limits the partitions for which a fetch downloads records that it cannot
	// return yet, so that a consumer of many partitions leaves cache space for others.
	maxColdWaiting = 24
)

// coldFetch is the state of one Fetch's reads from object storage.
type coldFetch struct {
	wake  task.Signal // of the fetch's waiter; notified when a download ends
	since time.Time   // when an item was first blocked

	// Of the current pass over the items:
	waiting int  // items that need remote records and got none
	blocked bool // an item awaits a download, or its download failed
}

func (c *coldFetch) block() {
	c.blocked = true
	if c.since.IsZero() {
		c.since = time.Now()
	}
}

// sleep continues the wait of a fetch beyond its MaxWait. It returns false if ctx ends.
func (c *coldFetch) sleep(ctx context.Context, limit time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-c.wake:
	case <-time.After(limit):
	}
	return true
}

// finish completes the results of blocked items. Those that await a download become empty, unless
// the fetch has timed out.
func (c *coldFetch) finish(out []FetchResult, timedOut bool) {
	if !c.blocked {
		return
	}
	for i := range out {
		switch err := out[i].Err; {
		case !timedOut && errors.Is(err, tier.ErrPending):
			out[i].Err = nil
		case err != nil:
			out[i] = failedResult(err)
		}
	}
}

// readCold reads an item whose offset is below the local log start into res. It does not wait for
// the store.
func (m *Manager) readCold(
	ctx context.Context, req *FetchRequest, item *FetchItem, local localSource, span logSpan, b readBounds, res *FetchResult,
) error {
	src := &tieredSource{local: local, span: span}
	// Clients before v3 do not reorder partitions, so the limit would starve their last ones.
	if req.cold.waiting < maxColdWaiting || req.Version < 3 {
		src.wake = req.cold.wake
	}
	defer src.close()
	records, err := reader{local, src, m.cfg.FetchBytes}.readItem(ctx, req, item, b)
	if len(records) == 0 {
		req.cold.waiting++
		return err
	}
	if req.Version < 4 {
		res.Records = records
		src.consumed(record.LastMessage(records) + 1)
		return nil
	}
	next := log.LastOffset(records) + 1
	src.consumed(next)
	if src.last == nil { // the remote part ended in an offset gap
		res.Records = records
		if req.Isolation == ReadCommitted {
			res.Aborted, err = aborted(local.r, local.l, span.localStart, b.end, res)
		}
		return err
	}
	if req.Isolation == ReadCommitted {
		res.Aborted = abortedInBlock(src.last, item.Offset, next)
	}
	res.Records = src.detach(records, req.Memory)
	return nil
}

// abortedInBlock returns the aborted transactions that overlap [from, upTo). Including one that
// ended earlier would make the consumer drop its producer's next transaction.
func abortedInBlock(b *tier.RemoteBlock, from, upTo id.Offset) (out []AbortedTransaction) {
	for _, a := range b.Aborted {
		if a.Marker >= from && a.First < upTo {
			out = append(out, AbortedTransaction{ProducerID: a.ProducerID, First: a.First})
		}
	}
	return out
}

// tieredSource reads across the remote and the local part of a log. Remote batches are
// slices of cached blocks, valid until close.
type tieredSource struct {
	local localSource
	span  logSpan
	wake  task.Signal
	held  []*tier.RemoteBlock // pinned in the cache until close
	last  *tier.RemoteBlock   // of the latest read; nil if that was local
}

// seek returns the rest of a block from the batch at offset, or nil if the next batch is local.
func (s *tieredSource) seek(offset id.Offset) ([]byte, error) {
	for offset < s.span.localStart {
		remote, err := s.span.remoteLog()
		if err == nil && offset >= remote.End {
			err = fmt.Errorf("the metadata lists no object for offsets %d to %d", remote.End, s.span.localStart-1)
		}
		if err == nil {
			s.last, err = s.span.remote.Block(remote, offset, s.wake)
		}
		if err != nil {
			return nil, remoteFailure(s.local.r, err)
		}
		s.held = append(s.held, s.last)
		for rest := s.last.Batches; len(rest) > 0; {
			b, after, err := record.Next(rest)
			if err != nil {
				return nil, remoteFailure(s.local.r, err)
			}
			if b.LastOffset() >= offset {
				return rest, nil
			}
			rest = after
		}
		offset = s.last.End
	}
	s.last = nil
	return nil, nil
}

func (s *tieredSource) read(f log.Fetch) ([]byte, error) {
	batches, err := s.seek(f.Offset)
	if err != nil {
		return nil, err
	}
	if batches == nil {
		f.Offset = max(f.Offset, s.span.localStart)
		return s.local.read(f)
	}
	n, upTo := 0, min(f.UpTo, s.span.row.End)
	for n < len(batches) {
		b, _, err := record.Next(batches[n:])
		if err != nil {
			return nil, remoteFailure(s.local.r, err)
		}
		// With MinOneBatch, the first batch may exceed MaxBytes.
		if b.LastOffset() >= upTo || n+len(b) > f.MaxBytes && (n > 0 || !f.MinOneBatch) {
			break
		}
		n += len(b)
	}
	return batches[:n:n], nil
}

func (s *tieredSource) sizeAt(offset id.Offset) (int, error) {
	batches, err := s.seek(offset)
	if err != nil {
		return 0, err
	}
	if batches == nil {
		return s.local.sizeAt(max(offset, s.span.localStart))
	}
	size, _, err := record.Peek(batches)
	return int(size), err
}

// consumed reports to the cache which blocks the consumer has finished.
func (s *tieredSource) consumed(next id.Offset) {
	for _, b := range s.held {
		if b.End <= next {
			b.Consumed()
		}
	}
}

// detach makes the result of the latest read valid for the life of the response. A small part of a
// block is copied, because the response would otherwise pin far more memory than it accounts for.
func (s *tieredSource) detach(records []byte, mem Memory) []byte {
	isMostOfBlock := 2*len(records) >= len(s.last.Batches)
	borrowed := isMostOfBlock && mem.Borrow(s.last.Release)
	if borrowed {
		s.held = s.held[:len(s.held)-1]
		return records
	}
	return append(mem.Buffer(len(records))[:0], records...)
}

func (s *tieredSource) close() {
	for _, b := range s.held {
		b.Release()
	}
}
