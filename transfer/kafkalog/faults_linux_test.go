package kafkalog

import (
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/transfer/migrate/filefault"
)

// mixedBroker has a sealed segment in the old format, one with transactions, and an active one.
func mixedBroker(t *testing.T) *fakeBroker {
	k := newBroker(t, 1)
	k.produce(2)
	k.roll()
	k.magic = 2
	k.produceInTransaction(1, 0)
	k.endTransaction(1, false)
	k.roll()
	k.produce(2)
	k.checkpoint(logStartFile, 0)
	k.checkpoint(highWatermarkFile, k.end)
	return k
}

// importTolerates has the operations that an import can do without.
var importTolerates = []string{
	`link .*`,                  // the segment is copied instead
	`(open|list) 001/events-0`, // the second listing only detects changes
}

// sameOutcome remembers its first value, which is that of the run without a fault, and compares later ones with it.
type sameOutcome struct{ want any }

func (s *sameOutcome) expect(t *testing.T, got any) {
	t.Helper()
	if s.want == nil {
		s.want = got
	}
	if !reflect.DeepEqual(got, s.want) {
		t.Fatalf("got %.500s, want %.500s", fmt.Sprint(got), fmt.Sprint(s.want))
	}
}

func TestFailedImportCanBeRepeated(t *testing.T) {
	t.Parallel()
	var outcome sameOutcome
	filefault.Plan{Tolerated: importTolerates}.Each(t, func(t *testing.T, fault *filefault.Fault) {
		k := mixedBroker(t)
		defer unchanged(t, k.dir())()
		ids := map[string]id.TopicID{events.Topic: eventsID}
		var summaries []Summary
		importAll := func() error {
			_, err := Prepare(t.Context(), []Dir{k.Dir}, Options{TopicIDs: ids})
			if err == nil {
				summaries, _, err = Finish(t.Context(), []Dir{k.Dir}, ids, Options{})
			}
			return err
		}
		err := fault.During(importAll)
		if err != nil {
			check(t, importAll())
		}
		l := openLog(t, k.imported())
		sameRecords(t, readLog(t, l), k.records())
		summaries[0].CheckpointMs = 0
		outcome.expect(t, []any{summaries, abortedIn(t, l)})
	})
}

// Prepare has imported the first batches. Finish resumes that copy, and skips a corrupt batch of a later segment.
func TestFailedReadIsNotTakenForCorruptionThatWasGivenUp(t *testing.T) {
	t.Parallel()
	var outcome sameOutcome
	plan := filefault.Plan{
		Spared:    []string{`(open|create|stat|list|sync|link|rename|remove|mkdir) .*`},
		Tolerated: []string{`read 001/events-0/0+\.log`}, // the copy begins again
		Transient: true,
	}
	plan.Each(t, func(t *testing.T, fault *filefault.Fault) {
		k := newBroker(t, 1)
		k.produce(2)
		k.prepare()
		k.produce(1)
		k.roll()
		k.magic = 2
		k.produce(3)
		damaged := k.active()
		k.roll()
		data := damaged.bytes()
		data[len(damaged.entries[0].data)+100] ^= 1
		check(t, os.WriteFile(k.path(damaged), data, 0o640))
		k.Corrupt = []string{SegmentKey(k.path(damaged))}
		err := fault.During(func() error {
			_, _, err := Finish(t.Context(), []Dir{k.Dir}, map[string]id.TopicID{events.Topic: eventsID}, Options{})
			return err
		})
		if err != nil {
			k.finish()
		}
		got := readLog(t, openLog(t, k.imported()))
		if len(got) != len(k.records())-2 {
			t.Fatalf("the import has %d of %d records", len(got), len(k.records()))
		}
		outcome.expect(t, got)
	})
}

