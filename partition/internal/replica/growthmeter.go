package replica

import (
	"slices"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/conversion"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// GrowthMeter counts the bytes that conversion from an old message format has added to a leader's appends, their
// growth, until retention takes the count. Retention deletes whole segments, so there is one span for each.
type GrowthMeter struct {
	mu    sync.Mutex
	epoch id.LeaderEpoch
	spans []conversion.Span // in ascending order
}

// add follows an append to l. Replica.appendMu is held.
func (m *GrowthMeter) add(l *log.Log, epoch id.LeaderEpoch, appended conversion.Span) {
	segment := l.BaseOf(appended.From)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.epoch != epoch { // the log may have been truncated since
		m.epoch, m.spans = epoch, nil
	}
	if last := len(m.spans) - 1; last >= 0 && m.spans[last].From >= segment {
		m.spans[last].To = appended.To
		m.spans[last].Bytes += appended.Bytes
		return
	}
	// Nobody takes the spans of a topic without a size limit.
	isDeleted := func(s conversion.Span) bool { return s.To <= l.LogStart() }
	m.spans = append(slices.DeleteFunc(m.spans, isDeleted), appended)
}

// Take returns the growth of the records that this leader has appended in an epoch since the last call.
func (m *GrowthMeter) Take(epoch id.LeaderEpoch) []conversion.Span {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.epoch != epoch {
		return nil
	}
	spans := m.spans
	m.spans = nil
	return spans
}
