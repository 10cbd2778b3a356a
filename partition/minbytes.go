package partition

import (
	"context"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// accumulated counts the records of a fetch that waits for MinBytes, without holding them. A wakeup reads
// only what is new, so each record is read twice: once to count it and once for the response. The count
// decides only when to respond; the response always comes from a full read.
type accumulated struct {
	rest  []FetchItem // the request's items, advanced past the counted records
	sizes []int       // bytes counted per item
	total int
}

// newAccumulated starts from the results of a full read. It returns nil if they have no records, or if
// an item waits for object storage.
func newAccumulated(req *FetchRequest, out []FetchResult, total int) *accumulated {
	if total == 0 || req.cold.blocked {
		return nil
	}
	a := &accumulated{rest: slices.Clone(req.Items), sizes: make([]int, len(out))}
	a.add(req.Version, out)
	return a
}

func (a *accumulated) add(version int16, out []FetchResult) {
	for i := range out {
		records := out[i].Records
		switch {
		case len(records) == 0:
		case version < 4:
			a.rest[i].Offset = max(a.rest[i].Offset, record.LastMessage(records)+1)
		default:
			a.rest[i].Offset = log.LastOffset(records) + 1
		}
		a.sizes[i] += len(records)
		a.total += len(records)
	}
}

// countNew adds the records that have arrived since the last call, and reports whether the wait is over.
// again is as for fetchOnce.
func (m *Manager) countNew(ctx context.Context, req *FetchRequest, a *accumulated) (again time.Duration, enough bool) {
	probe := *req
	probe.Items, probe.Files, probe.Cursor = a.rest, false, nil
	out, _, again, enough := m.fetchOnce(ctx, &probe)
	a.add(req.Version, out)
	req.Memory.Drop()
	for i := range out {
		full, deleted := a.sizes[i] > req.Items[i].MaxBytes, out[i].LogStart > req.Items[i].Offset
		enough = enough || full && out[i].size() > 0 || deleted
	}
	return again, enough || a.total >= min(req.MinBytes, m.responseLimit(req))
}
