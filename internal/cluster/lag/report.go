package lag

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// Explainer is a node that can measure a group.
type Explainer interface {
	// ExplainLag takes up to Window, and longer by the timeout of a broker that does not respond.
	ExplainLag(ctx context.Context, group string, may Access) (*Report, error)
}

// Cause is the keyword of a finding.
type Cause string

// The causes. Unproven marks measurements that prove none.
const (
	KeepsUp         Cause = "keeps-up"
	RareCommits     Cause = "rare-commits"
	CatchingUp      Cause = "catching-up"
	LagOfOne        Cause = "lag-of-one"
	Stalled         Cause = "stalled"
	SkippedRecords  Cause = "skipped-records"
	TooSlow         Cause = "too-slow"
	SlowMember      Cause = "slow-member"
	UnevenLoad      Cause = "uneven-load"
	HotPartition    Cause = "hot-partition"
	OversizedBatch  Cause = "oversized-batch"
	RepeatedFetch   Cause = "repeated-fetch"
	Throttled       Cause = "quota"
	OpenTransaction Cause = "open-transaction"
	Rebalancing     Cause = "rebalances"
	NoMembers       Cause = "no-members"
	NeverCommitted  Cause = "never-committed"
	Unproven        Cause = "unproven"
)

// Report explains a group's lag. Rates are in records per second, and a nil number was not measured.
type Report struct {
	Seconds             float64  `json:"measuredSeconds"`
	Records             int64    `json:"records"` // after the committed offsets, or else after the offset at which a member began
	WriteRate           *float64 `json:"writeRate"`
	ReadRate            *float64 `json:"readRate"`
	OldestUnreadSeconds *float64 `json:"oldestUnreadSeconds"`
	CatchUpSeconds      *float64 `json:"catchUpSeconds"`
	RetentionSeconds    *float64 `json:"retentionSeconds"` // until retention can delete unread records

	Findings   []Finding         `json:"findings"`
	Members    []MemberReport    `json:"members,omitempty"`    // the largest lag first
	Partitions []PartitionReport `json:"partitions,omitempty"` // up to maxPartitions that lag, the largest lag first
	Unmeasured int               `json:"unmeasuredPartitions,omitempty"`
	Notes      []string          `json:"notes,omitempty"`

	// ZooKeeperSide is set if the group has a separate one. The other fields then describe its Kafka side, and
	// there are no findings if that is not in use.
	ZooKeeperSide *Report `json:"zookeeperSide,omitempty"`
}

// Finding is a cause with its evidence and remedy, in whole sentences.
type Finding struct {
	Cause    Cause  `json:"cause"`
	Evidence string `json:"evidence"`
	Remedy   string `json:"remedy,omitempty"`
}

// IsFault reports whether the finding needs attention.
func (f Finding) IsFault() bool {
	return !slices.Contains([]Cause{KeepsUp, RareCommits, CatchingUp, LagOfOne}, f.Cause)
}

// MemberReport has the sums over a member's measured partitions.
type MemberReport struct {
	ID         string   `json:"id"`
	Host       string   `json:"host"`
	Partitions int      `json:"partitions"`
	Records    int64    `json:"records"`
	WriteRate  *float64 `json:"writeRate"`
	ReadRate   *float64 `json:"readRate"`
}

// PartitionReport describes a partition that lags.
type PartitionReport struct {
	Topic     string   `json:"topic"`
	Partition int32    `json:"partition"`
	Member    string   `json:"member,omitempty"`
	Committed *int64   `json:"committed"`
	Fetched   *int64   `json:"fetched"`
	End       int64    `json:"end"`
	Records   int64    `json:"records"`
	WriteRate *float64 `json:"writeRate"`
}

// Side is the report of a whole group, or of one of its separate sides.
type Side struct {
	Title string
	*Report
}

// Sides returns the parts of a report that are to be shown.
func (r *Report) Sides() []Side {
	if r.ZooKeeperSide == nil {
		return []Side{{"Lag", r}}
	}
	zooKeeper := Side{"Lag of the separate ZooKeeper side", r.ZooKeeperSide}
	if len(r.Findings) == 0 {
		return []Side{zooKeeper}
	}
	return []Side{{"Lag of the Kafka side", r}, zooKeeper}
}

// Total returns the lag, and whether it is known.
func (r *Report) Total() Total { return Total{Records: r.Records, Unmeasured: r.Unmeasured} }

// Summary returns the report's numbers as sentences.
func (r *Report) Summary() (sentences []string) {
	add := func(format string, args ...any) { sentences = append(sentences, fmt.Sprintf(format, args...)) }
	if r.WriteRate != nil && r.ReadRate != nil {
		add("In %.0f s, producers wrote %s records/s and the group read %s.", r.Seconds, Rate(r.WriteRate), Rate(r.ReadRate))
	} else if r.WriteRate != nil {
		add("In %.0f s, producers wrote %s records/s. The rate of reading could not be measured.", r.Seconds, Rate(r.WriteRate))
	}
	if r.OldestUnreadSeconds != nil {
		add("The oldest record that the group has not committed is %s old.", span(seconds(*r.OldestUnreadSeconds)))
	}
	if r.CatchUpSeconds != nil {
		add("At these rates, it catches up in about %s.", span(seconds(*r.CatchUpSeconds)))
	}
	if r.RetentionSeconds != nil && *r.RetentionSeconds == 0 {
		add("Retention can delete unread records at any time now.")
	} else if r.RetentionSeconds != nil {
		add("Retention can begin to delete unread records in about %s.", span(seconds(*r.RetentionSeconds)))
	}
	return sentences
}

// Rate formats a rate, which may be nil.
func Rate(perSecond *float64) string {
	switch {
	case perSecond == nil:
		return "-"
	case *perSecond > 0 && *perSecond < 9.95:
		return fmt.Sprintf("%.1f", *perSecond)
	}
	return display.Thousands(int64(math.Round(*perSecond)))
}

// longest bounds estimates, so that they fit a time.Duration. It also stands for an infinite time.
const longest = 100 * 365 * 24 * time.Hour

func seconds(n float64) time.Duration {
	return time.Duration(min(n, longest.Seconds()) * float64(time.Second))
}

// span formats a duration in the largest unit of which it has two.
func span(d time.Duration) string {
	switch {
	case d < 2*time.Minute:
		return fmt.Sprintf("%.0f s", d.Seconds())
	case d < 2*time.Hour:
		return fmt.Sprintf("%.0f minutes", d.Minutes())
	case d < 48*time.Hour:
		return fmt.Sprintf("%.0f hours", d.Hours())
	}
	return fmt.Sprintf("%.0f days", d.Hours()/24)
}

func records(n int64) string { return display.Count(int(n), "record") }
