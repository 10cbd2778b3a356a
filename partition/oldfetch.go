package partition

import (
	"context"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// Fetch v0 to v2 have no limit on the response, so their clients list partitions in a fixed order and expect data from
// all of them. The broker does limit responses, and therefore has to provide the fairness that later clients get by
// reordering (KIP-74). It divides the response among the partitions that have records, and starts the next response at
// the first partition that did not fit.

// noShare is the share of a partition when the response need not be divided.
const noShare = math.MaxInt

// planOldFetch returns the item to read first and each item's share of budget bytes.
// Only unsettled items count, which are those that are not known to be at their high watermark.
func (m *Manager) planOldFetch(req *FetchRequest, budget int) (start, share int) {
	var asked int64
	unsettled := req.appendUnsettled(nil)
	for _, i := range unsettled {
		asked += int64(req.Items[i].MaxBytes)
	}
	if asked <= int64(budget) || len(req.Items) == 1 {
		return 0, noShare
	}
	var backlogs []int
	for _, i := range unsettled {
		if n := m.backlog(&req.Items[i]); n > 0 {
			backlogs = append(backlogs, n)
		}
	}
	if req.Cursor != nil {
		start = slices.IndexFunc(req.Items, func(item FetchItem) bool { return item.topicPartition() == *req.Cursor })
		if start < 0 { // a random start is also fair to clients that reconnect for every fetch
			start = rand.IntN(len(req.Items))
		}
	}
	return start, fairShare(backlogs, budget)
}

func (item *FetchItem) topicPartition() id.TopicPartition {
	return id.TopicPartition{Topic: item.Topic, Partition: item.Partition}
}

// backlog estimates the bytes that an item would return, from the average record size of its log. It does not read the disk.
func (m *Manager) backlog(item *FetchItem) int {
	r := m.replicas.Find(item.topicPartition())
	if r == nil {
		return 0
	}
	st := r.Status()
	l, hw := st.Log, st.HighWatermark
	if l == nil || item.Offset >= hw {
		return 0
	}
	span := m.spanOf(r, l)
	if item.Offset < span.start {
		return 0
	}
	bytes, records := l.Size(), l.LogEnd()-l.LogStart()
	if item.Offset < span.localStart {
		bytes, records = span.row.Bytes, span.row.End-span.row.Start
	}
	const messageOverhead = 34 // of a message with magic 1
	recordSize := float64(bytes)/float64(max(records, 1)) + messageOverhead
	return int(min(float64(hw-item.Offset)*recordSize, float64(item.MaxBytes)))
}

// fairShare is the max-min fair share of budget: smaller demands are met in full, and the others divide the rest
// equally. It sorts demands.
func fairShare(demands []int, budget int) int {
	slices.Sort(demands)
	for i, demand := range demands {
		if share := budget / (len(demands) - i); demand > share {
			return share
		}
		budget -= demand
	}
	return noShare
}

// readShare is readFor, limited to about share bytes if a message fits into that.
func (r reader) readShare(
	ctx context.Context, req *FetchRequest, item *FetchItem, hw id.Offset, limit, share int, first bool,
) ([]byte, error) {
	if share == noShare {
		return r.readFor(ctx, req, item, hw, limit, first)
	}
	// A batch is always read and decompressed whole. Serving it in small slices would repeat that work for each of them.
	batch, err := r.sizeAt(item.Offset)
	if err != nil {
		return nil, err
	}
	if !first && limit < min(batch, item.MaxBytes) {
		return nil, nil
	}
	share = max(share, batch+batch/4)
	if share < limit {
		if data, err := r.readWithin(req, item, hw, share, false); len(data) > 0 || err != nil {
			return data, err
		}
	}
	return r.readFor(ctx, req, item, hw, limit, first)
}
