package partition

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// A log accepts any sequence from a producer that it does not know, because the producer's state
// may have expired (KIP-360). But if a new producer's second batch is written before its first, no
// retry of the first can succeed. firstBatches recognizes the producers that are certainly new.
// An empty log is no evidence: running producers continue their sequences into a recreated topic,
// and librdkafka treats a rejection as fatal.
type firstBatches struct {
	refused recentSet[producerInPartition] // their batch with sequence 0 was refused, and another will come
}

const (
	refusalMemory = 2 * time.Minute // the default of delivery.timeout.ms
	// epochPerTransactionVersion is the first Produce version whose transactions each have their own
	// producer epoch, and so begin with sequence 0 (KIP-890).
	epochPerTransactionVersion = 12
	maxTopicNameBytes          = 249
)

// producerInPartition names the topic as the request does: either by ID or by name.
type producerInPartition struct {
	topic     string
	topicID   id.TopicID
	partition int32
	producer  int64
	epoch     int16
}

func producerOf(item *AppendItem, b record.Batch) producerInPartition {
	p := producerInPartition{topicID: item.TopicID, partition: item.Partition, producer: b.ProducerID(), epoch: b.ProducerEpoch()}
	if item.TopicID == (id.TopicID{}) {
		p.topic = item.Topic
	}
	return p
}

// noteOutcome records whether a batch with sequence 0 is still to come.
func (f *firstBatches) noteOutcome(item *AppendItem, outcome error, c clock.Clock) {
	b, _, err := record.Next(item.Records)
	isFirst := err == nil && b.ProducerID() >= 0 && b.BaseSequence() == 0
	if !isFirst || len(item.Topic) > maxTopicNameBytes {
		return
	}
	if resendsFirstSequence(item.Version, outcome) {
		f.refused.add(producerOf(item, b), c.Boot()+refusalMemory)
	} else {
		f.refused.remove(producerOf(item, b))
	}
}

// resendsFirstSequence reports whether a producer is certain to use sequence 0 again.
func resendsFirstSequence(produceVersion int16, outcome error) bool {
	isAny := func(kinds ...error) bool {
		return slices.ContainsFunc(kinds, func(kind error) bool { return errors.Is(outcome, kind) })
	}
	// After a final error, most producers continue their sequence or begin a new epoch. Java 1.0 to 2.0
	// renumbers the batches in flight from 0 instead, because the brokers of its time refused them. If one
	// was written, a later batch gets its sequence, and is acknowledged as a duplicate but lost.
	renumbers := produceVersion == 5 || produceVersion == 6
	return isAny(ErrNotLeader, ErrUnknownTopicOrPartition, ErrUnknownTopicID, ErrNotEnoughReplicas, ErrStorage) ||
		renumbers && isAny(record.ErrTooLarge, record.ErrInvalidTimestamp)
}

// isMissing reports whether b, whose producer the log does not know, has overtaken that producer's
// first batch.
func (f *firstBatches) isMissing(item *AppendItem, b record.Batch, now time.Duration) bool {
	beginsTransaction := b.IsTransactional() && item.Version >= epochPerTransactionVersion
	return beginsTransaction || f.refused.has(producerOf(item, b), now)
}

// recentKeys is the size of one generation of a recentSet.
const recentKeys = 10_000

// recentSet holds keys until they expire, or until at least recentKeys others have been added. It is
// safe for concurrent use.
type recentSet[K comparable] struct {
	mu           sync.Mutex
	newer, older map[K]time.Duration // expiry on Clock.Boot
}

func (s *recentSet[K]) add(key K, expiry time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.newer == nil || len(s.newer) >= recentKeys {
		s.newer, s.older = map[K]time.Duration{}, s.newer
	}
	s.newer[key] = expiry
}

func (s *recentSet[K]) has(key K, now time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return now < max(s.newer[key], s.older[key])
}

func (s *recentSet[K]) remove(key K) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.newer, key)
	delete(s.older, key)
}
