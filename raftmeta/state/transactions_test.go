package state

import (
	"fmt"
	"math"
	"runtime"
	"slices"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"pgregory.net/rapid"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// producer is a client's side of a transactional id.
type producer struct {
	f     *fixture
	id    string
	pid   int64
	epoch int32
}

func initCommand(name string, pid int64, epoch int32) *pb.Command {
	return &pb.Command{Body: &pb.Command_InitTransactionalId{InitTransactionalId: &pb.InitTransactionalId{Id: name, Producer: pid, Epoch: epoch, TimeoutMs: 1000}}}
}

// start initializes a producer, retrying until the ID's previous transaction has ended.
func (f *fixture) start(name string) *producer {
	f.t.Helper()
	r := f.do(initCommand(name, -1, -1))[0]
	if r.Code == pb.Code_MARKERS_MISSING {
		f.writeMarkers()
		r = f.ok(initCommand(name, -1, -1))
	}
	return &producer{f, name, r.Value, int32(r.Epoch)}
}

func (p *producer) add(partitions ...int32) *pb.Command {
	return &pb.Command{Body: &pb.Command_AddToTransaction{AddToTransaction: &pb.AddToTransaction{Id: p.id, Producer: p.pid, Epoch: p.epoch,
		Partitions: []*pb.TopicPartitions{{TopicId: topicID(1), Partitions: partitions}}}}}
}

// end builds an EndTxn. next bumps the producer epoch, as in KIP-890.
func (p *producer) end(commit, next bool) *pb.Command {
	return &pb.Command{Body: &pb.Command_EndTransaction{EndTransaction: &pb.EndTransaction{Id: p.id, Producer: p.pid, Epoch: p.epoch, Commit: commit, NextEpoch: next}}}
}

// stage builds a TxnOffsetCommit.
func (p *producer) stage(group string, partition int32, offset int64) *pb.Command {
	return &pb.Command{Body: &pb.Command_StageOffsets{StageOffsets: &pb.StageOffsets{Id: p.id, Producer: p.pid, Epoch: p.epoch,
		Offsets: commit(group, "t", partition, offset).GetCommitOffsets()}}}
}

// writeMarkers records all pending transaction markers as written.
func (f *fixture) writeMarkers() {
	f.t.Helper()
	var all []*pb.WrittenMarkers
	f.s.View().Transactions(func(t *Transaction) bool {
		if t.MarkersMissing() {
			w := &pb.WrittenMarkers{Id: t.ID, Producer: t.Marker.ID, Epoch: int32(t.Marker.Epoch)}
			for _, p := range t.Partitions {
				w.Partitions = append(w.Partitions, &pb.TopicPartitions{TopicId: p.TopicID[:], Partitions: p.Partitions})
			}
			all = append(all, w)
		}
		return true
	})
	f.ok(&pb.Command{Body: &pb.Command_MarkersWritten{MarkersWritten: &pb.MarkersWritten{Transactions: all}}})
}

func transactionalFixture(t testing.TB) *fixture {
	f := newFixture(t)
	f.broker(1, "a")
	f.ok(mkTopic("t", 1, []int32{1}, []int32{1}, []int32{1}))
	return f
}

// Staged offsets become visible in the entry that commits the transaction, and never after an
// abort.
func TestOffsetsCommitWithTheTransaction(t *testing.T) {
	f := transactionalFixture(t)
	p := f.start("x")
	for _, commits := range []bool{false, true} {
		f.ok(p.add(0))
		f.ok(p.stage("g", 1, 7))
		if _, ok := f.s.View().Offset("g", "t", 1); ok {
			t.Fatal("an offset is visible before its transaction commits")
		}
		if of, ok := f.s.View().OffsetStaged("g", "t", 1); !ok || of.ID != "x" {
			t.Fatal("the offset is not reported as pending")
		}
		f.s = roundTrip(t, f.s)
		f.ok(p.end(commits, false))
		if _, ok := f.s.View().Offset("g", "t", 1); ok != commits {
			t.Fatalf("transaction committed: %t, offset visible: %t", commits, ok)
		}
		if _, ok := f.s.View().OffsetStaged("g", "t", 1); ok {
			t.Fatal("the offset is still pending")
		}
		f.writeMarkers()
	}
}

// Any commit made after an offset was staged takes precedence over it.
func TestStagedOffsetsDoNotLowerNewerOnes(t *testing.T) {
	f := transactionalFixture(t)
	p := f.start("x")
	f.ok(p.stage("g", 1, 7))
	f.ok(commit("g", "t", 1, 9))
	f.ok(p.end(true, false))
	if o, _ := f.s.View().Offset("g", "t", 1); o.Offset != 9 {
		t.Fatalf("the offset is %d", o.Offset)
	}
}

// Every way of deleting offsets also deletes staged ones. Automatic removal of an empty group does
// not.
func TestDeletedOffsetsDoNotComeBack(t *testing.T) {
	deleted := func(path string) *pb.Command {
		return &pb.Command{Body: &pb.Command_DeleteZnode{DeleteZnode: &pb.DeleteZnode{Path: path, Version: -1}}}
	}
	items := func(partitions ...int32) *pb.Command {
		c := &pb.DeleteOffsets{Group: "g"}
		for _, n := range partitions {
			c.Items = append(c.Items, &pb.OffsetItem{Topic: "t", Partition: n})
		}
		return &pb.Command{Body: &pb.Command_DeleteOffsets{DeleteOffsets: c}}
	}
	for name, c := range map[string]struct {
		remove    *pb.Command
		committed bool    // partition 0 has an offset already
		left      []int32 // of partitions 0 and 1, after the transaction
	}{
		"nothing":              {left: []int32{0, 1}},
		"the group":            {remove: dropGroup("g", false), committed: true},
		"the group, if unused": {remove: dropGroup("g", true), left: []int32{0, 1}},
		"all offsets":          {remove: items(), committed: true},
		"one offset":           {remove: items(0), committed: true, left: []int32{1}},
		"one staged offset":    {remove: items(1), left: []int32{0}},
		"one offset's znode":   {remove: deleted("/consumers/g/offsets/t/0"), committed: true, left: []int32{0, 1}},
	} {
		f := transactionalFixture(t)
		p := f.start("x")
		if c.committed {
			first := commit("g", "t", 0, 3)
			if c.remove.GetDeleteZnode() != nil { // it deletes only what Kafka keeps in ZooKeeper
				first.GetCommitOffsets().From = pb.OffsetOrigin_ORIGIN_ZNODE
			}
			f.ok(first)
		} else {
			f.ok(put("g", 0, 1, pb.GroupState_GROUP_EMPTY))
		}
		f.ok(p.stage("g", 0, 7))
		f.ok(p.stage("g", 1, 7))
		if c.remove != nil {
			f.ok(c.remove)
		}
		f.ok(p.end(true, false))
		var left []int32
		f.s.View().Offsets("g", func(_ string, o *Offset) bool { left = append(left, o.Partition); return true })
		if !slices.Equal(left, c.left) {
			t.Errorf("deleted: %s; after the commit there are offsets of partitions %v, want %v", name, left, c.left)
		}
	}
}

// The next transaction waits for all markers of the last one: a late marker would end it.
func TestTransactionsWaitForMarkers(t *testing.T) {
	f := transactionalFixture(t)
	p := f.start("x")
	f.ok(p.add(0, 2))
	f.ok(p.end(true, false))
	f.want(pb.Code_MARKERS_MISSING, p.add(1))
	f.want(pb.Code_MARKERS_MISSING, p.stage("g", 0, 1))
	f.want(pb.Code_MARKERS_MISSING, initCommand("x", p.pid, p.epoch))
	due := func(n int32) (found bool) {
		f.s.View().MarkersDue(TopicIDPartition{id.TopicID(topicID(1)), n}, func(t *Transaction) bool { found = t.ID == "x"; return true })
		return found
	}
	written := func(epoch int32, n int32) *pb.Command {
		return &pb.Command{Body: &pb.Command_MarkersWritten{MarkersWritten: &pb.MarkersWritten{Transactions: []*pb.WrittenMarkers{{Id: "x", Producer: p.pid, Epoch: epoch,
			Partitions: []*pb.TopicPartitions{{TopicId: topicID(1), Partitions: []int32{n}}}}}}}}
	}
	f.ok(written(p.epoch, 0))
	f.s = roundTrip(t, f.s)
	if due(0) || due(1) || !due(2) {
		t.Fatal("only partition 2 should still need a marker")
	}
	f.want(pb.Code_MARKERS_MISSING, p.add(1))
	f.ok(written(p.epoch-1, 2)) // of another transaction
	f.want(pb.Code_MARKERS_MISSING, p.add(1))
	f.ok(written(p.epoch, 2))
	f.ok(p.add(1))
	f.ok(written(p.epoch, 1)) // a late duplicate must not affect the open transaction
	if x, _ := f.s.View().Transaction("x"); x.Phase != Ongoing || !x.Partitions.Has(TopicIDPartition{id.TopicID(topicID(1)), 1}) {
		t.Fatal("a late report of markers took a partition out of an open transaction")
	}
	f.ok(p.add(0, 2))
	f.ok(p.end(false, false))
	if !due(0) || !due(1) || !due(2) {
		t.Fatal("each partition of a transaction needs its marker")
	}
}

// A transaction does not wait for markers on deleted topics.
func TestDeletedTopicsNeedNoMarkers(t *testing.T) {
	remove := &pb.Command{Body: &pb.Command_DeleteTopic{DeleteTopic: &pb.DeleteTopic{Name: "t"}}}
	for name, ended := range map[string]bool{"while it is open": false, "after it has ended": true} {
		t.Run(name, func(t *testing.T) {
			f := transactionalFixture(t)
			p := f.start("x")
			f.ok(p.add(0, 1))
			if ended {
				f.ok(p.end(true, false))
				f.ok(remove)
			} else {
				f.ok(remove)
				f.ok(p.end(true, false))
			}
			f.ok(mkTopic("t", 1, []int32{1}))
			f.ok(p.add(0))
			f.s = roundTrip(t, f.s)
		})
	}
}

// The last producer to initialize a transactional ID owns it. Retries get the original response.
func TestProducersAreFenced(t *testing.T) {
	f := transactionalFixture(t)
	old := f.start("x")
	f.ok(old.add(0))
	next := f.start("x")
	if next.pid != old.pid || next.epoch <= old.epoch {
		t.Fatalf("%d in epoch %d follows %d in epoch %d", next.pid, next.epoch, old.pid, old.epoch)
	}
	for _, c := range []*pb.Command{old.add(1), old.end(true, false), old.end(false, true), old.stage("g", 0, 1), initCommand("x", old.pid, old.epoch)} {
		if r := f.do(c)[0]; r.Code != pb.Code_PRODUCER_FENCED && r.Code != pb.Code_UNKNOWN_PRODUCER {
			t.Fatalf("a zombie's %v: %v", c, r)
		}
	}
	f.ok(next.add(0))

	// KIP-360: a producer raises its own epoch. The answer is lost, and it asks again.
	f.ok(next.end(false, false))
	f.writeMarkers()
	first, again := f.ok(initCommand("x", next.pid, next.epoch)), f.ok(initCommand("x", next.pid, next.epoch))
	if first.Epoch != uint64(next.epoch)+1 || again.Epoch != first.Epoch {
		t.Fatalf("epochs %d, %d after %d", first.Epoch, again.Epoch, next.epoch)
	}
}

// KIP-890: each transaction has an epoch of its own, decided with the outcome. Repeats get the same answer, and the other outcome is refused.
func TestEachTransactionHasAnEpoch(t *testing.T) {
	f := transactionalFixture(t)
	p := f.start("x")
	f.ok(p.add(0))
	first, again := f.ok(p.end(true, true)), f.ok(p.end(true, true))
	if first.Epoch != uint64(p.epoch)+1 || again.Epoch != first.Epoch || again.Value != first.Value {
		t.Fatalf("%v, then %v", first, again)
	}
	x, _ := f.s.View().Transaction("x")
	if x.Marker != (ProducerEpoch{p.pid, int16(p.epoch) + 1}) {
		t.Fatalf("the marker has producer %v, want a bumped epoch that fences late records", x.Marker)
	}
	f.want(pb.Code_PRODUCER_FENCED, p.end(false, true))
	f.writeMarkers()
	p.epoch++
	f.want(pb.Code_TRANSACTION_STATE, p.end(true, true)) // nothing is open
	f.ok(p.end(false, true))                             // fences requests in flight
}

// After its last epoch a producer gets another id. The marker of the last transaction still has an epoch that fences it.
func TestProducerRunsOutOfEpochs(t *testing.T) {
	f := transactionalFixture(t)
	p := f.start("x")
	x, _ := f.s.transactions.get("x")
	row := *x
	row.Producer.Epoch = math.MaxInt16 - 1
	f.s.transactions.put("x", &row)
	p.epoch = math.MaxInt16 - 1
	f.ok(p.add(0))
	r := f.ok(p.end(true, true))
	if r.Value == p.pid || r.Epoch != 0 {
		t.Fatalf("producer %d in epoch %d follows %d", r.Value, r.Epoch, p.pid)
	}
	if x, _ := f.s.View().Transaction("x"); x.Marker != (ProducerEpoch{p.pid, math.MaxInt16}) {
		t.Fatalf("the marker has producer %v", x.Marker)
	}
	f.writeMarkers()
	if again := f.ok(p.end(true, true)); again.Value != r.Value {
		t.Fatalf("a repeat gets producer %d, not %d", again.Value, r.Value)
	}
}

// A transactional ID expires only if it was not used after the expiry was decided.
func TestForgottenTransactionalIDs(t *testing.T) {
	f := transactionalFixture(t)
	p := f.start("x")
	forget := func() {
		x, _ := f.s.View().Transaction("x")
		f.ok(&pb.Command{Body: &pb.Command_ForgetTransactionalIds{ForgetTransactionalIds: &pb.ForgetTransactionalIds{Ids: []*pb.ForgottenId{{Id: "x", UsedMs: x.UsedMs}}}}})
	}
	f.ok(p.add(0))
	forget()
	f.ok(p.end(true, false))
	forget()
	f.writeMarkers()
	forget()
	if _, ok := f.s.View().Transaction("x"); ok {
		t.Fatal("the idle transactional ID did not expire")
	}
	f.want(pb.Code_UNKNOWN_PRODUCER, p.add(0))
}

// For any order of commands: pending markers match the ended transactions, only open transactions
// have staged offsets, and producer epochs never decrease.
func TestTransactionsAtRandom(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		f := newFixture(t)
		f.begin()
		epochs := map[ProducerEpoch]string{}
		last := map[string]ProducerEpoch{}
		names := []string{"init_transactional_id", "add_to_transaction", "stage_offsets", "end_transaction", "markers_written", "create_topic", "delete_topic",
			"forget_transactional_ids", "commit_offsets"}
		for range rapid.IntRange(1, 80).Draw(rt, "commands") {
			f.do(kinds[protoreflect.Name(rapid.SampledFrom(names).Draw(rt, "kind"))](drawer{rt, f.s.View()}))
			v := f.s.View()
			markers, waiting := 0, 0
			v.Transactions(func(x *Transaction) bool {
				if x.MarkersMissing() {
					x.Partitions.Each(func(TopicIDPartition, int32) { markers++ })
				}
				if x.Phase != Ongoing && len(x.Groups) > 0 {
					rt.Fatalf("groups %v have staged offsets in %s, which is %s", x.Groups, x.ID, x)
				}
				waiting += len(x.Groups)
				if of, ok := epochs[x.Producer]; ok && of != x.ID {
					rt.Fatalf("producer %v belongs to both %s and %s", x.Producer, of, x.ID)
				}
				if was := last[x.ID]; was.ID == x.Producer.ID && was.Epoch > x.Producer.Epoch {
					rt.Fatalf("%s falls from epoch %d to %d", x.ID, was.Epoch, x.Producer.Epoch)
				}
				epochs[x.Producer], last[x.ID] = x.ID, x.Producer
				return true
			})
			if v.markers.size() != markers || v.staged.size() != waiting {
				rt.Fatalf("%d marker rows, want %d; %d staged offset rows, want %d", v.markers.size(), markers, v.staged.size(), waiting)
			}
		}
		roundTrip(t, f.s)
	})
}

// Ten thousand transactional ids that have had a transaction each take less than 20 MB.
func TestMemoryOfTransactionalIDs(t *testing.T) {
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	s := transactionalFixture(t).s
	before := heap()
	for i := range 10_000 {
		p := &producer{id: fmt.Sprintf("application-%036d", i)}
		p.pid = s.transactionsOwner.initTransactionalID(initCommand(p.id, -1, -1).GetInitTransactionalId()).Value
		s.transactionsOwner.addToTransaction(p.add(0, 1, 2).GetAddToTransaction())
		if r := s.transactionsOwner.endTransaction(p.end(true, true).GetEndTransaction()); r.Code != pb.Code_OK {
			t.Fatal(r)
		}
		row, _ := s.transactions.get(p.id)
		s.transactionsOwner.clearMarkers(row, func(TopicIDPartition) bool { return true })
		s.view, s.changes = s.freeze(), nil
	}
	took := heap() - before
	runtime.KeepAlive(s)
	t.Logf("%.1f MB", float64(took)/1e6)
	if took > 20e6 {
		t.Fail()
	}
}
