package kafkalog

import (
	"os"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// rollAt begins a segment whose name is above the next entry's first offset, as a follower does that
// fetches from inside a wrapper. An empty active segment is replaced.
func (k *fakeBroker) rollAt(base id.Offset) {
	if len(k.active().entries) == 0 {
		check(k.t, os.Remove(k.path(k.active())))
		k.segments = k.segments[:len(k.segments)-1]
	}
	k.segments = append(k.segments, &fakeSegment{base: base})
	check(k.t, os.WriteFile(k.path(k.active()), nil, 0o640))
}

// eachOldBroker runs a test for compressed messages in both old formats, copied and linked.
func eachOldBroker(t *testing.T, test func(t *testing.T, k *fakeBroker)) {
	for name, magic := range map[string]int8{"v0": 0, "v1": 1} {
		for method, link := range map[string]bool{"copied": false, "linked": true} {
			t.Run(name+"-"+method, func(t *testing.T) {
				k := newBroker(t, magic)
				k.LinkOld = link
				k.header.Codec = record.Gzip
				test(t, k)
			})
		}
	}
}

func TestFollowerThatBeginsInsideAWrapperEqualsItsLeader(t *testing.T) {
	eachOldBroker(t, func(t *testing.T, k *fakeBroker) {
		leader := newBroker(t, k.magic)
		leader.header = k.header
		leader.produce(8)
		leader.checkpoint(logStartFile, 5)
		want, _ := leader.finish()

		k.end = 4
		k.rollAt(5)
		k.prepare() // the segment is still empty
		k.produce(3)
		k.prepare()
		k.roll()
		k.produce(3)
		k.prepare()
		if failures := k.rehearse().Failures; len(failures) > 0 {
			t.Error(failures)
		}
		got, _ := k.finish()
		if got.Start != 5 || !got.Identical(want) {
			t.Errorf("the follower has %+v, and its leader %+v", got, want)
		}
		sameRecords(t, readLog(t, openLog(t, k.imported())), k.records()[1:])
		sameRecords(t, readKafka(t, k.exportBack(Format{Magic: k.magic})), k.records()[1:])
	})
}

func TestLaterSegmentMayBeginInsideAWrapper(t *testing.T) {
	eachOldBroker(t, func(t *testing.T, k *fakeBroker) {
		k.produce(2)
		k.rollAt(k.end + 1)
		k.produce(2)
		k.roll()
		k.prepare()
		_, stats := k.finish()
		if stats.ReadBytes != 0 || k.LinkOld && stats.Links != 2 {
			t.Errorf("Finish did not reuse the import: %+v", stats)
		}
		sameRecords(t, readLog(t, openLog(t, k.imported())), k.records())
		sameRecords(t, readKafka(t, k.exportBack(Format{Magic: k.magic})), k.records())
	})
}

func TestRepeatedOffsetsOfAWrapperAreSkipped(t *testing.T) {
	for _, inNextSegment := range []bool{false, true} {
		eachOldBroker(t, func(t *testing.T, k *fakeBroker) {
			k.produce(2)
			if inNextSegment {
				k.roll()
			}
			k.end--
			k.value = "of another leader"
			k.produce(2)
			k.roll()
			k.finish()
			want := slices.Delete(k.records(), 4, 5)
			sameRecords(t, readLog(t, openLog(t, k.imported())), want)
			sameRecords(t, readKafka(t, k.exportBack(Format{Magic: k.magic})), want)
		})
	}
}

// No checksum covers a wrapper's offset, and a lower one leaves a gap behind the wrapper.
func TestWrapperWithALoweredOffsetIsCorrupt(t *testing.T) {
	for next, continueLog := range map[string]func(*fakeBroker){
		"entry":          func(k *fakeBroker) { k.produce(1) },
		"segment":        func(k *fakeBroker) { k.roll() },
		"high watermark": func(k *fakeBroker) { k.checkpoint(highWatermarkFile, k.end) },
	} {
		for gap, corrupt := range []bool{false, true} {
			k := newBroker(t, 1)
			k.header.Codec = record.Gzip
			k.produce(2)
			k.end--
			k.produce(1)
			k.end += id.Offset(gap)
			continueLog(k)
			_, _, err := k.tryFinish()
			if isCorrupt(err) != corrupt || !corrupt && err != nil {
				t.Errorf("%d offsets are missing before the next %s: %v", gap, next, err)
			}
		}
	}
}

func TestOverlapThatKafkaCannotWriteIsCorrupt(t *testing.T) {
	for magic, back := range map[int8]id.Offset{1: 2, 2: 1} {
		k := newBroker(t, magic)
		k.header.Codec = record.Gzip
		k.produce(2)
		k.end -= back
		k.produce(1)
		_, _, err := k.tryFinish()
		if !isCorrupt(err) {
			t.Errorf("format v%d, %d offsets back: %v", magic, back, err)
		}
	}
}
