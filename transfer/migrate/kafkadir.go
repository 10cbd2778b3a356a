package migrate

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
)

// This file decides which of the old system's files Finish may delete and a rollback may move. A path is
// superseded if barnabas has taken over its content, and is otherwise kept. When in doubt, it is kept.
//
// The evidence is the stamp, which the adoption took of Kafka's files. Its Tails have the name and size
// of each replica's last non-empty segment, and its Kept names what was not adopted in full.

const (
	recoveryPointFile = "recovery-point-offset-checkpoint"
	highWatermarkFile = "replication-offset-checkpoint"
)

// The names that Kafka and ZooKeeper give their files.
var (
	replicaDirName  = lazyregexp.New(`^[\w.-]+-\d+(\.\w+-stray)?$`)
	obsoleteDirName = lazyregexp.New(`^[\w.-]+-\d+\.[0-9a-f]+-(delete|future)$`)
	checkpointName  = lazyregexp.New(`^(\.kafka_cleanshutdown|` +
		`(recovery-point|replication|log-start|cleaner)-offset-checkpoint(\.tmp)?)$`)
	replicaFileName = lazyregexp.New(`^(\d{20}\.(log|index|timeindex|txnindex|snapshot)(\.(deleted|cleaned|swap))*|` +
		`(leader-epoch-checkpoint|partition\.metadata)(\.tmp)?)$`)
	zooKeeperFileName = lazyregexp.New(`^((log|snapshot)\.[0-9a-f]+(\.gz|\.snappy)?|(accepted|current)Epoch(\.tmp)?)$`)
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
	unread     map[string]error // why a kept replica could not be read, by path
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
	// The directory itself goes too, unless it holds something else or is a mount point.
	if len(other) == 0 && kafkalog.Device(dir) == kafkalog.Device(filepath.Dir(dir)) {
		own = []string{dir}
	}
	v.superseded = append(v.superseded, own...)
	v.kept = append(v.kept, other...)
}

// addLogDir adds the checkpoints and replicas in one of Kafka's log directories. It ignores other entries.
func (v *inventory) addLogDir(dir string, st stamp) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		name := e.Name()
		path := filepath.Join(dir, name)
		switch {
		case e.Type().IsRegular():
			if checkpointName.MatchString(name) {
				v.superseded = append(v.superseded, path)
			}
		case homeName.MatchString(name): // barnabas's own directory, which is named like a replica
		case obsoleteDirName.MatchString(name) || replicaDirName.MatchString(name):
			v.addReplica(path, e, st)
		}
	}
	return err
}

// addReplica adds a directory, or a symbolic link to one, that is named like a replica.
func (v *inventory) addReplica(path string, e fs.DirEntry, st stamp) {
	files, err := os.ReadDir(path)
	superseded := false
	if err == nil {
		superseded, err = st.supersedes(e.Name(), files)
	}
	switch {
	case err != nil:
		v.keepUnread(path, err)
	case !superseded:
		v.kept = append(v.kept, path)
	case e.Type() == fs.ModeSymlink: // nothing outside log.dirs is changed, so only the link goes
		target, _ := filepath.EvalSymlinks(path) // it has just been read
		v.superseded = append(v.superseded, path)
		v.kept = append(v.kept, target)
	default:
		v.addFiles(path, files, func(file string) bool {
			return replicaFileName.MatchString(file) && !slices.Contains(st.Kept, e.Name()+"/"+file)
		})
	}
}

func (v *inventory) keepUnread(path string, cause error) {
	if v.unread == nil {
		v.unread = map[string]error{}
	}
	v.unread[path] = cause
	v.kept = append(v.kept, path)
}

// supersedes reports whether a replica's directory with these files has no records that barnabas lacks,
// apart from the segments in Kept.
func (st *stamp) supersedes(name string, files []fs.DirEntry) (bool, error) {
	tail, err := tailOf(files)
	adoptedTail, stamped := st.Tails[name]
	switch {
	case slices.Contains(st.Kept, name):
		return false, nil // it was not assigned to this broker, or its topic was excluded
	case obsoleteDirName.MatchString(name):
		return true, nil // Kafka was deleting it, or filling it from another disk
	case err != nil:
		return false, err // a segment of unknown size may hold records
	case tail != "" && tail != adoptedTail:
		return false, nil // it has grown since the adoption, or is another log
	}
	// Without records, only the stamp or the names of its files show that the directory is Kafka's.
	return stamped || hasReplicaFiles(files), nil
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
				u.Bytes += inode.Allocated
				if inode.Links == 1 {
					u.ExclusiveBytes += inode.Allocated
				}
			}
			return nil
		})
	}
	return u
}
