package kafkalog

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// These tests follow a log that the broker's own code writes, and compare the result with Export's.

// unsynced spares the tests the disk's latency.
type unsynced struct{ vfs.FS }

type unsyncedFile struct{ vfs.File }

func (unsyncedFile) Sync() error      { return nil }
func (unsynced) SyncDir(string) error { return nil }

func (u unsynced) Create(name string) (vfs.File, error) {
	f, err := u.FS.Create(name)
	return unsyncedFile{f}, err
}

// liveLog is a replica on a running node, with the export that follows it.
type liveLog struct {
	*log.Log
	t         *testing.T
	replica   ExportReplica
	following *Following
	epoch     id.LeaderEpoch
	now       int64
	sequences map[int64]int32 // by producer
	restarts  []error
}

func newLiveLog(t *testing.T, magic int8) *liveLog {
	return followLog(t, filepath.Join(t.TempDir(), "events-0"), magic)
}

func followLog(t *testing.T, dir string, magic int8) *liveLog {
	l, _, err := log.Open(unsynced{vfs.OS()}, dir, log.Config{}, 0)
	check(t, err)
	following, err := Follow(filepath.Join(t.TempDir(), "export"))
	check(t, err)
	t.Cleanup(func() { check(t, following.Close()) })
	t.Cleanup(func() { _ = l.Abandon() })
	return &liveLog{Log: l, t: t, following: following, epoch: 7, now: 1000, sequences: map[int64]int32{},
		replica: ExportReplica{Topic: "events", TopicID: eventsID, Path: dir, Format: Format{Magic: magic}}}
}

func (l *liveLog) append(h record.BatchHeader, key string, value []byte) {
	l.now++
	records := []record.Record{{Timestamp: l.now, Key: []byte(key), Value: value}, {Offset: 1, Timestamp: l.now, Key: []byte(key + "'"), Value: value}}
	b, err := record.NewCodecs(0).Build(nil, h, records)
	check(l.t, err)
	_, err = l.AppendAsLeader(b, l.epoch, l.now)
	check(l.t, err)
}

func (l *liveLog) value() []byte { return fmt.Appendf(nil, "%2000d", l.now) }

func (l *liveLog) produce(batches int) {
	for i := range batches {
		l.append(record.PlainHeader(), fmt.Sprint(i%3), l.value())
	}
}

func (l *liveLog) produceInTransaction(producer int64) {
	h := record.PlainHeader()
	h.Transactional, h.ProducerID, h.ProducerEpoch, h.BaseSequence = true, producer, 0, l.sequences[producer]
	l.sequences[producer] += 2
	l.append(h, fmt.Sprint("t", l.now%2), l.value())
}

func (l *liveLog) endTransaction(producer int64, commit bool) {
	b, err := record.AppendMarker(nil, record.Marker{ProducerID: producer, Commit: commit})
	check(l.t, err)
	_, err = l.AppendAsLeader(b, l.epoch, l.now)
	check(l.t, err)
}

func (l *liveLog) roll() { check(l.t, l.Roll(l.now)) }

func (l *liveLog) compact(deletesKept int64) {
	l.now++
	_, err := l.Cleaner().Compact(l.t.Context(), log.CompactRules{UpTo: l.LogEnd(), Now: l.now, DeletesKept: deletesKept, DeletesTo: l.LogEnd(), MemoryBytes: 1 << 16})
	check(l.t, err)
}

func (l *liveLog) truncate(to id.Offset) {
	_, err := l.TruncateTo(to)
	check(l.t, err)
	l.epoch++
}

func (l *liveLog) round() {
	l.t.Helper()
	check(l.t, l.following.Round(l.t.Context(), []ExportReplica{l.replica}, RoundOptions{}))
}

func (l *liveLog) exported() string { return filepath.Join(l.following.dir, "events-0") }

func (l *liveLog) finish() Exported {
	l.t.Helper()
	check(l.t, l.Close())
	results, err := l.following.Finish(l.t.Context(), []ExportReplica{l.replica}, nil, nil, func(why error) { l.restarts = append(l.restarts, why) })
	check(l.t, err)
	return results[0]
}

// exportAtOnce returns the partition directory of an export of the stopped log.
func (l *liveLog) exportAtOnce() (string, Exported) {
	dir := filepath.Join(l.t.TempDir(), "kafka")
	results, err := Export(l.t.Context(), dir, []ExportReplica{l.replica}, nil, ExportOptions{})
	check(l.t, err)
	return filepath.Join(dir, "events-0"), results[0]
}

