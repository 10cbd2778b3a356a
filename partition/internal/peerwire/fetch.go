// Package peerwire encodes the replication calls between brokers. Request and Response are Kafka
// Fetch messages with additional tagged fields (tags.go), or have a compact form (compact.go). The package has no
// state.
//
// A session is an incremental fetch session
// (KIP-227): a request lists only the partitions whose position has changed, and those to forget.
package peerwire

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// The calls on the cluster port, and the largest batch that they carry. Package partition documents them.
const (
	MethodFetch      = "replica.fetch"
	MethodFinalFetch = "replica.final-fetch"
	MethodCanLead    = "replica.can-lead"
	MethodCheck      = "replica.check"
	MethodHolds      = "replica.holds"
	MethodSpace      = "replica.space"
	MaxBatchBytes    = setting.MaxBatchBytes
)

// HoldsRequest is the payload of MethodHolds. It describes the end of a former replica's log.
type HoldsRequest struct {
	Key         state.TopicIDPartition
	LeaderEpoch id.LeaderEpoch // in which the recipient leads
	LastEpoch   id.LeaderEpoch // of the log's last record
	End         id.Offset
}

// ReplicaSpace describes one replica in the response to MethodSpace.
type ReplicaSpace struct {
	Key    state.TopicIDPartition
	Growth int64  // the bytes of its growth that Spare allows for
	Device uint64 // identifies its file system within the response
	Spare  int64  // the bytes that the file system has for more growth of all its replicas; may be negative
}

// Request is a follower's fetch.
type Request struct {
	Replica                 id.BrokerID
	Directory               int // the number of the follower's log directory; 0 is the first
	SessionID, SessionEpoch int32
	MaxWait                 time.Duration
	MaxBytes                int
	Sent                    time.Duration // the follower's Boot time
	Stamp                   *Stamp        // of the last response; nil: none
	Positions               []replication.Position
	Forgotten               []state.TopicIDPartition // the partitions to remove from the session
	AcknowledgedOnly        bool                     // in a final fetch: the source is fenced, and gives only what it has acknowledged
	Compact                 bool                     // it has the compact form, and so has its response
}

// Response is the leader's response.
type Response struct {
	SessionID  int32
	Code       int16
	Stamp      *Stamp
	Partitions []replication.Response
	Settled    []state.TopicIDPartition // in a final fetch: the partitions for which no other source is needed
	// AcknowledgedOnly confirms that field of a final fetch, which releases up to 0.10.0 ignore.
	AcknowledgedOnly bool
	AcceptsCompact   bool // the next request of the session may have the compact form
}

// Header returns the bytes that precede the bodies of MethodFetch.
func Header() []byte { return binary.BigEndian.AppendUint16(nil, Version) }

// Body checks and removes the Header.
func Body(payload []byte) ([]byte, error) {
	if len(payload) < 2 || binary.BigEndian.Uint16(payload) != Version {
		return nil, fmt.Errorf("malformed message of %d bytes, expected version %d", len(payload), Version)
	}
	return payload[2:], nil
}

// Encode returns the payload of MethodFetch.
func (r *Request) Encode() []byte {
	if r.Compact {
		return r.encodeCompact()
	}
	return r.AppendTo(Header())
}

// DecodeRequest decodes the payload of MethodFetch, in either form.
func DecodeRequest(payload []byte) (*Request, error) {
	if isCompact(payload) {
		return decodeCompactRequest(payload)
	}
	body, err := Body(payload)
	if err != nil {
		return nil, err
	}
	return ReadRequest(body)
}

// DecodeResponse decodes the reply to MethodFetch, in either form. The records keep pointing to it.
func DecodeResponse(payload []byte) (*Response, error) {
	if isCompact(payload) {
		return decodeCompactResponse(payload)
	}
	body, err := Body(payload)
	if err != nil {
		return nil, err
	}
	return ReadResponse(body)
}

// AppendTo appends the request's body.
func (r *Request) AppendTo(dst []byte) []byte {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.ReplicaID, req.SessionID, req.SessionEpoch = Version, int32(r.Replica), r.SessionID, r.SessionEpoch
	req.MinBytes, req.MaxBytes, req.MaxWaitMillis = 1, int32(r.MaxBytes), int32(r.MaxWait.Milliseconds())
	if r.Stamp != nil {
		r.Stamp.put(&req.UnknownTags)
	}
	setNumber(&req.UnknownTags, kafkaext.PeerSentTag, int64(r.Sent))
	if r.Directory > 0 {
		setNumber(&req.UnknownTags, kafkaext.PeerDirectoryTag, int64(r.Directory))
	}
	if r.AcknowledgedOnly {
		req.UnknownTags.Set(kafkaext.PeerAcknowledgedOnlyTag, nil)
	}
	for _, key := range r.Forgotten {
		req.ForgottenTopics = append(req.ForgottenTopics, kmsg.FetchRequestForgottenTopic{TopicID: key.Topic, Partitions: []int32{key.Partition}})
	}
	topics := map[id.TopicID]int{}
	for i := range r.Positions {
		addPosition(req, topics, &r.Positions[i])
	}
	return req.AppendTo(dst)
}

