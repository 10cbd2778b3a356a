package partition

import (
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
)

// The fetch registry tracks which client connections fetch each partition, and how far closed
// connections may have read. It stays empty in a node, whose requests name no Client. This file only
// keeps the released Go API working.

// Client identifies a fetching connection.
type Client struct {
	Conn     uint64 // of the listener; unique for the life of the process. 0: not registered
	ClientID string // a state.ClientKey
	Host     string // remote address without the port
}

// FetchInfo records that a client fetched a partition. Only requests that name a Client are
// recorded; the broker's do not.
//
// Deprecated: no node maintains the fetch registry.
type FetchInfo struct {
	Client
	id.TopicPartition
	Last time.Duration // Boot time of the last request; 0 when Closed
	// Closed marks a closed connection that received no record at or above End. Only the leader
	// reports these, and only the latest per client ID and host. An entry without a host stands for
	// all other past readers.
	Closed bool
	End    id.Offset
}

// fetchedReplica is what the registry needs of a replica.
type fetchedReplica interface {
	Leadership() (start, hw id.Offset, ok bool)
}

// clients is the registry of Fetches.
type clients struct {
	find func(id.TopicPartition) (fetchedReplica, bool)

	mu     sync.Mutex // taken before a replica's, never after it
	conns  map[uint64]*clientConn
	closed map[id.TopicPartition]*closedConns
}

// closedConns are connections that fetched a partition while this broker led it.
type closedConns struct {
	known []FetchInfo // at most maxClosed
	end   id.Offset   // highest End of the evicted entries
}

// maxClosed is the number of closed (client ID, host) pairs kept per partition.
const maxClosed = 8

type clientConn struct {
	client  Client
	fetches map[id.TopicPartition]time.Duration // Boot time of the last request
}

// recordFetch registers a request. It skips unknown partitions, since a client may name any.
func (m *Manager) recordFetch(req *FetchRequest, now time.Duration) {
	if req.Client.Conn == 0 {
		return
	}
	client, c := req.Client, &m.clients
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.conns == nil {
		c.conns, c.closed = map[uint64]*clientConn{}, map[id.TopicPartition]*closedConns{}
	}
	conn := c.conns[client.Conn]
	if conn == nil {
		conn = &clientConn{fetches: map[id.TopicPartition]time.Duration{}}
		c.conns[client.Conn] = conn
	}
	conn.client = client
	for i := range req.Items {
		it := &req.Items[i]
		tp := id.TopicPartition{Topic: it.Topic, Partition: it.Partition}
		if _, ok := c.find(tp); ok {
			conn.fetches[tp] = now
		}
	}
}

// Fetches lists the readers of existing partitions: open connections in no order, then closed ones,
// then the entries that stand for all others.
//
// Deprecated: no node maintains the fetch registry.
func (m *Manager) Fetches() []FetchInfo {
	c := &m.clients
	c.mu.Lock()
	defer c.mu.Unlock()
	lines := 0
	for _, conn := range c.conns {
		lines += len(conn.fetches)
	}
	all, ends := make([]FetchInfo, 0, lines), map[id.TopicPartition]id.Offset{} // ends: End of unlisted readers
	for _, conn := range c.conns {
		for tp, last := range conn.fetches {
			if _, known := ends[tp]; !known {
				start, _, ok := c.leads(tp)
				if ok {
					ends[tp] = start
				} else if _, ok := c.find(tp); !ok {
					continue
				}
			}
			all = append(all, FetchInfo{Client: conn.client, TopicPartition: tp, Last: last})
		}
	}
	for tp, closed := range c.closed {
		start, _, ok := c.leads(tp)
		if !ok {
			delete(c.closed, tp)
			continue
		}
		all, ends[tp] = append(all, closed.known...), max(start, closed.end)
	}
	for tp, end := range ends {
		all = append(all, FetchInfo{TopicPartition: tp, Closed: true, End: end})
	}
	return all
}

// leads returns the offset at which this broker's leadership began, and the high watermark.
func (c *clients) leads(tp id.TopicPartition) (start, hw id.Offset, ok bool) {
	if r, ok := c.find(tp); ok {
		return r.Leadership()
	}
	return 0, 0, false
}

// ConnectionClosed marks a connection's entries as closed. Its last fetch must have returned.
func (m *Manager) ConnectionClosed(conn uint64) {
	c := &m.clients
	c.mu.Lock()
	defer c.mu.Unlock()
	was := c.conns[conn]
	if was == nil {
		return
	}
	delete(c.conns, conn)
	for tp := range was.fetches {
		if _, hw, ok := c.leads(tp); ok {
			c.rememberLocked(FetchInfo{Client: was.client, TopicPartition: tp, Closed: true, End: hw})
		}
	}
}

// rememberLocked keeps the newest closed connection per client ID and host. Beyond maxClosed it
// evicts the oldest and keeps only its End.
func (c *clients) rememberLocked(f FetchInfo) {
	closed := c.closed[f.TopicPartition]
	if closed == nil {
		closed = new(closedConns)
		c.closed[f.TopicPartition] = closed
	}
	closed.known = append(slices.DeleteFunc(closed.known, func(x FetchInfo) bool { return x.ClientID == f.ClientID && x.Host == f.Host }), f)
	if len(closed.known) > maxClosed {
		closed.end = max(closed.end, closed.known[0].End)
		closed.known = slices.Delete(closed.known, 0, 1)
	}
}
