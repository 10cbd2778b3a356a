package kafkalog

import (
	"path/filepath"
	"testing"
)

// The import would otherwise pair the indexes of one file with the records of another.
func TestSegmentReplacedAfterItsListingIsNotLinked(t *testing.T) {
	k := newBroker(t, 2)
	k.produce(2)
	k.roll()
	k.produce(1)
	listed, err := listSegments(k.dir(), 0, nil)
	check(t, err)
	if !listed[0].linkAs(filepath.Join(t.TempDir(), "link")) {
		t.Fatal("the unchanged segment was not linked")
	}
	k.compact(1, func(entry) bool { return false })
	target := t.TempDir()
	defer unchanged(t, target)()
	defer unchanged(t, k.dir())()
	linked := listed[0].linkAs(filepath.Join(target, "link"))
	if linked {
		t.Error("the replaced segment was linked")
	}
}
