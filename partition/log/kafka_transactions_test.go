package log

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// kafka-dump-log reads our markers and transaction indexes.
func TestKafkaReadsOurTransactions(t *testing.T) {
	testtool.Need(t, testtool.Kafka44)
	dir := filepath.Join(t.TempDir(), "t-0")
	l, _, err := Open(vfs.OS(), dir, Config{}, now)
	must(t, err)
	for pid, commit := range []bool{false, true, false} {
		for seq := range int32(2) {
			_, err = l.AppendAsLeader(txnBatch(t, int64(pid), 0, seq, 1), 0, now)
			must(t, err)
		}
		_, err = l.AppendMarker(marker(int64(pid), 0, commit), 0, now)
		must(t, err)
	}
	must(t, l.Close())
	got := checkWithKafkaDump(t, dir, 9, 9)
	want := []string{"version: 0 producerId: 0 firstOffset: 0 lastOffset: 2 lastStableOffset: 3", "version: 0 producerId: 2 firstOffset: 6 lastOffset: 8 lastStableOffset: 9"}
	if !slices.Equal(got, want) {
		t.Errorf("Kafka reads the aborted transactions %q, want %q", got, want)
	}
}
