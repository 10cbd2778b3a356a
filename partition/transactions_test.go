package partition

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/fetchsession"
	"github.com/barnabas-mq/barnabas/partition/internal/markers"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// writer is a transactional producer.
type writer struct {
	c        *cluster
	id       string
	producer state.ProducerEpoch
	seq      map[id.TopicPartition]int32

	epochs bool // bump the epoch with each transaction (KIP-890)
}

func (c *cluster) writer(name string) *writer {
	c.t.Helper()
	var r *statepb.Result
	eventually(c.t, "the end of the last transaction", func() bool {
		r = c.do(&statepb.Command{Body: &statepb.Command_InitTransactionalId{InitTransactionalId: &statepb.InitTransactionalId{
			Id: name, Producer: -1, Epoch: -1, TimeoutMs: 60_000}}})
		return r.Code != statepb.Code_MARKERS_MISSING
	})
	if r.Code != statepb.Code_OK {
		c.t.Fatal(r)
	}
	return &writer{c, name, state.ProducerEpoch{ID: r.Value, Epoch: int16(r.Epoch)}, map[id.TopicPartition]int32{}, false}
}

func (w *writer) add(topic string, partitions ...int32) {
	w.c.t.Helper()
	t, _ := w.c.view().Topic(topic)
	r := w.c.do(&statepb.Command{Body: &statepb.Command_AddToTransaction{AddToTransaction: &statepb.AddToTransaction{
		Id: w.id, Producer: w.producer.ID, Epoch: int32(w.producer.Epoch), Partitions: []*statepb.TopicPartitions{{TopicId: t.ID[:], Partitions: partitions}}}}})
	if r.Code != statepb.Code_OK {
		w.c.t.Fatal(r)
	}
}

func (w *writer) end(commit bool) {
	w.c.t.Helper()
	r := w.c.do(&statepb.Command{Body: &statepb.Command_EndTransaction{EndTransaction: &statepb.EndTransaction{
		Id: w.id, Producer: w.producer.ID, Epoch: int32(w.producer.Epoch), Commit: commit, NextEpoch: w.epochs}}})
	if r.Code != statepb.Code_OK {
		w.c.t.Fatal(r)
	}
	if w.epochs {
		w.producer.Epoch++
		clear(w.seq)
	}
}

func (w *writer) write(b *broker, topic string, p int32, values ...string) error {
	tp := id.TopicPartition{Topic: topic, Partition: p}
	h := idempotent(w.producer.ID, w.producer.Epoch, w.seq[tp])
	h.Transactional = true
	res := b.m.Append(context.Background(), []AppendItem{{Topic: topic, Partition: p, Records: batchWith(w.c.t, h, values...), Version: 9, TransactionalID: w.id}}, -1, 5*time.Second)[0]
	if res.Err == nil {
		w.seq[tp] += int32(len(values))
	}
	return res.Err
}

func (w *writer) completed() bool {
	t, _ := w.c.view().Transaction(w.id)
	return t.Phase != state.Ongoing && !t.MarkersMissing()
}

// committed describes a read_committed fetch as "up to <last stable offset> without <number of
// aborted transactions>".
func (b *broker) committed(topic string, p int32) string {
	res := b.m.Fetch(context.Background(), &FetchRequest{Version: 12, MaxBytes: 1 << 20, Isolation: ReadCommitted,
		Items: []FetchItem{{Topic: topic, Partition: p, LeaderEpoch: -1, MaxBytes: 1 << 20}}})[0]
	if res.Err != nil {
		return res.Err.Error()
	}
	if last := log.LastOffset(res.Records); len(res.Records) > 0 && last >= res.LastStable {
		return fmt.Sprintf("offset %d, and the last stable offset is %d", last, res.LastStable)
	}
	return fmt.Sprintf("up to %d without %d", res.LastStable, len(res.Aborted))
}

