package kafka

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
	"github.com/barnabas-mq/barnabas/internal/cluster/livereset"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A live reset moves the offsets of a running group to targets, one for each partition (livereset.go).
// A member fetches at its new offset only once, and may crash afterward, so the connections' latest positions cannot
// confirm a live reset. While one is in progress, each broker therefore records the fetches of its partitions.
// Otherwise a fetch costs one atomic load.

const (
	// resetWatchTime is how long a watch outlasts the last step of its reset. The next may first fail at a hung broker.
	resetWatchTime = 2 * livereset.StepTimeout
	// maxResetEntries limits the watches and their connections together. A reset beyond it goes unconfirmed.
	maxResetEntries = 200_000
)

// resetWatches holds a broker's watches. The zero value is ready for use.
type resetWatches struct {
	active atomic.Bool // all is not empty

	mu      sync.Mutex
	all     map[id.TopicPartition][]*resetWatch
	entries int
	pruned  time.Time
}

// resetWatch records how connections fetch a partition, relative to one offset.
type resetWatch struct {
	offset  id.Offset
	ends    time.Time
	readers map[uint64]*watchedReader // by connection
}

type watchedReader struct {
	livereset.Reader
	clientID, host string
}

// watch starts or prolongs the watch for a target, and returns the readers whose client is wanted.
func (w *resetWatches) watch(t livereset.Target, wanted func(clientID, host string) bool) (readers []livereset.Reader) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.pruneLocked()
	watches := w.all[t.TopicPartition]
	i := slices.IndexFunc(watches, func(other *resetWatch) bool { return other.offset == t.Offset })
	if i < 0 {
		if w.entries >= maxResetEntries {
			return nil
		}
		if w.all == nil {
			w.all = map[id.TopicPartition][]*resetWatch{}
		}
		i, watches = len(watches), append(watches, &resetWatch{offset: t.Offset, readers: map[uint64]*watchedReader{}})
		w.all[t.TopicPartition] = watches
		w.entries++
		w.active.Store(true)
	}
	watches[i].ends = time.Now().Add(resetWatchTime)
	for _, r := range watches[i].readers {
		if wanted(r.clientID, r.host) {
			readers = append(readers, r.Reader)
		}
	}
	return readers
}

// pruneLocked drops the watches that have ended, at most once a second.
func (w *resetWatches) pruneLocked() {
	now := time.Now()
	if now.Sub(w.pruned) < time.Second {
		return
	}
	w.pruned, w.entries = now, 0
	for tp, watches := range w.all {
		w.all[tp] = slices.DeleteFunc(watches, func(watch *resetWatch) bool { return now.After(watch.ends) })
		for _, watch := range w.all[tp] {
			w.entries += 1 + len(watch.readers)
		}
	}
	maps.DeleteFunc(w.all, func(_ id.TopicPartition, watches []*resetWatch) bool { return len(watches) == 0 })
	w.active.Store(len(w.all) > 0)
}

// record notes a fetch, before the connection's positions are updated. It reports whether the connection reads a
// watched partition. Its next fetch must then list its idle partitions too, because a member that resumes at the
// same offset does not tell its fetch session.
func (w *resetWatches) record(c *call, views state.Source, items []partition.FetchItem, results []partition.FetchResult) (watched bool) {
	if !w.active.Load() || c.fetchGate == nil {
		return false
	}
	index, positions := views.View().Index(), &c.fetchGate.fetched
	w.mu.Lock()
	defer w.mu.Unlock()
	w.pruneLocked()
	positions.mu.Lock()
	defer positions.mu.Unlock()
	for i := range results {
		tp := id.TopicPartition{Topic: items[i].Topic, Partition: items[i].Partition}
		for _, watch := range w.all[tp] {
			watched = true
			if results[i].Err != nil {
				continue
			}
			last, known := positions.offsets[tp]
			moved := !known || last.requested != items[i].Offset
			w.readerLocked(watch, c).note(items[i].Offset, watch.offset, moved, index)
		}
	}
	return watched || sharesKey(w.all, positions.offsets)
}

// readerLocked returns a connection's entry in a watch. Over the limit, that entry is not kept.
func (w *resetWatches) readerLocked(watch *resetWatch, c *call) *watchedReader {
	r := watch.readers[c.conn]
	if r != nil {
		return r
	}
	r = &watchedReader{clientID: c.clientID, host: c.host}
	if w.entries < maxResetEntries {
		watch.readers[c.conn] = r
		w.entries++
	}
	return r
}

// note records a fetch at offset. The metadata index serves as its time, and moved means that the connection's
// previous fetch, if any, had another offset.
func (r *watchedReader) note(offset, target id.Offset, moved bool, index id.Index) {
	r.Last, r.Offset = index, offset
	switch {
	case offset < target:
		r.Below = index
	case offset == target && moved:
		r.At, r.Arrived = index, index
	case offset == target:
		r.At = index
	}
}

// sharesKey reports whether two maps have a key in common. It visits the smaller one.
func sharesKey[K comparable, A, B any](a map[K]A, b map[K]B) bool {
	if len(b) < len(a) {
		return sharesKey(b, a)
	}
	for key := range a {
		if _, shared := b[key]; shared {
			return true
		}
	}
	return false
}

// localFetches serves livereset.StepLocal.
func (h *groupHandlers) localFetches(req *livereset.Request) *livereset.Response {
	v := h.deps.Views.View()
	mayBeMember := memberClients(v, req.Group)
	resp := &livereset.Response{Index: v.Index(), Partitions: make([]livereset.Partition, len(req.Targets))}
	for i, t := range req.Targets {
		resp.Partitions[i].Readers = h.liveResets.watch(t, mayBeMember)
	}
	if len(req.Uncommitted) == 0 {
		return resp
	}
	wanted := map[id.TopicPartition]bool{}
	for _, tp := range req.Uncommitted {
		wanted[tp] = true
	}
	h.latestFetches(v, func(tp id.TopicPartition, f lag.Fetch) {
		if wanted[tp] && mayBeMember(f.ClientID, f.Host) {
			resp.Starts = append(resp.Starts, livereset.Target{TopicPartition: tp, Offset: f.Lowest})
		}
	})
	return resp
}

// memberClients returns a predicate for the clients that can be running members of a group. A ZooKeeper-based
// consumer has the address of its session or, by default, the group's name as its client ID.
func memberClients(v *state.View, group string) func(clientID, host string) bool {
	type client struct{ id, host string }
	members, consumerHosts := map[client]bool{}, map[string]bool{}
	if g, exists := v.Group(group); exists {
		for _, m := range g.Members {
			members[client{m.Client, m.Host}] = true
		}
	}
	v.LiveRegistrations(group, func(_ string, z *state.Znode) bool {
		if session, alive := v.Session(z.Stat.Session()); alive {
			consumerHosts[session.Host] = true
		}
		return true
	})
	return func(clientID, host string) bool {
		name, _, _ := strings.Cut(clientID, "-ConsumerFetcherThread") // a suffix before 0.8.2
		isNamedAfterGroup := len(consumerHosts) > 0 && name == group
		return members[client{clientID, host}] || consumerHosts[host] || isNamedAfterGroup
	}
}