// ReadRequest decodes a request's body.
func ReadRequest(body []byte) (*Request, error) {
	req := kmsg.FetchRequest{Version: Version}
	if err := req.ReadFrom(body); err != nil {
		return nil, err
	}
	r := &Request{
		Replica:      id.BrokerID(req.ReplicaID),
		SessionID:    req.SessionID,
		SessionEpoch: req.SessionEpoch,
		MaxBytes:     int(req.MaxBytes),
		MaxWait:      time.Duration(req.MaxWaitMillis) * time.Millisecond,
		Sent:         time.Duration(max(readNumber(&req.UnknownTags, kafkaext.PeerSentTag), 0)),
		Stamp:        readStamp(&req.UnknownTags),
	}
	r.Directory = int(max(readNumber(&req.UnknownTags, kafkaext.PeerDirectoryTag), 0))
	r.AcknowledgedOnly = hasTag(&req.UnknownTags, kafkaext.PeerAcknowledgedOnlyTag)
	for _, t := range req.ForgottenTopics {
		for _, p := range t.Partitions {
			r.Forgotten = append(r.Forgotten, state.TopicIDPartition{Topic: t.TopicID, Partition: p})
		}
	}
	for _, t := range req.Topics {
		r.Positions = slices.Grow(r.Positions, len(t.Partitions))
		for i := range t.Partitions {
			r.Positions = append(r.Positions, readPosition(t.TopicID, &t.Partitions[i]))
		}
	}
	return r, nil
}

// Message converts the response for encoding. The records are not copied.
func (r *Response) Message() *kmsg.FetchResponse {
	res := &kmsg.FetchResponse{Version: Version, SessionID: r.SessionID, ErrorCode: r.Code}
	all := make([]kmsg.FetchResponseTopicPartition, len(r.Partitions)) // each topic appends to its part of this
	for i, p := range r.Partitions {
		if i == 0 || p.Key.Topic != r.Partitions[i-1].Key.Topic {
			res.Topics = append(res.Topics, kmsg.FetchResponseTopic{TopicID: p.Key.Topic, Partitions: all[i:i]})
		}
		part := kmsg.NewFetchResponseTopicPartition()
		part.Partition, part.ErrorCode, part.RecordBatches = p.Key.Partition, p.Code, p.Records
		part.HighWatermark = int64(p.HighWatermark)
		part.LastStableOffset = int64(p.HighWatermark)
		part.LogStartOffset = int64(p.LogStart)
		part.DivergingEpoch.Epoch, part.DivergingEpoch.EndOffset = int32(p.Diverging.Epoch), int64(p.Diverging.End)
		if p.StartPending {
			part.UnknownTags.Set(kafkaext.PeerStartPendingTag, nil)
		}
		setNumber(&part.UnknownTags, kafkaext.PeerDeletesFromTag, int64(p.DeletesFrom))
		setNumber(&part.UnknownTags, kafkaext.PeerEpochBeforeTag, int64(p.EpochBefore))
		setNumber(&part.UnknownTags, kafkaext.PeerReplacedByTag, int64(p.ReplacedBy))
		if len(p.Producers) > 0 {
			part.UnknownTags.Set(kafkaext.PeerProducersTag, p.Producers)
		}
		topic := &res.Topics[len(res.Topics)-1]
		topic.Partitions = append(topic.Partitions, part)
	}
	if r.Stamp != nil {
		r.Stamp.put(&res.UnknownTags)
	}
	setKeys(&res.UnknownTags, kafkaext.PeerSettledTag, r.Settled)
	if r.AcknowledgedOnly {
		res.UnknownTags.Set(kafkaext.PeerAcknowledgedOnlyTag, nil)
	}
	if r.AcceptsCompact {
		res.UnknownTags.Set(kafkaext.PeerCompactTag, nil)
	}
	return res
}

