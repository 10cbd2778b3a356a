package kafkalog

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// corruptFirstBatch changes a record in the first segment of the import, which must be a copy.
func (k *fakeBroker) corruptFirstBatch() {
	path := filepath.Join(k.imported(), segmentName(0, ".log"))
	data, err := os.ReadFile(path)
	check(k.t, err)
	data[100] ^= 1
	check(k.t, os.WriteFile(path, data, 0o640))
}

func TestReplicaWithoutItsActiveSegmentIsUnprepared(t *testing.T) {
	k := twoSegments(t, 2, "a")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	sealed := int64(len(k.segments[0].bytes()))
	_, err := Prepare(ctx, []Dir{k.Dir}, Options{Progress: func(done, _ int64) {
		if done > sealed {
			cancel()
		}
	}})
	if !errors.Is(err, context.Canceled) {
		t.Fatalf("Prepare returned %v", err)
	}
	if r := k.rehearse(); !slices.Equal(r.Unprepared, []string{"events-0"}) || r.Logs != nil || r.Failures != nil {
		t.Errorf("got %+v", r)
	}
}

func TestRehearsalLeavesOutASegmentThatItCannotLink(t *testing.T) {
	k := twoSegments(t, 2, "a")
	k.prepare()
	moveBehindSymlink(t, k.path(k.segments[0]))
	if r := k.rehearse(); r.Records != 4 || r.Failures != nil {
		t.Errorf("got %+v", r)
	}
}

func TestRehearsalDiscardsADamagedImportOfATrimmedOrCompactedLog(t *testing.T) {
	for name, damage := range map[string]func(*fakeBroker){
		"corrupt below the log start offset": func(k *fakeBroker) {
			k.checkpoint(logStartFile, 2)
			k.checkpoint(cleanerFile, k.end)
			k.corruptFirstBatch()
		},
		"corrupt where only recovery reads": func(k *fakeBroker) {
			k.checkpoint(logStartFile, k.end-2) // beyond the first digest sample
			k.corruptFirstBatch()
			check(k.t, os.Truncate(filepath.Join(k.imported(), segmentName(0, ".index")), 3))
		},
		"records missing from a compacted log": func(k *fakeBroker) {
			k.checkpoint(cleanerFile, k.end)
			check(k.t, os.Truncate(filepath.Join(k.imported(), segmentName(0, ".log")), 0))
		},
	} {
		k := newBroker(t, 1)
		k.produce(40)
		k.roll()
		k.prepare()
		damage(k)
		first := k.rehearse()
		second := k.rehearse()
		if len(first.Failures) != 1 || len(second.Unprepared) != 1 {
			t.Errorf("%s: %+v, then %+v", name, first, second)
		}
	}
}

// The follower is so far behind that it has only the leader's first suffix, and its leader epoch alone would keep it.
func TestAlignEmptiesAReplicaWhoseDigestIsUnreadable(t *testing.T) {
	leader := newBroker(t, 2)
	leader.produce(10)
	leader.checkpoint(logStartFile, 2)
	authority, _ := leader.finish()
	for corrupt, want := range map[bool]id.Offset{false: 8, true: 0} {
		k := newBroker(t, 2)
		k.produce(4)
		k.finish()
		if corrupt {
			k.corruptFirstBatch()
		}
		results, err := Align(t.Context(), []Dir{k.Dir}, map[id.TopicPartition]Summary{events: authority})
		if err != nil || results[0].Kept != want {
			t.Errorf("corrupt=%t: got %+v, %v; want end offset %d", corrupt, results, err, want)
		}
	}
}
