package replica

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/clock/date"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

var (
	testTopic = id.TopicID{1}
	errDisk   = errors.New("injected disk error")
	errPeer   = errors.New("injected network error")
)

// fixture is broker 1's replica of partition t-0, which is assigned to the live brokers 1, 2 and 3. Its
// log is empty and complete, it has no role yet, and its broker holds the broker lease.
//
// The metadata is a real state machine, but tests make up the partition's rows. Background work is
// dropped until startBackground, so a test sees each step by itself.
type fixture struct {
	*Replica
	t     *testing.T
	env   *env.Env
	set   *Set
	state *state.State
	clock manualClock
	disk  *vfs.Mem

	leased    bool
	freeBytes int64              // of a disk of 10 GiB
	fault     func(vfs.Op) error // sees each file operation, unless it is nil

	asked    recordedTasks
	proposed []*statepb.Command
	setAside []string
	logged   bytes.Buffer
}

func newFixture(t *testing.T) *fixture { return newFixtureAt(t, state.MaxLevel) }

func newFixtureAt(t *testing.T, level uint32) *fixture {
	x := &fixture{
		t: t, state: state.New(), clock: manualClock{boot: time.Hour}, disk: vfs.NewMem(nil),
		leased: true, freeBytes: 5 << 30,
	}
	x.apply(&statepb.Command_Bootstrap{Bootstrap: &statepb.Bootstrap{ClusterId: "c", Level: level}})
	for b := range int32(3) {
		x.register(b+1, "first")
	}
	x.createTopic("t", testTopic, 2)
	x.start()
	x.integrity.markComplete()
	t.Cleanup(x.closeFiles)
	return x
}

// start opens the replica as a new process would.
func (x *fixture) start() {
	x.env = &env.Env{
		Clock: &x.clock, Date: date.New(&x.clock), Log: slog.New(slog.NewTextHandler(&x.logged, nil)), Workers: 2,
		ReplicaLagMax: testLagMax, RetryFailed: 10 * time.Second, ReplacedAfter: 3 * time.Second,
		InitialView: x.state.View, Synced: func(time.Duration) {}, Propose: x.propose,
		Disk: func(string) (int64, int64) { return 10 << 30, x.freeBytes },
		Call: func(context.Context, id.BrokerID, string, []byte) ([]byte, error) { return nil, errPeer },
		Self: func() (id.BrokerID, id.BrokerEpoch) { return 1, x.env.BrokerEpoch(1) },
	}
	x.env.Lease = func() (l lease.Lease) {
		if x.leased {
			l.Answered(x.clock.boot)
		}
		return l
	}
	x.env.FS = vfs.WithFaults(x.disk, func(op vfs.Op) error {
		if x.fault == nil {
			return nil
		}
		return x.fault(op)
	})
	dirs := logdir.NewSet(x.env, []string{"data"})
	x.set = NewSet(x.env, dirs)
	dirs.Events = logdir.Events{Offline: x.set.FailDir, SpaceChanged: func() {}, Unwritable: func() {}}
	x.must(dirs.Open("raft", nil))
	x.set.Start(Host{
		Fetchers: noFetchers{}, Reconcile: func(id.TopicPartition) {}, WriteMarkers: func(*Replica) {},
		AbortHanging: func(id.TopicPartition) {}, FoundCorruption: func() {},
		SetAside: func(path string) { x.setAside = append(x.setAside, path) },
	})
	if x.Replica == nil {
		x.Replica = x.openPartition("t", testTopic, 0)
	} else {
		x.Replica = x.set.Open(x.ID, x.TopicID, x.Row(), x.Config(), dirs.All[0], false)
	}
	x.lead.tasks = &x.asked
}

func (x *fixture) openPartition(name string, topic id.TopicID, partition int32) *Replica {
	row, _ := x.state.View().Partition(name, partition)
	conf := &TopicConfig{
		MinISR: 2, Deletes: true, FlushMessages: math.MaxInt64, FlushAfter: math.MaxInt64,
		Log: log.Config{TopicID: topic},
	}
	tp := id.TopicPartition{Topic: name, Partition: partition}
	return x.set.Open(tp, topic, row, conf, x.set.dirs.All[0], false)
}

func (x *fixture) closeFiles() {
	x.fault = nil
	for _, r := range x.set.All() {
		x.set.Close(r, (*log.Log).Close)
	}
	x.must(x.set.dirs.Close())
}

// restart closes the log, lets offline change the disk, and opens the log again.
func (x *fixture) restart(offline func()) {
	x.closeFiles()
	offline()
	x.start()
}

