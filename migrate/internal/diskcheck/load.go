package diskcheck

import (
	"path/filepath"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/vfs"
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
}

// Scan reads sizes and times in Kafka's log directories. It skips what Kafka deletes meanwhile.
func Scan(fsys vfs.FS, logDirs []string) (Segments, error) {
	s := Segments{at: time.Now(), sizes: map[string]int64{}}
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
	if len(newest) == 0 || newest[0].Size == 0 || s.at.Sub(newest[0].ModTime) > activeWithin {
		return
	}
	if s.average.Partitions++; len(newest) == 2 {
		sinceRoll := max(s.at.Sub(newest[1].ModTime), time.Minute) // a single batch is no rate
		s.average.BytesPerSecond += float64(newest[0].Size) / sinceRoll.Seconds()
	}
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
