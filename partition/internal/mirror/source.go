package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/fetcher"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

const (
	responseBytes        = 8 << 20
	initialResponseBytes = 256 << 10
	// responseTime is how long a response should take. On a slow link, larger ones would delay other
	// partitions and be wasted by every interruption.
	responseTime = 2 * time.Second

	earliest, latest = -2, -1 // timestamps in ListOffsets
)

// route is where the source cluster serves a partition.
type route struct {
	id.TopicPartition
	topicID id.TopicID // zero before Kafka 2.8
	leader  id.BrokerID
	epoch   id.LeaderEpoch // -1 before Kafka 2.1
}

// kafkaSource fetches from one broker of the source cluster as a consumer does, so it receives nothing above the high
// watermark.
type kafkaSource struct {
	broker   kmsg.Requestor
	route    func(state.TopicIDPartition) (route, bool)
	failed   func(state.TopicIDPartition, error)
	startsAt time.Time // when log start offsets were last listed
	maxBytes int       // of the next response
	// throttled means that the last response exceeded a quota. From Kafka 2.0 the client must then
	// wait until resumeAt. delays means that the source is older, and delays its responses instead.
	throttled, delays bool
	resumeAt          time.Time
}

// Fetch implements fetcher.Source. Records are as the source sent them, in any format. A response with
// OFFSET_OUT_OF_RANGE has both watermarks.
func (s *kafkaSource) Fetch(ctx context.Context, req *fetcher.Request) (fetcher.Response, error) {
	began := time.Now()
	parts, err := s.fetch(ctx, req) // the connection times out when no bytes arrive
	if err == nil {
		s.adapt(parts, time.Since(began))
		err = s.addWatermarks(ctx, parts)
	}
	if err != nil && ctx.Err() == nil {
		for _, pos := range req.Changed {
			s.failed(pos.Key, err)
		}
	}
	return fetcher.Response{Partitions: parts}, err
}

// adapt sizes the next response by the throughput of the last. A quick one may have been small for
// lack of records, so it never lowers the size.
func (s *kafkaSource) adapt(parts []replication.Response, took time.Duration) {
	received := 0
	for i := range parts {
		received += len(parts[i].Records)
	}
	fits := float64(received) * float64(responseTime) / float64(max(took, 1))
	if s.delays { // a quota allows a short burst, whose speed says nothing about a larger response
		fits = min(fits, float64(2*received))
	}
	switch size := int(min(max(fits, minFetchBytes), responseBytes)); {
	case size > s.maxBytes || took > responseTime:
		s.maxBytes = size
	case s.throttled && received == 0: // some releases never send more than a quota window allows
		s.maxBytes = max(s.maxBytes/2, minFetchBytes)
	}
}

// fetchByName is a Fetch of at most v12, the last with topic names. A broker whose
// inter.broker.protocol.version is below 2.8 offers later versions although its topics have no IDs.
type fetchByName struct{ *kmsg.FetchRequest }

func (fetchByName) MaxVersion() int16 { return 12 }

func (s *kafkaSource) fetch(ctx context.Context, req *fetcher.Request) (parts []replication.Response, err error) {
	res, local, err := s.exchange(ctx, req, readUncommitted)
	if err != nil {
		return nil, err
	}
	for _, t := range res.Topics {
		for _, p := range t.Partitions {
			part := replication.NewResponse(state.TopicIDPartition{Topic: local[t.Topic], Partition: p.Partition})
			part.Code = p.ErrorCode
			part.Records = p.RecordBatches
			part.HighWatermark = id.Offset(p.HighWatermark)
			part.LogStart = id.Offset(p.LogStartOffset)
			parts = append(parts, part)
		}
	}
	return parts, nil
}

// The isolation levels of a Fetch.
const (
	readUncommitted int8 = iota
	readCommitted
)