func TestFailedExportOfAGeneratedLogIsReported(t *testing.T) {
	t.Parallel()
	plan := filefault.Plan{Spared: []string{`(open|stat|list) .*`, `\w+ .*-checkpoint.*`}}
	plan.Each(t, func(t *testing.T, fault *filefault.Fault) {
		dir := t.TempDir()
		batches := []GeneratedBatch{{Records: []record.Record{{Key: []byte("k")}}, Transactional: true}}
		generated := []GeneratedLog{{Topic: events.Topic, Format: Format{Magic: 2}, Batches: batches}}
		err := fault.During(func() error {
			_, err := Export(t.Context(), dir, nil, generated, ExportOptions{})
			return err
		})
		if err == nil && len(readKafka(t, filepath.Join(dir, "events-0"))) != 1 {
			t.Error("the record is missing")
		}
	})
}

func TestFailedAlignmentCanBeRepeated(t *testing.T) {
	t.Parallel()
	plan := filefault.Plan{Tolerated: []string{`(open|read) .*\.log`}}
	plan.Each(t, func(t *testing.T, fault *filefault.Fault) {
		leader, k := newBroker(t, 2), newBroker(t, 2)
		leader.produce(1)
		k.produce(2)
		k.roll()
		k.produce(1)
		summary, _ := leader.finish()
		k.finish()
		defer unchanged(t, k.dir())()
		align := func() error {
			_, err := Align(t.Context(), []Dir{k.Dir}, map[id.TopicPartition]Summary{events: summary})
			return err
		}
		err := fault.During(align)
		if err != nil {
			check(t, align())
		}
		got := readLog(t, openLog(t, k.imported()))
		if len(got) == 0 && fault.Hits(`read .*\.log`) {
			return // what cannot be compared is truncated
		}
		sameRecords(t, got, leader.records())
	})
}

func TestFailedExportCanBeRepeated(t *testing.T) {
	t.Parallel()
	plan := filefault.Plan{Tolerated: []string{
		`link .*`, `\w+ 001/events-0/.*`, // the segment is written instead of linked
		`(open|list) 001/.*/events-0`, // only a dry run needs these listings
	}}
	for name, format := range map[string]Format{"v1": {Magic: 1}, "v2": {Magic: 2, TopicIDs: true}} {
		t.Run(name, func(t *testing.T) {
			var outcome sameOutcome
			plan.Each(t, func(t *testing.T, fault *filefault.Fault) {
				k := mixedBroker(t)
				k.finish()
				defer unchanged(t, k.Source)()
				dir := filepath.Join(t.TempDir(), "kafka")
				replicas := []ExportReplica{{Topic: events.Topic, TopicID: eventsID, Path: k.imported(), Adopted: k.dir(), Format: format}}
				export := func() error {
					_, err := Export(t.Context(), dir, replicas, nil, ExportOptions{Staying: []string{filepath.Join(k.Source, "other-0")}})
					return err
				}
				err := fault.During(export)
				if err != nil {
					check(t, export())
				}
				ends, err := readOffsets(filepath.Join(dir, highWatermarkFile))
				check(t, err)
				outcome.expect(t, []any{readKafka(t, filepath.Join(dir, "events-0")), ends})
			})
		})
	}
}

func digestsIn(t *testing.T, dir string) map[string]string {
	files := filesIn(t, dir)
	for name, content := range files {
		files[name] = fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(content)))
	}
	return files
}

