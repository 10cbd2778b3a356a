package formats

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
)

// withSkips names the migrated archives of the releases that write .skipped files, and migrated names all of them.
var (
	withSkips = []string{"0.8.0-migrated", "0.10.0-migrated", "0.11.0-migrated"}
	migrated  = append([]string{"0.7.0-migrated"}, withSkips...)
)

// files returns the files of a topic's partition 0 that have a suffix, and fails if there is none.
func (s *sample) files(topic, suffix string) []string {
	s.t.Helper()
	files, err := filepath.Glob(filepath.Join(s.dataDir, "partitions", topic+"-0", "*"+suffix))
	if err != nil || len(files) == 0 {
		s.t.Fatalf("%s/0 has no %s file: %v", topic, suffix, err)
	}
	return files
}

// requireLinkedSegments fails unless each of OldTopics begins with a hard link to Kafka's segment, which has the
// topic's format and a position map.
func (s *sample) requireLinkedSegments() {
	s.t.Helper()
	const first, magicAt, attributesAt, codecMask = "00000000000000000000", 16, 17, 7
	for _, old := range OldTopics {
		s.files(old.Name, first+".posmap")
		segment := s.files(old.Name, first+".log")[0]
		messages, readErr := os.ReadFile(segment)
		link, linkErr := os.Stat(segment)
		original, err := os.Stat(filepath.Join(s.node.LogDirs()[0], old.Name+"-0", first+".log"))
		if err = errors.Join(readErr, linkErr, err); err != nil {
			s.t.Fatal(err)
		}
		if !os.SameFile(link, original) {
			s.t.Fatalf("%s is not a link to Kafka's segment", segment)
		}
		if got := (OldTopic{old.Name, messages[magicAt], messages[attributesAt]&codecMask != 0}); got != old {
			s.t.Fatalf("the first message is that of %+v, want %+v", got, old)
		}
	}
}

// repairSkippedMarker does nothing unless the sample has a .skipped file. Only that file shows that the outcome of the
// first transaction is unknown, so the node must withhold it from read_committed consumers until the repair.
func (s *sample) repairSkippedMarker() {
	s.t.Helper()
	if !slices.Contains(withSkips, s.format) {
		return
	}
	client, id := s.client(), [16]byte(s.want.Topics[MarkerTopic].ID)
	s.eventually(func() error {
		_, err := fetch(s.t.Context(), client, MarkerTopic, id, 0, 0, false)
		return err
	})
	if _, err := fetch(s.t.Context(), client, MarkerTopic, id, 0, 0, true); !errors.Is(err, kerr.KafkaStorageError) {
		s.t.Fatalf("a read_committed fetch before the skipped marker returned %v, want KAFKA_STORAGE_ERROR", err)
	}
	s.eventually(func() error {
		args := append([]string{"topic", "repair", MarkerTopic + ":0", "--yes", "--admin", s.node.Admin}, s.credentials...)
		if out, err := fixture.RunCLI(s.t, "", args...); err != nil {
			return fmt.Errorf("topic repair: %s", out)
		}
		return nil
	})
}
