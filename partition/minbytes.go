package partition

import (
	"context"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
)

// accumulated counts the records of a waiting fetch, without holding them. A wakeup visits only the
// partitions that changed and reads only what is new, so each record is read at most twice: once to count
// it and once for the response. The count decides only when to respond; the response always comes from a
// full read.
type accumulated struct {
	items          []countedItem // parallel to the request's
	bytes, records int
}

type countedItem struct {
	next  id.Offset // first offset that has not been counted
	bytes int
}

// newAccumulated starts from the results of a full read. It returns nil if an item waits for object storage.
func newAccumulated(req *FetchRequest, out []FetchResult) *accumulated {
	if req.cold.blocked {
		return nil
	}
	a := &accumulated{items: make([]countedItem, len(out))}
	for i := range out {
		a.items[i].next = req.Items[i].Offset
		a.add(req, i, &out[i])
	}
	return a
}

func (a *accumulated) add(req *FetchRequest, i int, res *FetchResult) {
	if res.size() == 0 {
		return
	}
	item := &a.items[i]
	a.bytes += res.size()
	a.records += res.countRecords(req, item.next)
	item.bytes += res.size()
	item.next = max(item.next, res.nextOffset(req))
}

// countNew adds the new records of the items with the given indexes, and reports whether the fetch is
// ready for a full read. again is as for fetchOnce.
func (m *Manager) countNew(
	ctx context.Context, req *FetchRequest, a *accumulated, changed []int,
) (again time.Duration, ready bool) {
	again = replica.UntilWoken
	limit := m.responseLimit(req)
	goal := min(req.MinBytes, limit)
	for _, joined := range req.Items[len(a.items):] {
		a.items = append(a.items, countedItem{next: joined.Offset})
	}
	for _, i := range changed {
		rest := req.Items[i]
		// Only the records after those that were counted are read.
		if a.items[i].next > rest.Offset {
			rest.Offset, rest.LastFetchedEpoch = a.items[i].next, nil // the epoch describes the original offset
		}
		// Without space, fetchItem returns only the offsets.
		// wait is how long the fetch may delay the item's error, and 0 if it must return that at once.
		res, wait := m.fetchItem(ctx, req, &rest, req.watch.items[i], 0, noShare, false)
		if res.hasRecordsFrom(req, rest.Offset) {
			if anyRecordSuffices := goal-a.bytes <= 1; anyRecordSuffices {
				return again, true
			}
			space := req.Memory.Some(min(rest.MaxBytes, limit))
			res, wait = m.fetchItem(ctx, req, &rest, req.watch.items[i], space, noShare, true)
			a.add(req, i, &res)
			// cutShort means that the item has more records than it could return, so waiting would not enlarge it.
			atLimit := res.cutShort(req) || a.items[i].bytes > rest.MaxBytes
			ready = atLimit || m.rolledBetween(&req.Items[i], rest.Offset, req.now)
			req.Memory.Drop()
		}
		if res.Err != nil {
			again = min(again, wait)
		}
		// In each of these cases the full read has something to return at once.
		failed := again == 0
		deleted := res.LogStart > req.Items[i].Offset
		if ready || failed || deleted || res.redirects() {
			return again, true
		}
	}
	return again, a.bytes >= goal || req.reachesMaxRecords(a.records)
}

// rolledBetween reports whether an offset is in a later segment than the item's. The response cannot
// include its records, so waiting would only delay them.
func (m *Manager) rolledBetween(item *FetchItem, later id.Offset, now time.Duration) bool {
	r, err := m.replicas.LookupID(item.Topic, item.TopicID, item.Partition)
	if err != nil {
		return true // the full read reports the error
	}
	s, err := r.BeginFetch(item.LeaderEpoch, true, now)
	return err != nil || later > item.Offset && s.Log.BaseOf(later) > item.Offset
}
