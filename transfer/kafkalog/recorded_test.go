package kafkalog

import (
	"archive/zip"
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// testdata/kafka-logs.zip holds log directories that four Kafka releases wrote for
// integration/test/migration. For each replica, testdata/consumed.txt has the number and the hash of the
// records that franz-go consumed from that release.
func TestLogsWrittenByKafka(t *testing.T) { importRecordedLogs(t, false) }

func TestLogsWrittenByKafkaWithLinks(t *testing.T) { importRecordedLogs(t, true) }

func importRecordedLogs(t *testing.T, linkOld bool) {
	archive, err := zip.OpenReader("testdata/kafka-logs.zip")
	check(t, err)
	root := t.TempDir()
	check(t, os.CopyFS(root, archive))
	check(t, archive.Close())
	defer unchanged(t, root)()
	consumed, err := os.ReadFile("testdata/consumed.txt")
	check(t, err)
	for line := range strings.Lines(string(consumed)) {
		fields := strings.SplitN(strings.TrimSpace(line), " ", 3)
		release, name, want := fields[0], fields[1], fields[2]
		if linkOld && !strings.HasPrefix(release, "0.") {
			continue
		}
		t.Run(release+"/"+name, func(t *testing.T) {
			sources, err := filepath.Glob(filepath.Join(root, release, "*", name))
			check(t, err)
			tp, _ := parseReplicaName(name)
			dir, back := Dir{Source: filepath.Dir(sources[0]), Target: t.TempDir(), LinkOld: linkOld}, t.TempDir()
			_, _, err = Finish(t.Context(), []Dir{dir}, map[string]id.TopicID{tp.Topic: eventsID}, Options{})
			check(t, err)
			imported := filepath.Join(dir.Target, name)
			records := readLog(t, openLog(t, imported))
			if got := fmt.Sprintf("%d %x", len(records), sha256.Sum256([]byte(strings.Join(records, "\n")))); got != want {
				t.Fatalf("imported %s, want %s", got, want)
			}
			format, err := FormatFor(release, "", false)
			check(t, err)
			_, err = Export(t.Context(), back, []ExportReplica{{Topic: tp.Topic, Path: imported, Format: format}}, nil, ExportOptions{})
			check(t, err)
			sameRecords(t, readKafka(t, filepath.Join(back, name)), records)
			if tp.Topic != "pending" { // it has a committed, an aborted and an open transaction
				return
			}
			for _, file := range []string{segmentName(0, ".txnindex"), segmentName(92, ".snapshot")} {
				original, err := os.ReadFile(filepath.Join(sources[0], file))
				check(t, err)
				if exported, err := os.ReadFile(filepath.Join(back, name, file)); !bytes.Equal(exported, original) {
					t.Errorf("%s is %x, Kafka wrote %x: %v", file, exported, original, err)
				}
			}
		})
	}
}
