package console

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Browsing (records.go) and downloads (export.go, value.go) read records through fetch, with the visitor's
// permissions. It reads uncommitted records too. The size limits are in records.go.

// fetch sends one Fetch to each leader and returns the wanted records, each partition's next
// offset, and the bytes received. Calls to wanted are serialized.
func fetch(
	v *visit,
	t *state.Topic,
	from map[id.TopicPartition]id.Offset,
	wanted func(*record.Record) bool,
) (out []recordRow, next map[id.TopicPartition]id.Offset, size int, err error) {
	next = map[id.TopicPartition]id.Offset{}
	of := slices.Collect(maps.Keys(from))
	var mu sync.Mutex
	byLeader(v, of, func(leader id.BrokerID, led []id.TopicPartition) {
		req, topic := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopic()
		req.SetVersion(12)
		req.MaxBytes = 8 * fetchBytes
		req.SessionEpoch = -1 // no fetch session
		topic.Topic = t.Name
		for _, tp := range led {
			p := kmsg.NewFetchRequestTopicPartition()
			p.Partition = tp.Partition
			p.FetchOffset = int64(from[tp])
			p.PartitionMaxBytes = fetchBytes
			topic.Partitions = append(topic.Partitions, p)
		}
		req.Topics = append(req.Topics, topic)
		resp, failed := ask[*kmsg.FetchResponse](v, leader, req)
		mu.Lock()
		defer mu.Unlock()
		if failed != nil {
			err = failed
			return
		}
		for _, t := range resp.Topics {
			for i := range t.Partitions {
				p := &t.Partitions[i]
				if refused := readError(p.ErrorCode); refused != nil {
					err = refused
					return
				}
				tp := id.TopicPartition{Topic: t.Topic, Partition: p.Partition}
				some, end, wrong := unpack(v.Context(), p, from[tp], wanted)
				next[tp] = end
				size += len(p.RecordBatches)
				out = append(out, some...)
				if wrong != nil {
					err = &pageError{
						http.StatusServiceUnavailable,
						"Cannot decode a record batch",
						fmt.Sprintf("%s-%d: %v", t.Topic, p.Partition, wrong),
					}
				}
			}
		}
	})
	return out, next, size, err
}

// unpack decodes up to maxRecords wanted records, starting at from. next is the offset after the
// last batch it opened.
func unpack(
	ctx context.Context,
	p *kmsg.FetchResponseTopicPartition,
	from id.Offset,
	wanted func(*record.Record) bool,
) (out []recordRow, next id.Offset, err error) {
	codecs := record.NewCodecs(unpackedBytes)
	next = from
	for rest := p.RecordBatches; len(rest) > 0 && len(out) < maxRecords; {
		if ctx.Err() != nil { // decompressing even a small response may take long
			return out, next, context.Cause(ctx)
		}
		b, after, err := record.Next(rest)
		if err != nil {
			break // the last batch is cut off
		}
		rest, next = after, b.LastOffset()+1
		if b.IsControl() { // transaction marker
			continue
		}
		records, err := codecs.Records(b)
		if err != nil {
			return out, next, err
		}
		var r record.Record
		for len(out) < maxRecords {
			more, err := records.Next(&r)
			if err != nil {
				return out, next, err
			}
			if !more {
				break
			}
			if r.Offset < from || !wanted(&r) {
				continue
			}
			out = append(out, newRecordRow(p.Partition, &r))
		}
	}
	return out, next, nil
}

// newRecordRow copies the part of a record that the page can show, so that its batch is not retained.
func newRecordRow(partition int32, r *record.Record) recordRow {
	m := recordRow{
		Partition: partition,
		Offset:    r.Offset,
		raw:       rawRecord{at: r.Timestamp, key: beginning(r.Key), value: beginning(r.Value)},
	}
	size := 0
	for _, h := range r.FirstHeaders(maxHeaders) {
		if size += len(h.Key) + len(h.Value); size > maxShownBytes {
			break
		}
		m.raw.headers = append(m.raw.headers, record.Header{Key: h.Key, Value: slices.Clone(h.Value)})
	}
	m.Left = r.HeaderCount() - len(m.raw.headers)
	return m
}
