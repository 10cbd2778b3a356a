package kafkalog

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// AwaitLogStarts waits until a running Kafka has checkpointed its log start offsets again. Until then,
// a DeleteRecords is only in its memory. It returns the log directories that are left when ctx ends.
func AwaitLogStarts(ctx context.Context, logDirs []string) (left []string) {
	modified := func(dir string) (at time.Time) {
		if info, err := os.Stat(filepath.Join(dir, logStartFile)); err == nil {
			at = info.ModTime()
		}
		return at
	}
	before := map[string]time.Time{}
	for _, dir := range logDirs {
		// Releases before 0.11 have no such file, and Kafka does not rewrite it in an empty directory.
		replicas, _ := ListReplicas(dir) // the import reports an error
		if before[dir] = modified(dir); len(replicas) > 0 && !before[dir].IsZero() {
			left = append(left, dir)
		}
	}
	for len(left) > 0 && clock.Sleep(ctx, 100*time.Millisecond) {
		left = slices.DeleteFunc(left, func(dir string) bool { return !modified(dir).Equal(before[dir]) })
	}
	return left
}

// raisedTo returns the higher of the two offsets of each partition.
func (o offsets) raisedTo(newer offsets) offsets {
	higher := offsets{}
	maps.Copy(higher, o)
	for tp, offset := range newer {
		higher[tp] = max(higher[tp], offset)
	}
	return higher
}

// SavesLogStarts reports whether a log directory belongs to a release that has DeleteRecords.
func SavesLogStarts(logDir string) bool {
	_, err := os.Stat(filepath.Join(logDir, logStartFile))
	return err == nil
}
