package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"iter"
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/batch"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
	"github.com/barnabas-mq/barnabas/server/lagtime"
)

// The coordinator reports the positions from which the console and the metrics compute the lag too (kafkaext.LagTag). For
// Kafka and for older releases, they are put together from Kafka's APIs.

// newLagClient returns a client with the settings of another, whose client ID makes the coordinator add kafkaext.LagTag.
func newLagClient(like *kgo.Client) (*kgo.Client, error) {
	return kgo.NewClient(append(slices.Clone(like.Opts()), kgo.ClientID(kafkaext.LagID))...)
}

// groupsPerRequest limits the requests that take much work for each group: a response with kafkaext.LagTag is large, and each
// deletion is a metadata command, which a request that timed out would repeat.
const groupsPerRequest = 100

// groupWeight is the size for batch.Split with which a part has at most groupsPerRequest.
func groupWeight(name string) int { return max(len(name), batch.MaxBytes/groupsPerRequest) }

// lagBatches yields parts of infos for addLags.
func lagBatches(infos []groupInfo) iter.Seq[[]groupInfo] {
	return batch.Split(infos, func(v groupInfo) int { return groupWeight(v.Name) })
}

// addLags sets the offsets and the lag of groups and of their ZooKeeper sides. cl must be from newLagClient.
func addLags(ctx context.Context, cl *kgo.Client, infos []groupInfo) error {
	var names []string
	for _, v := range infos {
		names = append(names, v.Name)
	}
	rows, times, err := reportedPositions(ctx, cl, names)
	if err != nil {
		return err
	}
	unreported := slices.DeleteFunc(slices.Clone(infos), func(v groupInfo) bool { return rows[v.Name] != nil })
	err = addStandardPositions(ctx, kadm.NewClient(cl), unreported, rows)
	if err != nil {
		return err
	}
	for i := range infos {
		v := &infos[i]
		v.setLag(rows[v.Name], false)
		v.setLagTime(times, v.Name, false)
		if v.ZooKeeperSide != nil {
			v.ZooKeeperSide.setLag(rows[v.Name], true)
			v.ZooKeeperSide.setLagTime(times, v.Name, true)
		}
	}
	return nil
}

// reportedPositions has a list that is not nil for each group whose coordinator supports kafkaext.LagTag, and an
// entry in times for each whose coordinator supports kafkaext.LagTimeTag.
func reportedPositions(ctx context.Context, cl *kgo.Client, names []string) (rows map[string][]lag.Row, times map[string][]lagtime.Row, _ error) {
	req := kmsg.NewPtrDescribeGroupsRequest()
	req.Groups = names
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return nil, nil, err
	}
	rows, times = map[string][]lag.Row{}, map[string][]lagtime.Row{}
	for _, g := range resp.Groups {
		g.UnknownTags.Each(func(tag uint32, value []byte) {
			switch tag {
			case kafkaext.LagTimeTag:
				var reported []lagtime.Row
				err = errors.Join(err, json.Unmarshal(value, &reported))
				times[g.Group] = reported
			case kafkaext.LagTag:
				var reported []lag.Row
				err = errors.Join(err, json.Unmarshal(value, &reported))
				rows[g.Group] = reported
			}
		})
	}
	lag.Expand(rows)
	return rows, times, err
}

// addStandardPositions adds the positions of groups to rows, using only Kafka's APIs.
func addStandardPositions(ctx context.Context, adm *kadm.Client, infos []groupInfo, rows map[string][]lag.Row) error {
	var consumers, shares []string
	for _, v := range infos {
		if v.Type == display.Share {
			shares = append(shares, v.Name)
		} else if v.State != deadState {
			consumers = append(consumers, v.Name)
		}
		if v.ZooKeeperSide != nil {
			rows[v.Name] = zooKeeperPositions(ctx, adm, v.ZooKeeperSide)
		}
	}
	if len(consumers) > 0 {
		groups, err := adm.Lag(ctx, consumers...)
		// A group may have been deleted since it was described.
		maps.DeleteFunc(groups, func(_ string, g kadm.DescribedGroupLag) bool { return errors.Is(g.Error(), kerr.GroupIDNotFound) })
		err = cmp.Or(err, groups.Error())
		if err != nil {
			return err
		}
		for name, g := range groups {
			rows[name] = append(rows[name], consumerPositions(g)...)
		}
	}
	return addSharePositions(ctx, adm, shares, rows)
}

