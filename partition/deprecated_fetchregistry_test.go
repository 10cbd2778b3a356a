package partition

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Fetches reports every closed connection, by client ID and host or in an aggregate entry, with an
// end offset above anything it may have read. The entries per partition are bounded, and are reset
// when leadership changes.
func TestClosedConnectionsAreRemembered(t *testing.T) {
	tp := id.TopicPartition{Topic: "t"}
	rapid.Check(t, func(rt *rapid.T) {
		r := &fakeReplica{}
		r.leads = true
		m, replicas := withFakeReplicas()
		replicas[tp] = r
		open := map[uint64]FetchInfo{}
		gone := map[[2]string]id.Offset{} // high watermark at the last close, by client id and host
		for i := range rapid.IntRange(1, 150).Draw(rt, "steps") {
			now, conn := time.Duration(i), uint64(rapid.IntRange(1, 40).Draw(rt, "conn"))
			switch rapid.IntRange(0, 100).Draw(rt, "what") / 5 {
			case 20: // rare, so that more than maxClosed connections close in between
				r.leads = false
				if rapid.Bool().Draw(rt, "is seen") {
					m.Fetches()
				}
				r.leads, r.start = true, r.hw
				clear(gone)
				continue
			case 1, 2, 3:
				r.hw += 3
				continue
			}
			if f, ok := open[conn]; ok && rapid.Bool().Draw(rt, "closes") {
				m.ConnectionClosed(conn)
				delete(open, conn)
				gone[[2]string{f.ClientID, f.Host}] = r.hw
				continue
			}
			f := FetchInfo{Client: Client{Conn: conn, ClientID: fmt.Sprint("c", conn%3), Host: fmt.Sprint("h", conn%7)}, TopicPartition: tp, Last: now}
			open[conn] = f
			m.recordFetch(&FetchRequest{Client: f.Client, Items: []FetchItem{{Topic: "t"}, {Topic: "unknown"}}}, now)
		}
		reported, others, closed, any := map[[2]string]id.Offset{}, id.Offset(-1), 0, len(open)+len(gone) > 0
		for _, f := range m.Fetches() {
			switch {
			case f.TopicPartition != tp:
				rt.Fatalf("%+v", f)
			case !f.Closed && open[f.Conn] != f:
				rt.Fatalf("open %+v, was %+v", f, open[f.Conn])
			case f.Closed && f.Host == "":
				others = f.End
			case f.Closed:
				reported[[2]string{f.ClientID, f.Host}] = f.End
				closed++
			}
			delete(open, f.Conn)
		}
		for k, end := range gone {
			if reported[k] < end && others < end {
				rt.Fatalf("%v may have read up to %d; reported %v, aggregate end %d", k, end, reported, others)
			}
		}
		if len(open) > 0 || closed > maxClosed || any && others < r.start {
			rt.Fatalf("unreported: %v; %d closed of %d, aggregate end %v", open, closed, len(gone), others)
		}
		clear(replicas)
		if got := m.Fetches(); len(got)+len(m.clients.closed) > 0 {
			t.Errorf("entries for a deleted partition: %v, %v", got, m.clients.closed)
		}
	})
}

// A connection that is being closed is always reported, as either open or closed.
func TestConnectionIsOpenOrClosed(t *testing.T) {
	const conns = 500
	m, replicas := withFakeReplicas()
	for i := range conns {
		r := &fakeReplica{}
		r.leads, r.hw = true, 100
		replicas[id.TopicPartition{Topic: "t", Partition: int32(i)}] = r
	}
	var fetched atomic.Int32
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		for i := range int32(conns) {
			c := Client{Conn: uint64(i + 1), ClientID: "c", Host: "h"}
			m.recordFetch(&FetchRequest{Client: c, Items: []FetchItem{{Topic: "t", Partition: i}}}, 1)
			fetched.Add(1)
			m.ConnectionClosed(c.Conn)
		}
	})
	for last := false; !last; {
		n := fetched.Load()
		last = n == conns
		reported := map[int32]bool{}
		for _, f := range m.Fetches() {
			reported[f.Partition] = reported[f.Partition] || f.Host != ""
		}
		for i := range n {
			if !reported[i] {
				t.Fatalf("after %d connections, the one for partition %d is not reported", n, i)
			}
		}
	}
}

func TestFetchesOfUnknownPartitionsAreNotTracked(t *testing.T) {
	m, _ := withFakeReplicas()
	req := &FetchRequest{Client: Client{Conn: 1}}
	for i := range int32(100) {
		req.Items = append(req.Items, FetchItem{Topic: "invented", Partition: i})
	}
	m.recordFetch(req, 1)
	if n := len(m.clients.conns[1].fetches); n > 0 {
		t.Errorf("%d partitions are remembered", n)
	}
}

type fakeReplica struct {
	start, hw id.Offset
	leads     bool
}

func (r *fakeReplica) Row() *state.Partition                      { return &state.Partition{} }
func (r *fakeReplica) Leadership() (start, hw id.Offset, ok bool) { return r.start, r.hw, r.leads }

func withFakeReplicas() (*Manager, map[id.TopicPartition]*fakeReplica) {
	m, replicas := &Manager{}, map[id.TopicPartition]*fakeReplica{}
	m.clients.find = func(tp id.TopicPartition) (fetchedReplica, bool) { return replicas[tp], replicas[tp] != nil }
	return m, replicas
}