func filesIn(t *testing.T, dir string) map[string]string {
	files := map[string]string{}
	names, err := readNames(dir)
	check(t, err)
	for _, name := range names {
		data, err := os.ReadFile(filepath.Join(dir, name))
		check(t, err)
		files[name] = string(data)
	}
	return files
}

// expectSameFiles finishes the export, which must not need to begin again.
func (l *liveLog) expectSameFiles() {
	l.t.Helper()
	l.finish()
	dir, _ := l.exportAtOnce()
	got, want := filesIn(l.t, l.exported()), filesIn(l.t, dir)
	for name := range want {
		if got[name] != want[name] {
			l.t.Errorf("%s has %d bytes that differ from the %d of an export at once", name, len(got[name]), len(want[name]))
		}
	}
	if len(got) != len(want) || l.restarts != nil {
		l.t.Errorf("got %d files, want %d; restarts: %v", len(got), len(want), l.restarts)
	}
}

// committedState returns what a read_committed consumer sees: each record, and the last value of each key.
func committedState(t *testing.T, dir string) (records []string, values map[string]string) {
	type seen struct{ text, key, value string }
	var all []*seen
	pending := map[int64][]*seen{}
	check(t, new(Bookmark).ReadRecords(t.Context(), dir, 0, func(b record.Batch, r *record.Record) error {
		if marker, ok := b.Marker(); ok {
			for _, s := range pending[b.ProducerID()] {
				if !marker.Commit {
					s.text = ""
				}
			}
			delete(pending, b.ProducerID())
			return nil
		}
		s := &seen{describe(r.Offset, 0, r.Key, r.Value), string(r.Key), string(r.Value)}
		if b.IsTransactional() {
			pending[b.ProducerID()] = append(pending[b.ProducerID()], s)
		}
		all = append(all, s)
		return nil
	}))
	values = map[string]string{}
	for producer, open := range pending {
		values[fmt.Sprint("open transaction ", producer)] = open[0].text
		for _, s := range open {
			s.text = ""
		}
	}
	for _, s := range all {
		if s.text == "" {
			continue
		}
		records = append(records, s.text)
		values[s.key] = s.value
		if s.value == "" {
			delete(values, s.key)
		}
	}
	return records, values
}

// expectSameState allows for records that compaction has removed since they were exported.
func (l *liveLog) expectSameState() {
	l.t.Helper()
	result := l.finish()
	dir, atOnce := l.exportAtOnce()
	got, gotValues := committedState(l.t, l.exported())
	want, wantValues := committedState(l.t, dir)
	for _, r := range want {
		if !slices.Contains(got, r) {
			l.t.Fatalf("%.40s is missing", r)
		}
	}
	if fmt.Sprint(gotValues) != fmt.Sprint(wantValues) || result.Start != atOnce.Start || result.End != atOnce.End {
		squeeze := func(v any) string { return strings.Join(strings.Fields(fmt.Sprint(v)), " ") }
		l.t.Fatalf("got %.300s in %+v, want %.300s in %+v", squeeze(gotValues), result, squeeze(wantValues), atOnce)
	}
}

func TestFollowedExportEqualsAnExportAtOnce(t *testing.T) {
	for magic := range int8(3) {
		l := newLiveLog(t, magic)
		l.round()
		l.produce(7)
		l.round()
		l.produceInTransaction(1)
		l.produceInTransaction(2)
		l.roll()
		l.produce(3)
		l.round()
		l.endTransaction(1, false)
		l.round()
		l.round()
		l.endTransaction(2, true)
		l.produceInTransaction(3)
		l.epoch++
		l.produce(5)
		l.expectSameFiles()
	}
}

func TestFinishReadsOnlyWhatIsNew(t *testing.T) {
	for _, magic := range []int8{0, 2} {
		l := newLiveLog(t, magic)
		l.produce(5)
		l.roll()
		l.produce(50)
		l.round()
		l.produce(1)
		stored, err := filepath.Glob(filepath.Join(l.replica.Path, "*.log"))
		check(t, err)
		for _, segment := range stored { // reading these bytes again would fail
			f, err := os.OpenFile(segment, os.O_WRONLY, 0)
			check(t, err)
			_, err = f.WriteAt([]byte("damage"), 100)
			check(t, errors.Join(err, f.Close()))
		}
		own, err := l.following.ReadStoppedLog(l.replica.Path)
		check(t, err)
		chunk, err := own.Chunk(Place{Offset: 108})
		check(t, err)
		result := l.finish()
		if own.End != 112 || result.End != 112 || chunk.Next.Offset != 112 || l.restarts != nil || (result.WrittenBytes == 0) != (magic == 2) {
			t.Errorf("format %d: the log ends at %d, the chunk at %d, and the export is %+v after %v", magic, own.End, chunk.Next.Offset, result, l.restarts)
		}
	}
}