// A single failure costs a followed replica at most a new beginning.
func TestFollowedExportOutlastsEachFailure(t *testing.T) {
	t.Parallel()
	plan := filefault.Plan{
		Spared:    []string{`\w+ 001/events-0/leader-epoch-checkpoint`}, // without it, the first epoch begins later
		Tolerated: []string{".*"},
		Transient: true,
	}
	for name, magic := range map[string]int8{"v0": 0, "v2": 2} {
		t.Run(name, func(t *testing.T) {
			var outcome sameOutcome
			plan.Each(t, func(t *testing.T, fault *filefault.Fault) {
				l := newLiveLog(t, magic)
				for range 2 {
					l.produce(2)
					l.roll()
				}
				l.produce(1)
				l.produceInTransaction(1)
				l.round()
				l.endTransaction(1, false)
				l.produce(1)
				l.roll()
				check(t, l.Retention().SetLogStart(6, l.now))
				replicas := []ExportReplica{l.replica}
				err := fault.During(func() error {
					err := l.following.Round(t.Context(), replicas, RoundOptions{})
					if err != nil {
						return err
					}
					_, err = l.following.Finish(t.Context(), replicas, nil, nil, func(error) {})
					return err
				})
				if err == nil {
					outcome.expect(t, digestsIn(t, l.exported()))
				} else if !fault.Hits(`\w+ 002/export(/[\w-]+-checkpoint.*)?`, `remove 002/export/events-0`) {
					t.Fatal(err)
				}
			})
		})
	}
}

func TestFollowedReplicaReportsAStagingDirectoryThatItCannotPrepare(t *testing.T) {
	t.Parallel()
	plan := filefault.Plan{Volatile: []string{"001"}}
	plan.Each(t, func(t *testing.T, fault *filefault.Fault) {
		dir := t.TempDir()
		check(t, os.Mkdir(filepath.Join(dir, "deleted-0"), 0o755))
		err := fault.During(func() error {
			following, err := Follow(dir)
			if err != nil {
				return err
			}
			return following.Close()
		})
		names, _ := readNames(dir)
		if err == nil && len(names) > 0 {
			t.Errorf("an earlier export has left %v", names)
		}
	})
}

func TestLeaderSendsAllRecordsOrReportsTheFailure(t *testing.T) {
	t.Parallel()
	var outcome sameOutcome
	plan := filefault.Plan{Tolerated: []string{`read .*\.log`}} // a failed read counts as a change of the segment
	plan.Each(t, func(t *testing.T, fault *filefault.Fault) {
		l := newLiveLog(t, 2)
		l.produce(3)
		l.round()
		l.produce(1)
		check(t, l.Close())
		var chunk Chunk
		err := fault.During(func() error {
			own, err := l.following.ReadStoppedLog(l.replica.Path)
			if err == nil {
				chunk, err = own.Chunk(Place{Offset: 6})
			}
			return err
		})
		if err == nil {
			outcome.expect(t, []any{chunk.Batches, chunk.Next})
		}
	})
}

// A rehearsal, a survey and a preview of retention only read the import.
func TestFailedInspectionLeavesAUsableImport(t *testing.T) {
	t.Parallel()
	ids := map[string]id.TopicID{events.Topic: eventsID}
	optional := []string{`\w+ 001/events-0/(0+7\.log|\d+\.timeindex)`, `open .*/scratch/migration.progress/events-0`}
	plan := filefault.Plan{Tolerated: slices.Concat(importTolerates, optional), Volatile: []string{".*"}}
	for name, inspect := range map[string]func(*fakeBroker) error{
		"rehearsal": func(k *fakeBroker) error {
			var r Rehearsal
			err := r.Rehearse(k.t.Context(), k.Dir, filepath.Join(k.Source, "__barnabas-0", "scratch"), ids, Options{})
			return errors.Join(append(r.Failures, err)...)
		},
		"survey": func(k *fakeBroker) error {
			_, err := Survey(k.t.Context(), k.Dir, func(id.TopicPartition) bool { return true })
			return err
		},
		"retention": func(k *fakeBroker) error {
			limits := map[id.TopicPartition]Retention{events: {Ms: 1, Bytes: -1}}
			return PreviewRetention(k.t.Context(), k.Dir, limits, time.Now(), map[string]Expired{})
		},
	} {
		t.Run(name, func(t *testing.T) {
			plan.Each(t, func(t *testing.T, fault *filefault.Fault) {
				k := mixedBroker(t)
				k.prepare()
				defer unchanged(t, k.dir())()
				_ = fault.During(func() error { return inspect(k) })
				k.finish()
				sameRecords(t, readLog(t, openLog(t, k.imported())), k.records())
			})
		})
	}
}
