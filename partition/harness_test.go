package partition

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/clock/date"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/memory"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/partition/internal/peerwire"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// cluster runs several Managers in one process on a real metadata state machine. Commands are
// delivered in order to every running broker, unless holdMetadata delays them.
type cluster struct {
	logsChanges bool // log partition state changes
	t           testing.TB
	cfg         Config
	clock       *testClock
	remote      tier.Remote
	restorer    tier.Restorer

	refusesGrowth atomic.Bool // proposals of growth fail
	noQuorum      atomic.Bool // proposals fail and no broker holds a lease

	mu      sync.Mutex
	st      *state.State
	index   id.Index
	brokers map[id.BrokerID]*broker
	flaky   atomic.Bool                                // the outcome of some proposals is unknown
	latency time.Duration                              // of each call between brokers
	tap     func(req *kmsg.FetchRequest, reply []byte) // observes each successful replica fetch
	onLog   func(by id.BrokerID, r slog.Record)        // observes all log records
	applied func(*state.View)                          // sees each view before a broker can act on it
}

// broker is one node. Its disk survives restarts.
type broker struct {
	c    *cluster
	id   id.BrokerID
	disk *vfs.Mem

	m        *Manager
	epoch    atomic.Uint64
	nonce    int
	keepsISR bool // register as having synced all acks, to stay in the ISRs
	// rolledBack makes the next start report that the disk was restored from a backup.
	rolledBack     bool
	cancel         context.CancelFunc
	done           chan error
	up             atomic.Bool
	process        atomic.Pointer[process] // as m, for other brokers' goroutines
	leased         atomic.Bool             // the broker lease is held
	leaseGrantedAt atomic.Int64            // Boot time of the last grant while metadata is held; 0 means now
	fault          atomic.Pointer[func(vfs.Op) error]
	usable         atomic.Int64                   // free bytes of a 10 GiB disk; 0 means unknown
	stored         atomic.Pointer[log.Log]        // if set, its size is deducted from usable
	unreachable    sync.Map                       // set of broker IDs to which calls fail
	cutsAreSilent  atomic.Bool                    // see CallOrRelay
	finalFetch     atomic.Pointer[finalFetchFunc] // replaces CallOrRelay
	calls          atomic.Int64
	leaseChecks    atomic.Int64
	isolated       atomic.Bool                      // see Deps.Isolated
	replicaFetch   atomic.Pointer[replicaFetchFunc] // replaces its handler
	sessionless    atomic.Bool                      // its replica fetches, and those from it, have no session
	refusesChecks  atomic.Bool                      // it fails calls of MethodCheck
	refusedChecks  atomic.Int64
	lagging        bool // applied entries are held back, guarded by c.mu
	held           []state.Applied
	view           atomic.Pointer[state.View]
}

// testClock follows package time, including under synctest. It can jump to simulate a freeze.
type testClock struct {
	date  *date.Clock // of a voter with this clock
	began time.Time
	jump  atomic.Int64
	wall  atomic.Int64 // offset of the wall clock only
	reads atomic.Int64 // of the boot clock, each a system call on a real one
}

func newTestClock() *testClock {
	c := &testClock{began: time.Now()}
	c.date = date.New(c)
	c.confirm()
	return c
}

// confirm makes two other voters report the right date.
func (c *testClock) confirm() {
	right := date.Reading{Time: c.began.Round(0), Boot: time.Hour}
	c.date.Update(date.Survey{Voters: 3, SelfVotes: true, Others: []date.Reading{right, right}})
}

// dispute makes the only other voter that responds report a date that is a year behind.
func (c *testClock) dispute() {
	behind := date.Reading{Time: c.began.AddDate(-1, 0, 0), Boot: time.Hour}
	c.date.Update(date.Survey{Voters: 3, SelfVotes: true, Others: []date.Reading{behind}})
}

func (c *testClock) Now() time.Time {
	return time.Now().Add(time.Duration(c.jump.Load() + c.wall.Load()))
}
func (c *testClock) Boot() time.Duration {
	c.reads.Add(1)
	return time.Hour + time.Since(c.began) + time.Duration(c.jump.Load())
}

type process struct {
	m    *Manager
	dead context.Context // cancelled when the process stops
}

