package adoption

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/migrate/internal/kafkalog"
	"github.com/barnabas-mq/barnabas/migrate/internal/kafkameta"
)

var errKafkaHasRun = errors.New("Kafka has run since the adoption")

// stamp describes a stopped Kafka's files well enough to recognize them, and to notice that it has run.
type stamp struct {
	Tails       map[string]string // name and size of each replica's last non-empty segment
	Checkpoints []int64           // modification times in seconds
	Kept        []string          `json:",omitempty"` // replicas and segments that were not adopted in full
}

func tailOf(entries []fs.DirEntry) string {
	for _, e := range slices.Backward(entries) {
		if !isSegment(e.Name()) {
			continue
		}
		if info, err := e.Info(); err == nil && info.Size() > 0 {
			return fmt.Sprint(e.Name(), " ", info.Size())
		}
	}
	return ""
}

func (s *Site) stamp() (stamp, error) {
	st := stamp{Tails: map[string]string{}}
	for _, d := range s.dirs() {
		replicas, err := kafkalog.ListReplicas(d.Source)
		if err != nil {
			return st, err
		}
		for tp, path := range replicas {
			entries, err := os.ReadDir(path)
			if err != nil && !errors.Is(err, fs.ErrPermission) && !errors.Is(err, fs.ErrNotExist) { // Kafka cannot use those either
				return st, err
			}
			if tail := tailOf(entries); tail != "" && tp.Topic != homeTopic {
				st.Tails[partitionName(tp)] = tail
			}
		}
		for _, name := range []string{recoveryPointFile, highWatermarkFile, ".kafka_cleanshutdown"} {
			if info, err := os.Stat(filepath.Join(d.Source, name)); err == nil {
				st.Checkpoints = append(st.Checkpoints, info.ModTime().Unix())
			}
		}
	}
	return st, nil
}

// stampOf also records the directories that c does not assign to this broker.
func (s *Site) stampOf(c *kafkameta.Cluster) (stamp, error) {
	st, err := s.stamp()
	st.Kept = slices.Clone(s.record.CorruptSegments)
	includes := (&inspection{cluster: c, plan: s.record.plan}).includes()
	for _, dir := range s.logDirs() {
		replicas, listErr := kafkalog.ListReplicas(dir)
		err = cmp.Or(err, listErr)
		for tp, path := range replicas {
			if !includes(tp) && tp.Topic != homeTopic {
				st.Kept = append(st.Kept, filepath.Base(path))
			}
		}
	}
	return st, err
}

func (s *Site) storedStamp() (st stamp, err error) {
	err = readJSON(s.file(stampFile), &st)
	return st, err
}

// kafkaActivity reports whether Kafka has run since the adoption, and to which replicas it has written.
func (s *Site) kafkaActivity() (ran bool, written []string, err error) {
	before, readErr := s.storedStamp()
	now, err := s.stamp()
	if err = errors.Join(err, readErr); err != nil {
		return false, nil, err
	}
	ran = !slices.Equal(now.Checkpoints, before.Checkpoints)
	for _, name := range slices.Sorted(maps.Keys(now.Tails)) {
		// Without a new checkpoint, a new directory is a copy that someone made. A corrupt segment may
		// have been moved away.
		old, known := before.Tails[name]
		file, _, _ := strings.Cut(old, " ")
		if now.Tails[name] != old && (ran || known && !slices.Contains(before.Kept, name+"/"+file)) {
			written = append(written, name)
		}
	}
	return ran || len(written) > 0, written, nil
}

// requireKafkaIdle fails if a rollback could overwrite records or metadata that only Kafka has.
func (h *Host) requireKafkaIdle() error {
	ran, written, err := h.kafkaActivity()
	if err != nil || !ran || h.OverwriteKafka {
		return err
	}
	changes := "may have changed topics, settings or offsets"
	if len(written) > 0 {
		changes = "has written to " + abbreviate(written)
	}
	return fmt.Errorf("%w and %s. The two histories cannot be merged, so choose one on every host: %s keeps Kafka's and sets barnabas's aside, "+
		"and %s does the opposite", errKafkaHasRun, changes, h.command("migrate rollback --discard"), h.command("migrate rollback --overwrite-kafka"))
}
