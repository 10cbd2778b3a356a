package lagwatch

import (
	"cmp"
	"context"
	"encoding/json"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/node/peers"
)

// This file collects the measurements from which package lag explains a group's lag. The metadata gives the
// sides of the group and their offsets (sidesOf), and each leader adds the state of its partitions.

// methodGroupLogs takes a JSON logsRequest, and returns a JSON []groupLog.
const methodGroupLogs = "group.logs"

const (
	// inspectionTime limits a broker's reads for one sample, so that it responds within peers.QueryTimeout.
	inspectionTime = 700 * time.Millisecond
	// maxSkippedBatches limits the transaction markers and empty batches that an inspection reads past.
	maxSkippedBatches = 16
)

type logsRequest struct {
	Group []byte // a name need not be valid UTF-8
	lag.Detail
}

type sidePartition struct {
	ZooKeeper bool `json:",omitempty"`
	id.TopicPartition
}

// groupLog is a leader's report of one partition for one side of a group.
type groupLog struct {
	sidePartition
	Log *lag.Log

	next id.Offset // the first uncommitted offset
}

// SampleGroup returns the present state of a group's sides, with the leaders' verdict.
func (s *Service) SampleGroup(ctx context.Context, group string, detail lag.Detail) []Side {
	v := s.View()
	sides := sidesOf(v, group, time.Now())
	stalls := make(chan []display.Stall, 1)
	go func() { // concurrently, because a hung broker delays both queries
		found, _ := s.Stalls(ctx, group) // the partitions of a silent broker are reported as not measured
		stalls <- found
	}()
	req := logsRequest{[]byte(group), detail}
	local := make(chan []groupLog, 1)
	go func() { local <- s.groupLogs(ctx, req) }()
	payload, _ := json.Marshal(req) // it always encodes
	logs := map[sidePartition]*lag.Log{}
	add := func(reported []groupLog) {
		for _, l := range reported {
			logs[l.sidePartition] = l.Log
		}
	}
	for _, response := range peers.Query[[]groupLog](ctx, s.Peers, peers.Request{Method: methodGroupLogs, Payload: payload, Bulk: true}) {
		if response.Err == nil { // otherwise its partitions are reported as not measured
			add(response.Value)
		}
	}
	select {
	case reported := <-local:
		add(reported)
	case <-time.After(peers.QueryTimeout): // a hung disk
	}
	verdict := <-stalls
	for _, side := range sides {
		if side.ZooKeeper == checksZooKeeperSide(v, group) {
			side.addStalls(verdict)
		}
		for i, p := range side.Sample.Partitions {
			side.Sample.Partitions[i].Log = logs[sidePartition{side.ZooKeeper, p.TopicPartition}]
		}
		for i, p := range side.Sample.Unsubscribed {
			side.Sample.Unsubscribed[i].Log = logs[sidePartition{side.ZooKeeper, p.TopicPartition}]
		}
	}
	return sides
}

func (s *Service) handleGroupLogs(ctx context.Context, _ peer.Peer, payload []byte) ([]byte, error) {
	var req logsRequest
	err := json.Unmarshal(payload, &req)
	if err != nil {
		return nil, err
	}
	return json.Marshal(s.groupLogs(ctx, req))
}

// groupLogs reports the group's partitions that are led here.
// Begin is where a side without a commit started to read, and Skipped counts the records that it has missed
// because retention overtook it. Inspections go to the largest lags first, for at most inspectionTime.
func (s *Service) groupLogs(ctx context.Context, req logsRequest) (logs []groupLog) {
	kafka, v := s.Ports.Kafka(), s.View()
	if kafka == nil {
		return nil
	}
	sides := sidesOf(v, string(req.Group), time.Now())
	fetches := map[id.TopicPartition][]lag.Fetch{}
	for _, side := range sides {
		for _, p := range side.Sample.Partitions {
			fetches[p.TopicPartition] = nil
		}
	}
	kafka.LatestFetches(v, func(tp id.TopicPartition, f lag.Fetch) {
		if others, wanted := fetches[tp]; wanted {
			fetches[tp] = append(others, f)
		}
	})
	details := s.tracker.details(new(s.moment()), []string{string(req.Group)})
	for _, side := range sides {
		for _, p := range slices.Concat(side.Sample.Partitions, side.Sample.Unsubscribed) {
			log, leads := s.ledLog(v, p.TopicPartition)
			if !leads {
				continue
			}
			p.Log = &lag.Log{Start: log.start, LastStable: log.lastStable, End: log.highWatermark,
				Fetches: side.ownFetches(p.TopicPartition, fetches[p.TopicPartition])}
			if req.History {
				p.Log.History = s.detector.history(&side, p, s.Clock.Boot())
			}
			d := details[groupcoord.LagKey{Group: string(req.Group), ZooKeeper: side.ZooKeeper, TopicPartition: p.TopicPartition}]
			p.Log.Begin, p.Log.HasBegin, p.Log.Skipped = d.Begin, d.HasBegin, d.Skipped
			logs = append(logs, groupLog{sidePartition{side.ZooKeeper, p.TopicPartition}, p.Log, p.Next()})
		}
	}
	if req.Inspect {
		ctx, cancel := context.WithTimeout(ctx, inspectionTime)
		defer cancel()
		slices.SortFunc(logs, func(a, b groupLog) int { return cmp.Compare(b.Log.End-b.next, a.Log.End-a.next) })
		for _, l := range logs {
			if l.next < l.Log.End && ctx.Err() == nil {
				l.Log.Inspection = s.inspect(ctx, v, l)
			}
		}
	}
	return logs
}

