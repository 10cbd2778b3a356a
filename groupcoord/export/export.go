// Package export writes committed offsets and classic groups to __consumer_offsets in Apache
// Kafka's exact format, for tools such as Burrow. The metadata log is authoritative; the topic is
// read back only to find differences.
//
// Each broker's Exporter writes the partitions that it leads. Changes are batched, so only a key's
// latest value is written, as after compaction. Every record carries the Raft index that it
// reflects. After a leader change, snapshot restore or failed write, the leader reads its
// partition, waits for its own view to reach that index, and writes the differences. A deposed
// leader cannot append, so the last value of each key converges to the metadata.
//
// A partition is loaded once its
// comparison with a view has begun, and a key is dirty if it has changed since. A round is one pass that
// compares the partitions that are not loaded, and writes the dirty keys of the others.
//
// Nothing is exported until the topic exists. Package kafka creates it on first request.
//
// Run takes one goroutine. Applied and Reset may be called from others, but not concurrently.
package export

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Record is one record of the topic. A nil Value is a tombstone.
type Record struct {
	Key, Value []byte
	Index      id.Index // of the view that the record was made from; 0: not known
	Time       int64    // ms
}

// Batch is records for one partition.
type Batch struct {
	Partition int32
	Records   []Record
}

// Log gives access to the topic's local partitions. Package node implements it.
type Log interface {
	// Append writes to partitions that this broker leads, waits for the commit, and returns one
	// error per batch.
	Append(ctx context.Context, batches []Batch) []error
	// Read calls fn for each record of a partition that this broker leads, oldest first, up to the high watermark. It fails
	// while this broker may not answer for the partition.
	Read(ctx context.Context, partition int32, fn func(Record)) error
}

// Config is what an Exporter needs; Self and Log are required.
type Config struct {
	Self   func() id.BrokerID // NoBroker until it is known
	Log    Log
	Logger *slog.Logger
	// Format is the version of the values. Default Format3.
	Format Format
	// Linger is how long changes are batched. Default 1 s, the finest resolution of lag monitors.
	Linger time.Duration
	// Retry is the pause after a failure. Default 500 ms.
	Retry time.Duration
	// MaxRecord is the largest record that is written; a larger one (a group of thousands) is left out with a log line. Default 900 KiB,
	// below Kafka's max.message.bytes.
	MaxRecord int
}

func (c Config) withDefaults() Config {
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	c.Format = cmp.Or(c.Format, Format3)
	c.Linger = cmp.Or(c.Linger, time.Second)
	c.Retry = cmp.Or(c.Retry, 500*time.Millisecond)
	c.MaxRecord = cmp.Or(c.MaxRecord, 900<<10)
	return c
}

func (c Config) validate() error {
	if c.Self == nil || c.Log == nil {
		return errors.New("export: Self and Log are required")
	}
	if c.Format != Format1 && c.Format != Format3 {
		return fmt.Errorf("export: unsupported format %d: use %d or %d", c.Format, Format1, Format3)
	}
	if c.Linger < 0 || c.Retry < 0 || c.MaxRecord < 0 {
		return fmt.Errorf("export: Linger %v, Retry %v and MaxRecord %d must not be negative", c.Linger, c.Retry, c.MaxRecord)
	}
	return nil
}

// maxRetry caps the back-off. A topic may lack in-sync replicas for hours.
const maxRetry = 30 * time.Second

// batchTarget is the size at which a batch is closed.
const batchTarget = 256 << 10

// Exporter writes the partitions that one broker leads.
type Exporter struct {
	cfg  Config
	wake chan struct{} // buffered 1

	mu     sync.Mutex           // guards the fields below; it is not held during a call of Log
	view   *state.View          // newest
	parts  map[int32]*partition // those that this broker leads
	dirty  map[keyRun]struct{}  // keys of loaded partitions that have changed
	awaits id.Index             // wake Run when the view reaches this index; 0 if unset
}

// partition is what Run knows of a partition that this broker leads. loaded is guarded by mu. A new
// leader epoch or topic ID replaces the value, and a failed read or write resets loaded.
type partition struct {
	topic  id.TopicID
	epoch  id.LeaderEpoch
	loaded bool // compared with a view; later changes are tracked in dirty
}

// New validates cfg and returns an Exporter, which is idle until Run.
func New(cfg Config) (*Exporter, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	return &Exporter{cfg: cfg, wake: make(chan struct{}, 1), parts: map[int32]*partition{}, dirty: map[keyRun]struct{}{}}, nil
}