func TestFollowedExportDropsDeletedRecords(t *testing.T) {
	for _, magic := range []int8{0, 2} {
		l := newLiveLog(t, magic)
		for range 4 {
			l.produce(3)
			l.roll()
		}
		l.produce(1)
		l.round()
		check(t, l.Retention().SetLogStart(6, l.now))
		l.round()
		if _, err := os.Stat(filepath.Join(l.exported(), segmentName(0, ".log"))); err == nil {
			t.Errorf("format %d: a deleted segment keeps its space", magic)
		}
		check(t, l.Retention().SetLogStart(15, l.now)) // within a batch
		l.expectSameFiles()
	}
}

func TestExportContinuesInACompactedSegment(t *testing.T) {
	for _, magic := range []int8{1, 2} {
		l := newLiveLog(t, magic)
		l.produce(6)
		l.round()
		l.produce(6)
		l.roll()
		l.produce(1)
		l.compact(math.MaxInt64)
		l.expectSameState()
		if got := readKafka(t, l.exported()); l.restarts != nil || !strings.HasPrefix(got[0], "0 ") {
			t.Errorf("format %d: the export begins with %.20s, after %v", magic, got[0], l.restarts)
		}
	}
}

func TestExportBeginsAgainRatherThanMissATombstone(t *testing.T) {
	l := newLiveLog(t, 2)
	l.produce(3)
	l.round()
	l.append(record.PlainHeader(), "0", nil)
	for range 3 { // the tombstone outlives the first compaction
		l.append(record.PlainHeader(), "other", l.value())
		l.roll()
		l.compact(1)
	}
	l.expectSameState()
	if len(l.restarts) != 1 {
		t.Errorf("restarts: %v", l.restarts)
	}
}

func TestExportForgetsTruncatedRecords(t *testing.T) {
	for name, rewritten := range map[string]int{"shorter": 0, "as long": 2, "longer": 4} {
		for _, inPause := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " ", inPause), func(t *testing.T) {
				l := newLiveLog(t, 2)
				l.produce(5)
				l.round()
				l.truncate(6)
				l.produce(rewritten)
				if !inPause {
					l.round()
					l.expectSameFiles()
					return
				}
				l.finish()
				dir, _ := l.exportAtOnce()
				sameRecords(t, readKafka(t, l.exported()), readKafka(t, dir))
			})
		}
	}
}

func TestFollowerEndsWithItsLeadersRecords(t *testing.T) {
	for _, stopped := range []bool{false, true} {
		leader, l := newLiveLog(t, 0), newLiveLog(t, 0)
		leader.produce(3)
		l.produce(5)
		leader.epoch++
		leader.produceInTransaction(1)
		leader.produce(1)
		leader.endTransaction(1, false)
		check(t, l.following.Round(t.Context(), []ExportReplica{l.replica}, RoundOptions{NodeStopped: stopped}))
		check(t, leader.Close())
		theirs, err := ReadStoppedLog(leader.replica.Path)
		check(t, err)
		l.replica.Leader = &theirs.Position
		l.replica.Fetch = func(_ context.Context, from Place) (Chunk, error) { return theirs.Chunk(from) }
		l.finish()
		dir, _ := leader.exportAtOnce()
		sameRecords(t, readKafka(t, l.exported()), readKafka(t, dir))
		if (l.restarts == nil) != stopped {
			t.Errorf("with a stopped node %v, the restarts are %v", stopped, l.restarts)
		}
	}
}

func TestCorruptionFailsTheRoundBeforeAnyPause(t *testing.T) {
	l := newLiveLog(t, 2)
	l.produce(3)
	f, err := os.OpenFile(filepath.Join(l.replica.Path, segmentName(0, ".log")), os.O_WRONLY, 0)
	check(t, err)
	_, err = f.WriteAt([]byte("damage"), 100)
	check(t, errors.Join(err, f.Close()))
	err = l.following.Round(t.Context(), []ExportReplica{l.replica}, RoundOptions{})
	if !strings.Contains(fmt.Sprint(err), "restore the segment") {
		t.Errorf("got %v", err)
	}
}