// losePower restarts the replica with only what was synced.
func (x *fixture) losePower() {
	synced := x.disk.CrashClone(rand.New(rand.NewPCG(1, 1)), vfs.Crash{})
	x.restart(func() { x.disk = synced })
}

// startBackground lets later background work run. Env.Wait waits for it.
func (x *fixture) startBackground() { x.env.Start(x.t.Context()) }

// startCanceledBackground is startBackground for a broker that is stopping.
func (x *fixture) startCanceledBackground() {
	ctx, cancel := context.WithCancel(x.t.Context())
	cancel()
	x.env.Start(ctx)
}

type noFetchers struct{}

func (noFetchers) Follow(*Replica, id.BrokerID)                    {}
func (noFetchers) Unfollow(*Replica) map[id.BrokerID]time.Duration { return nil }
func (noFetchers) Refresh(*Replica)                                {}
func (noFetchers) RefreshAll()                                     {}

func (x *fixture) must(err error) {
	x.t.Helper()
	if err != nil {
		x.t.Fatal(err)
	}
}

func (x *fixture) hasLogged(text string) bool { return strings.Contains(x.logged.String(), text) }

// scenario is a row of a table: the steps to take, and what is observed afterwards.
type scenario[T comparable] struct {
	name  string
	steps func(*fixture)
	want  T
}

func runScenarios[T comparable](t *testing.T, observe func(*fixture) T, rows []scenario[T]) {
	t.Helper()
	runScenariosFrom(t, newFixture, observe, rows)
}

func runScenariosFrom[T comparable](
	t *testing.T, setup func(*testing.T) *fixture, observe func(*fixture) T, rows []scenario[T],
) {
	t.Helper()
	for _, row := range rows {
		t.Run(row.name, func(t *testing.T) {
			x := setup(t)
			row.steps(x)
			got := observe(x)
			if got != row.want {
				t.Errorf("got %+v, want %+v", got, row.want)
			}
		})
	}
}

func nothing(*fixture) {}

// sentinel returns the Kafka error in err, for comparison with ==. Other errors are returned as they are.
func sentinel(err error) error {
	if e, ok := errors.AsType[*errcode.Error](err); ok {
		return e
	}
	return err
}

// The metadata.

// submit applies commands as one entry, and returns the result of the first.
func (x *fixture) submit(commands ...*statepb.Command) *statepb.Result {
	for _, c := range commands {
		c.Version = state.CommandVersion
		c.Level = max(c.Level, x.state.View().Level(), state.MinLevel)
	}
	data, err := proto.Marshal(&statepb.Entry{Commands: commands})
	x.must(err)
	return x.state.Apply(x.state.View().Index()+1, max(x.state.View().Term(), 1), data).Settled[0].Result
}

// apply submits the command with this body, which must succeed.
func (x *fixture) apply(body any) *statepb.Result {
	x.t.Helper()
	c := new(statepb.Command)
	reflect.ValueOf(&c.Body).Elem().Set(reflect.ValueOf(body)) // the field's type is not exported
	res := x.submit(c)
	for _, part := range append(res.Parts, res) {
		if part.Code != statepb.Code_OK {
			x.t.Fatalf("%T: %v", body, part)
		}
	}
	return res
}

func (x *fixture) propose(_ context.Context, c *statepb.Command) (*statepb.Result, error) {
	x.proposed = append(x.proposed, c)
	return x.submit(c), nil
}

// answerProposals gives every later proposal the same result, without applying it.
func (x *fixture) answerProposals(res *statepb.Result, err error) {
	x.env.Propose = func(_ context.Context, c *statepb.Command) (*statepb.Result, error) {
		x.proposed = append(x.proposed, c)
		return res, err
	}
}

func (x *fixture) register(b int32, nonce string) {
	x.apply(&statepb.Command_RegisterBroker{RegisterBroker: &statepb.RegisterBroker{
		DirectoryId: fmt.Sprint("d", b), Nonce: nonce, WantedId: b, MinLevel: 1, MaxLevel: state.MaxLevel,
		Rack: fmt.Sprint("rack", b), Endpoints: []*statepb.Endpoint{{Listener: "L", Host: "h", Port: b}},
	}})
}

// fenceBroker fences a broker. left means that it has shut down cleanly.
func (x *fixture) fenceBroker(b id.BrokerID, left bool) {
	fence := &statepb.FenceBroker{Broker: int32(b), Epoch: uint64(x.env.BrokerEpoch(b)), Left: left}
	x.apply(&statepb.Command_FenceBroker{FenceBroker: fence})
}

