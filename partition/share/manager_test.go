package share

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/share/inflight"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// cluster fakes the metadata log and the partition logs. Topic "t" is replicated on brokers 1 and 2.
type cluster struct {
	testtool.Proposer[*statepb.Command, *statepb.Result]

	t    testing.TB
	mu   sync.Mutex
	st   *state.State
	at   id.Index
	view atomic.Pointer[state.View]

	logs     map[int32][]record.Batch
	appended chan struct{} // closed on each append
	lastRead partition.FetchRequest
	set      Settings
	down     atomic.Bool // proposals fail

	barrier chan struct{} // if set, proposals block until cap(barrier) of them are in flight
}

var topic = id.TopicID([]byte("0123456789abcdef"))

func newCluster(t testing.TB, partitions int) *cluster {
	c := &cluster{t: t, st: state.New(), logs: map[int32][]record.Batch{}, appended: make(chan struct{})}
	c.Commit = c.commit
	c.set = Settings{Locks: 100, Deliveries: 5, Lock: time.Minute, Reset: Reset{Earliest: true}}
	c.must(&statepb.Command{Body: &statepb.Command_Bootstrap{Bootstrap: &statepb.Bootstrap{ClusterId: "cluster", Level: state.MinServedLevel}}})
	for n := range int32(2) {
		c.must(&statepb.Command{Body: &statepb.Command_RegisterBroker{RegisterBroker: &statepb.RegisterBroker{DirectoryId: fmt.Sprint("dir", n), Nonce: "n", WantedId: n + 1, MinLevel: 1, MaxLevel: state.MaxLevel,
			Endpoints: []*statepb.Endpoint{{Listener: "PLAINTEXT", Host: "h", Port: n + 1}}}}})
	}
	create := &statepb.CreateTopic{Name: "t", TopicId: topic[:]}
	for range partitions {
		create.Assignments = append(create.Assignments, &statepb.Assignment{Replicas: []int32{1, 2}})
	}
	c.must(&statepb.Command{Body: &statepb.Command_CreateTopic{CreateTopic: create}})
	c.must(&statepb.Command{Body: &statepb.Command_PutGroup{PutGroup: &statepb.PutGroup{Group: "g", Generation: 1, ProtocolType: "share", Share: true}}})
	return c
}

func (c *cluster) View() *state.View { return c.view.Load() }

