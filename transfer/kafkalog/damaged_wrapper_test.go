package kafkalog

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool/messageset"
)

// produceDamaged appends a wrapper for two offsets that Kafka's consumers reject, and returns its segment.
func (k *fakeBroker) produceDamaged() *fakeSegment {
	e := entry{base: k.end, data: messageset.Damaged(int64(k.end), k.magic)}
	k.active().entries = append(k.active().entries, e)
	k.appendBytes(e.data)
	k.end += 2
	return k.active()
}

// The active segment is above Kafka's checkpoints here, where a torn write would be dropped in silence.
func TestPrepareRefusesADamagedWrapperAndItsRemedyWorks(t *testing.T) {
	for _, sealed := range []bool{false, true} {
		eachOldBroker(t, func(t *testing.T, k *fakeBroker) {
			k.produce(1)
			key := SegmentKey(k.path(k.produceDamaged()))
			k.produceDamaged()
			k.produce(1)
			if sealed {
				k.roll()
			}
			_, err := Prepare(t.Context(), []Dir{k.Dir}, Options{})
			for _, want := range []string{"import events-0", "(offset 2)", "wrong checksum", "does not help", "--exclude-corrupt " + key} {
				if !strings.Contains(fmt.Sprint(err), want) {
					t.Fatalf("got %v, want an error with %q", err, want)
				}
			}
			k.Corrupt = []string{key}
			k.prepare()
			_, stats := k.finish()
			sameRecords(t, readLog(t, openLog(t, k.imported())), k.records())
			if stats.ExcludedOffsets != 4 {
				t.Errorf("%d offsets are reported as excluded, want 4", stats.ExcludedOffsets)
			}
		})
	}
}

func TestReplicasThatGiveUpADamagedWrapperAreEqual(t *testing.T) {
	var summaries [2]Summary
	for i := range summaries {
		k := newBroker(t, 0)
		k.produce(2)
		if i == 1 {
			k.roll()
		}
		k.Corrupt = []string{SegmentKey(k.path(k.produceDamaged()))}
		k.produce(2)
		summaries[i], _ = k.finish()
	}
	if !summaries[0].Identical(summaries[1]) {
		t.Errorf("the replicas differ: %+v", summaries)
	}
}

func TestOldFormatsThatAnEarlierReleasePreparedAreReadAgain(t *testing.T) {
	for _, magic := range []int8{0, 2} {
		for _, verified := range []bool{false, true} {
			k := newBroker(t, magic)
			k.produce(2)
			k.prepare()
			prepared, err := openTarget(k.Dir)
			check(t, err)
			prepared.state(events).Segments[0].InnerVerified = prepared.state(events).Segments[0].InnerVerified && verified
			check(t, prepared.commit())
			check(t, prepared.fs.Close())
			if readAgain := k.prepare().ReadBytes > 0; readAgain != (magic == 0 && !verified) {
				t.Errorf("format v%d, verified=%t: read again: %t", magic, verified, readAgain)
			}
		}
	}
}

func TestOnlyDamageInsideValidChecksumsCountsAsWritten(t *testing.T) {
	for _, c := range []struct{ damagedWrapper, damagedDisk, want bool }{{}, {damagedDisk: true}, {true, true, false}, {true, false, true}} {
		k := newBroker(t, 0)
		k.produce(1)
		if c.damagedWrapper {
			k.produceDamaged()
			k.produceDamaged()
		}
		k.produce(1)
		k.checkpoint(highWatermarkFile, k.end)
		data := k.active().bytes()
		if c.damagedDisk {
			data[len(data)-1]++
		}
		check(t, os.WriteFile(k.path(k.active()), data, 0o640))
		got, err := DamagedAsWritten(k.Source, SegmentKey(k.path(k.active())))
		if got != c.want || err != nil {
			t.Errorf("%+v: got %t, %v", c, got, err)
		}
	}
}