// Markers are written and reported without delay, since the producer's next transaction waits for
// them.
func TestMarkersComeAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{})
		c.createTopic("t", 1, []int32{1, 2, 3})
		w := c.writer("w")
		w.add("t", 0)
		if err := w.write(c.leader("t", 0), "t", 0, "one"); err != nil {
			t.Fatal(err)
		}
		begun := time.Now()
		w.end(true)
		eventually(t, "the end of the transaction", w.completed)
		if took := time.Since(begun); took >= env.RetryBackoff {
			t.Errorf("the markers took %v", took)
		}
	})
}

func TestReportOfMarkersIsRepeatedUntilItIsApplied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{})
		c.createTopic("t", 1, []int32{1, 2, 3})
		leader := c.leader("t", 0)
		w := c.writer("w")
		w.add("t", 0)
		if err := w.write(leader, "t", 0, "one"); err != nil {
			t.Fatal(err)
		}
		c.noQuorum.Store(true)
		w.end(true)
		time.Sleep(3 * env.RetryBackoff)
		if got := leader.committed("t", 0); got != "up to 2 without 0" || w.completed() {
			t.Fatalf("without a quorum, consumers read %s, and the transaction is complete: %t", got, w.completed())
		}
		c.noQuorum.Store(false)
		eventually(t, "the end of the transaction", w.completed)
	})
}

// The leader dies after the outcome is decided but before writing its marker. The transaction
// completes only once the next leader has written it.
func TestNextLeaderWritesMarkers(t *testing.T) { synctest.Test(t, testNextLeaderWritesMarkers) }

func testNextLeaderWritesMarkers(t *testing.T) {
	for _, commit := range []bool{true, false} {
		c := newCluster(t, 3, Config{})
		c.createTopic("t", 1, []int32{1, 2, 3}, []int32{2, 3, 1})
		w := c.writer("w")
		w.add("t", 0, 1)
		for p := range int32(2) {
			if err := w.write(c.leader("t", p), "t", p, "one", "two"); err != nil {
				t.Fatal(err)
			}
		}
		if got := c.leader("t", 0).committed("t", 0); got != "up to 0 without 0" {
			t.Errorf("while it is open: %s", got)
		}
		old := c.brokers[1]
		old.holdMetadata(true) // it does not learn of the outcome
		w.end(commit)
		eventually(t, "the marker of the other partition", func() bool { return c.brokers[2].committed("t", 1) != "up to 0 without 0" })
		if w.completed() {
			t.Error("the transaction is over, and a partition lacks its marker")
		}
		old.stop()
		c.fence(1, true)
		next := c.leader("t", 0)
		eventually(t, "the end of the transaction", w.completed)
		want := "up to 3 without 0"
		if !commit {
			want = "up to 3 without 1"
		}
		if got := next.committed("t", 0); got != want {
			t.Errorf("commit %t: the next leader shows %s, want %s", commit, got, want)
		}
	}
}

// A batch that arrives after its transaction ended is rejected, since it would start a hanging
// transaction.
func TestLateBatchIsRefused(t *testing.T) { synctest.Test(t, testLateBatchIsRefused) }

func testLateBatchIsRefused(t *testing.T) {
	c := newCluster(t, 1, Config{})
	c.createTopic("t", 1, []int32{1}, []int32{1})
	b, w := c.leader("t", 0), c.writer("w")
	if err := w.write(b, "t", 0, "no transaction"); !errors.Is(err, ErrTransactionState) {
		t.Errorf("without a transaction: %v", err)
	}
	w.add("t", 0)
	if err := w.write(b, "t", 0, "one"); err != nil {
		t.Fatal(err)
	}
	anonymous := *w
	anonymous.id = ""
	if err := anonymous.write(b, "t", 0, "nobody's"); !errors.Is(err, ErrTransactionState) {
		t.Errorf("without a transactional id: %v", err)
	}
	if err := w.write(b, "t", 1, "not this one"); !errors.Is(err, ErrTransactionState) {
		t.Errorf("to a partition that the transaction does not have: %v", err)
	}
	w.end(true)
	eventually(t, "its end", w.completed)
	if err := w.write(b, "t", 0, "late"); !errors.Is(err, ErrTransactionState) {
		t.Errorf("after its end: %v", err)
	}
	w.add("t", 1)
	if err := w.write(b, "t", 0, "late"); !errors.Is(err, ErrTransactionState) {
		t.Errorf("while the next one is open elsewhere: %v", err)
	}
	c.writer("w") // a new producer instance aborts the old one's transaction
	if err := w.write(b, "t", 1, "zombie"); !errors.Is(err, ErrInvalidProducerEpoch) {
		t.Errorf("a fenced producer: %v", err)
	}
	if got := b.committed("t", 0); got != "up to 2 without 0" {
		t.Error(got)
	}
}