// inspect describes the first uncommitted records of a partition.
func (s *Service) inspect(ctx context.Context, v *state.View, l groupLog) *lag.Inspection {
	settings := v.TopicSources(l.Topic, s.Life.BrokerID(), s.TopicDefaults)
	policy := settings.Text(setting.CleanupPolicy)
	in := &lag.Inspection{Age: lag.Unknown, Compacted: strings.Contains(policy, "compact"), Transaction: s.openTransaction(v, l)}
	if strings.Contains(policy, "delete") {
		in.RetentionBytes = storableBytes(v, l.TopicPartition, v.SizeLimit(l.Topic, settings))
		const century = 100 * 365 * 24 * time.Hour // longer times mean "for ever", and may overflow
		if ms := settings.Int(setting.RetentionMs); ms > 0 && ms < century.Milliseconds() {
			in.Retention = time.Duration(ms) * time.Millisecond
		}
	}
	next := l.next
	for range maxSkippedBatches {
		item := partition.FetchItem{Topic: l.Topic, Partition: l.Partition, Offset: next, LeaderEpoch: -1, MaxBytes: 1}
		const storedFormat = 10 // the first version of Fetch that returns every batch as it is stored
		result := s.Parts.Fetch(ctx, &partition.FetchRequest{
			Version:    storedFormat,
			Items:      []partition.FetchItem{item},
			EveryBatch: true,
		})[0]
		if result.Err != nil { // the report says that the age is missing, and the replica handles a disk error
			return in
		}
		batch, _, err := record.Next(result.Records)
		if err != nil {
			return in
		}
		if !batch.IsControl() && batch.Count() > 0 {
			in.BatchBytes, in.RecordBytes = len(batch), len(batch)/(int(batch.LastOffsetDelta())+1)
			in.Transactional = batch.IsTransactional()
			if batch.MaxTimestamp() > 0 {
				in.Age = max(time.Since(time.UnixMilli(batch.MaxTimestamp())), 0)
			}
			return in
		}
		next = batch.LastOffset() + 1
		if next >= l.Log.End {
			in.NoRecords = true
			return in
		}
	}
	return in
}

// openTransaction returns the ID of the transaction that begins at the last stable offset, or "".
func (s *Service) openTransaction(v *state.View, l groupLog) (transactionalID string) {
	if l.Log.LastStable >= l.Log.End {
		return ""
	}
	producers, _ := s.Parts.Producers(l.Topic, l.Partition) // there are none if the partition has just moved
	for _, p := range producers {
		if p.TransactionStart != l.Log.LastStable {
			continue
		}
		v.UnfinishedTransactions(func(t *state.Transaction) bool {
			if t.Producer.ID == p.ID {
				transactionalID = t.ID
			}
			return transactionalID == ""
		})
	}
	return transactionalID
}

// storableBytes returns the size at which retention.bytes deletes records of a partition, or 0 if it never does.
func storableBytes(v *state.View, tp id.TopicPartition, limit state.SizeLimit) int64 {
	if limit.Bytes < 0 {
		return 0
	}
	if v.Level() < state.NewGrowthLevel {
		return limit.Scaled
	}
	var growth int64
	if row, exists := v.Partition(tp.Topic, tp.Partition); exists {
		growth = row.Growth.From(0)
	}
	return limit.Bytes + min(growth, math.MaxInt64-limit.Bytes)
}
