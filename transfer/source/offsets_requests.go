package source

import (
	"context"

	"github.com/barnabas-mq/barnabas/internal/base/batch"
)

// maxOffsetFetchBytes is a barnabas broker's size limit for OffsetFetch, less a margin for the header and for the lengths
// of long names.
const maxOffsetFetchBytes = 4<<20 - 64<<10

// fetchInRequests reads groups from a barnabas source. They share one request if they fit, because only then are they
// read at one metadata index.
func (r *offsetReader) fetchInRequests(ctx context.Context, names []string) error {
	const fixedBytesPerGroup = 8
	size := 0
	for _, name := range names {
		size += len(name) + fixedBytesPerGroup
	}
	if size <= maxOffsetFetchBytes {
		return r.fetchTogether(ctx, names)
	}
	r.spansIndexes = true
	for some := range batch.Names(names) {
		err := r.fetchTogether(ctx, some)
		if err != nil {
			return err
		}
	}
	return nil
}