// consumerPositions counts no partition without a commit, because Kafka's APIs do not show where a member began.
func consumerPositions(g kadm.DescribedGroupLag) (rows []lag.Row) {
	for _, l := range g.Lag.Sorted() {
		rows = append(rows, lag.Row{
			Topic: l.Topic, Partition: l.Partition,
			Committed: id.Offset(max(l.Commit.At, -1)), Start: listedOffset(l.Start), End: listedOffset(l.End),
			Optional: l.Commit.At < 0,
		})
	}
	return rows
}

func listedOffset(o kadm.ListedOffset) id.Offset {
	if o.Err != nil {
		return -1
	}
	return id.Offset(o.Offset)
}

// listRanges sets the Start and End of rows. An error leaves those of the affected partitions unknown.
func listRanges(ctx context.Context, adm *kadm.Client, rows []lag.Row) {
	if len(rows) == 0 {
		return
	}
	var topics []string
	for _, r := range rows {
		topics = append(topics, r.Topic)
	}
	slices.Sort(topics)
	topics = slices.Compact(topics)
	starts, _ := adm.ListStartOffsets(ctx, topics...)
	ends, _ := adm.ListEndOffsets(ctx, topics...)
	for i := range rows {
		lookup := func(in kadm.ListedOffsets) id.Offset {
			if o, ok := in.Lookup(rows[i].Topic, rows[i].Partition); ok {
				return listedOffset(o)
			}
			return -1
		}
		rows[i].Start, rows[i].End = lookup(starts), lookup(ends)
	}
}

// setLag takes the rows of one side.
func (v *groupInfo) setLag(rows []lag.Row, zooKeeper bool) {
	v.Offsets = nil
	for _, r := range rows {
		if r.ZooKeeper != zooKeeper {
			continue
		}
		if r.Hidden {
			v.total.HidesTopics = true
			continue
		}
		o := offsetInfo{Topic: r.Topic, Partition: r.Partition, End: int64(r.End), Member: v.owners[r.TopicPartition]}
		if r.Committed >= 0 {
			o.Committed = new(int64(r.Committed))
		}
		if !r.Gone {
			one := r.Lag()
			v.total.Add(one)
			o.Deleted, o.isUnknown = one.Deleted, one.IsUnknown()
			if r.IsMeasured() && !r.Optional {
				o.Lag = &one.Records
			}
		}
		v.Offsets = append(v.Offsets, o)
	}
	slices.SortFunc(v.Offsets, func(a, b offsetInfo) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	t := v.total
	v.lagInfo = lagInfo{Included: t.WithoutCommit, Omitted: t.Omitted, Deleted: t.Deleted, Skipped: t.Skipped,
		Unmeasured: t.Unmeasured, PastEnd: t.PastEnd, Notes: t.Notes()}
	if !t.IsUnknown() {
		v.Lag = &t.Records
	}
}

// setLagTime must follow setLag.
func (v *lagInfo) setLagTime(times map[string][]lagtime.Row, group string, zooKeeper bool) {
	if rows, reported := times[group]; reported {
		age := lagtime.OfSide(rows, zooKeeper)
		if age != lagtime.Unknown {
			v.Seconds, v.SecondsAtLeast = &age.Seconds, age.IsLowerBound
		}
	}
}

func (v lagInfo) lagTimeText() string {
	age := lagtime.Unknown
	if v.Seconds != nil {
		age = lagtime.Age{Seconds: *v.Seconds, IsLowerBound: v.SecondsAtLeast}
	}
	return age.Format(func(n int64) string { return strconv.FormatInt(n, 10) })
}

// lagInfo is a lag.Total in JSON, with the lag in seconds.
type lagInfo struct {
	Lag        *int64   `json:"lag"` // null: unknown
	Included   int64    `json:"lagWithoutCommit,omitempty"`
	Omitted    int64    `json:"recordsWithoutCommit,omitempty"`
	Deleted    int64    `json:"deletedRecords,omitempty"`
	Skipped    int64    `json:"skippedRecords,omitempty"`
	Unmeasured int      `json:"unmeasuredPartitions,omitempty"`
	PastEnd    int      `json:"partitionsPastEnd,omitempty"`
	Notes      []string `json:"notes,omitempty"`

	Seconds        *int64 `json:"lagSeconds"` // null: unknown
	SecondsAtLeast bool   `json:"lagSecondsIsLowerBound,omitempty"`
}

func (v groupInfo) lagText() string {
	return v.total.Format(func(n int64) string { return strconv.FormatInt(n, 10) })
}
