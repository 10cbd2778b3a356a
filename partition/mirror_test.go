package partition

import (
	"bytes"
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// mirrorFixture is three brokers that mirror partition t-0 from a source whose log the test edits.
type mirrorFixture struct {
	*cluster
	topic id.TopicID
	fake  *kfake.Cluster

	source     sync.Mutex
	start, end id.Offset
	batches    []record.Batch
	servesV1   bool // the source stores message format v1
}

func newMirrorFixture(t *testing.T, start id.Offset) *mirrorFixture {
	t.Parallel()
	fake := kfake.MustCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	t.Cleanup(fake.Close)
	f := &mirrorFixture{cluster: newCluster(t, 3, Config{}), topic: id.TopicID{1}, fake: fake, start: start, end: start}
	for _, key := range []kmsg.Key{kmsg.Fetch, kmsg.ListOffsets} {
		fake.ControlKey(key.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
			fake.KeepControl()
			time.Sleep(10 * time.Millisecond) // in place of a long poll
			return f.serve(req), nil, true
		})
	}
	f.command((&state.Mirror{Name: "m", Servers: fake.ListenAddrs()}).Put())
	return f
}

func (f *mirrorFixture) command(cmd *statepb.Command) {
	f.t.Helper()
	if res := f.do(cmd); res.Code != statepb.Code_OK {
		f.t.Fatal(res)
	}
}

func (f *mirrorFixture) begin() {
	f.command(&statepb.Command{Body: &statepb.Command_MirrorTopic{MirrorTopic: &statepb.MirrorTopic{Mirror: "m",
		Topic: &statepb.CreateTopic{Name: "t", TopicId: f.topic[:], Assignments: []*statepb.Assignment{{Replicas: []int32{1, 2, 3}}}}}}})
}

func (f *mirrorFixture) resync() {
	f.command(&statepb.Command{Body: &statepb.Command_RequestRewind{RequestRewind: &statepb.RequestRewind{Mirror: "m",
		Partitions: []*statepb.TopicPartitions{{TopicId: f.topic[:], Partitions: []int32{0}}}}}})
}

// serve returns one batch per fetch.
func (f *mirrorFixture) serve(request kmsg.Request) kmsg.Response {
	f.source.Lock()
	defer f.source.Unlock()
	if req, ok := request.(*kmsg.ListOffsetsRequest); ok {
		offset := f.end
		if req.Topics[0].Partitions[0].Timestamp == TimestampEarliest {
			offset = f.start
		}
		return &kmsg.ListOffsetsResponse{Version: req.Version, Topics: []kmsg.ListOffsetsResponseTopic{{Topic: "t",
			Partitions: []kmsg.ListOffsetsResponseTopicPartition{{Offset: int64(offset)}}}}}
	}
	req, p := request.(*kmsg.FetchRequest), kmsg.NewFetchResponseTopicPartition()
	if at := id.Offset(req.Topics[0].Partitions[0].FetchOffset); at < f.start || at > f.end {
		p.ErrorCode, p.HighWatermark = kerr.OffsetOutOfRange.Code, -1
	} else {
		p.LogStartOffset, p.HighWatermark = int64(f.start), int64(f.end)
		if i := slices.IndexFunc(f.batches, func(b record.Batch) bool { return b.LastOffset() >= at }); i >= 0 {
			p.RecordBatches = bytes.Clone(f.batches[i])
		}
		if f.servesV1 {
			down, err := record.NewCodecs(0).DownConvert(nil, p.RecordBatches, record.DownRules{Magic: 1, MaxBytes: 1 << 20})
			if err != nil {
				f.t.Error(err)
			}
			p.RecordBatches = down.Set
		}
	}
	return &kmsg.FetchResponse{Version: req.Version, Topics: []kmsg.FetchResponseTopic{{Topic: "t", TopicID: req.Topics[0].TopicID,
		Partitions: []kmsg.FetchResponseTopicPartition{p}}}}
}

// put replaces the source's log from an offset on with one batch.
func (f *mirrorFixture) put(at id.Offset, epoch id.LeaderEpoch, b record.Batch) {
	f.source.Lock()
	defer f.source.Unlock()
	b.Assign(at, epoch)
	f.batches = append(slices.DeleteFunc(f.batches, func(old record.Batch) bool { return old.BaseOffset() >= at }), b)
	f.end = b.LastOffset() + 1
}

