package log

import (
	"maps"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

func TestOnlyTheNewestSegmentCanBeTorn(t *testing.T) {
	f := newFixture(t, 2, 1)
	f.remove(checkpointPath)
	f.corruptRecord(0, 1)
	found, err := Inspect(f.disk, logDir, nil)
	must(t, err)
	wantEqual(t, "corrupt segments", len(found.Damaged), 1)
	wantEqual(t, "torn", found.Torn, false)
}

func TestDirectoryWithoutSegmentsIsNoLog(t *testing.T) {
	f := newFixture(t)
	f.remove(pathOf(0, logSuffix))
	const want = logDir + " contains no log segment"
	wantPrinted(t, "Inspect", errorOf(Inspect(f.disk, logDir, nil)), want)
	wantPrinted(t, "ReadExtent", errorOf(ReadExtent(f.disk, logDir)), want)
}

func TestSwapFileCountsInPlaceOfTheSegmentsThatItReplaces(t *testing.T) {
	names := []string{swapPath("", 1, 3)}
	for base := range id.Offset(4) {
		names = append(names, segmentPath("", base, logSuffix))
	}
	files := segmentFiles(names)
	wantPrinted(t, "bases", slices.Sorted(maps.Keys(files)), "[0 1 3]")
	wantEqual(t, "file of the second", files[1], names[0])
}
