package partition

import (
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/mirror"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// batch builds "commit", "abort", "key=value", or "tx key=value" in a transaction.
func (f *mirrorFixture) batch(text string) record.Batch {
	const producer = 7
	h := record.PlainHeader()
	text, transactional := strings.CutPrefix(text, "tx ")
	if transactional {
		h = idempotent(producer, 0, 0)
		h.Transactional = true
	}
	b, err := record.AppendMarker(nil, record.Marker{ProducerID: producer, Commit: text == "commit"})
	if key, value, ok := strings.Cut(text, "="); ok {
		b, err = record.NewCodecs(0).Build(nil, h, []record.Record{{Timestamp: 1000, Key: []byte(key), Value: []byte(value)}})
	}
	if err != nil {
		f.t.Fatal(err)
	}
	return b
}

// replace sets the source's whole log at once, one batch per offset. "-" is a compacted offset.
func (f *mirrorFixture) replace(start id.Offset, log string) {
	f.source.Lock()
	defer f.source.Unlock()
	f.start, f.end, f.batches = start, start, nil
	for text := range strings.SplitSeq(log, ",") {
		if text != "-" {
			b := f.batch(text)
			b.Assign(f.end, 0)
			f.batches = append(f.batches, b)
		}
		f.end++
	}
}

func (f *mirrorFixture) awaitStatus(what string, ok func(mirror.Status) bool) {
	f.t.Helper()
	eventually(f.t, what, func() bool { return slices.ContainsFunc(f.leader("t", 0).m.MirrorStatus(), ok) })
}

func (f *mirrorFixture) awaitCaughtUp() {
	f.t.Helper()
	f.awaitStatus("a complete copy", func(s mirror.Status) bool { return s.HighWatermark == f.end && s.Fault == "" })
}

func (f *mirrorFixture) checkpoint(p *statepb.CheckpointPartition, failover bool) {
	c := &statepb.MirrorCheckpoint{Topics: []*statepb.CheckpointTopic{{Name: "t", TopicId: f.topic[:], Partitions: []*statepb.CheckpointPartition{p}}}}
	f.command(&statepb.Command{Body: &statepb.Command_SetMirrorCheckpoint{SetMirrorCheckpoint: &statepb.SetMirrorCheckpoint{Mirror: "m", Checkpoint: c, Failover: failover}}})
}

func TestMirrorCopiesAgainAfterMissingADeletion(t *testing.T) {
	for name, c := range map[string]struct {
		before, after string
		again         bool
	}{
		"tombstone":              {"a=1,b=1", "-,b=1,-,c=1", true},
		"abort marker":           {"b=1,tx a=1", "b=1,-,-,tx c=1,commit", true},
		"abort of a reused key":  {"b=1,tx a=1", "b=1,-,-,tx a=2,commit", true},
		"producer's last marker": {"b=1,tx a=1", "b=1,-,-,c=1", true},
		"overwritten values":     {"a=1,b=1", "-,b=1,-,a=3", false},
		"marker that was copied": {"tx a=1,abort,b=1", "-,-,b=1,-,c=2", false},
		"gap in a transaction":   {"tx a=1", "tx a=1,-,tx b=2,commit", false},
	} {
		t.Run(name, func(t *testing.T) {
			f := newMirrorFixture(t, 0)
			f.replace(0, c.before)
			f.begin()
			f.awaitCaughtUp()
			f.replace(0, c.after)
			f.awaitCaughtUp()
			if r := f.partitionState("t", 0).Rewind; (r != nil && r.From == 0) != c.again {
				t.Fatalf("set aside: %+v", r)
			}
			if name == "tombstone" {
				f.expect(0, map[id.Offset]string{1: "1", 3: "1"})
			}
		})
	}
}

func TestMirrorFollowsAPurge(t *testing.T) {
	f := newMirrorFixture(t, 0)
	f.replace(0, "a=1,tx b=2")
	f.begin()
	f.setConfig("t", "retention.ms", "-1")
	f.awaitCaughtUp()
	f.checkpoint(&statepb.CheckpointPartition{End: 1}, false)
	f.replace(10, "c=3")
	f.awaitCaughtUp()
	if got := f.leader("t", 0).committed("t", 0); got != "up to 11 without 1" {
		t.Errorf("the records that the checkpoint needs: %s", got)
	}
	f.deleteBelow(20)
	f.checkpoint(&statepb.CheckpointPartition{Start: 20, Stable: 20, End: 20}, false)
	f.expect(20, nil)
	if r := f.partitionState("t", 0).Rewind; r != nil {
		t.Errorf("set aside: %+v", r)
	}
}

func TestMirrorRollsBackToACheckpoint(t *testing.T) {
	f := newMirrorFixture(t, 0)
	f.replace(0, "tx a=1,commit,tx a=2,plain=1,commit,tx a=3,commit")
	f.begin()
	f.awaitCaughtUp()
	point := &statepb.CheckpointPartition{Stable: 2, End: 3}
	f.checkpoint(point, false)
	eventually(t, "the limit for compaction", func() bool {
		_, upTo := f.leader("t", 0).m.replicas.Find(id.TopicPartition{Topic: "t"}).Compactable()
		return upTo == 2
	})
	f.checkpoint(point, true)
	f.awaitStatus("the rollback", func(s mirror.Status) bool { return s.RolledBack })
	for n, b := range f.brokers {
		if end := b.m.replicas.Find(id.TopicPartition{Topic: "t"}).HealthyLog().LogEnd(); end != 4 {
			t.Errorf("broker %d ends at %d", n, end)
		}
	}
	if r := f.partitionState("t", 0).Rewind; r.From != 4 || r.To != 7 || r.Records != 1 {
		t.Errorf("set aside: %+v", r)
	}
	f.command(&statepb.Command{Body: &statepb.Command_PromoteTopics{PromoteTopics: &statepb.PromoteTopics{Mirror: "m",
		Topics: []*statepb.PromotedTopic{{TopicId: f.topic[:]}}}}})
	eventually(t, "the abort", func() bool { return f.leader("t", 0).committed("t", 0) == "up to 5 without 1" })
}

func TestMirrorStatusNeverShowsAStaleCopyAsComplete(t *testing.T) {
	f := newMirrorFixture(t, 0)
	f.replace(0, "a=1,b=1")
	f.begin()
	f.awaitCaughtUp()
	leader := f.leader("t", 0)
	f.replace(0, "-,b=1,-,c=1")
	complete := func(s mirror.Status) bool { return s.HighWatermark == f.end && s.Fault == "" }
	for began := time.Now(); !slices.ContainsFunc(leader.m.MirrorStatus(), complete); runtime.Gosched() {
		if time.Since(began) > time.Minute {
			t.Fatal("the copy is not complete")
		}
	}
	if f.partitionState("t", 0).Rewind == nil {
		t.Error("the status combined the end of the stale copy with the state after its rewind")
	}
}