func (f *mirrorFixture) deleteBelow(start id.Offset) {
	f.source.Lock()
	defer f.source.Unlock()
	f.start, f.end = start, max(f.end, start)
}

// expect waits until one broker after another serves exactly these records, with a full ISR.
func (f *mirrorFixture) expect(start id.Offset, want map[id.Offset]string) {
	f.t.Helper()
	for _, b := range []id.BrokerID{1, 2, 3, 1} {
		eventually(f.t, "the mirrored records", func() bool {
			if f.partitionState("t", 0).Leader != b {
				f.elect("t", 0, b)
			}
			marks, err := f.brokers[b].m.Marks("t", 0)
			if err != nil || marks.LogStart != start {
				return false
			}
			got, err := f.brokers[b].read("t", 0, start)
			return err == nil && maps.Equal(got, want)
		})
		if isr := f.partitionState("t", 0).ISR; len(isr) != 3 {
			f.t.Fatalf("ISR %v", isr)
		}
	}
}

func (f *mirrorFixture) expectFault(code, reason string) {
	f.t.Helper()
	eventually(f.t, "fault "+code, func() bool {
		all := f.leader("t", 0).m.MirrorStatus()
		return len(all) == 1 && all[0].Fault == code && strings.Contains(all[0].Reason, reason)
	})
}

func TestMirrorKeepsGapsAndEpochs(t *testing.T) {
	f := newMirrorFixture(t, 11) // inside the first batch
	f.put(10, 3, batchOf(t, "deleted", "a"))
	f.put(20, 5, batchOf(t, "b"))
	f.put(30, 70000, batchOf(t, "c"))
	f.begin()
	f.expect(11, map[id.Offset]string{11: "a", 20: "b", 30: "c"})
	f.put(31, 70000, batchOf(t, "d"))
	b, current := f.leader("t", 0), f.partitionState("t", 0).LeaderEpoch
	eventually(t, "the next record", func() bool { return len(b.fetch("t", 0, 31).Records) > 0 })
	for asked, want := range map[id.LeaderEpoch]id.Offset{3: 20, 5: 30, 70000: 32, current: 32, current + 1: -1} {
		if _, end, err := b.m.EndOffsetForEpoch("t", 0, -1, asked); err != nil || end != want || current <= 70000 {
			t.Errorf("in epoch %d, epoch %d ends at %d, want %d: %v", current, asked, end, want, err)
		}
	}
}

func TestMirrorStartsAtTheOffsetOfAnEmptySource(t *testing.T) {
	for name, start := range map[string]id.Offset{"small": 500, "beyond one segment": 1 << 40} {
		t.Run(name, func(t *testing.T) {
			f := newMirrorFixture(t, start)
			f.begin()
			f.expect(start, nil)
			f.put(start, 2, batchOf(t, "a"))
			f.expect(start, map[id.Offset]string{start: "a"})
			for _, b := range f.brokers {
				b.stop()
				b.start()
				eventually(t, "a full ISR", func() bool { return len(f.partitionState("t", 0).ISR) == 3 })
			}
			f.expect(start, map[id.Offset]string{start: "a"})
		})
	}
}

func TestMirrorSetsDivergedRecordsAside(t *testing.T) {
	f := newMirrorFixture(t, 0)
	lost := batchOf(t, "lost", "lost too")
	f.put(0, 0, batchOf(t, "a"))
	f.put(1, 0, lost)
	f.begin()
	copied := map[id.Offset]string{0: "a", 1: "lost", 2: "lost too"}
	f.expect(0, copied)
	f.put(1, 0, batchOf(t, "b", "c")) // the same epoch and end, as at a source without epochs
	f.expect(0, copied)
	f.put(3, 0, batchOf(t, "d"))
	f.expectFault("diverged", "records at offset 2 differ")
	f.expect(0, copied)

	f.resync()
	f.expect(0, map[id.Offset]string{0: "a", 1: "b", 2: "c", 3: "d"})
	r := f.partitionState("t", 0).Rewind
	data, err := vfs.ReadFile(f.brokers[r.Broker].disk, filepath.Join(r.File, "00000000000000000001.log"))
	if r.From != 1 || r.To != 3 || r.Records != 2 || !bytes.Equal(data, lost) {
		t.Errorf("%+v: %q, %v", r, data, err)
	}
}

