package partition

import (
	"context"
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// This file reads the records of one item of a consumer's fetch (fetch.go), within the limits of the request and the
// memory reserved for its response. A reader takes them from the local log, or from a tieredSource if they are in
// object storage (remoteread.go). Its readItem (emptybatches.go) leads to readFor, and Fetch versions before 4 are
// converted by readDown (downconvert.go).

// readBounds limits the read of one item.
type readBounds struct {
	end          id.Offset // exclusive
	limit, share int       // in bytes; see readShare
	first        bool      // the response is empty so far, so one batch may exceed limit
}

// readLocal reads an item from the local log into res.
func (m *Manager) readLocal(
	ctx context.Context, req *FetchRequest, item *FetchItem, local localSource, b readBounds, res *FetchResult,
) error {
	read := replica.ClientRead{Kind: replica.ReadRecords, At: int64(item.Offset)}
	if req.Isolation == ReadCommitted {
		read.Kind = replica.ReadCommitted
	}
	err := local.r.FailedReads.Recent(read)
	if err != nil {
		return err
	}
	if req.Files && req.Version >= 10 {
		res.File = local.l.Stretch(log.Fetch{Offset: item.Offset, MaxBytes: b.limit, UpTo: b.end, MinOneBatch: b.first})
	}
	if res.File != nil {
		req.Memory.Hold(res.File)
	} else {
		res.Records, err = reader{local: local, fetchBytes: m.cfg.FetchBytes}.readItem(ctx, req, item, b)
	}
	if err == nil && req.Isolation == ReadCommitted {
		res.Aborted, err = aborted(local.r, local.l, item.Offset, b.end, res)
	}
	if err != nil {
		local.r.FailedReads.Note(read, err)
	}
	return err
}

// localSource reads a replica's log, and reports disk errors to the replica.
type localSource struct {
	r *replica.Replica
	l *log.Log
}

func (s localSource) read(f log.Fetch) ([]byte, error) {
	data, err := s.l.Read(f)
	if err != nil {
		return nil, s.r.Faults.Check("fetch", s.l, err)
	}
	return data, nil
}

func (s localSource) sizeAt(offset id.Offset) (int, error) {
	size, err := s.l.SizeAt(offset)
	if err != nil {
		return 0, s.r.Faults.Check("fetch", s.l, err)
	}
	return size, nil
}

// reader reads a replica's records for a consumer. Its sources are concrete types, because an
// interface would move every log.Fetch to the heap.
type reader struct {
	local      localSource
	tiered     *tieredSource // if set, replaces local
	fetchBytes int           // Config.FetchBytes
}

func (r reader) read(f log.Fetch) ([]byte, error) {
	if r.tiered != nil {
		return r.tiered.read(f)
	}
	return r.local.read(f)
}

func (r reader) sizeAt(offset id.Offset) (int, error) {
	if r.tiered != nil {
		return r.tiered.sizeAt(offset)
	}
	return r.local.sizeAt(offset)
}

// readFor reads below hw in the format of the request's version. The response's first batch is
// returned even if it exceeds limit, once memory is available.
func (r reader) readFor(
	ctx context.Context, req *FetchRequest, item *FetchItem, hw id.Offset, limit int, first bool,
) ([]byte, error) {
	data, err := r.readWithin(req, item, hw, limit, false)
	old := req.Version < 3 // gets a partial message only if its own limit is too small
	mustProgress := first || old && limit >= item.MaxBytes
	if len(data) > 0 || err != nil || !mustProgress {
		return data, err
	}
	size, err := r.sizeAt(item.Offset)
	if err != nil {
		return nil, err
	}
	if !old {
		if size > limit && !req.Memory.Whole(ctx, size) {
			return nil, context.Cause(ctx)
		}
		return r.readWithin(req, item, hw, limit, true)
	}
	// The converted size is not known in advance. Grow the reservation by doubling, because
	// reserving the maximum would starve other fetches.
	most := min(item.MaxBytes, max(r.fetchBytes, MaxBatchBytes))
	for size = max(size, limit); ; {
		size = min(2*size, most)
		if size > limit && !req.Memory.Whole(ctx, size) {
			return nil, context.Cause(ctx)
		}
		lastTry := size == most
		data, err = r.readWithin(req, item, hw, size, lastTry)
		if len(data) > 0 || err != nil || lastTry {
			return data, err
		}
	}
}

// readWithin reads at most limit bytes. With atLeast, a larger first batch is returned whole, or
// partially before version 3.
func (r reader) readWithin(req *FetchRequest, item *FetchItem, hw id.Offset, limit int, atLeast bool) ([]byte, error) {
	if req.Version < 4 {
		return r.readDown(req, item, hw, limit, atLeast)
	}
	return r.read(log.Fetch{Offset: item.Offset, MaxBytes: limit, UpTo: hw, MinOneBatch: atLeast, Buffer: req.Memory.Buffer})
}

// AbortedTransaction is one whose records a consumer is to leave out.
type AbortedTransaction = log.AbortedTransaction

// aborted lists the aborted transactions that have records in res.
func aborted(r *replica.Replica, l *log.Log, from, end id.Offset, res *FetchResult) ([]AbortedTransaction, error) {
	switch {
	case res.File != nil:
		end = res.File.UpTo
	case len(res.Records) == 0:
		return nil, nil
	default:
		end = min(end, log.LastOffset(res.Records)+1)
	}
	found, err := l.Aborted(from, end)
	if err != nil {
		return nil, r.Faults.Check("read aborted transactions", l, err)
	}
	if start := l.LogStart(); from < start { // retention deleted the records and their transaction index after the read
		return nil, fmt.Errorf("%w: %s has log start offset %d, requested %d", ErrOffsetOutOfRange, r, start, from)
	}
	return found, nil
}
