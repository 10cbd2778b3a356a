package migrate

import (
	"context"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

func TestCheckAddsUpDirectoriesOnOneDisk(t *testing.T) {
	survey := func(formats ...int) kafkalog.DirSurvey {
		return kafkalog.DirSurvey{Source: t.TempDir(), NeededBytes: 600, PendingBytes: 500,
			Replicas: []kafkalog.ReplicaSurvey{{Topic: "orders", Bytes: 500, Formats: formats}}}
	}
	budget := func() *spaceBudget {
		b := newSpaceBudget(nil)
		b.available = func(string) (bytes, files int64) { return 1000, 10 }
		return b
	}
	expectError(t, budget().take(t.TempDir(), 0, 11), "not enough inodes")
	var one, two CheckReport
	if one.addSurveys([]kafkalog.DirSurvey{survey(2)}, budget()); one.Blockers() != 0 {
		t.Errorf("one directory fits, but:\n%s", &one)
	}
	pending := two.addSurveys([]kafkalog.DirSurvey{survey(2), survey(0, 2)}, budget())
	text := strings.Join(strings.Fields(two.String()), " ")
	if pending != 1000 || two.Blockers() != 1 || !strings.Contains(text, "not enough disk space") || !strings.Contains(text, "orders 2 1.0 kB 0 2") {
		t.Errorf("%d bytes pending:\n%s", pending, &two)
	}
}

func TestFullDiskReleasesTheImport(t *testing.T) {
	h := hostIn(t, prepared)
	imported := h.disks[1].work(importDir, "b-0", segment)
	putFile(t, "", imported)
	expectError(t, h.newImporter().releaseIfFull(context.Canceled), "canceled")
	expectEqual(t, exists(imported), true)
	everything := kafkalog.Reserve(func(size int64) int64 { return size })
	expectError(t, h.newImporter().releaseIfFull(everything.Require(h.disks[1].source, 1)), "the import was deleted")
	expectEqual(t, exists(imported), false)
}

func TestCheckNamesTheCPUThatOldConsumersNeed(t *testing.T) {
	report := func(replicas ...kafkalog.ReplicaSurvey) string {
		var r CheckReport
		r.addSurveys([]kafkalog.DirSurvey{{Source: t.TempDir(), Replicas: replicas}}, newSpaceBudget(kafkalog.WhileServing))
		return strings.Join(strings.Fields(r.String()), " ")
	}
	plain := kafkalog.ReplicaSurvey{Topic: "plain"}
	modern := kafkalog.ReplicaSurvey{Topic: "modern", Codecs: []string{"zstd"}}
	if text := report(plain, modern); strings.Contains(text, "need one core") {
		t.Errorf("nothing is compressed again, but: %s", text)
	}
	text := report(plain, modern,
		kafkalog.ReplicaSurvey{Topic: "orders", Codecs: []string{"snappy"}},
		kafkalog.ReplicaSurvey{Topic: "orders", Codecs: []string{"gzip"}},
		kafkalog.ReplicaSurvey{Topic: "logs", Codecs: []string{"gzip"}})
	const want = "CPU consumers before Kafka 0.11 need one core for each 55 MB/s (uncompressed) that they read from gzip topics: logs, orders " +
		"consumers before Kafka 0.11 need one core for each 130 MB/s (uncompressed) that they read from snappy topics: orders downtime"
	if !strings.Contains(text, want) {
		t.Errorf("got %s", text)
	}
}

func TestCheckNamesTheCSharpClientOnlyBeforeKafka010(t *testing.T) {
	for release, warns := range map[kafkameta.Release]bool{"0.8.2": true, "0.9.0.1": true, "0.10.0": false, "1.1": false} {
		var findings Findings
		findings.warnOfMislabelledRequests(release)
		expectEqual(t, strings.Contains(findings.String(), "C# client"), warns)
		expectEqual(t, findings.Blockers(), 0)
	}
}