// A stale marker request does not end the producer's next transaction.
func TestLateMarkerEndsNothing(t *testing.T) { synctest.Test(t, testLateMarkerEndsNothing) }

func testLateMarkerEndsNothing(t *testing.T) {
	c := newCluster(t, 1, Config{})
	c.createTopic("t", 1, []int32{1})
	b, w := c.leader("t", 0), c.writer("w")
	for _, value := range []string{"one", "two"} {
		w.add("t", 0)
		if err := w.write(b, "t", 0, value); err != nil {
			t.Fatal(err)
		}
		if value == "one" {
			w.end(true)
			eventually(t, "its end", w.completed)
		}
	}
	r := b.m.replicas.Find(id.TopicPartition{Topic: "t"})
	if lacks, written := replication.MarkersDue(c.view(), r.Key(), []string{"w"}, r.Status().Log.Producers().OpenTransaction); len(lacks)+len(written) > 0 {
		t.Errorf("the next transaction would end with %+v", lacks)
	}
}

// A leader returns the fatal ErrTransactionState only if its metadata is known to be current.
// Otherwise the error is retriable.
func TestStaleLeaderReturnsNoTransactionStateError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{})
		c.createTopic("t", 1, []int32{1, 2, 3})
		leader, w := c.leader("t", 0), c.writer("w")
		write := func(behind bool) error {
			h := idempotent(w.producer.ID, w.producer.Epoch, 0)
			h.Transactional = true
			return leader.m.Append(t.Context(), []AppendItem{{Topic: "t", Records: batchWith(t, h, "a"), Version: 9, TransactionalID: w.id, Behind: behind}}, -1, time.Second)[0].Err
		}
		if err := write(false); !errors.Is(err, ErrTransactionState) {
			t.Errorf("without a transaction: %v", err)
		}
		leader.holdMetadata(true)
		w.add("t", 0)
		if err := write(true); !errors.Is(err, ErrNotLeader) {
			t.Errorf("with stale metadata: %v", err)
		}
		if err := write(false); !errors.Is(err, ErrNotLeader) {
			t.Errorf("with unconfirmed leadership: %v", err)
		}
	})
}

// abortWithoutMarker leaves the transaction open in the log of t-0, as an unclean election may.
func (w *writer) abortWithoutMarker(leader *broker, topic id.TopicID) {
	leader.holdMetadata(true)
	w.end(false)
	row, _ := w.c.view().Transaction(w.id)
	w.c.do(&statepb.Command{Body: &statepb.Command_MarkersWritten{MarkersWritten: &statepb.MarkersWritten{Transactions: []*statepb.WrittenMarkers{{
		Id: w.id, Producer: row.Marker.ID, Epoch: int32(row.Marker.Epoch), Partitions: []*statepb.TopicPartitions{{TopicId: topic[:], Partitions: []int32{0}}}}}}}})
	r := leader.m.replicas.Find(id.TopicPartition{Topic: "t"})
	_, err := r.Transactions.AppendMarkers(func(*state.View, *log.Log) []log.Marker { // blocks the marker writer until both entries are applied
		leader.holdMetadata(false)
		return nil
	})
	if err != nil {
		w.c.t.Fatal(err)
	}
	synctest.Wait()
}

