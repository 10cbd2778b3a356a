package migration

import (
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
)

// A rollback reads the files of a running node, whose latest records are only in its write cache and its journal.
func TestRollbackReadsALogWithCachedRecords(t *testing.T) {
	t.Parallel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c := harness.Start(t, harness.Options{})
	harness.CreateTopic(t, c.Brokers(), "t", 1, 1, map[string]*string{"segment.bytes": new("8000")})
	client := harness.Client(t, c.Brokers(), kgo.DefaultProduceTopic("t"), kgo.ProducerBatchCompression(kgo.NoCompression()))
	dir := filepath.Join(c.Node(1).LogDirs()[0], "partitions", "t-0")
	var produced int64
	// Records are cached once the journal has started. The next 20 end in a later segment.
	for left := 20; left > 0; produced++ {
		r := &kgo.Record{Value: make([]byte, 1000), Headers: []kgo.RecordHeader{{Key: "tenant"}}}
		check(client.ProduceSync(t.Context(), r).FirstErr())
		inFiles, err := log.ReadExtent(vfs.OS(), dir)
		check(err)
		if int64(inFiles.End) <= r.Offset {
			left--
		}
		if produced == 10_000 {
			t.Fatal("the node does not use its write cache, which needs 1.5 GiB of free disk space")
		}
	}

	replicas := []kafkalog.ExportReplica{{Topic: "t", Path: dir, Format: kafkalog.Format{Magic: 1}}}
	counts, err := kafkalog.CountLostHeaders(t.Context(), replicas, 0)
	if err != nil || counts["t"] != produced {
		t.Errorf("%d of %d records would lose their headers, %v", counts["t"], produced, err)
	}
	dry, err := kafkalog.Export(t.Context(), t.TempDir(), replicas, nil, kafkalog.ExportOptions{DryRun: true})
	check(err)
	if int64(dry[0].End) != produced {
		t.Errorf("the dry run has %d of %d records", dry[0].End, produced)
	}
	following, err := kafkalog.Follow(filepath.Join(t.TempDir(), "export"))
	check(err)
	defer following.Close()
	check(following.Round(t.Context(), replicas, kafkalog.RoundOptions{}))

	c.Node(1).Kill()
	check(log.ReplayJournal(vfs.OS(), filepath.Dir(dir), slog.Default()))
	exported, err := following.Finish(t.Context(), replicas, nil, nil, func(err error) { t.Errorf("the export began again: %v", err) })
	check(err)
	if int64(exported[0].End) != produced {
		t.Errorf("the export has %d of %d records", exported[0].End, produced)
	}
}
