package kafka

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/groupcoord/fetchgate"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file applies the fetch gates, which package fetchgate decides. They spare a ZooKeeper-based group
// duplicates, by delaying records for a member that seems to have lost its partitions or to be about to
// release them. A gate never changes a response.

// delayPoll is how often a delayed response is checked against the metadata.
const delayPoll = 10 * time.Millisecond

// connFetchGate is a connection's fetch gate with its clock. Only the connection's writer uses it.
type connFetchGate struct {
	fetchgate.Conn
	origin    time.Time            // of the first fetch; fetchgate takes times as durations since then
	positions []fetchgate.Position // reused

	fetched fetchPositions // has its own lock, for Server.LatestFetches
}

// fetchDelays tracks the delayed responses of all connections.
type fetchDelays struct {
	mu     sync.Mutex
	active map[uint64]fetchgate.Delay // by connection
	counts map[state.Gate]groupcoord.GateCount
}

// begin registers a delay and returns the function that ends it.
func (f *fetchDelays) begin(conn uint64, d *fetchgate.Delay) (end func()) {
	begun := time.Now()
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.active == nil {
		f.active, f.counts = map[uint64]fetchgate.Delay{}, map[state.Gate]groupcoord.GateCount{}
	}
	f.active[conn] = *d
	return func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.active, conn)
		count := f.counts[d.Gate]
		f.counts[d.Gate] = groupcoord.GateCount{Times: count.Times + 1, Held: count.Held + time.Since(begun)}
	}
}

// FetchDelays returns the fetch responses that a gate is delaying, and the totals of finished delays.
func (s *Server) FetchDelays() ([]fetchgate.Delay, map[state.Gate]groupcoord.GateCount) {
	f := &s.handlers.delays
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Collect(maps.Values(f.active)), maps.Clone(f.counts)
}

// Paused counts the fetch responses that the pause gate has delayed.
func (s *Server) Paused() int64 {
	_, counts := s.FetchDelays()
	return counts[state.GatePause].Times
}

// delayFetch blocks while a gate delays the response, and returns how long that was. A client that may not
// read the group cannot be one of its members, and is not delayed. It must see every fetch, delayed or not,
// because it also records the connection's positions.
func (h *partitionHandlers) delayFetch(
	ctx context.Context,
	c *call,
	req *partition.FetchRequest,
	results []partition.FetchResult,
) time.Duration {
	g, v, begun := c.fetchGate, h.deps.Views.View(), time.Now()
	if g == nil { // a request from within the process
		return 0
	}
	if g.origin.IsZero() {
		g.origin = begun
	}
	items := req.Items
	resets := g.fetched.record(items, results, req.Isolation)
	if len(resets) > 0 {
		h.reportResets(c, resets)
	}
	g.positions = g.positions[:0]
	records := false
	for i, r := range results {
		if r.Err == nil {
			tp := id.TopicPartition{Topic: items[i].Topic, Partition: items[i].Partition}
			g.positions = append(g.positions, fetchgate.Position{
				TopicPartition: tp,
				Offset:         items[i].Offset,
				HighWatermark:  r.HighWatermark,
			})
			records = records || carriesRecords(r)
		}
	}
	now := begun.Sub(g.origin)
	g.Observe(v, fetchgate.Fetch{ClientID: c.clientID, Host: c.host, Arrived: c.arrived.Sub(g.origin), Positions: g.positions}, now)
	d := g.Delayed(v, now)
	if d == nil || !records || !h.aclChecker(c).can(permission{acl.Read, acl.Group, d.Group}) {
		return 0
	}
	defer h.delays.begin(c.conn, d)()
	defer waiting(ctx)()
	for ctx.Err() == nil && g.Delayed(h.deps.Views.View(), time.Since(g.origin)) != nil {
		time.Sleep(delayPoll)
	}
	return time.Since(begun)
}