// A new leader aborts a transaction whose marker was lost, but not one that is open in the
// metadata.
func TestHangingTransactionsEnd(t *testing.T) { synctest.Test(t, testHangingTransactionsEnd) }

func testHangingTransactionsEnd(t *testing.T) {
	c := newCluster(t, 3, Config{})
	topic := c.createTopic("t", 1, []int32{1, 2, 3})
	c.leader("t", 0)
	synctest.Wait() // let the initial check for hanging transactions finish
	lost, open := c.writer("lost"), c.writer("open")
	for _, w := range []*writer{lost, open} {
		w.add("t", 0)
		if err := w.write(c.leader("t", 0), "t", 0, w.id); err != nil {
			t.Fatal(err)
		}
	}
	leader := c.brokers[1]
	lost.abortWithoutMarker(leader, topic)
	if got := leader.committed("t", 0); got != "up to 0 without 0" {
		t.Fatalf("the marker is there: %s", got)
	}
	if !c.elect("t", 0, 2) {
		t.Fatal("no election")
	}
	eventually(t, "the lost transaction's end", func() bool { return c.leader("t", 0).committed("t", 0) == "up to 1 without 1" })
	open.end(true)
	eventually(t, "the open one's", func() bool { return c.leader("t", 0).committed("t", 0) == "up to 4 without 1" })
}

// An unclean election loses a marker. The new leader compares logs, then aborts the transaction.
func TestUncleanLeaderEndsHangingTransactions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{MinISR: 1, ReplicaLagMax: time.Second})
		topic := c.createTopic("t", 1, []int32{1, 2, 3})
		w := c.writer("w")
		w.add("t", 0)
		if err := w.write(c.leader("t", 0), "t", 0, "one"); err != nil {
			t.Fatal(err)
		}
		for _, b := range []id.BrokerID{2, 3} {
			c.brokers[b].unreachable.Store(id.BrokerID(1), struct{}{})
		}
		c.waitISR("t", 0, 1)
		w.end(true)
		eventually(t, "the marker at the last in-sync replica", w.completed)
		c.brokers[1].stop()
		c.fence(1, true)
		c.latency = 100 * time.Millisecond
		row := c.partitionState("t", 0)
		c.do(&statepb.Command{Body: &statepb.Command_ElectLeaders{ElectLeaders: &statepb.ElectLeaders{Elections: []*statepb.Election{
			{TopicId: topic[:], PartitionEpoch: int32(row.Epoch), Leader: 2, Unclean: true},
		}}}})
		eventually(t, "the end of the transaction whose marker was lost", func() bool { return c.leader("t", 0).committed("t", 0) == "up to 2 without 1" })
	})
}

// Only records and markers consume offsets.
func TestLeaderChangesUseNoOffsets(t *testing.T) { synctest.Test(t, testLeaderChangesUseNoOffsets) }

func testLeaderChangesUseNoOffsets(t *testing.T) {
	c := newCluster(t, 3, Config{})
	c.createTopic("t", 1, []int32{1, 2, 3}, []int32{1, 2, 3})
	ends := func(want id.Offset, p int32) {
		t.Helper()
		eventually(t, fmt.Sprintf("the end %d of t-%d", want, p), func() bool {
			m, err := c.leader("t", p).m.Marks("t", p)
			return err == nil && m.LogEnd == want && m.HighWatermark == want
		})
	}
	for i := range 5 {
		to := id.BrokerID(i%3 + 1)
		eventually(t, "an election", func() bool { return c.partitionState("t", 0).Leader == to || c.elect("t", 0, to) })
		c.leader("t", 0)
	}
	ends(0, 0)
	if res := c.leader("t", 0).produce("t", 0, -1, time.Second, batchOf(t, "a", "b", "c")); res.Err != nil {
		t.Fatal(res.Err)
	}
	ends(3, 0)
	w := c.writer("w")
	w.add("t", 1)
	if err := w.write(c.leader("t", 1), "t", 1, "one"); err != nil {
		t.Fatal(err)
	}
	w.end(true)
	ends(2, 1)
}

