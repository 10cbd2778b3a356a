package migrate

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/migrate/kafkalog"
	"github.com/barnabas-mq/barnabas/internal/platform"
)

const recoveryPointFile = "recovery-point-offset-checkpoint"

var (
	kafkaDirName  = regexp.MustCompile(`^.+-\d+(\.\w+-(delete|future|stray))?$`)
	kafkaFileName = regexp.MustCompile(`^(\.kafka_cleanshutdown|.+-offset-checkpoint(\.tmp)?)$`)
)

// kafkaEntries returns the paths of the replicas and checkpoints in a log directory.
func kafkaEntries(dir string) (paths []string, err error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		pattern := kafkaDirName
		if e.Type().IsRegular() {
			pattern = kafkaFileName
		}
		if pattern.MatchString(e.Name()) && !homeName.MatchString(e.Name()) {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	return paths, err
}

// stamp describes a stopped Kafka's files well enough to notice that it has run.
type stamp struct {
	Tails       map[string]string // name and size of each replica's last non-empty segment
	Checkpoints []int64           // modification times in seconds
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
			if err != nil {
				return st, err
			}
			for _, e := range slices.Backward(entries) {
				if !strings.HasSuffix(e.Name(), ".log") || tp.Topic == homeTopic {
					continue
				}
				if info, err := e.Info(); err == nil && info.Size() > 0 {
					st.Tails[partitionName(tp)] = fmt.Sprint(e.Name(), " ", info.Size())
					break
				}
			}
		}
		for _, name := range []string{recoveryPointFile, "replication-offset-checkpoint", ".kafka_cleanshutdown"} {
			if info, err := os.Stat(filepath.Join(d.Source, name)); err == nil {
				st.Checkpoints = append(st.Checkpoints, info.ModTime().Unix())
			}
		}
	}
	return st, nil
}

// kafkaActivity reports whether Kafka has run since the adoption, and to which replicas it has written.
func (s *Site) kafkaActivity() (ran bool, written []string, err error) {
	var before stamp
	now, err := s.stamp()
	if err = errors.Join(err, readJSON(s.file(stampFile), &before)); err != nil {
		return false, nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(now.Tails)) {
		if now.Tails[name] != before.Tails[name] {
			written = append(written, name)
		}
	}
	return len(written) > 0 || !slices.Equal(now.Checkpoints, before.Checkpoints), written, nil
}

// Usage is the disk space of old files.
type Usage struct {
	Bytes int64 `json:"bytes"`
	// ExclusiveBytes excludes segments that are hard-linked elsewhere.
	ExclusiveBytes int64 `json:"exclusiveBytes"`
}

// measure skips what it cannot read.
func measure(paths []string) (u Usage) {
	for _, path := range paths {
		_ = filepath.Walk(path, func(_ string, info fs.FileInfo, err error) error {
			if err == nil && info.Mode().IsRegular() {
				inode := platform.InodeOf(info)
				if u.Bytes += inode.Allocated; inode.Links == 1 {
					u.ExclusiveBytes += inode.Allocated
				}
			}
			return nil
		})
	}
	return u
}