// Applied records the changes of an applied entry, in log order. It does not block.
func (e *Exporter) Applied(v *state.View, changes []state.Change) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.view = v
	before := len(e.dirty)
	leadersMayHaveChanged := false
	for i := range changes {
		switch c := &changes[i]; c.Kind {
		case state.OffsetCreated, state.OffsetChanged, state.OffsetDeleted:
			e.changed(keyRun{key{c.Group, c.Topic, c.Partition}, c.Following})
		case state.GroupChanged:
			e.changed(keyRun{group: c.Group})
		case state.TopicCreated, state.TopicDeleted, state.TopicGrown, state.PartitionChanged:
			leadersMayHaveChanged = leadersMayHaveChanged || c.Topic == state.OffsetsTopic
		case state.BrokerRegistered:
			leadersMayHaveChanged = true
		}
	}
	if leadersMayHaveChanged {
		e.updateLedPartitions()
	}
	caughtUp := e.awaits != 0 && v.Index() >= e.awaits
	if leadersMayHaveChanged || len(e.dirty) > before || caughtUp {
		e.wakeRun()
	}
}

// Reset installs a view whose changes are unknown, so that every partition is compared again.
func (e *Exporter) Reset(v *state.View) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.view == nil || e.view.Index() < v.Index() { // Run's may be older than what was applied meanwhile
		e.view = v
	}
	clear(e.parts)
	clear(e.dirty)
	e.updateLedPartitions()
	e.wakeRun()
}

// keyRun is a key and those of the following partitions. Applied blocks the state machine, so it leaves
// the expansion to round. Runs that overlap only repeat a record.
type keyRun struct {
	key
	following int32
}

// changed marks keys dirty if their partition is led here and loaded. Unloaded partitions are
// compared in full.
func (e *Exporter) changed(k keyRun) {
	if len(e.parts) == 0 {
		return
	}
	if t, ok := e.view.Topic(state.OffsetsTopic); ok {
		if p := e.parts[partitionOfGroup(k.group, t.Partitions)]; p != nil && p.loaded {
			e.dirty[k] = struct{}{}
		}
	}
}

// updateLedPartitions finds out which partitions this broker leads now.
func (e *Exporter) updateLedPartitions() {
	self := e.cfg.Self()
	t, ok := e.view.Topic(state.OffsetsTopic)
	if !ok || self == id.NoBroker {
		clear(e.parts)
		clear(e.dirty)
		return
	}
	e.view.Partitions(state.OffsetsTopic, func(n int32, row *state.Partition) bool {
		p := e.parts[n]
		switch {
		case row.Leader != self:
			delete(e.parts, n)
		case p == nil || p.epoch != row.LeaderEpoch || p.topic != t.ID:
			e.parts[n] = &partition{topic: t.ID, epoch: row.LeaderEpoch}
		}
		return true
	})
}

func (e *Exporter) wakeRun() {
	select {
	case e.wake <- struct{}{}:
	default:
	}
}

// Run writes until ctx ends. v is the newest view.
func (e *Exporter) Run(ctx context.Context, v *state.View) {
	e.Reset(v)
	backoff := e.cfg.Retry
	for {
		select {
		case <-ctx.Done():
			return
		case <-e.wake:
		}
		if !clock.Sleep(ctx, e.cfg.Linger) {
			return
		}
		failures := e.round(ctx)
		if len(failures) == 0 {
			backoff = e.cfg.Retry
			continue
		}
		level := slog.LevelDebug
		if backoff == e.cfg.Retry { // first failure in a row
			level = slog.LevelInfo
		}
		e.cfg.Logger.Log(ctx, level, "offset export failed; restarting it",
			"partitions", len(failures), "again", backoff, "error", failures[0])
		e.wakeRun()
		if !clock.Sleep(ctx, backoff) {
			return
		}
		backoff = min(2*backoff, maxRetry)
	}
}

// round writes the dirty keys and compares unloaded partitions. It returns the failures to retry.
func (e *Exporter) round(ctx context.Context) (failures []error) {
	e.mu.Lock()
	v := e.view
	e.awaits = 0
	partitions := int32(0)
	if t, ok := v.Topic(state.OffsetsTopic); ok {
		partitions = t.Partitions
	}
	fresh := map[int32]*partition{}
	for number, p := range e.parts {
		if !p.loaded {
			p.loaded = true // from v on, changes are noted
			fresh[number] = p
		}
	}
	dirty := e.dirty
	e.dirty = map[keyRun]struct{}{}
	e.mu.Unlock()

	w := &writer{e: e, v: v, byPartition: map[int32][]Record{}}
	for k := range dirty {
		// The comparison below covers all keys of a fresh partition.
		if number := partitionOfGroup(k.group, partitions); fresh[number] == nil {
			for i := range k.following + 1 {
				w.write(number, key{k.group, k.topic, k.partition + i})
			}
		}
	}
	for number, p := range fresh {
		if err := e.compare(ctx, w, number, partitions); err != nil {
			if e.failed(ctx, number, p, err) {
				failures = append(failures, fmt.Errorf("read partition %d: %w", number, err))
			}
			delete(w.byPartition, number)
		}
	}
	return append(failures, e.flush(ctx, w)...)
}