// Fetch v0 to v3 returns aborted records but no markers, which old formats cannot represent.
func TestOldConsumersReadWhatWasAborted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{})
		c.createTopic("t", 1, []int32{1})
		for _, value := range []string{"aborted", "committed"} { // at 0 and 2, each before its marker
			w := c.writer(value)
			w.add("t", 0)
			if err := w.write(c.leader("t", 0), "t", 0, value); err != nil {
				t.Fatal(err)
			}
			w.end(value == "committed")
			eventually(t, "the marker", w.completed)
		}
		for version := range int16(4) {
			var got []string
			for next, more := id.Offset(0), true; more; {
				res := c.leader("t", 0).m.Fetch(context.Background(), &FetchRequest{Version: version, MaxBytes: 1 << 20,
					Items: []FetchItem{{Topic: "t", Offset: next, LeaderEpoch: -1, MaxBytes: 1 << 20}}})[0]
				if res.Err != nil {
					t.Fatal(res.Err)
				}
				more = len(res.Records) > 0
				for rest := res.Records; len(rest) > 0; { // offset, size, then a message without a key that ends with its value
					end := 12 + binary.BigEndian.Uint32(rest[8:])
					key := bytes.LastIndex(rest[:end], []byte{0xff, 0xff, 0xff, 0xff})
					got, next, rest = append(got, string(rest[key+8:end])), id.Offset(binary.BigEndian.Uint64(rest))+1, rest[end:]
				}
			}
			if want := []string{"aborted", "committed"}; !slices.Equal(got, want) {
				t.Errorf("by Fetch v%d: %q, want %q", version, got, want)
			}
		}
	})
}

// A leader that catches up from a snapshot must find the transactions that ended meanwhile.
func TestMarkersAfterASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{})
		c.createTopic("t", 1, []int32{1, 2, 3})
		leader, w := c.leader("t", 0), c.writer("w")
		w.add("t", 0)
		must(t, w.write(leader, "t", 0, "one"))
		leader.holdMetadata(true)
		w.end(true)
		c.mu.Lock()
		leader.held = nil
		leader.view.Store(c.st.View())
		leader.m.Reset(c.st.View())
		c.mu.Unlock()
		leader.holdMetadata(false)
		eventually(t, "the end of the transaction", w.completed)
		if leader != c.leader("t", 0) {
			t.Error("another broker leads, and wrote the marker")
		}
	})
}

// A marker may be reported twice, after a lost response or a leader change. The duplicate must not
// complete the producer's next transaction in the same epoch, which would then get no marker.
func TestDuplicateMarkerReportIsIgnored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{})
		c.createTopic("t", 1, []int32{1})
		b, w := c.leader("t", 0), c.writer("w")
		r := b.m.replicas.Find(id.TopicPartition{Topic: "t"})
		var late []*statepb.WrittenMarkers
		for _, commit := range []bool{true, false, true} {
			w.add("t", 0)
			must(t, w.write(b, "t", 0, "v"))
			b.holdMetadata(true)
			w.end(commit)
			c.do(&statepb.Command{Body: &statepb.Command_MarkersWritten{MarkersWritten: &statepb.MarkersWritten{Transactions: markers.Merge(late)}}})
			if w.completed() {
				t.Fatal("the transaction is over, and has no marker")
			}
			_, written := replication.MarkersDue(c.view(), r.Key(), []string{w.id}, r.Status().Log.Producers().OpenTransaction)
			late = append(late, written...)
			b.holdMetadata(false)
			eventually(t, "the end of the transaction", w.completed)
		}
		if got, err := r.Status().Log.Aborted(0, log.All); err != nil || !slices.Equal(got, []AbortedTransaction{{ProducerID: w.producer.ID, First: 2}}) {
			t.Errorf("aborted transactions %v, %v", got, err)
		}
		if n := len(markers.Merge(late)); n != 3 {
			t.Errorf("three transactions were merged into %d reports", n)
		}
	})
}

