package partition

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
)

// An item of a fetch is settled if its last read found the consumer at the high watermark, and its replica has
// not changed since. A fetch does not read settled items again. With a FetchSession they stay settled between
// fetches, and are then called idle.
//
// Each item has a watch, whose subscription the replica wakes when it changes. That only lists the subscription
// in FetchSession.changes. The fetch takes that list before each pass (appendChanged), and unsettles those
// items. When it returns, keepIdle leaves the settled ones in the session, and endWatch cancels the other
// subscriptions.

// FetchSession holds the idle partitions of one consumer. The zero value is empty. It is not safe for
// concurrent use, and one Fetch at a time may use it.
type FetchSession struct {
	changes replica.Changes
	idle    map[idleKey]*watch
	reader  readerKind // of the fetches that read the idle partitions
	fetches uint64     // the number of the latest fetch
}

// readerKind is the part of a request, beside an item, that can affect an empty result.
type readerKind struct {
	version        int16
	rack, listener string
	anyReplica     bool
}

// idleKey names a partition as its client does: by topic ID, or else by name.
type idleKey struct {
	topic     string
	topicID   id.TopicID
	partition int32
}

func idleKeyOf(topic string, topicID id.TopicID, partition int32) idleKey {
	if topicID != (id.TopicID{}) {
		topic = ""
	}
	return idleKey{topic, topicID, partition}
}

func (item *FetchItem) idleKey() idleKey { return idleKeyOf(item.Topic, item.TopicID, item.Partition) }

// repeats reports whether an item asks for the same as an earlier one of its partition.
func (item *FetchItem) repeats(earlier *FetchItem) bool {
	a, b := item.LastFetchedEpoch, earlier.LastFetchedEpoch
	sameEpochs := item.LeaderEpoch == earlier.LeaderEpoch && (a == b || a != nil && b != nil && *a == *b)
	return sameEpochs && item.Offset == earlier.Offset && item.MaxBytes == earlier.MaxBytes
}

// Remove forgets a partition, if it is idle.
func (s *FetchSession) Remove(topic string, topicID id.TopicID, partition int32) {
	if w := s.idle[idleKeyOf(topic, topicID, partition)]; w != nil {
		s.end(w)
	}
}

// RemoveChanged forgets the idle partitions that may have changed, and returns them. Listing them in the next fetch
// decides their place in its order. They would otherwise be read last.
func (s *FetchSession) RemoveChanged() (items []FetchItem) {
	for _, sub := range s.changes.Take() {
		if w := sub.Item.(*watch); w.kept != nil {
			items = append(items, w.kept.FetchItem)
			s.end(w)
		}
	}
	return items
}

// Clear forgets all partitions. It must be called before the session is discarded.
func (s *FetchSession) Clear() {
	for _, w := range s.idle {
		s.end(w)
	}
	s.idle = nil
	s.changes.Take()
}

// watch is the subscription of one item to its replica.
type watch struct {
	fetch   uint64 // the latest of its session that included it
	index   int    // in the Items of that fetch
	settled bool
	ended   bool      // its subscription is cancelled, but changes may still list it
	kept    *idleItem // set while it is in FetchSession.idle
	sub     replica.Subscription
}

// idleItem is an item with the offsets of its last result.
type idleItem struct {
	FetchItem
	highWatermark, lastStable, logStart id.Offset
}

func (s *FetchSession) end(w *watch) {
	w.sub.Cancel()
	w.ended = true
	if w.kept != nil {
		delete(s.idle, w.kept.idleKey())
		w.kept = nil
	}
}

// fetchWatch tracks which items of a running fetch are settled.
type fetchWatch struct {
	session *FetchSession // a temporary one if the request has none
	items   []*watch      // parallel to the request's
}