// exchange sends a Fetch. It returns the response with topic names, and their IDs in this cluster.
func (s *kafkaSource) exchange(
	ctx context.Context, req *fetcher.Request, isolation int8,
) (*kmsg.FetchResponse, map[string]id.TopicID, error) {
	wire := kmsg.NewPtrFetchRequest()
	wire.IsolationLevel = isolation
	wire.ReplicaID, wire.MaxWaitMillis, wire.MinBytes, wire.MaxBytes = -1, int32(req.MaxWait.Milliseconds()), 1, int32(s.maxBytes)
	index, local := map[string]int{}, map[string]id.TopicID{}
	names := map[id.TopicID]string{}
	for _, pos := range req.Changed {
		r, ok := s.route(pos.Key)
		if !ok {
			continue
		}
		if _, ok := index[r.Topic]; !ok {
			index[r.Topic], local[r.Topic], names[r.topicID] = len(wire.Topics), pos.Key.Topic, r.Topic
			wire.Topics = append(wire.Topics, kmsg.FetchRequestTopic{Topic: r.Topic, TopicID: r.topicID})
		}
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition = r.Partition
		p.FetchOffset = int64(pos.Offset)
		p.PartitionMaxBytes = pos.MaxBytes
		p.CurrentLeaderEpoch = int32(r.epoch)
		t := &wire.Topics[index[r.Topic]]
		t.Partitions = append(t.Partitions, p)
	}
	if len(wire.Topics) == 0 {
		return nil, nil, kerr.LeaderNotAvailable
	}
	request := kmsg.Request(wire)
	if _, withoutID := names[id.TopicID{}]; withoutID {
		request = fetchByName{wire}
	}
	// franz-go would wait too, but it would hold up the metadata requests to that broker.
	if wait := time.Until(s.resumeAt); wait > 0 && !clock.Sleep(ctx, wait) {
		return nil, nil, ctx.Err()
	}
	response, err := s.broker.Request(ctx, request)
	if err != nil {
		return nil, nil, err
	}
	res := response.(*kmsg.FetchResponse)
	millis, clientWaits := res.Throttle()
	s.throttled, s.delays = millis > 0, res.Version > 0 && !clientWaits // version 0 predates quotas
	if clientWaits {
		s.resumeAt = time.Now().Add(time.Duration(millis) * time.Millisecond)
	}
	for i := range res.Topics {
		t := &res.Topics[i]
		t.Topic = cmp.Or(t.Topic, names[t.TopicID])
	}
	return res, local, kerr.ErrorForCode(res.ErrorCode)
}

// watermarks returns a partition's log start offset and high watermark.
func (s *kafkaSource) watermarks(ctx context.Context, key state.TopicIDPartition) (start, end id.Offset, err error) {
	// This error code makes addWatermarks look up both offsets.
	parts := []replication.Response{{Key: key, Code: replication.CodeOffsetOutOfRange}}
	err = s.addWatermarks(ctx, parts)
	if err == nil && parts[0].Code != replication.CodeOffsetOutOfRange {
		err = kerr.ErrorForCode(parts[0].Code)
	}
	return parts[0].LogStart, parts[0].HighWatermark, err
}

// addWatermarks supplies what a fetch response lacks: the valid range after OFFSET_OUT_OF_RANGE, and now and then the
// log start offset of sources before 0.11.
func (s *kafkaSource) addWatermarks(ctx context.Context, parts []replication.Response) error {
	due := time.Since(s.startsAt) > refreshInterval
	if due {
		s.startsAt = time.Now()
	}
	var routes []route
	var incomplete []*replication.Response
	for i := range parts {
		p := &parts[i]
		// A lookup is needed after OFFSET_OUT_OF_RANGE, or when it is due for a success without a log start
		// offset.
		if p.Code != replication.CodeOffsetOutOfRange && (p.Code != 0 || p.LogStart >= 0 || !due) {
			continue
		}
		if r, ok := s.route(p.Key); ok {
			routes, incomplete = append(routes, r), append(incomplete, p)
		} else {
			p.Code = kerr.NotLeaderForPartition.Code
		}
	}
	if len(routes) == 0 {
		return nil
	}
	starts, errStarts := listOffsets(ctx, s.broker, routes, earliest)
	ends, errEnds := listOffsets(ctx, s.broker, routes, latest)
	for i, p := range incomplete {
		start, hasStart := starts[routes[i].TopicPartition]
		end, hasEnd := ends[routes[i].TopicPartition]
		p.LogStart = start
		if !hasStart || !hasEnd {
			p.Code = kerr.OffsetNotAvailable.Code
		} else if p.Code != 0 {
			p.HighWatermark = end
		}
	}
	return errors.Join(errStarts, errEnds)
}

// listOffsets leaves out the partitions that have an error.
func listOffsets(
	ctx context.Context, to kmsg.Requestor, routes []route, timestamp int64,
) (map[id.TopicPartition]id.Offset, error) {
	req, index := kmsg.NewPtrListOffsetsRequest(), map[string]int{}
	req.ReplicaID = -1
	for _, r := range routes {
		if _, ok := index[r.Topic]; !ok {
			index[r.Topic] = len(req.Topics)
			req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: r.Topic})
		}
		t := &req.Topics[index[r.Topic]]
		t.Partitions = append(t.Partitions, kmsg.ListOffsetsRequestTopicPartition{
			Partition:          r.Partition,
			CurrentLeaderEpoch: int32(r.epoch),
			Timestamp:          timestamp,
			MaxNumOffsets:      1,
		})
	}
	res, err := req.RequestWith(ctx, to)
	if err != nil {
		return nil, fmt.Errorf("list offsets: %w", err)
	}
	offsets := map[id.TopicPartition]id.Offset{}
	for _, t := range res.Topics {
		for _, p := range t.Partitions {
			if len(p.OldStyleOffsets) > 0 {
				p.Offset = p.OldStyleOffsets[0]
			}
			if p.ErrorCode == 0 && p.Offset >= 0 {
				offsets[id.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = id.Offset(p.Offset)
			}
		}
	}
	return offsets, nil
}