func topicCreation(name string, topic id.TopicID, partitions int) *statepb.CreateTopic {
	assignments := slices.Repeat([]*statepb.Assignment{{Replicas: []int32{1, 2, 3}}}, partitions)
	return &statepb.CreateTopic{Name: name, TopicId: topic[:], Assignments: assignments}
}

func (x *fixture) createTopic(name string, topic id.TopicID, partitions int) {
	x.apply(&statepb.Command_CreateTopic{CreateTopic: topicCreation(name, topic, partitions)})
}

func (x *fixture) deleteTopic() {
	x.apply(&statepb.Command_DeleteTopic{DeleteTopic: &statepb.DeleteTopic{Name: "t"}})
}

func (x *fixture) setTopicConfig(key, value string) {
	x.apply(&statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{
		Type: "topics", Name: "t", ZnodeVersion: -1, Entries: []*statepb.ConfigEntry{{Name: key, Value: value}},
	}})
}

// mirror lets a mirror take topic t over. The next tenure is mirrored.
func (x *fixture) mirror() {
	m := state.Mirror{Name: "m", Servers: []string{"source.invalid:1"}}
	m.Failback = true
	x.apply(m.Put().Body)
	topic := topicCreation("t", testTopic, 2)
	x.apply(&statepb.Command_MirrorTopic{MirrorTopic: &statepb.MirrorTopic{Mirror: "m", Topic: topic}})
}

// recoverMetadata continues from the metadata as after its loss. It returns the new leader epoch of t-0.
func (x *fixture) recoverMetadata() id.LeaderEpoch {
	x.state.Resume(0, 0, time.Now())
	row, _ := x.state.View().Partition("t", 0)
	return row.LeaderEpoch
}

// The replica's rows and roles.

// changeRow gives the replica its next row, but leaves its role as it is.
func (x *fixture) changeRow(change func(*state.Partition)) *state.Partition {
	row := *x.Row()
	row.Epoch++
	change(&row)
	x.Meta.updateRow(&row)
	return &row
}

// update is changeRow, followed by the role that the row assigns.
func (x *fixture) update(change func(*state.Partition)) {
	x.Update(x.state.View(), x.changeRow(change), x.Config(), false)
}

// ledBy is the change of a row by an election.
func ledBy(leader id.BrokerID, epoch id.LeaderEpoch, isr ...id.BrokerID) func(*state.Partition) {
	return func(p *state.Partition) {
		p.Leader = leader
		p.LeaderEpoch = epoch
		p.ISR = isr
	}
}

// leadIn makes the replica the leader with a full ISR, whose followers have its whole log.
func (x *fixture) leadIn(epoch id.LeaderEpoch) {
	x.update(ledBy(1, epoch, 1, 2, 3))
	x.fetchedBy(2, x.positionAt(x.store.log.LogEnd()))
	x.fetchedBy(3, x.positionAt(x.store.log.LogEnd()))
}

// followIn makes the replica an in-sync follower of broker 2.
func (x *fixture) followIn(epoch id.LeaderEpoch) { x.update(ledBy(2, epoch, 1, 2, 3)) }

func (x *fixture) configure(change func(*TopicConfig)) {
	conf := *x.Config()
	change(&conf)
	x.Configure(&conf)
}

// positionAt is the position of a follower that has this replica's log up to an offset.
func (x *fixture) positionAt(offset id.Offset) *replication.Position {
	return &replication.Position{
		Key: x.Key(), Epoch: x.lead.epoch, Offset: offset, LastEpoch: x.store.log.EpochAt(offset - 1),
		LogStart: x.store.log.LogStart(), MaxBytes: 1 << 20,
	}
}

func (x *fixture) fetchFrom(b id.BrokerID) *FollowerFetch {
	return &FollowerFetch{From: lease.Member{Broker: b, Epoch: x.env.BrokerEpoch(b)}, Sent: x.clock.boot}
}

func (x *fixture) fetchedBy(b id.BrokerID, pos *replication.Position) {
	x.t.Helper()
	x.must(x.RecordFetch(new(Subscription), x.fetchFrom(b), pos, x.clock.boot))
}

// The log and the disk.

// batch builds a batch that holds the offsets from first to last.
func (x *fixture) batch(h record.BatchHeader, first, last id.Offset) []byte {
	var records []record.Record
	for at := first; at <= last; at++ {
		records = append(records, record.Record{Offset: at, Timestamp: 1000, Value: []byte("value")})
	}
	b, err := record.NewCodecs(0).Build(nil, h, records)
	x.must(err)
	return b
}

