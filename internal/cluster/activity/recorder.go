// Package activity takes the measurements that Kafka's MBeans have and a node's own metrics lack:
// moving averages, percentiles, and the phases of requests. Everything is safe for concurrent use.
package activity

import (
	"sync"
	"sync/atomic"
	"time"
)

// Recorder holds the measurements of one node. A node that does not replace jmx_exporter has a nil
// Recorder, on which the methods that record an event do nothing.
type Recorder struct {
	started time.Time

	Topics    Table[string, Topic]
	AllTopics Topic // includes deleted topics
	APIs      Table[string, API]
	Listeners Table[string, Listener]
	Events    [numEvents]Meter
	FlushTime Histogram
	// UnsentResponses counts the responses that are ready but not yet written.
	UnsentResponses atomic.Int64
}

// New returns an empty Recorder.
func New() *Recorder { return &Recorder{started: time.Now()} }

// Event indexes the meters of the whole node.
type Event int

const (
	ISRShrinks Event = iota
	ISRExpands
	Elections
	UncleanElections
	Flushes
	ReplicationBytesIn
	ReplicationBytesOut
	numEvents
)

// TopicEvent indexes the meters of a Topic.
type TopicEvent int

const (
	MessagesIn TopicEvent = iota
	BytesIn
	BytesOut
	BytesRejected
	Produces
	FailedProduces
	Fetches
	FailedFetches
	ProduceConversions
	FetchConversions
	numTopicEvents
)

// Topic holds the meters of a topic.
type Topic [numTopicEvents]Meter

// Listener counts the connections of a Kafka listener.
type Listener struct{ Opened, Closed Meter }

// Count records n events of the node.
func (r *Recorder) Count(event Event, n int) {
	if r != nil {
		r.Events[event].Add(int64(n))
	}
}

// CountTopic records n events of a topic. The topic must exist, so that clients cannot add series.
func (r *Recorder) CountTopic(topic string, event TopicEvent, n int) {
	if r != nil {
		r.countTopic(topic, event, int64(n))
	}
}

// countTopic is separate so that the compiler inlines CountTopic.
func (r *Recorder) countTopic(topic string, event TopicEvent, n int64) {
	r.Topics.Get(topic)[event].Add(n)
	r.AllTopics[event].Add(n)
}

// FollowTopic takes a topic's count from a counter that is kept elsewhere.
func (r *Recorder) FollowTopic(topic string, event TopicEvent, total int64) {
	r.AllTopics[event].Add(r.Topics.Get(topic)[event].Follow(total))
}

// Connected records a new connection.
func (r *Recorder) Connected(listener string) {
	if r != nil {
		r.Listeners.Get(listener).Opened.Add(1)
	}
}

// Disconnected records the end of a connection.
func (r *Recorder) Disconnected(listener string) {
	if r != nil {
		r.Listeners.Get(listener).Closed.Add(1)
	}
}

// Flushed records a log sync.
func (r *Recorder) Flushed(took time.Duration) {
	if r != nil {
		r.Events[Flushes].Add(1)
		r.FlushTime.observeMillis(took, time.Since(r.started))
	}
}

// Tick updates all rates. interval is the time since the previous call.
func (r *Recorder) Tick(interval time.Duration) {
	tickAll := func(meters []Meter) {
		for i := range meters {
			meters[i].tick(interval)
		}
	}
	tickAll(r.Events[:])
	tickAll(r.AllTopics[:])
	for _, topic := range r.Topics.All {
		tickAll(topic[:])
	}
	for _, l := range r.Listeners.All {
		l.Opened.tick(interval)
		l.Closed.tick(interval)
	}
	for _, api := range r.APIs.All {
		api.tick(interval)
	}
}

// Table is a concurrent map whose values are created on first use.
type Table[K comparable, V any] struct{ values sync.Map }

// Get returns the value of key, which it creates if necessary.
func (t *Table[K, V]) Get(key K) *V {
	value, ok := t.values.Load(key)
	if !ok {
		value, _ = t.values.LoadOrStore(key, new(V))
	}
	return value.(*V)
}

// Delete removes key.
func (t *Table[K, V]) Delete(key K) { t.values.Delete(key) }

// All iterates in no particular order.
func (t *Table[K, V]) All(yield func(K, *V) bool) {
	t.values.Range(func(key, value any) bool { return yield(key.(K), value.(*V)) })
}