func newCluster(t testing.TB, n int, cfg Config) *cluster {
	t.Helper()
	return newClusterAt(t, state.MaxLevel, n, cfg)
}

func newClusterAt(t testing.TB, level uint32, n int, cfg Config, options ...func(*cluster)) *cluster {
	t.Helper()
	c := &cluster{t: t, cfg: cfg, clock: newTestClock(), st: state.New(), brokers: map[id.BrokerID]*broker{}}
	for _, apply := range options {
		apply(c)
	}
	c.do(&statepb.Command{Body: &statepb.Command_Bootstrap{Bootstrap: &statepb.Bootstrap{ClusterId: "AAAAAAAAAAAAAAAAAAAAAA", Level: level}}})
	for i := 1; i <= n; i++ {
		b := &broker{c: c, id: id.BrokerID(i), disk: vfs.NewMem(nil)}
		b.leased.Store(true)
		c.brokers[b.id] = b
	}
	for i := 1; i <= n; i++ {
		c.brokers[id.BrokerID(i)].start()
	}
	t.Cleanup(func() {
		for _, b := range c.brokers {
			b.stop()
		}
	})
	return c
}

// do applies one command everywhere and returns its result.
func (c *cluster) do(cmd *statepb.Command) *statepb.Result { return c.doAfter(0, cmd) }

// doAfter applies the commands as one entry that advances the cluster clock by step, at most a
// minute. It returns the first command's result.
func (c *cluster) doAfter(step time.Duration, cmds ...*statepb.Command) *statepb.Result {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, cmd := range cmds {
		cmd.Version, cmd.Level = state.CommandVersion, max(cmd.Level, state.MinLevel)
	}
	data, err := proto.Marshal(&statepb.Entry{WallMs: time.Now().UnixMilli(), ClockStepMs: uint64(step.Milliseconds()), Commands: cmds})
	if err != nil {
		c.t.Fatal(err)
	}
	c.index++
	before := c.st.View()
	a := c.st.Apply(c.index, 1, data)
	if c.logsChanges {
		c.logChanges(cmds[0], before, a.View)
	}
	if c.applied != nil {
		c.applied(a.View)
	}
	for _, b := range c.brokers {
		if !b.up.Load() {
			continue
		}
		if b.lagging {
			b.held = append(b.held, a)
			continue
		}
		b.apply(a)
	}
	return a.Settled[0].Result
}

// startAhead restarts a broker after many others have registered in one entry, so that its broker
// epoch exceeds the Raft index.
func (b *broker) startAhead() {
	b.c.t.Helper()
	var many []*statepb.Command
	for n := range int32(30) {
		many = append(many, &statepb.Command{Body: &statepb.Command_RegisterBroker{RegisterBroker: &statepb.RegisterBroker{
			DirectoryId: fmt.Sprint("other-", n), Nonce: "n", WantedId: 100 + n, MinLevel: state.MinLevel, MaxLevel: state.MaxLevel}}})
	}
	b.stop()
	b.c.doAfter(0, many...)
	b.start()
}

// logChanges logs a command's partition state changes.
func (c *cluster) logChanges(cmd *statepb.Command, before, after *state.View) {
	after.Topics(func(t *state.Topic) bool {
		after.Partitions(t.Name, func(n int32, p *state.Partition) bool {
			if old, ok := before.Partition(t.Name, n); !ok || old.Epoch != p.Epoch || old.LeaderEpoch != p.LeaderEpoch {
				c.t.Logf("%T: %s-%d is led by %d at epoch %d, ISR %v, eligible %v, partition epoch %d", cmd.Body, t.Name, n, p.Leader, p.LeaderEpoch, p.ISR, p.Eligible, p.Epoch)
			}
			return true
		})
		return true
	})
}

func (b *broker) apply(a state.Applied) {
	b.view.Store(a.View)
	b.m.ApplyChanges(a.View, a.Changes)
}

// holdMetadata pauses or resumes the delivery of applied entries.
func (b *broker) holdMetadata(on bool) {
	b.c.mu.Lock()
	defer b.c.mu.Unlock()
	b.lagging = on
	if on {
		b.leaseGrantedAt.Store(int64(b.c.clock.Boot()))
	} else {
		b.leaseGrantedAt.Store(0)
		for _, a := range b.held {
			b.apply(a)
		}
		b.held = nil
	}
}

