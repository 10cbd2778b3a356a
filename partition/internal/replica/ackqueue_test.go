package replica

import (
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/replication"
)

func TestAckQueueReleasesOnlyWhatIsSafe(t *testing.T) {
	enough := &replication.Leader{ISR: []id.BrokerID{1}, MinISR: 1}
	tooFew := &replication.Leader{ISR: []id.BrokerID{1}, MinISR: 2}
	// The writes that end at 2 and 4 have acks=1. The one that ends at 1 is a retry, and arrives last.
	for _, c := range []struct {
		name  string
		steps func(*ackQueue)
		want  []id.Offset
	}{
		{"up to the high watermark", func(q *ackQueue) { q.release(enough, 3) }, []id.Offset{1, 2, 3}},
		{"a retry does not wait for later writes", func(q *ackQueue) { q.release(enough, 1) }, []id.Offset{1}},
		{"too few replicas are in sync", func(q *ackQueue) { q.release(tooFew, 3) }, nil},
		{"only acks=1 needs no high watermark", func(q *ackQueue) { q.releaseOnes(3) }, []id.Offset{2}},
	} {
		var q ackQueue
		var all []*ackWait
		for _, end := range []id.Offset{2, 3, 4, 1} {
			acks := int16(-1)
			if end%2 == 0 {
				acks = 1
				q.appendedOne(end)
			}
			all = append(all, NewAcks(nil, 1, acks).add(0, new(Replica), end))
			q.insert(all[len(all)-1])
		}
		c.steps(&q)
		var got []id.Offset
		for _, w := range all {
			if w.settled {
				got = append(got, w.need)
			}
		}
		slices.Sort(got)
		if !slices.Equal(got, c.want) || len(q.waits) != len(all)-len(got) {
			t.Errorf("%s: released %v and kept %d, want %v", c.name, got, len(q.waits), c.want)
		}
	}
}