func TestRetentionOfAMirrorIsSuspendedUntilItsPromotion(t *testing.T) {
	f := newMirrorFixture(t, 0)
	f.put(0, 1, batchAt(t, time.Now().Add(-time.Hour), 1))
	f.begin()
	f.setConfig("t", "retention.ms", "1000")
	eventually(t, "the mirrored record", func() bool { return len(f.leader("t", 0).fetch("t", 0, 0).Records) > 0 })
	if all := f.leader("t", 0).m.PreviewRetention(); len(all) != 1 || all[0].To != 0 {
		t.Errorf("retention would delete %+v", all)
	}
	f.command(&statepb.Command{Body: &statepb.Command_PromoteTopics{PromoteTopics: &statepb.PromoteTopics{Mirror: "m",
		Topics: []*statepb.PromotedTopic{{TopicId: f.topic[:]}}}}})
	eventually(t, "the record to expire", func() bool {
		all := f.leader("t", 0).m.PreviewRetention()
		return len(all) == 1 && all[0].To == 1
	})
}

func TestMirrorStopsWhenRetentionOvertakesIt(t *testing.T) {
	f := newMirrorFixture(t, 0)
	f.put(0, 1, batchOf(t, "a"))
	f.put(1, 1, batchOf(t, "b"))
	f.begin()
	f.expect(0, map[id.Offset]string{0: "a", 1: "b"})
	f.deleteBelow(1)
	f.expect(1, map[id.Offset]string{1: "b"})
	f.deleteBelow(10)
	f.put(10, 1, batchOf(t, "c"))
	f.expectFault("retention", "offsets 2 to 9")
	f.expect(1, map[id.Offset]string{1: "b"})
	f.resync()
	f.expect(10, map[id.Offset]string{10: "c"})
}

func TestMirrorWaitsAtACorruptBatch(t *testing.T) {
	f := newMirrorFixture(t, 0)
	bad := batchOf(t, "b")
	bad[len(bad)-2] ^= 1
	f.put(0, 0, batchOf(t, "a"))
	f.put(1, 0, bad)
	f.begin()
	f.expectFault("corrupt", "offset 1")
	for range 30 { // also across a retry
		time.Sleep(100 * time.Millisecond)
		if all := f.leader("t", 0).m.MirrorStatus(); all[0].Fault != "corrupt" {
			t.Fatal(all)
		}
	}
	f.put(1, 0, batchOf(t, "b"))
	f.expectFault("", "")
	f.expect(0, map[id.Offset]string{0: "a", 1: "b"})
}

func TestFailoverAbortsTransactionsAndForgetsSequences(t *testing.T) {
	f := newMirrorFixture(t, 0)
	open := idempotent(900_000, 0, 0)
	open.Transactional = true
	f.put(0, 0, batchWith(t, idempotent(7, 0, 0), "mirrored"))
	f.put(1, 0, batchWith(t, open, "open"))
	f.begin()
	f.expect(0, map[id.Offset]string{0: "mirrored", 1: "open"})
	b := f.leader("t", 0)
	if res := b.produce("t", 0, -1, time.Minute, batchOf(t, "rejected")); res.Err == nil || f.view().NextProducerID() <= 900_000 {
		t.Fatalf("%+v, next producer ID %d", res, f.view().NextProducerID())
	}
	for _, err := range append(b.m.AbortHanging(t.Context(), []id.TopicPartition{{Topic: "t"}}), b.m.DeleteRecords(t.Context(), []DeleteItem{{Topic: "t", Offset: 1}}, time.Minute)[0].Err) {
		if !errors.Is(err, ErrPolicyViolation) {
			t.Errorf("a change to the mirrored log: %v", err)
		}
	}
	f.command(&statepb.Command{Body: &statepb.Command_PromoteTopics{PromoteTopics: &statepb.PromoteTopics{Mirror: "m",
		Topics: []*statepb.PromotedTopic{{TopicId: f.topic[:]}}}}})
	eventually(t, "the abort", func() bool { return b.committed("t", 0) == "up to 3 without 1" })
	for range 2 { // a local producer with the same ID, and its retry
		if res := b.produce("t", 0, -1, time.Minute, batchWith(t, idempotent(7, 0, 0), "local")); res.Err != nil || res.BaseOffset != 3 {
			t.Errorf("%+v", res)
		}
	}
}
