package kafka

import (
	"encoding/binary"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/kafka/quota"
)

// The positions in this file only serve to explain a consumer's lag (Server.LatestFetches), and do not affect
// what a fetch returns. A connection's writer records them after each fetch, and any goroutine may read them.

// fetchPositions remembers the offset at which one connection last fetched each partition.
type fetchPositions struct {
	mu        sync.Mutex
	offsets   map[id.TopicPartition]fetchPosition
	repeats   map[id.TopicPartition]repeatedFetch // nil until the client repeats a fetch that returned records
	isolation partition.Isolation                 // of the latest fetch
	refused   map[id.TopicPartition]refusedFetch  // fetches that were out of range (fetchresets.go)

	throttledBy atomic.Pointer[fetchQuota] // the quota that last throttled a fetch
}

// repeatedFetch describes the latest of a partition's fetches that asked for the previous offset or an earlier one, and got records.
type repeatedFetch struct {
	offset                      id.Offset
	count, maxBytes, batchBytes int  // repeats at this offset, the partition's byte limit, the first batch's size
	truncated                   bool // the response held only a part of that batch
}

type fetchQuota struct {
	kind quota.Kind
	user string
}

// fetchPosition is a connection's position in one partition. requested and reached are -1 if the client
// was sent to another replica.
type fetchPosition struct {
	requested id.Offset
	lowest    id.Offset // of all requested offsets
	// reached is above requested if the offsets between them hold nothing for the client. Before Fetch v4, a
	// client receives neither transaction markers nor empty batches, so it cannot move past them.
	reached id.Offset
}

// sentRecords is fetchPosition.reached for a fetch that returned records. The client has not got past requested yet.
const sentRecords id.Offset = -2

func (p fetchPosition) offset() id.Offset { return max(p.requested, p.reached) }

func carriesRecords(r partition.FetchResult) bool { return len(r.Records) > 0 || r.File != nil }

// record notes one fetch, and returns the jumps that the client has made after OFFSET_OUT_OF_RANGE.
// results[i] belongs to items[i].
func (f *fetchPositions) record(items []partition.FetchItem, results []partition.FetchResult, isolation partition.Isolation) (resets []lag.Reset) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.isolation = isolation
	if f.offsets == nil {
		f.offsets = map[id.TopicPartition]fetchPosition{}
	}
	if len(f.refused) > 0 {
		resets = f.completeResets(items, results)
	}
	// In a response with records, a partition may be empty only because the response is full.
	emptyResponse := !slices.ContainsFunc(results, carriesRecords)
	for i := range results {
		offset := items[i].Offset
		tp := id.TopicPartition{Topic: items[i].Topic, Partition: items[i].Partition}
		last, known := f.offsets[tp]
		lowest := offset
		if known {
			lowest = min(offset, last.lowest)
		}
		switch {
		case results[i].Err != nil: // the last successful position stays
			f.noteError(tp, offset, results[i].Err)
		case results[i].Nearby != nil:
			f.offsets[tp] = fetchPosition{-1, lowest, -1}
		// The partition had room in the response and returned nothing, so the client has caught up.
		case emptyResponse && items[i].MaxBytes > 0 && results[i].Diverging == nil:
			if now := (fetchPosition{offset, lowest, max(offset, results[i].LastStable)}); !known || now != last {
				f.offsets[tp] = now
			}
		default:
			sameOffset := known && last.requested == offset
			switch {
			case !carriesRecords(results[i]): // it may have been left out, which says nothing about its end
				if !sameOffset {
					f.offsets[tp] = fetchPosition{offset, lowest, offset}
				}
			case sameOffset && last.reached == sentRecords:
				f.noteRepeat(tp, &items[i], results[i].Records)
			default:
				if offset < last.requested { // a client that prefetches has moved on before it seeks back
					f.noteRepeat(tp, &items[i], results[i].Records)
				}
				f.offsets[tp] = fetchPosition{offset, lowest, sentRecords}
			}
		}
	}
	return resets
}

// noteRepeat counts a fetch of records that the client was sent before. records is empty if they are a file range.
func (f *fetchPositions) noteRepeat(tp id.TopicPartition, item *partition.FetchItem, records []byte) {
	if f.repeats == nil {
		f.repeats = map[id.TopicPartition]repeatedFetch{}
	}
	r := repeatedFetch{offset: item.Offset, count: 1, maxBytes: item.MaxBytes}
	if last := f.repeats[tp]; last.offset == item.Offset {
		r.count += last.count
	}
	const header = 12 // in every format, an entry begins with its offset and its length
	if len(records) >= header {
		r.batchBytes = header + int(binary.BigEndian.Uint32(records[8:]))
		r.truncated = r.batchBytes > len(records)
	}
	f.repeats[tp] = r
}

// current returns a copy of the state, and forgets that of deleted topics.
func (f *fetchPositions) current(v *state.View) (map[id.TopicPartition]fetchPosition, map[id.TopicPartition]repeatedFetch, partition.Isolation) {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.offsets, func(tp id.TopicPartition, _ fetchPosition) bool {
		_, exists := v.Topic(tp.Topic)
		return !exists
	})
	maps.DeleteFunc(f.repeats, func(tp id.TopicPartition, _ repeatedFetch) bool {
		_, exists := f.offsets[tp]
		return !exists
	})
	return maps.Clone(f.offsets), maps.Clone(f.repeats), f.isolation
}

// LatestFetches calls fn with each open connection's last successful fetch of each partition. Its offsets are -1 if
// the client was sent to a replica in its rack. A fetch that had no record to return has reached the last stable
// offset of that time.
func (s *Server) LatestFetches(v *state.View, fn func(id.TopicPartition, lag.Fetch)) {
	s.mu.Lock()
	conns := slices.Collect(maps.Keys(s.conns))
	s.mu.Unlock()
	for _, c := range conns {
		clientID := c.client.Load()
		if clientID == nil {
			continue
		}
		offsets, repeats, isolation := c.fetchGate.fetched.current(v)
		throttledBy := c.throttlingQuota(*clientID)
		for tp, position := range offsets {
			r := repeats[tp]
			fn(tp, lag.Fetch{
				ClientID:      *clientID,
				Host:          c.host,
				Requested:     position.requested,
				Lowest:        position.lowest,
				Reached:       position.offset(),
				ReadCommitted: isolation == partition.ReadCommitted,
				Quota:         throttledBy,
				Repeated:      r.offset,
				Repeats:       r.count,
				MaxBytes:      r.maxBytes,
				BatchBytes:    r.batchBytes,
				Truncated:     r.truncated,
			})
		}
	}
}

// throttlingQuota returns the quota for which a consumer's connection is muted, or nil.
func (c *conn) throttlingQuota(clientID string) *lag.Quota {
	// A client that is held at its quota is unmuted for a moment before each fetch.
	const betweenFetches = 100 * time.Millisecond
	by := c.fetchGate.fetched.throttledBy.Load()
	if by == nil || time.Since(c.begun) > time.Duration(c.mutedUntil.Load())+betweenFetches {
		return nil
	}
	rate, share, ok := c.srv.throttle.quotas().Of(by.kind, by.user, clientID)
	if !ok {
		return nil
	}
	return &lag.Quota{
		Key:    string(by.kind),
		Rate:   rate,
		User:   quota.NameOf(share.Entity.User),
		Client: state.Clip(quota.NameOf(share.Entity.Client)),
	}
}
