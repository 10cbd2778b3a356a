package clientports

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/cluster/usage"
)

func TestAdvisedFileLimitEndsTheWarning(t *testing.T) {
	for partitions := range 200_000 {
		limit := OpenFilesFor(partitions)
		// The Go runtime raises the soft limit to one below the hard limit.
		if l := (usage.Limit{Used: partitions, Max: logFilesOf(limit - 1)}); l.NearlyFull() {
			t.Fatalf("%d active partitions get %d files with the advised limit of %d", partitions, l.Max, limit)
		}
	}
}