// Aborted records and their transaction index are deleted during a fetch. They must not be served
// as committed.
func TestAbortedRecordsAreDeletedDuringAFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{})
		c.createTopic("t", 1, []int32{1})
		b, w := c.leader("t", 0), c.writer("w")
		w.add("t", 0)
		must(t, w.write(b, "t", 0, "aborted"))
		w.end(false)
		eventually(t, "the end of the transaction", w.completed)
		l := b.m.replicas.Find(id.TopicPartition{Topic: "t"}).Status().Log
		must(t, l.Roll(0))
		meanwhile := func(op vfs.Op) error {
			if op.Kind == vfs.OpOpen && strings.HasSuffix(op.Name, ".txnindex") {
				b.fault.Store(nil)
				return l.Retention().SetLogStart(l.LogEnd(), 0)
			}
			return nil
		}
		b.fault.Store(&meanwhile)
		if got := b.committed("t", 0); !strings.Contains(got, ErrOffsetOutOfRange.Error()) {
			t.Error(got)
		}
	})
}

// A deposed leader has an unreplicated transactional record, so its successor has nothing to abort.
// It leads again before truncating. The record must not join the next transaction.
func TestAbortedRecordOfAFormerLeaderStaysAborted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{ReplicaLagMax: time.Minute})
		c.createTopic("t", 1, []int32{1, 2, 3})
		old, w := c.leader("t", 0), c.writer("w")
		if err := old.produce("t", 0, -1, time.Second, batchOf(t, "plain")).Err; err != nil {
			t.Fatal(err)
		}
		w.add("t", 0)
		time.Sleep(2 * fetchsession.MaxWait) // followers learn the high watermark
		old.holdMetadata(true)
		old.unreachable.Store(id.BrokerID(2), struct{}{})
		c.brokers[2].unreachable.Store(old.id, struct{}{}) // the final fetch would stop its appends
		if !c.elect("t", 0, 2) {
			t.Fatal("no election")
		}
		synctest.Wait()
		c.brokers[2].unreachable.Clear()
		if err := w.write(old, "t", 0, "aborted"); err == nil {
			t.Fatal("a leader that was replaced acknowledges")
		}
		w.end(false)
		time.Sleep(time.Second)
		early := w.completed()
		if early {
			w.add("t", 0)
		}
		if !c.elect("t", 0, 1) {
			t.Fatal("no second election")
		}
		old.holdMetadata(false)
		synctest.Wait()
		old.unreachable.Clear()
		if !early {
			eventually(t, "the end of the transaction", w.completed)
			w.add("t", 0)
		}
		w.end(true)
		eventually(t, "the end of the next one", w.completed)
		if got := c.leader("t", 0).committed("t", 0); got != "up to 3 without 1" {
			t.Errorf("readers of committed records see %s", got)
		}
	})
}

// An abort marker is lost, and the producer starts its next epoch before a leader notices. Its next
// commit must exclude the aborted records.
func TestNextTransactionDoesNotCommitAHangingOne(t *testing.T) {
	for writes, want := range map[bool]string{true: "up to 4 without 1", false: "up to 2 without 1"} {
		t.Run(fmt.Sprint("it writes: ", writes), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 1, Config{})
				topic := c.createTopic("t", 1, []int32{1})
				leader, w := c.leader("t", 0), c.writer("w")
				synctest.Wait() // let the initial check for hanging transactions finish
				w.epochs = true
				w.add("t", 0)
				must(t, w.write(leader, "t", 0, "aborted"))
				w.abortWithoutMarker(leader, topic)
				w.add("t", 0)
				if writes {
					eventually(t, "the next record", func() bool { return !errors.Is(w.write(leader, "t", 0, "committed"), ErrNotLeader) })
				}
				w.end(true)
				eventually(t, "its end", w.completed)
				if got := leader.committed("t", 0); got != want {
					t.Errorf("%s, want %s", got, want)
				}
			})
		})
	}
}

