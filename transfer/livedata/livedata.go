// Package livedata finds a node's data from a path in one of its configured log directories. The two
// differ after a migration, which leaves Kafka's files in place and keeps the node's data in
// __barnabas-N/data. Every offline command passes its path through Resolve.
//
// __barnabas-N is called the home directory. The migration's record in it names the phase that the migration
// has reached.
package livedata

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/textfile"
)

// Names in a migrated log directory. docs/dev/design/migration.md shows the layout.
const (
	HomeTopic  = "__barnabas" // followed by a hyphen and a number
	DataDir    = "data"       // in the home directory
	WorkDir    = "migration"  // in the home directory
	RecordFile = "state.json" // in the work directory of the first log directory

	partitionsDir = "partitions"
)

var (
	// HomeName matches the directory that a migration adds to a log directory.
	HomeName      = regexp.MustCompile(`^` + HomeTopic + `-\d+$`)
	partitionName = regexp.MustCompile(`-\d+$`)
)

// ErrStale reports a path among Kafka's old files for which the node has no counterpart.
var ErrStale = errors.New("is one of Kafka's old files, which the node does not use")

// Resolve maps a migrated log directory to the node's data directory, and a partition or another
// entry in it to the node's own. It returns any other path unchanged.
func Resolve(path string) (string, error) {
	home, rel := findHome(path)
	if home == "" {
		return path, nil
	}
	first, _, _ := strings.Cut(rel, string(filepath.Separator))
	// A path inside the home directory already names the node's own files.
	if first == filepath.Base(home) && rel != first {
		return path, nil
	}
	live, err := inUse(home)
	if err != nil || !live {
		return path, err
	}
	data := filepath.Join(home, DataDir)
	switch {
	case rel == filepath.Base(home):
		return data, nil
	case rel == "." || exists(data, first):
		return filepath.Join(data, rel), nil
	case exists(data, partitionsDir, rel):
		return filepath.Join(data, partitionsDir, rel), nil
	// Only Kafka's old copy of the partition is here. A command must not mistake it for the node's data.
	case partitionName.MatchString(first) && exists(path):
		return path, fmt.Errorf("%s %w, and %s has no such entry: look in the node's other log directories, unless it was deleted or reassigned",
			path, ErrStale, filepath.Join(data, partitionsDir))
	}
	return path, nil
}

// findHome returns the home directory in the nearest log directory at or above path, or "", and path
// relative to that log directory.
func findHome(path string) (home, rel string) {
	dir, err := filepath.Abs(path)
	if err != nil || path == "" {
		return "", ""
	}
	for rel = "."; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		entries, _ := os.ReadDir(dir) // it may be a file, or one that `migrate finish` has deleted
		i := slices.IndexFunc(entries, func(e fs.DirEntry) bool { return HomeName.MatchString(e.Name()) })
		if i >= 0 {
			return filepath.Join(dir, entries[i].Name()), rel
		}
		if exists(dir, "meta.properties") || exists(dir, ".lock") {
			break
		}
		rel = filepath.Join(filepath.Base(dir), rel)
	}
	return "", ""
}

// inUse reports whether the node's data has superseded Kafka's. Only the first log directory has the
// phase. The others get their partitions at the first start, and lose them in a rollback.
func inUse(home string) (bool, error) {
	var record struct{ Phase string }
	text, _ := textfile.Read(filepath.Join(home, WorkDir, RecordFile))
	_ = json.Unmarshal([]byte(text), &record) // a corrupt file must not prevent a repair
	switch record.Phase {
	case "started", "finished":
		return true, nil
	case "prepared", "rolled-back":
		return false, nil
	}
	entries, err := os.ReadDir(filepath.Join(home, DataDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, fmt.Errorf("%w: run this as the user that runs the node", err)
	}
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == partitionsDir || e.Name() == "set-aside" }), nil
}

func exists(path ...string) bool {
	_, err := os.Lstat(filepath.Join(path...))
	return err == nil
}