func TestSkippedCorruptionCostsOnlyTheRestOfItsSegment(t *testing.T) {
	for _, magic := range []int8{1, 2} {
		l := newLiveLog(t, magic)
		l.produce(3)
		l.roll()
		l.produce(3)
		l.round()
		intact, _ := l.exportAtOnce()
		all, _ := committedState(t, intact)
		first := filepath.Join(l.replica.Path, segmentName(0, ".log"))
		data, err := os.ReadFile(first)
		check(t, err)
		data[len(data)/2] ^= 1 // in the second batch
		check(t, errors.Join(os.WriteFile(first, data, 0o600), l.following.keepOnly(nil)))

		l.replica.SkipsCorruption = true
		l.round()
		result := l.finish()
		got, _ := committedState(t, l.exported())
		want := slices.Concat(all[:2], all[6:]) // each batch has two
		if !slices.Equal(got, want) || result.Losses.CorruptLogs != 1 {
			t.Errorf("format %d: got %d records, want %d; losses: %+v", magic, len(got), len(want), result.Losses)
		}
	}
}

func TestExportFollowsChangesOfTheTopic(t *testing.T) {
	for name, change := range map[string]func(*ExportReplica){
		"format": func(r *ExportReplica) { r.Format.Magic = 0 },
		"ID":     func(r *ExportReplica) { r.TopicID[0]++ },
	} {
		t.Run(name, func(t *testing.T) {
			l := newLiveLog(t, 2)
			l.replica.Format.TopicIDs = true
			l.produce(3)
			l.round()
			change(&l.replica)
			l.expectSameFiles()
		})
	}
	l := newLiveLog(t, 2)
	l.produce(3)
	l.round()
	check(t, os.RemoveAll(l.replica.Path))
	l.round()
	if names, _ := readNames(l.following.dir); len(names) > 0 {
		t.Errorf("a deleted topic has left %v", names)
	}
}

func TestInterruptedRoundLosesNothing(t *testing.T) {
	l := newLiveLog(t, 0)
	l.produce(10)
	ctx, interrupt := context.WithCancel(t.Context())
	err := l.following.Round(ctx, []ExportReplica{l.replica}, RoundOptions{Progress: func(done, total int64) {
		if done > total/2 {
			interrupt()
		}
	}})
	if !errors.Is(err, context.Canceled) || len(readKafka(t, l.exported())) != 10 {
		t.Fatalf("got %v with %d records", err, len(readKafka(t, l.exported())))
	}
	l.expectSameFiles()
}

func TestFollowedExportLinksKafkasOldSegments(t *testing.T) {
	for _, linkOld := range []bool{false, true} {
		k := newBroker(t, 0)
		k.LinkOld = linkOld
		k.produce(3)
		k.roll()
		k.produce(3)
		k.finish()
		l := followLog(t, k.imported(), 0)
		l.replica.Adopted = k.dir()
		l.round()
		l.produce(2)
		l.expectSameFiles()
		original, err := os.Stat(k.path(k.segments[0]))
		check(t, err)
		if !isStill(filepath.Join(l.exported(), segmentName(0, ".log")), original) {
			t.Errorf("with LinkOld %v, the sealed segment was copied", linkOld)
		}
	}
}

// The node also acts in the middle of rounds, from the callback for progress.
func TestRandomHistoriesExportTheCommittedState(t *testing.T) {
	seed := testtool.Seed(t)
	for history := range uint64(30) {
		t.Run(fmt.Sprint(history), func(t *testing.T) {
			t.Parallel()
			random := rand.New(rand.NewPCG(seed, history))
			l := newLiveLog(t, int8(random.IntN(3)))
			act := func() {
				switch random.IntN(10) {
				case 0, 1:
					l.produce(1 + random.IntN(4))
				case 2:
					l.append(record.PlainHeader(), fmt.Sprint(random.IntN(3)), nil)
				case 3:
					l.produceInTransaction(random.Int64N(2))
				case 4, 5:
					l.endTransaction(random.Int64N(2), random.IntN(2) == 0)
				case 6, 7:
					l.roll()
				case 8:
					l.compact(random.Int64N(20))
				default:
					l.epoch++
				}
			}
			for range 10 {
				act()
			}
			interruptions := 3
			check(t, l.following.Round(t.Context(), []ExportReplica{l.replica}, RoundOptions{Progress: func(_, _ int64) {
				for ; interruptions > 0 && random.IntN(2) == 0; interruptions-- {
					l.roll()
					l.compact(1)
				}
			}}))
			for range 40 {
				act()
				if random.IntN(5) == 0 {
					l.round()
				}
			}
			l.expectSameState()
		})
	}
}
