package kafkalog

import (
	"errors"
	"testing"

	"github.com/barnabas-mq/barnabas/partition/record"
)

// readFrom returns the records after a bookmark, and passes the offset of each to seen.
func (k *fakeBroker) readFrom(m *Bookmark, seen func(offset int)) (all []string, err error) {
	err = m.ReadRecords(k.t.Context(), k.dir(), 0, func(_ record.Batch, r *record.Record) error {
		all = append(all, describe(r.Offset, r.Timestamp, r.Key, r.Value))
		seen(int(r.Offset))
		return nil
	})
	return all, err
}

func TestBookmarkSurvivesTheCompactionOfItsSegment(t *testing.T) {
	k := newBroker(t, 2)
	k.produce(2)
	var m Bookmark
	first, err := k.readFrom(&m, func(int) {})
	check(t, err)
	k.produce(2)
	k.roll()
	want := k.records()[len(first):]
	k.compact(1, func(e entry) bool { return e.base == 0 })
	second, err := k.readFrom(&m, func(int) {})
	check(t, err)
	sameRecords(t, second, want)
}

func TestReadRecordsGivesUpOnALogThatKeepsChangingAndCanResume(t *testing.T) {
	k := newBroker(t, 2)
	for range 2 * maxAttempts {
		k.produce(1)
		k.roll()
	}
	var m Bookmark
	first, err := k.readFrom(&m, func(offset int) {
		next := k.segments[offset/2+1]
		k.replace(next, next.bytes())
	})
	if !errors.Is(err, errChanged) {
		t.Fatalf("got %v after %d records", err, len(first))
	}
	rest, err := k.readFrom(&m, func(int) {})
	check(t, err)
	sameRecords(t, append(first, rest...), k.records())
}