// beginWatch prepares a watch for each item. It returns the results, in which those of settled items are filled in.
func (req *FetchRequest) beginWatch() []FetchResult {
	s := req.Session
	if s == nil {
		s = &FetchSession{}
	}
	s.fetches++
	req.watch = fetchWatch{session: s, items: make([]*watch, len(req.Items))}
	out, repeated := make([]FetchResult, len(req.Items)), 0
	for i := range req.Items {
		item := &req.Items[i]
		w := s.idle[item.idleKey()]
		// An idle partition stays settled if the request asks for the same again. A watch that has the number
		// of this fetch belongs to an earlier item, because the request lists the partition twice.
		if w != nil && w.fetch != s.fetches && item.repeats(&w.kept.FetchItem) {
			out[i].HighWatermark, out[i].LastStable, out[i].LogStart = w.kept.highWatermark, w.kept.lastStable, w.kept.logStart
			repeated++
		} else {
			if w != nil && w.fetch != s.fetches {
				s.end(w)
			}
			w = &watch{}
			w.sub.Changes, w.sub.Item = &s.changes, w
		}
		w.fetch, w.index, req.watch.items[i] = s.fetches, i, w
	}
	if !req.Incremental && repeated < len(s.idle) {
		s.endUnlisted()
	}
	// The earlier results may not hold for another kind of request.
	if reader := (readerKind{req.Version, req.Rack, req.Listener, req.AnyReplica}); reader != s.reader {
		s.reader = reader
		req.unsettleAll()
	}
	return out
}

// endUnlisted forgets the idle partitions that the running fetch does not list.
func (s *FetchSession) endUnlisted() {
	listed := make(map[idleKey]*watch) // a map does not shrink
	for key, w := range s.idle {
		if w.fetch == s.fetches {
			listed[key] = w
		} else {
			s.end(w)
		}
	}
	s.idle = listed
}

// appendChanged unsettles the items whose replicas have changed, and appends their indexes.
func (req *FetchRequest) appendChanged(indexes []int) []int {
	for _, sub := range req.watch.session.changes.Take() {
		if w := sub.Item.(*watch); !w.ended {
			req.unsettle(w)
			indexes = append(indexes, w.index)
		}
	}
	return indexes
}

// appendUnsettled appends the indexes of the items that are not settled.
func (req *FetchRequest) appendUnsettled(indexes []int) []int {
	for i, w := range req.watch.items {
		if !w.settled {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// unsettle has an item read again. If the request does not list it, it joins the request.
func (req *FetchRequest) unsettle(w *watch) {
	s := req.watch.session
	if w.fetch != s.fetches {
		w.fetch, w.index = s.fetches, len(req.Items)
		req.Items, req.watch.items = append(req.Items, w.kept.FetchItem), append(req.watch.items, w)
	}
	w.settled = false
	if w.kept != nil {
		delete(s.idle, w.kept.idleKey())
		w.kept = nil
	}
}

func (req *FetchRequest) unsettleAll() {
	for _, w := range req.watch.items {
		req.unsettle(w)
	}
	for _, w := range req.watch.session.idle {
		req.unsettle(w)
	}
}

// keepIdle leaves the settled items in the request's session, if it has one, and marks their results.
func (req *FetchRequest) keepIdle(out []FetchResult) {
	s := req.Session
	if s == nil {
		return
	}
	if s.idle == nil {
		s.idle = map[idleKey]*watch{}
	}
	for i, w := range req.watch.items {
		item, res := &req.Items[i], &out[i]
		if w.settled && w.kept == nil && s.idle[item.idleKey()] == nil {
			w.kept = &idleItem{*item, res.HighWatermark, res.LastStable, res.LogStart}
			s.idle[item.idleKey()] = w
		}
		res.Idle = w.kept != nil
	}
}

// endWatch ends the subscriptions of all items that are not idle.
func (req *FetchRequest) endWatch() {
	for _, w := range req.watch.items {
		if w.kept == nil {
			req.watch.session.end(w)
		}
	}
	req.watch = fetchWatch{}
}