func (c *cluster) commit(ctx context.Context, cmd *statepb.Command) (*statepb.Result, error) {
	if c.down.Load() {
		return nil, errors.New("no quorum")
	}
	if c.barrier != nil {
		c.barrier <- struct{}{}
		for len(c.barrier) < cap(c.barrier) {
			time.Sleep(time.Millisecond)
			if ctx.Err() != nil {
				return nil, ctx.Err()
			}
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	cmd = proto.CloneOf(cmd)
	cmd.Version = state.CommandVersion
	data, err := proto.Marshal(&statepb.Entry{ClockStepMs: 1, Commands: []*statepb.Command{cmd}})
	if err != nil {
		return nil, err
	}
	c.at++
	a := c.st.Apply(c.at, 1, data)
	c.view.Store(a.View)
	return a.Settled[0].Result, nil
}

func (c *cluster) must(cmd *statepb.Command) {
	c.t.Helper()
	if r, err := c.Propose(context.Background(), cmd); err != nil || r.Code != statepb.Code_OK {
		c.t.Fatalf("%v: %v, %v", cmd, r, err)
	}
}

// leader returns the Manager of a newly started broker.
func (c *cluster) leader(self id.BrokerID) *Manager {
	return New(Deps{Self: self, Views: c, Proposer: c, Log: c, Settings: func(string) Settings { return c.set },
		Full: func(*state.View, *statepb.Command) string { return "" }})
}

// fence fences a broker, which moves its leaderships to the other one.
func (c *cluster) fence(b id.BrokerID) {
	row, _ := c.View().Broker(b)
	c.must(&statepb.Command{Body: &statepb.Command_FenceBroker{FenceBroker: &statepb.FenceBroker{Broker: int32(b), Epoch: uint64(row.Epoch)}}})
}

func (c *cluster) end(n int32) id.Offset {
	if l := c.logs[n]; len(l) > 0 {
		return l[len(l)-1].LastOffset() + 1
	}
	return 0
}

// write appends batches of five records.
func (c *cluster) write(n int32, batches int) {
	for range batches {
		rs := make([]record.Record, 5)
		for i := range rs {
			rs[i] = record.Record{Offset: id.Offset(i), Value: []byte("x")}
		}
		b, err := record.NewCodecs(0).Build(nil, record.PlainHeader(), rs)
		if err != nil {
			c.t.Fatal(err)
		}
		c.mu.Lock()
		record.Batch(b).Assign(c.end(n), 0)
		c.logs[n] = append(c.logs[n], b)
		close(c.appended)
		c.appended = make(chan struct{})
		c.mu.Unlock()
	}
}

func (c *cluster) Fetch(ctx context.Context, req *partition.FetchRequest) []partition.FetchResult {
	over := time.NewTimer(req.MaxWait)
	defer over.Stop()
	for {
		out, found := make([]partition.FetchResult, len(req.Items)), false
		c.mu.Lock()
		news := c.appended
		c.lastRead = *req
		for i, item := range req.Items {
			for _, b := range c.logs[item.Partition] {
				if b.LastOffset() >= item.Offset {
					out[i].Records, found = append(out[i].Records, b...), true
				}
			}
		}
		c.mu.Unlock()
		if found {
			return out
		}
		select {
		case <-news:
		case <-ctx.Done():
			return out
		case <-over.C:
			return out
		}
	}
}

func (c *cluster) ListOffset(_ string, n int32, ts int64, _ id.LeaderEpoch, _ partition.Isolation) (partition.TimedOffset, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if ts == partition.TimestampEarliest {
		return partition.TimedOffset{}, nil
	}
	return partition.TimedOffset{Offset: c.end(n)}, nil
}

type unlimitedMemory struct{}

func (unlimitedMemory) Some(n int) int                  { return n }
func (unlimitedMemory) Whole(context.Context, int) bool { return true }
func (unlimitedMemory) Buffer(n int) []byte             { return make([]byte, n) }
func (unlimitedMemory) Hold(*partition.Stretch)         {}
func (unlimitedMemory) Borrow(func()) bool              { return false }
func (unlimitedMemory) Drop()                           {}
func (unlimitedMemory) Keep(int)                        {}

func request(member string, records int, wait time.Duration) *FetchRequest {
	return &FetchRequest{Group: "g", Member: member, Items: []FetchItem{{Topic: topic, MaxBytes: 1 << 20}}, Want: inflight.Want{Records: records, Batch: 100}, MinBytes: 1, MaxBytes: 1 << 20,
		MaxWait: wait, Memory: unlimitedMemory{}}
}

// fetched fetches without waiting, and formats the acquired ranges as {first last deliveries}.
func fetched(t testing.TB, m *Manager, member string, records int) string {
	t.Helper()
	r := m.Fetch(t.Context(), request(member, records, 0))[0]
	if r.Err != nil {
		t.Fatalf("%s: %v", member, r.Err)
	}
	return fmt.Sprint(r.Acquired)
}

func accept(first, last id.Offset) []inflight.Acknowledgement {
	return []inflight.Acknowledgement{{First: first, Last: last, Verdicts: []inflight.Verdict{inflight.Accept}}}
}

// The log needs the member's limits to avoid reading records that cannot be acquired.
func TestReadsFollowTheRequestedLimits(t *testing.T) {
	c := newCluster(t, 1)
	c.write(0, 4)
	m, req := c.leader(1), request("a", 5, 0)
	fetched(t, m, "a", 5) // reveals the record size
	req.MinBytes = 500_000
	m.Fetch(t.Context(), req)
	if read := c.lastRead; read.MaxRecords != 5 || read.MinBytes != req.MinBytes || read.Items[0].MaxBytes > 8<<10 {
		t.Errorf("five small records are read with %+v", read)
	}
}

var part0 = Key{"g", topic, 0}

// After a restart or failover, accepted records are not redelivered, but acquired ones are.
func TestLeaderIsLost(t *testing.T) {
	c := newCluster(t, 1)
	c.write(0, 4)
	first := c.leader(1)
	if got := fetched(t, first, "a", 15); got != "[{0 14 1}]" {
		t.Fatal(got)
	}
	if err := first.Acknowledge(t.Context(), part0, "a", accept(3, 9)); err != nil {
		t.Fatal(err)
	}
	again := c.leader(1)
	if got := fetched(t, again, "b", 100); got != "[{0 2 1} {10 19 1}]" {
		t.Errorf("after a restart: %s", got)
	}
	c.fence(1)
	if err := again.Acknowledge(t.Context(), part0, "b", accept(0, 1)); !errors.Is(err, partition.ErrNotLeader) {
		t.Errorf("acknowledgement on the former leader: %v", err)
	}
	if got := fetched(t, c.leader(2), "b", 100); got != "[{0 2 1} {10 19 1}]" {
		t.Errorf("another leader: %s", got)
	}
}

// A deposed leader with a stale view cannot persist its state, so acknowledgements fail.
func TestStaleLeader(t *testing.T) {
	c := newCluster(t, 1)
	c.write(0, 1)
	m := c.leader(1)
	fetched(t, m, "a", 5)
	behind := c.View()
	c.fence(1)
	m.deps.Views = fixedView{behind}
	if err := m.Acknowledge(t.Context(), part0, "a", accept(0, 4)); !errors.Is(err, partition.ErrNotLeader) {
		t.Errorf("%v", err)
	}
}

// A fetch writes the state of its partitions concurrently, so that the writes can share a Raft
// entry.
func TestFetchWritesStateConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const partitions = 50
		c := newCluster(t, partitions)
		m, req := c.leader(1), request("a", 1000, 0)
		req.Items = nil
		for n := range int32(partitions) {
			c.write(n, 1)
			req.Items = append(req.Items, FetchItem{Topic: topic, Partition: n, MaxBytes: 1 << 20})
		}
		for _, what := range []string{"start offsets", "delivery counts"} {
			c.barrier = make(chan struct{}, partitions)
			for n, r := range m.Fetch(t.Context(), req) {
				if r.Err != nil || len(r.Acquired) != 1 {
					t.Fatalf("%s, partition %d: %+v", what, n, r)
				}
			}
			c.barrier = nil
			time.Sleep(2 * c.set.Lock) // the locks expire
		}
	})
}

