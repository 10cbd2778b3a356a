package audit

import (
	"fmt"
	"time"
)

// Quantity is something by which systems are compared. Less is better. Single runs vary, so a value is
// clearly worse than another only above factor times that one, plus margin.
type Quantity struct {
	name           string
	factor, margin float64
}

// LongWait is the wait from which a partition counts for DelayedPartitions.
const LongWait = 20 * time.Second

// The quantities. docs/reference/chaos.md lists their limits.
var (
	FailedSends       = Quantity{"failed sends", 2, 20}
	LostRecords       = Quantity{"lost records", 2, 10}
	RepeatedRecords   = Quantity{"repeated records", 2, 20}
	LongestWait       = Quantity{"longest wait", 1.5, 5} // in seconds
	DelayedPartitions = Quantity{fmt.Sprintf("partitions unread for %.0f s", LongWait.Seconds()), 1, 1}
	Rebalances        = Quantity{"rebalances", 1.5, 2}
	Shares            = Quantity{"members' shares", 1.25, 1} // the largest one
	LeaderChanges     = Quantity{"leader changes", 1.5, 3}
	Disconnections    = Quantity{"ZooKeeper disconnections", 1, 1} // so that losing the clients of both healthy hosts counts
)

// Measure is the value of a quantity in one run.
type Measure struct {
	Name  string  `json:"name"` // such as "billing: lost records"
	Value float64 `json:"value"`
	Text  string  `json:"text"`

	quantity Quantity
}

// Of returns a count for a subject, which is an application or the cluster.
func (q Quantity) Of(subject string, count int) Measure {
	return Measure{Name: subject + ": " + q.name, Value: float64(count), Text: fmt.Sprint(count), quantity: q}
}

// OfTime is Of for a duration.
func (q Quantity) OfTime(subject string, d time.Duration) Measure {
	return Measure{Name: subject + ": " + q.name, Value: d.Seconds(), Text: fmt.Sprintf("%.1f s", d.Seconds()), quantity: q}
}

// ClearlyWorse reports whether m exceeds the same measure of another run by more than runs vary.
func (m Measure) ClearlyWorse(than Measure) bool {
	return m.Value > m.quantity.factor*than.Value+m.quantity.margin
}