// Recovered metadata has a committed transaction with pending markers. They must not commit the
// producer's next transaction.
func TestRecoveryCommitsNoOpenTransaction(t *testing.T) {
	for _, x := range []struct{ epochs, backup, continued bool }{
		{backup: true, continued: true},
		{epochs: true, backup: true, continued: true},
		{epochs: true, continued: true},
		{epochs: true, backup: true},
		{epochs: true},
		{},
	} {
		t.Run(fmt.Sprintf("%+v", x), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 1, Config{})
				c.createTopic("t", 1, []int32{1})
				b, w := c.leader("t", 0), c.writer("w")
				w.epochs = x.epochs
				w.add("t", 0)
				must(t, w.write(b, "t", 0, "committed"))
				b.stop()
				c.fence(1, true)
				w.end(true)
				known := c.backup()
				if x.backup {
					known.Outdated()
				}
				var aborted []AbortedTransaction
				if x.continued {
					aborted = []AbortedTransaction{{ProducerID: w.producer.ID, First: 2}}
					b.start()
					eventually(t, "its end", w.completed)
					w.add("t", 0)
					must(t, w.write(c.leader("t", 0), "t", 0, "open"))
				}
				c.restoreMetadata(known)
				b.start()
				eventually(t, "its end", w.completed)
				l := c.leader("t", 0).m.replicas.Find(id.TopicPartition{Topic: "t"}).Status().Log
				eventually(t, "all transactions in the log to end", func() bool { return len(l.Producers().OpenTransactions()) == 0 })
				if got, err := l.Aborted(0, l.LogEnd()); err != nil || !slices.Equal(got, aborted) {
					t.Errorf("aborted transactions %v, want %v: %v", got, aborted, err)
				}
			})
		})
	}
}

// A producer that writes nothing is forgotten after producer.id.expiration.ms, unless its transaction is open.
func TestSilentProducersExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{ProducerExpiry: expireEvery * 3 / 2})
		c.createTopic("t", 1, []int32{1})
		b, open, ended := c.leader("t", 0), c.writer("open"), c.writer("ended")
		for _, w := range []*writer{open, ended} {
			w.add("t", 0)
			must(t, w.write(b, "t", 0, w.id))
		}
		ended.end(true)
		eventually(t, "its end", ended.completed)
		for _, want := range []int{2, 1} {
			for range expireEvery / time.Minute {
				c.doAfter(time.Minute, &statepb.Command{Body: &statepb.Command_Tick{Tick: &statepb.Tick{}}})
			}
			time.Sleep(time.Minute)
			if got, err := b.m.Producers("t", 0); err != nil || len(got) != want || got[0].ID != open.producer.ID {
				t.Errorf("producers %+v, want %d: %v", got, want, err)
			}
		}
	})
}

// A short producer.id.expiration.ms does not wait for the default check interval.
func TestShortProducerExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{ProducerExpiry: 30 * time.Second})
		c.createTopic("t", 1, []int32{1})
		b, w := c.leader("t", 0), c.writer("w")
		w.add("t", 0)
		must(t, w.write(b, "t", 0, w.id))
		w.end(true)
		eventually(t, "its end", w.completed)
		for _, want := range []int{1, 0} {
			c.doAfter(20*time.Second, &statepb.Command{Body: &statepb.Command_Tick{Tick: &statepb.Tick{}}})
			time.Sleep(5 * time.Second)
			if got, err := b.m.Producers("t", 0); err != nil || len(got) != want {
				t.Errorf("producers %+v, want %d: %v", got, want, err)
			}
		}
	})
}
