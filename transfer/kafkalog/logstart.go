package kafkalog

import (
	"context"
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