// ReadResponse decodes a response's body, to which the records keep pointing.
func ReadResponse(body []byte) (*Response, error) {
	res := kmsg.FetchResponse{Version: Version}
	if err := res.ReadFrom(body); err != nil {
		return nil, err
	}
	r := &Response{SessionID: res.SessionID, Code: res.ErrorCode, Stamp: readStamp(&res.UnknownTags)}
	r.AcceptsCompact = hasTag(&res.UnknownTags, kafkaext.PeerCompactTag)
	r.Settled = readKeys(&res.UnknownTags, kafkaext.PeerSettledTag)
	r.AcknowledgedOnly = hasTag(&res.UnknownTags, kafkaext.PeerAcknowledgedOnlyTag)
	for _, t := range res.Topics {
		r.Partitions = slices.Grow(r.Partitions, len(t.Partitions))
		for _, p := range t.Partitions {
			tags := &p.UnknownTags
			r.Partitions = append(r.Partitions, replication.Response{
				Key:           state.TopicIDPartition{Topic: t.TopicID, Partition: p.Partition},
				Code:          p.ErrorCode,
				Records:       p.RecordBatches,
				HighWatermark: id.Offset(p.HighWatermark),
				LogStart:      id.Offset(p.LogStartOffset),
				StartPending:  hasTag(tags, kafkaext.PeerStartPendingTag),
				Diverging: replication.EpochEnd{
					Epoch: id.LeaderEpoch(p.DivergingEpoch.Epoch),
					End:   id.Offset(p.DivergingEpoch.EndOffset),
				},
				DeletesFrom: id.Offset(readNumber(tags, kafkaext.PeerDeletesFromTag)),
				ReplacedBy:  id.Offset(readNumber(tags, kafkaext.PeerReplacedByTag)),
				EpochBefore: id.LeaderEpoch(readNumber(tags, kafkaext.PeerEpochBeforeTag)),
				Producers:   readBytes(tags, kafkaext.PeerProducersTag),
			})
		}
	}
	return r, nil
}

// addPosition adds a position to req. topics maps topic IDs to indexes in req.Topics.
func addPosition(req *kmsg.FetchRequest, topics map[id.TopicID]int, a *replication.Position) {
	key := a.Key
	part := kmsg.NewFetchRequestTopicPartition()
	part.Partition, part.CurrentLeaderEpoch, part.FetchOffset = key.Partition, int32(a.Epoch), int64(a.Offset)
	part.LastFetchedEpoch, part.LogStartOffset, part.PartitionMaxBytes = int32(a.LastEpoch), int64(a.LogStart), a.MaxBytes
	if a.Leave {
		part.UnknownTags.Set(kafkaext.PeerLeaveTag, nil)
	}
	if a.Fit {
		part.UnknownTags.Set(kafkaext.PeerFitTag, nil)
	}
	if a.Received > 0 {
		setNumber(&part.UnknownTags, kafkaext.PeerReceivedTag, int64(a.Received))
	}
	if a.Tail.End > 0 {
		setNumber(&part.UnknownTags, kafkaext.PeerTailTag, int64(a.Tail.Sum))
	}
	t, ok := topics[key.Topic]
	if !ok {
		t = len(req.Topics)
		topics[key.Topic] = t
		topic := kmsg.NewFetchRequestTopic()
		topic.TopicID = key.Topic
		req.Topics = append(req.Topics, topic)
	}
	req.Topics[t].Partitions = append(req.Topics[t].Partitions, part)
}

func readPosition(topic id.TopicID, part *kmsg.FetchRequestTopicPartition) replication.Position {
	pos := replication.Position{
		Key:       state.TopicIDPartition{Topic: topic, Partition: part.Partition},
		Epoch:     id.LeaderEpoch(part.CurrentLeaderEpoch),
		Offset:    id.Offset(part.FetchOffset),
		LastEpoch: id.LeaderEpoch(part.LastFetchedEpoch),
		LogStart:  id.Offset(part.LogStartOffset),
		MaxBytes:  part.PartitionMaxBytes,
		Received:  id.Offset(max(readNumber(&part.UnknownTags, kafkaext.PeerReceivedTag), 0)),
		Leave:     hasTag(&part.UnknownTags, kafkaext.PeerLeaveTag),
		Fit:       hasTag(&part.UnknownTags, kafkaext.PeerFitTag),
	}
	// Only the checksum is sent. It is that of the batch that ends at the fetch offset.
	if sum := readNumber(&part.UnknownTags, kafkaext.PeerTailTag); sum >= 0 {
		pos.Tail = replication.Tail{End: pos.Offset, Sum: uint32(sum)}
	}
	return pos
}

// Special session epochs, as in KIP-227.
const (
	InitialEpoch = 0
	NoSession    = -1
)

// CheckRequest is the fixed part of a MethodCheck request.
type CheckRequest struct {
	Topic     id.TopicID
	Partition int32
	Epoch     id.LeaderEpoch
	Offset    id.Offset
}