// View, Propose and Call make a broker its own Views, Proposer and Peers.
func (b *broker) View() *state.View { return b.view.Load() }

func (b *broker) Propose(ctx context.Context, cmd *statepb.Command) (*statepb.Result, error) {
	if !b.up.Load() || b.isLagging() || b.c.noQuorum.Load() {
		return nil, errors.New("no quorum")
	}
	if b.c.refusesGrowth.Load() && cmd.GetRecordGrowth() != nil {
		return nil, errors.New("refused")
	}
	flaky := b.c.flaky.Load()
	if flaky && rand.IntN(10) == 0 {
		return nil, errors.New("not proposed, and the proposer cannot know")
	}
	res := b.c.do(proto.Clone(cmd).(*statepb.Command))
	if b.isLagging() {
		return nil, errors.New("applied, but not here yet")
	}
	if flaky && rand.IntN(10) == 0 {
		return nil, errors.New("applied, and the proposer cannot know")
	}
	return res, nil
}

func (b *broker) isLagging() bool {
	b.c.mu.Lock()
	defer b.c.mu.Unlock()
	return b.lagging
}

var errUnreachable = errors.New("cut")

type replicaFetchFunc func(ctx context.Context, from id.BrokerID, payload []byte) ([]byte, error)

type finalFetchFunc func(ctx context.Context, to id.BrokerID, payload []byte) ([]byte, error)

// CallOrRelay has no relays. Unless cutsAreSilent is set, it takes a broker that it cannot reach for one that has exited.
func (b *broker) CallOrRelay(ctx context.Context, to id.BrokerID, method string, payload []byte) ([]byte, error) {
	if call := b.finalFetch.Load(); call != nil {
		return (*call)(ctx, to, payload)
	}
	reply, err := b.Call(ctx, to, method, payload)
	if err == errUnreachable && b.cutsAreSilent.Load() {
		err = ErrNoResponse
	}
	return reply, err
}