// batches builds one batch for each offset in [from, to), as the leader of an epoch wrote them.
func (x *fixture) batches(epoch id.LeaderEpoch, from, to id.Offset) (all []byte) {
	h := record.PlainHeader()
	h.LeaderEpoch = epoch
	for at := from; at < to; at++ {
		all = append(all, x.batch(h, at, at)...)
	}
	return all
}

func (x *fixture) transactionalBatch(p state.ProducerEpoch, sequence int32) []byte {
	h := record.BatchHeader{ProducerID: p.ID, ProducerEpoch: p.Epoch, BaseSequence: sequence, Transactional: true}
	return x.batch(h, 0, 0)
}

// writeUnsynced extends the log up to an offset, without the replica's involvement.
func (x *fixture) writeUnsynced(epoch id.LeaderEpoch, end id.Offset) {
	_, err := x.store.log.AppendAsFollower(x.batches(epoch, x.store.log.LogEnd(), end), 0)
	x.must(err)
}

// write is writeUnsynced, followed by a sync and a log end checkpoint.
func (x *fixture) write(epoch id.LeaderEpoch, end id.Offset) {
	x.writeUnsynced(epoch, end)
	x.must(x.flush.sync())
	x.must(x.set.CheckpointEnds([]*Replica{x.Replica}))
}

// openTransaction appends a producer's first batch, without the replica's involvement.
func (x *fixture) openTransaction(p state.ProducerEpoch, epoch id.LeaderEpoch) {
	_, err := x.store.log.AppendAsLeader(x.transactionalBatch(p, 0), epoch, 0)
	x.must(err)
}

// flipBit corrupts the batch at an offset of the first segment, which write must have filled.
func (x *fixture) flipBit(at id.Offset) {
	size := int64(len(x.batches(0, 0, 1)))
	x.overwrite(int64(at+1)*size-int64(len("value")+1), []byte("V"))
}

// eraseHeader is flipBit for corruption that even a scan of the batch headers finds.
func (x *fixture) eraseHeader(at id.Offset) {
	size := len(x.batches(0, 0, 1))
	x.overwrite(int64(at)*int64(size), make([]byte, size))
}

// overwrite durably changes bytes of the first segment.
func (x *fixture) overwrite(position int64, data []byte) {
	f, err := x.disk.OpenRW(filepath.Join(x.Path, "00000000000000000000.log"))
	x.must(err)
	_, err = f.WriteAt(data, position)
	x.must(errors.Join(err, f.Sync(), f.Close()))
	x.dropCache()
}

// dropCache makes later reads go to the disk.
func (x *fixture) dropCache() {
	for range ticksAfterChange {
		x.store.log.Forget()
	}
}

// failOn fails one kind of operation on the files whose names contain a text.
func (x *fixture) failOn(kind vfs.OpKind, name string) {
	x.fault = func(op vfs.Op) error {
		if op.Kind == kind && strings.Contains(op.Name, name) {
			return errDisk
		}
		return nil
	}
}

// loseLog fails the replica, and then its attempt to reopen the log, so that it has none.
func (x *fixture) loseLog() {
	x.Faults.fail("write", errDisk)
	x.clock.boot += x.env.RetryFailed
	x.failOn(vfs.OpStat, "data")
	x.reopenIfDue(x.Config(), false)
	x.fault = nil
}

func (x *fixture) checkpointed() logdir.Span { return x.dirs.Ends.Get(x.Key()) }

// extent is what a test observes of a log: its offsets, and whether records were set aside.
type extent struct {
	start, end id.Offset
	setAside   bool
}

func (x *fixture) extent() extent {
	return extent{x.store.log.LogStart(), x.store.log.LogEnd(), len(x.setAside) > 0}
}

// runQueuedSyncs does the work of the directory's sync loop.
func (x *fixture) runQueuedSyncs() {
	Sync(x.store.syncer.queued.Take())
	x.store.syncer.running.Wait()
}

// fetchedLeader records the broker from which a replica fetches.
type fetchedLeader struct {
	noFetchers
	brokers []id.BrokerID // at most one
}

func (f *fetchedLeader) Follow(_ *Replica, leader id.BrokerID) { f.brokers = []id.BrokerID{leader} }

func (f *fetchedLeader) Unfollow(*Replica) map[id.BrokerID]time.Duration {
	f.brokers = nil
	return nil
}
