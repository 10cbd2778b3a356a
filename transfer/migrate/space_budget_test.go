package migrate

import (
	"os"
	"testing"

	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

func TestUnknownFreeSpaceRefusesNothing(t *testing.T) {
	budget := newSpaceBudget(nil)
	budget.available = func(string) (bytes, files int64) { return -1, -1 }
	noError(t, budget.take(t.TempDir(), 1000, 10))
}

func TestRequestedLinksArePlannedEvenIfCopiesFit(t *testing.T) {
	for _, requested := range []bool{false, true} {
		h := hostIn(t, prepared)
		h.LinkOldSegments = requested
		for _, d := range h.dirs() {
			noError(t, os.Mkdir(d.Target, 0o700)) // an existing import is not surveyed again
		}
		in := inspectionOf(kafkameta.Partition{})
		noError(t, h.newImporter().planImportSpace(t.Context(), in, finalPass))
		expectEqual(t, in.plan.LinksOldSegments, requested)
	}
}
