package diskcheck

import (
	"path/filepath"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// activeWithin is how recently a partition was written if it counts as active.
const activeWithin = 5 * time.Minute

// Load is what Kafka writes to a disk, as leader and as follower.
type Load struct {
	BytesPerSecond float64
	Partitions     int // that are active
}

// Segments is the state of the active partitions' newest segments at one moment.
type Segments struct {
	at    time.Time
	sizes map[string]int64 // by path; it includes idle partitions, which may become active
	// average has each partition's rate since its last roll. A partition that never rolled adds nothing.
	average Load
	// partitions has that rate for each partition that has a segment, by directory.
	partitions map[string]Writes
}

// Writes describes one partition.
type Writes struct {
	BytesPerSecond float64
	// OldestAge is the time since the last write to its oldest segment.
	OldestAge time.Duration
}

// Scan reads sizes and times in Kafka's log directories. It skips what Kafka deletes meanwhile.
func Scan(fsys vfs.FS, logDirs []string) (Segments, error) {
	s := Segments{at: time.Now(), sizes: map[string]int64{}, partitions: map[string]Writes{}}
	for _, dir := range logDirs {
		names, err := fsys.ReadDir(dir)
		if err != nil {
			return s, err
		}
		for _, name := range names {
			s.addPartition(fsys, filepath.Join(dir, name))
		}
	}
	return s, nil
}

func (s *Segments) addPartition(fsys vfs.FS, dir string) {
	names, _ := fsys.ReadDir(dir) // it may be a checkpoint file
	var newest []vfs.Info         // the active segment, and the one before it
	for i := len(names) - 1; i >= 0 && len(newest) < 2; i-- {
		path := filepath.Join(dir, names[i])
		if !strings.HasSuffix(path, ".log") {
			continue
		}
		if info, err := fsys.Stat(path); err == nil {
			newest, s.sizes[path] = append(newest, info), info.Size
		}
	}
	if len(newest) == 0 {
		return
	}
	writes := Writes{OldestAge: s.oldestAge(fsys, dir, names)}
	s.partitions[dir] = writes
	if newest[0].Size == 0 || s.at.Sub(newest[0].ModTime) > activeWithin {
		return
	}
	if s.average.Partitions++; len(newest) == 2 {
		sinceRoll := max(s.at.Sub(newest[1].ModTime), time.Minute) // a single batch is no rate
		writes.BytesPerSecond = float64(newest[0].Size) / sinceRoll.Seconds()
		s.partitions[dir] = writes
		s.average.BytesPerSecond += writes.BytesPerSecond
	}
}

func (s *Segments) oldestAge(fsys vfs.FS, dir string, names []string) time.Duration {
	for _, name := range names {
		if !strings.HasSuffix(name, ".log") {
			continue
		}
		if info, err := fsys.Stat(filepath.Join(dir, name)); err == nil && info.Size > 0 {
			return s.at.Sub(info.ModTime)
		}
	}
	return 0
}

// ByPartitionSince is Since for each partition, by its directory.
func (s Segments) ByPartitionSince(earlier Segments) map[string]Writes {
	grown := map[string]int64{}
	for path, size := range s.sizes {
		grown[filepath.Dir(path)] += max(size-earlier.sizes[path], 0)
	}
	all := map[string]Writes{}
	for dir, writes := range s.partitions {
		present := float64(grown[dir]) / max(s.at.Sub(earlier.at).Seconds(), 1)
		writes.BytesPerSecond = max(writes.BytesPerSecond, present)
		all[dir] = writes
	}
	return all
}

// Since returns the load since an earlier scan, or the average if that is higher.
func (s Segments) Since(earlier Segments) Load {
	var grown int64
	for path, size := range s.sizes {
		grown += max(size-earlier.sizes[path], 0)
	}
	present := float64(grown) / max(s.at.Sub(earlier.at).Seconds(), 1)
	return Load{BytesPerSecond: max(present, s.average.BytesPerSecond), Partitions: s.average.Partitions}
}