type fixedView struct{ v *state.View }

func (s fixedView) View() *state.View { return s.v }

// An acknowledgement fails if its write has an unknown outcome. The next write persists it.
func TestUnknownOutcome(t *testing.T) {
	c := newCluster(t, 1)
	c.write(0, 2)
	m := c.leader(1)
	fetched(t, m, "a", 10)
	c.down.Store(true)
	if err := m.Acknowledge(t.Context(), part0, "a", accept(0, 4)); err == nil {
		t.Error("the acknowledgement succeeded without being persisted")
	}
	if err := m.Acknowledge(t.Context(), part0, "a", accept(0, 4)); err == nil {
		t.Error("the retried acknowledgement succeeded without being persisted")
	}
	c.down.Store(false)
	if err := m.Acknowledge(t.Context(), part0, "a", accept(7, 7)); err != nil {
		t.Error(err)
	}
	if got := fetched(t, c.leader(1), "b", 10); got != "[{5 6 1} {8 9 1}]" {
		t.Error(got)
	}
}

// By default a group starts at the log end, and that offset survives a leader restart. Partitions
// added later are consumed from their start.
func TestInitialStartOffset(t *testing.T) {
	c := newCluster(t, 1)
	c.set.Reset = Reset{}
	c.write(0, 1)
	if got := fetched(t, c.leader(1), "a", 10); got != "[]" {
		t.Error(got)
	}
	c.write(0, 1)
	if got := fetched(t, c.leader(1), "a", 10); got != "[{5 9 1}]" {
		t.Error(got)
	}
	c.must(&statepb.Command{Body: &statepb.Command_CreatePartitions{CreatePartitions: &statepb.CreatePartitions{Name: "t", From: 1, Assignments: []*statepb.Assignment{{Replicas: []int32{1}}}}}})
	c.write(1, 1)
	req := request("a", 10, 0)
	req.Items[0].Partition = 1
	if got := c.leader(1).Fetch(t.Context(), req)[0]; fmt.Sprint(got.Acquired) != "[{0 4 1}]" {
		t.Errorf("%+v", got)
	}
}

// A waiting fetch wakes when records are released, a session ends or new records arrive.
func TestWaitingFetchWakes(t *testing.T) {
	c := newCluster(t, 1)
	c.write(0, 2)
	m := c.leader(1)
	fetched(t, m, "a", 10)
	waits := func(give func()) string {
		got := make(chan FetchResult)
		go func() { got <- m.Fetch(t.Context(), request("b", 100, time.Minute))[0] }()
		for waiting := 0; waiting == 0; time.Sleep(time.Millisecond) {
			m.mu.Lock()
			p := m.parts[part0]
			m.mu.Unlock()
			p.mu.Lock()
			waiting = len(p.waiters)
			p.mu.Unlock()
		}
		give()
		return fmt.Sprint((<-got).Acquired)
	}
	if got := waits(func() {
		if err := m.Acknowledge(t.Context(), part0, "a", []inflight.Acknowledgement{{First: 2, Last: 3, Verdicts: []inflight.Verdict{inflight.Release}}}); err != nil {
			t.Error(err)
		}
	}); got != "[{2 3 2}]" {
		t.Errorf("after a release: %s", got)
	}
	if got := waits(func() { m.Release(part0, "a") }); got != "[{0 1 2} {4 9 2}]" {
		t.Errorf("after the session ended: %s", got)
	}
	if got := waits(func() { c.write(0, 1) }); got != "[{10 14 1}]" {
		t.Errorf("after an append: %s", got)
	}
	m.Release(part0, "b")
	fetched(t, m, "c", 100)
	if err := m.Acknowledge(t.Context(), part0, "c", accept(0, 14)); err != nil {
		t.Error(err)
	}
	m.Release(part0, "c")
	if len(m.parts) != 0 {
		t.Errorf("%d idle, fully persisted partitions are still in memory", len(m.parts))
	}
}

