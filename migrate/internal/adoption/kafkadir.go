package adoption

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/platform"
	"github.com/barnabas-mq/barnabas/migrate/internal/kafkalog"
)

const (
	recoveryPointFile = "recovery-point-offset-checkpoint"
	highWatermarkFile = "replication-offset-checkpoint"
)

// The names that Kafka and ZooKeeper give their files.
var (
	replicaDirName    = regexp.MustCompile(`^[\w.-]+-\d+(\.\w+-stray)?$`)
	obsoleteDirName   = regexp.MustCompile(`^[\w.-]+-\d+\.[0-9a-f]+-(delete|future)$`)
	checkpointName    = regexp.MustCompile(`^(\.kafka_cleanshutdown|(recovery-point|replication|log-start|cleaner)-offset-checkpoint(\.tmp)?)$`)
	replicaFileName   = regexp.MustCompile(`^(\d{20}\.(log|index|timeindex|txnindex|snapshot)(\.(deleted|cleaned|swap))*|(leader-epoch-checkpoint|partition\.metadata)(\.tmp)?)$`)
	zooKeeperFileName = regexp.MustCompile(`^((log|snapshot)\.[0-9a-f]+(\.gz|\.snappy)?|(accepted|current)Epoch(\.tmp)?)$`)
)

func isSegment(name string) bool {
	return strings.HasSuffix(name, ".log") && replicaFileName.MatchString(name)
}

// inventory sorts the entries of the old system's directories.
type inventory struct {
	// superseded are files whose content barnabas has taken over, and directories that hold nothing else.
	// No command moves or deletes any other path.
	superseded []string
	kept       []string
}

// addFiles adds the files of a directory, of which those that match are superseded.
func (v *inventory) addFiles(dir string, entries []fs.DirEntry, matches func(name string) bool) {
	var own, other []string
	for _, e := range entries {
		if path := filepath.Join(dir, e.Name()); !e.IsDir() && matches(e.Name()) {
			own = append(own, path)
		} else {
			other = append(other, path)
		}
	}
	if len(other) == 0 && kafkalog.Device(dir) == kafkalog.Device(filepath.Dir(dir)) { // not a mount point
		own = []string{dir}
	}
	v.superseded, v.kept = append(v.superseded, own...), append(v.kept, other...)
}

// addLogDir identifies a replica by its last segment, which must be the one that was adopted.
func (v *inventory) addLogDir(dir string, st stamp) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		name, path := e.Name(), filepath.Join(dir, e.Name())
		obsolete := obsoleteDirName.MatchString(name)
		if e.Type().IsRegular() && checkpointName.MatchString(name) {
			v.superseded = append(v.superseded, path)
		}
		if e.Type().IsRegular() || homeName.MatchString(name) || !obsolete && !replicaDirName.MatchString(name) {
			continue
		}
		files, err := os.ReadDir(path)
		tail := tailOf(files)
		adoptedTail, stamped := st.Tails[name]
		switch {
		case err != nil, slices.Contains(st.Kept, name), !obsolete && (tail != "" && tail != adoptedTail || !stamped && !hasReplicaFiles(files)):
			v.kept = append(v.kept, path)
		case e.Type() == fs.ModeSymlink: // nothing outside log.dirs is changed
			target, _ := filepath.EvalSymlinks(path) // it has just been read
			v.superseded, v.kept = append(v.superseded, path), append(v.kept, target)
		default:
			v.addFiles(path, files, func(file string) bool {
				return replicaFileName.MatchString(file) && !slices.Contains(st.Kept, name+"/"+file)
			})
		}
	}
	return err
}

func hasReplicaFiles(entries []fs.DirEntry) bool {
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return replicaFileName.MatchString(e.Name()) })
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
