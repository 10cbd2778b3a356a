package partition

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/internal/id"
)

// counts are what has happened here since the start, for those who watch.
type counts struct {
	topics       sync.Map     // id.TopicID -> *traffic
	left, joined atomic.Int64 // see ISRChanges
	truncated    atomic.Int64 // see TruncatedRecords
}

// traffic is shared by the replicas of a topic. So it does not fall when one of them moves away.
type traffic struct{ written, read, records, rejected atomic.Int64 }

func (c *counts) of(topic id.TopicID) *traffic {
	t, _ := c.topics.LoadOrStore(topic, new(traffic))
	return t.(*traffic)
}

// Traffic counts what clients have produced and fetched.
type Traffic struct {
	Written, Read int64 // bytes
	Records       int64 // records appended
	Rejected      int64 // bytes of batches that were too large or invalid
}

// Traffic is that of each topic here since the start. It forgets the topics that were deleted.
func (m *Manager) Traffic() map[string]Traffic {
	out := map[string]Traffic{}
	for key, value := range m.counts.topics.Range {
		if topic, ok := m.view().TopicByID(key.(id.TopicID)); ok {
			t := value.(*traffic)
			out[topic.Name] = Traffic{Written: t.written.Load(), Read: t.read.Load(), Records: t.records.Load(), Rejected: t.rejected.Load()}
		} else {
			m.counts.topics.Delete(key)
		}
	}
	return out
}

// countRead counts the records of an answer.
func countRead(answer []FetchResult) {
	for i := range answer {
		if size := answer[i].size(); size > 0 {
			answer[i].traffic.read.Add(int64(size))
		}
	}
}

// isrChanged is called by the leader. A replica that was just opened knows no ISR from before.
func (c *counts) isrChanged(before, now []id.BrokerID) {
	if len(before) == 0 {
		return
	}
	stayed := 0
	for _, b := range now {
		if slices.Contains(before, b) {
			stayed++
		}
	}
	c.left.Add(int64(len(before) - stayed))
	c.joined.Add(int64(len(now) - stayed))
}

// TruncatedRecords counts the offsets removed from replicas on this broker because the leader does not have them.
// A log does not record the acks setting, so this is an upper bound on the acknowledged records lost.
func (m *Manager) TruncatedRecords() int64 { return m.counts.truncated.Load() }

// ISRChanges is how often a replica has left, and has joined, the ISR of a partition that this broker led or took over.
func (m *Manager) ISRChanges() (left, joined int64) {
	return m.counts.left.Load(), m.counts.joined.Load()
}
