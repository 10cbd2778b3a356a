package migrate

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
	"github.com/barnabas-mq/barnabas/transfer/migrate/switchover"
)

// restamp stores the present stamp, with the given Kept.
func restamp(t *testing.T, h *Host, kept ...string) stamp {
	t.Helper()
	st, err := h.stamp()
	noError(t, err)
	st.Kept = kept
	noError(t, writeJSON(h.file(stampFile), st))
	return st
}

func TestStampCoversOnlyLogsThatKafkaCanUse(t *testing.T) {
	h := hostIn(t, started)
	d := h.disks[0]
	putFile(t, "record", d.home, segment)
	noError(t, os.Symlink("unmounted", filepath.Join(d.source, "dangling-0")))
	expectEqual(t, slices.Sorted(maps.Keys(restamp(t, h).Tails)), []string{"a-0", "b-0"})
}

func TestAppendWithoutACheckpointCountsAsARunOfKafka(t *testing.T) {
	h := hostIn(t, started)
	putFile(t, "kafka and more", h.disks[0].source, "a-0", segment)
	expectError(t, h.invocation().requireKafkaIdle(), "has written to a-0")

	h.OverwriteKafka = true
	noError(t, h.invocation().requireKafkaIdle())
	st, err := h.newRollback().rollbackStamp(&kafkameta.Cluster{})
	noError(t, err)
	expectEqual(t, st.Tails["a-0"], segment+" 14")
}

func TestMovingACorruptSegmentAwayIsNoRunOfKafka(t *testing.T) {
	const corrupt = "a-0/00000000000000000009.log"
	h := hostIn(t, started)
	putFile(t, "corrupt", h.disks[0].source, corrupt)
	restamp(t, h, corrupt)
	noError(t, os.Remove(filepath.Join(h.disks[0].source, corrupt)))
	noError(t, h.invocation().requireKafkaIdle())
}

func TestTruncationCountsAsARunOfKafkaUnlessItIsGuarded(t *testing.T) {
	h := hostIn(t, started)
	putFile(t, "kaf", h.disks[0].source, "a-0", segment)
	expectError(t, h.invocation().requireKafkaIdle(), "has written to a-0")
	noError(t, switchover.SetStartGuard(h.disks[0].source))
	noError(t, h.invocation().requireKafkaIdle())
}