// Many members at once: each record is accepted once.
func TestManyMembers(t *testing.T) {
	const batches = 200
	c := newCluster(t, 1)
	m := c.leader(1)
	var mu sync.Mutex
	accepted := map[id.Offset]int{}
	var wg sync.WaitGroup
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for i := range 8 {
		wg.Go(func() {
			member := fmt.Sprint("m", i)
			for n := 0; ctx.Err() == nil; n++ {
				for _, a := range m.Fetch(ctx, request(member, 7, time.Second))[0].Acquired {
					if n%5 == 4 && a.Deliveries < 3 {
						m.Release(part0, member)
						break
					}
					if err := m.Acknowledge(ctx, part0, member, accept(a.First, a.Last)); err != nil {
						t.Errorf("%s %v: %v", member, a, err)
					}
					mu.Lock()
					for at := a.First; at <= a.Last; at++ {
						accepted[at]++
					}
					if len(accepted) == 5*batches {
						cancel()
					}
					mu.Unlock()
				}
			}
		})
	}
	for range batches {
		c.write(0, 1)
	}
	wg.Wait()
	for at, n := range accepted {
		if n != 1 {
			t.Errorf("%d was accepted %d times", at, n)
		}
	}
	if len(accepted) != 5*batches {
		t.Errorf("%d of %d records were accepted", len(accepted), 5*batches)
	}
}

// Transaction markers are never delivered, nor are aborted records under read_committed.
func TestHiddenBatches(t *testing.T) {
	var data []byte
	at := id.Offset(0)
	add := func(b []byte, err error) {
		if err != nil {
			t.Fatal(err)
		}
		record.Batch(b).Assign(at, 0)
		data, at = append(data, b...), at+1
	}
	write := func(producer int64) {
		h := record.PlainHeader()
		if producer > 0 {
			h.ProducerID, h.ProducerEpoch, h.BaseSequence, h.Transactional = producer, 0, 0, true
		}
		add(record.NewCodecs(0).Build(nil, h, []record.Record{{Value: []byte("x")}}))
	}
	mark := func(producer int64, commit bool) {
		add(record.AppendMarker(nil, record.Marker{ProducerID: producer, Commit: commit}))
	}
	write(7)       // 0: aborted
	write(0)       // 1
	write(8)       // 2: committed
	mark(7, false) // 3
	write(7)       // 4: committed, in the next transaction
	mark(8, true)  // 5
	mark(7, true)  // 6
	for want, aborted := range map[string][]partition.AbortedTransaction{"[3 5 6]": nil, "[0 3 5 6]": {{ProducerID: 7, First: 0}}} {
		found, ends := batches(&partition.FetchResult{Records: data, Aborted: aborted})
		var hidden []id.Offset
		for _, b := range found {
			if b.Hidden {
				hidden = append(hidden, b.First)
			}
		}
		if fmt.Sprint(hidden) != want || !slices.IsSorted(ends) || ends[len(ends)-1] != len(data) {
			t.Errorf("aborted %v: hidden offsets %v, want %v", aborted, hidden, want)
		}
	}
}

// When the metadata is full, initialized share partitions keep working and new ones are rejected.
func TestFullMetadataRejectsNewPartitions(t *testing.T) {
	c := newCluster(t, 2)
	c.write(0, 2)
	m := c.leader(1)
	fetched(t, m, "a", 1)
	m.deps.Full = func(v *state.View, cmd *statepb.Command) string { return v.Full(cmd, 1) }
	req := request("a", 1, 0)
	req.Items = append(req.Items, FetchItem{Topic: topic, Partition: 1, MaxBytes: 1 << 20})
	got := m.Fetch(t.Context(), req)
	if _, begun := c.View().SharePartition("g", topic, 1); begun || !errors.Is(got[1].Err, errFull) {
		t.Errorf("new partition: initialized %t, %v", begun, got[1].Err)
	}
	if got[0].Err != nil || len(got[0].Acquired) == 0 {
		t.Errorf("initialized partition: %+v", got[0])
	}
	if err := m.Acknowledge(t.Context(), Key{"g", topic, 0}, "a", accept(0, 0)); err != nil {
		t.Error(err)
	}
	req.Items = req.Items[1:]
	if _, _, atOnce := (&fetch{FetchRequest: req, m: m}).planAll(t.Context(), nil); atOnce {
		t.Error("the rejection ended the long poll, so the client would retry in a tight loop")
	}
}