// errBehind means that an earlier leader exported from a newer view than this node has.
var errBehind = errors.New("local metadata is older than the exported offsets")

// compare reads one of the topic's partitions, and adds to w the records that make it match the view.
func (e *Exporter) compare(ctx context.Context, w *writer, number, partitions int32) error {
	// By encoded key, because a node of 0.11.0 writes the alias of a group, which decodes like its ID.
	exported := map[string]string{}
	covered := id.Index(0)
	err := e.cfg.Log.Read(ctx, number, func(r Record) {
		covered = max(covered, r.Index)
		_, ok := decodeKey(r.Key)
		switch {
		case !ok:
		case r.Value == nil:
			delete(exported, string(r.Key))
		default:
			exported[string(r.Key)] = string(r.Value)
		}
	})
	if err != nil {
		return err
	}
	// Writing from this view would replace newer values with older ones.
	if covered > w.v.Index() {
		e.mu.Lock()
		if e.awaits == 0 || covered < e.awaits {
			e.awaits = covered
		}
		e.mu.Unlock()
		return errBehind
	}
	w.v.Groups(func(row *state.Group) bool {
		if partitionOfGroup(row.Name, partitions) == number {
			keysOf(w.v, row, func(k key) {
				b, known := value(w.v, k, e.cfg.Format)
				encoded := string(k.encode())
				old, isExported := exported[encoded]
				delete(exported, encoded)
				needsTombstone := b == nil && isExported
				needsValue := b != nil && (!isExported || string(b) != old)
				if known && (needsTombstone || needsValue) {
					w.add(number, k, b)
				}
			})
		}
		return true
	})
	for encoded := range exported { // the view no longer has these
		w.byPartition[number] = append(w.byPartition[number], Record{Key: []byte(encoded), Index: w.v.Index()})
	}
	return nil
}

// failed marks a partition for another comparison. It returns false if no retry is needed because a
// later event will trigger it.
func (e *Exporter) failed(ctx context.Context, number int32, p *partition, err error) bool {
	if ctx.Err() != nil {
		return false
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	p.loaded = false
	if errors.Is(err, errBehind) {
		return e.awaits <= e.view.Index() // the view has caught up in the meantime
	}
	return e.parts[number] == p
}

// flush appends w's records, and returns the failures to retry.
func (e *Exporter) flush(ctx context.Context, w *writer) (failures []error) {
	var batches []Batch
	for number, records := range w.byPartition {
		for len(records) > 0 {
			size, i := 0, 0
			for i < len(records) && (i == 0 || size+len(records[i].Key)+len(records[i].Value) <= batchTarget) {
				size += len(records[i].Key) + len(records[i].Value)
				i++
			}
			batches = append(batches, Batch{number, records[:i]})
			records = records[i:]
		}
	}
	if len(batches) == 0 {
		return nil
	}
	e.mu.Lock()
	parts := make([]*partition, len(batches))
	for i := range batches {
		parts[i] = e.parts[batches[i].Partition]
	}
	e.mu.Unlock()
	for i, err := range e.cfg.Log.Append(ctx, batches) {
		if number := batches[i].Partition; err != nil && parts[i] != nil && e.failed(ctx, number, parts[i], err) {
			failures = append(failures, fmt.Errorf("write partition %d: %w", number, err))
		}
	}
	return failures
}

// writer gathers the records of a round.
type writer struct {
	e           *Exporter
	v           *state.View
	byPartition map[int32][]Record
}

func (w *writer) write(number int32, k key) {
	if b, known := value(w.v, k, w.e.cfg.Format); known {
		w.add(number, k, b)
	}
}

func (w *writer) add(number int32, k key, b []byte) {
	if len(b) > w.e.cfg.MaxRecord {
		w.e.cfg.Logger.Warn("group metadata is too large to export", "group", k.group, "bytes", len(b), "limit", w.e.cfg.MaxRecord)
		return
	}
	w.byPartition[number] = append(w.byPartition[number], Record{Key: k.encode(), Value: b, Index: w.v.Index()})
}