func (b *broker) Call(ctx context.Context, to id.BrokerID, method string, payload []byte) ([]byte, error) {
	b.calls.Add(1)
	peer := b.c.brokers[to]
	self := b.process.Load()
	if _, cut := b.unreachable.Load(to); cut || !b.up.Load() || peer == nil || !peer.up.Load() {
		return nil, errUnreachable
	}
	if b.c.latency > 0 {
		time.Sleep(b.c.latency)
	}
	at := peer.process.Load()
	switch {
	case method == MethodCheck && peer.refusesChecks.Load():
		peer.refusedChecks.Add(1)
		return nil, errors.New("no method " + method + " here")
	case method == MethodCheck:
		return at.m.HandleCheck(payload)
	case method == MethodSalvage:
		return at.m.HandleSalvage(payload)
	case method == MethodFinalFetch:
		return at.m.HandleFinalFetch(payload)
	case method == MethodCanLead:
		return at.m.HandleCanLead(payload)
	case method == MethodHolds:
		return at.m.HandleHolds(payload)
	case method == MethodSpace:
		return at.m.HandleSpace()
	case method == MethodStopping:
		return at.m.HandleStopping(b.id, id.BrokerEpoch(b.epoch.Load()), payload)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(at.dead, cancel)()
	defer context.AfterFunc(self.dead, cancel)()
	epoch := id.BrokerEpoch(b.epoch.Load())
	if b.sessionless.Load() || peer.sessionless.Load() {
		payload = withoutSession(payload)
	}
	if call := peer.replicaFetch.Load(); call != nil {
		return (*call)(ctx, b.id, payload)
	}
	res, err := at.m.awaitReplicaFetch(ctx, b.id, epoch, payload)
	if _, cut := b.unreachable.Load(to); cut || !peer.up.Load() || !b.up.Load() || peer.process.Load() != at {
		return nil, errUnreachable
	}
	reply := bytes.Join(res, nil)
	if b.c.tap != nil && err == nil {
		b.c.tap(decodeFetch(payload), reply)
	}
	return reply, err
}

func (b *broker) CallBacklog(ctx context.Context, to id.BrokerID, method string, payload []byte) ([]byte, error) {
	return b.Call(ctx, to, method, payload)
}

func (b *broker) CallOnLane(ctx context.Context, to id.BrokerID, _ int, method string, payload []byte) ([]byte, error) {
	return b.Call(ctx, to, method, payload)
}

// awaitReplicaFetch is StartReplicaFetch with a wait for the reply.
func (m *Manager) awaitReplicaFetch(
	ctx context.Context, from id.BrokerID, fromEpoch id.BrokerEpoch, payload []byte,
) (reply net.Buffers, err error) {
	replied := make(chan struct{})
	m.StartReplicaFetch(ctx, from, fromEpoch, payload, func(b net.Buffers, _ *memory.Arena, failure error) {
		reply, err = b, failure
		close(replied)
	})
	<-replied
	return reply, err
}

// decodeFetch returns a fetch of either form in Kafka's.
func decodeFetch(payload []byte) *kmsg.FetchRequest {
	fetch, err := peerwire.DecodeRequest(payload)
	if err != nil {
		panic(err)
	}
	req := kmsg.NewPtrFetchRequest()
	req.Version = peerwire.Version
	if err := req.ReadFrom(fetch.AppendTo(nil)); err != nil {
		panic(err)
	}
	return req
}

func encodeFetch(req *kmsg.FetchRequest) []byte {
	return req.AppendTo(binary.BigEndian.AppendUint16(nil, peerwire.Version))
}

// withoutSession removes the session fields, which older builds neither send nor read.
func withoutSession(payload []byte) []byte {
	req := decodeFetch(payload)
	req.SessionID, req.SessionEpoch, req.ForgottenTopics = 0, peerwire.NoSession, nil
	return encodeFetch(req)
}

// start runs a new Manager on the broker's disk and registers it.
func (b *broker) start() {
	c := b.c
	c.t.Helper()
	b.nonce++
	cfg := c.cfg
	cfg.EndsDir = "raft"
	if cfg.Dirs == nil {
		cfg.Dirs = []Dir{{Path: "data"}}
	}
	fsys := vfs.WithFaults(b.disk, func(op vfs.Op) error {
		if f := b.fault.Load(); f != nil {
			return (*f)(op)
		}
		return nil
	})
	b.epoch.Store(0)
	rolledBack := b.rolledBack
	b.rolledBack = false
	m, err := New(cfg, Deps{
		Isolated:   b.isolated.Load,
		RolledBack: func() bool { return rolledBack },
		Disk: func(string) (int64, int64) {
			if usable := b.usable.Load(); usable > 0 {
				if l := b.stored.Load(); l != nil {
					usable -= l.Size()
				}
				return 10 << 30, usable
			}
			return -1, -1
		},
		FS: fsys, Clock: c.clock, Date: c.clock.date, Logger: slog.New(testLog{c, b.id}), Views: b, Proposer: b, Peers: b, Remote: c.remote, Restorer: c.restorer,
		MirrorSources: plainSources{},
		Lease: func() lease.Lease {
			b.leaseChecks.Add(1)
			var l lease.Lease
			if lost := b.leaseGrantedAt.Load(); lost != 0 {
				l.Answered(time.Duration(lost))
			} else if b.leased.Load() && !c.noQuorum.Load() {
				l.Answered(c.clock.Boot())
			}
			return l
		},
		Self: func() (id.BrokerID, id.BrokerEpoch) { return b.id, id.BrokerEpoch(b.epoch.Load()) },
	})
	if err != nil {
		c.t.Fatal(err)
	}
	c.mu.Lock()
	b.m, b.lagging, b.held = m, false, nil
	b.leaseGrantedAt.Store(0)
	b.view.Store(c.st.View())
	ctx, cancel := context.WithCancel(context.Background())
	b.cancel, b.done = cancel, make(chan error, 1)
	b.process.Store(&process{m: m, dead: ctx})
	b.up.Store(true)
	c.mu.Unlock()
	go func() { b.done <- m.Run(ctx) }()
	if _, known := b.View().Broker(b.id); known { // as a node does it
		<-m.Ready()
	}
	res := c.do(&statepb.Command{Body: &statepb.Command_RegisterBroker{RegisterBroker: &statepb.RegisterBroker{
		DirectoryId: fmt.Sprintf("dir-%d", b.id), Nonce: fmt.Sprint(b.nonce), WantedId: int32(b.id), MinLevel: state.MinLevel, MaxLevel: state.MaxLevel,
		KeepsLog: b.keepsISR && !rolledBack, Alone: b.keepsISR && !rolledBack && m.Sound(), MinIsr: int32(c.cfg.MinISR),
		Rack: fmt.Sprint("rack-", b.id), Endpoints: []*statepb.Endpoint{{Listener: "L", Host: "h", Port: int32(b.id)}},
	}}})
	if res.Code != statepb.Code_OK {
		c.t.Fatalf("register broker %d: %v", b.id, res)
	}
	b.epoch.Store(res.Epoch)
	m.SelfChanged()
}

// stop shuts the broker down cleanly.
func (b *broker) stop() {
	if b.up.Swap(false) {
		b.end()
	}
}

// dirs lists the directories of logs.
func (b *broker) dirs() []string {
	names, err := b.disk.ReadDir("data")
	if err != nil && !errors.Is(err, vfs.ErrNotExist) {
		b.c.t.Fatal(err)
	}
	return slices.DeleteFunc(names, func(name string) bool {
		info, err := b.disk.Stat(filepath.Join("data", name))
		return err == nil && !info.IsDir
	})
}

func (b *broker) end() {
	b.cancel()
	if err := <-b.done; err != nil {
		b.c.t.Errorf("broker %d: %v", b.id, err)
	}
}

// crash simulates a power loss that keeps the given fraction of unsynced data. Nothing that the
// process does afterwards is visible.
func (b *broker) crash(rng *rand.Rand, keep float64) {
	if !b.up.Swap(false) {
		return
	}
	clone := b.disk.CrashClone(rng, vfs.Crash{Keep: keep, Torn: true})
	b.end()
	b.disk = clone
}

func (c *cluster) anyUp() bool {
	for _, b := range c.brokers {
		if b.up.Load() {
			return true
		}
	}
	return false
}

// fence fences a broker as the controller would. proven means that its process is known to be dead.
func (c *cluster) fence(b id.BrokerID, proven bool) {
	row, _ := c.view().Broker(b)
	if row.Liveness == state.Live {
		c.do(&statepb.Command{Body: &statepb.Command_FenceBroker{FenceBroker: &statepb.FenceBroker{Broker: int32(b), Epoch: uint64(row.Epoch), Proven: proven}}})
	}
}

func (c *cluster) view() *state.View {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.st.View()
}

func (c *cluster) createTopic(name string, tid byte, assignments ...[]int32) id.TopicID {
	c.t.Helper()
	t := id.TopicID{tid, 1}
	cmd := &statepb.CreateTopic{Name: name, TopicId: t[:]}
	for _, a := range assignments {
		cmd.Assignments = append(cmd.Assignments, &statepb.Assignment{Replicas: a})
	}
	if res := c.do(&statepb.Command{Body: &statepb.Command_CreateTopic{CreateTopic: cmd}}); res.Code != statepb.Code_OK {
		c.t.Fatalf("create %s: %v", name, res)
	}
	return t
}

func (c *cluster) deleteTopic(name string) {
	c.do(&statepb.Command{Body: &statepb.Command_DeleteTopic{DeleteTopic: &statepb.DeleteTopic{Name: name}}})
}

// elect moves a partition to a member of its ISR.
func (c *cluster) elect(topic string, p int32, to id.BrokerID) bool {
	v := c.view()
	t, _ := v.Topic(topic)
	row, _ := v.Partition(topic, p)
	res := c.do(&statepb.Command{Body: &statepb.Command_ElectLeaders{ElectLeaders: &statepb.ElectLeaders{Elections: []*statepb.Election{
		{TopicId: t.ID[:], Partition: p, PartitionEpoch: int32(row.Epoch), Leader: int32(to)},
	}}}})
	return res.Parts[0].Code == statepb.Code_OK
}

func (c *cluster) partitionState(topic string, p int32) *state.Partition {
	row, _ := c.view().Partition(topic, p)
	return row
}

// leader waits until the partition's leader serves reads.
func (c *cluster) leader(topic string, p int32) *broker {
	c.t.Helper()
	var b *broker
	eventually(c.t, "a serving leader", func() bool {
		row := c.partitionState(topic, p)
		if row == nil || row.Leader == id.NoBroker || !c.brokers[row.Leader].up.Load() {
			return false
		}
		b = c.brokers[row.Leader]
		_, err := b.m.Marks(topic, p)
		return err == nil
	})
	return b
}

func eventually(t testing.TB, what string, ok func() bool) {
	t.Helper()
	const timeout = 2 * time.Minute
	began := time.Now()
	for !ok() {
		if time.Since(began) > timeout {
			t.Fatalf("waited %v for %s", timeout, what)
		}
		time.Sleep(max(2*time.Millisecond, time.Since(began)/500)) // a long wait needs less precision
	}
}

// batchOf makes a produce payload of one batch.
func batchOf(t testing.TB, values ...string) []byte {
	t.Helper()
	return batchWith(t, record.PlainHeader(), values...)
}

func batchWith(t testing.TB, h record.BatchHeader, values ...string) []byte {
	t.Helper()
	records := make([]record.Record, len(values))
	for i, v := range values {
		records[i] = record.Record{Offset: id.Offset(i), Timestamp: 1000 + int64(i), Value: []byte(v)}
	}
	out, err := record.NewCodecs(0).Build(nil, h, records)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func idempotent(pid int64, epoch int16, seq int32) record.BatchHeader {
	h := record.PlainHeader()
	h.ProducerID, h.ProducerEpoch, h.BaseSequence = pid, epoch, seq
	return h
}

// produce appends one batch.
func (b *broker) produce(topic string, p int32, acks int16, timeout time.Duration, payload []byte) AppendResult {
	return b.m.Append(context.Background(), []AppendItem{{Topic: topic, Partition: p, Records: payload, Version: 9}}, acks, timeout)[0]
}

// fetch reads once, without a wait.
func (b *broker) fetch(topic string, p int32, from id.Offset) FetchResult {
	return b.m.Fetch(context.Background(), &FetchRequest{Version: 12, MaxBytes: 1 << 20, Items: []FetchItem{{Topic: topic, Partition: p, Offset: from, LeaderEpoch: -1, MaxBytes: 1 << 20}}})[0]
}

// read returns the values from an offset to the high watermark, by offset.
func (b *broker) read(topic string, p int32, from id.Offset) (map[id.Offset]string, error) {
	out := map[id.Offset]string{}
	for {
		res := b.fetch(topic, p, from)
		if res.Err != nil || len(res.Records) == 0 {
			return out, res.Err
		}
		for rest := res.Records; len(rest) > 0; {
			var batch record.Batch
			var err error
			if batch, rest, err = record.Next(rest); err != nil {
				return nil, err
			}
			records, err := record.NewCodecs(0).Records(batch)
			if err != nil {
				return nil, err
			}
			var rec record.Record
			for {
				more, err := records.Next(&rec)
				if err != nil {
					return nil, err
				}
				if !more {
					break
				}
				if rec.Offset >= from {
					out[rec.Offset] = string(rec.Value)
				}
			}
			from = batch.LastOffset() + 1
		}
	}
}

// testLog writes log lines to the test; lines after its end are dropped.
type testLog struct {
	c  *cluster
	id id.BrokerID
}

func (l testLog) Enabled(_ context.Context, level slog.Level) bool {
	return (testing.Verbose() || l.c.onLog != nil) && level >= slog.LevelInfo
}

func (l testLog) Handle(_ context.Context, r slog.Record) error {
	line := fmt.Sprintf("[%d] %v %s", l.id, r.Level, r.Message)
	r.Attrs(func(a slog.Attr) bool { line += " " + a.String(); return true })
	if l.c.onLog != nil {
		l.c.onLog(l.id, r)
	}
	if _, fuzzing := l.c.t.(*testing.F); !fuzzing { // F.Log panics while the fuzz target runs
		l.c.t.Log(line)
	}
	return nil
}

func (l testLog) WithAttrs([]slog.Attr) slog.Handler { return l }
func (l testLog) WithGroup(string) slog.Handler      { return l }
