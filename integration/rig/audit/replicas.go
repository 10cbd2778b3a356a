package audit

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Replica is the directory of a partition on one node.
type Replica struct {
	FS  vfs.FS
	Dir string
}

// SameBytes (C12) checks that the replicas hold identical batches below end. If rotten is set, leader
// epochs are ignored, because the CRC cannot detect a bit flipped there.
func SameBytes(replicas []Replica, end id.Offset, rotten bool) error {
	var first []byte
	for _, r := range replicas {
		dir := r.Dir
		sum, next := sha256.New(), id.Offset(0)
		_, err := log.Inspect(log.WithJournals(r.FS), dir, func(_ id.Offset, _ int64, b record.Batch) error {
			if next < end && b.BaseOffset() == next {
				if rotten {
					b.Assign(next, 0)
				}
				sum.Write(b)
				next = b.LastOffset() + 1
			}
			return nil
		})
		switch {
		case err != nil:
			return err
		case next < end:
			return fmt.Errorf("%s is in sync up to offset %d, and lacks offset %d", dir, end, next)
		case first == nil:
			first = sum.Sum(nil)
		case !slices.Equal(first, sum.Sum(nil)):
			return fmt.Errorf("%s and %s differ below offset %d; `barnabas log dump` shows them", replicas[0].Dir, dir, end)
		}
	}
	return nil
}
