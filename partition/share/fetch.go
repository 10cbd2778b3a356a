package share

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/parallel"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/share/inflight"
)

// A fetch repeats an attempt of three steps: plan finds each partition's next offset under its lock, the log
// is read with no lock held, and take locks the partition again to acquire records from that read. Planning
// reserves nothing, so another member may acquire the records first, in which case the fetch makes another
// attempt.
//
// The read of the log also serves as the wait for new records. A release of records that were delivered
// before cancels it through a waiter, because they lie before the offset that is being read.

// FetchRequest is a member's ShareFetch.
type FetchRequest struct {
	Group, Member string
	Items         []FetchItem // earlier items are served first
	Want          inflight.Want
	MinBytes      int
	MaxBytes      int
	MaxWait       time.Duration
	Memory        partition.Memory // what the records are read into
	// Rests, if not nil, reports whether the client is throttled. It is called after each wait, and
	// true ends the fetch without acquiring records.
	Rests func() bool
}

// FetchItem is one partition of a ShareFetch.
type FetchItem struct {
	Topic     id.TopicID
	Partition int32
	MaxBytes  int
}

// FetchResult is the result for one item.
type FetchResult struct {
	Err      error
	Records  []byte // whole batches, which may include records outside Acquired
	Acquired []inflight.Acquired
}

// fetch is one call of Fetch.
type fetch struct {
	*FetchRequest
	m     *Manager
	set   Settings
	out   []FetchResult
	until time.Time
	again bool // woken: the next attempt does not wait
}

// reading is a planned log read for one item. It is void if p.records is replaced.
type reading struct {
	item    int
	p       *sharePartition
	records *inflight.Records
	from    id.Offset // -1 if the partition is at its lock limit, and is not read
	topic   string
	size    int // estimated bytes of the requested records
}

// Bounds on one partition's read. Members typically ask for a few hundred records, with a far
// larger byte limit than those need.
const (
	minReadBytes = 8 << 10
	maxReadBytes = 1 << 20
)

// Fetch acquires records for a member. It waits until there are some, an item fails, MaxWait passes
// or ctx ends. It returns one result per item, with the errors of package partition.
func (m *Manager) Fetch(ctx context.Context, req *FetchRequest) []FetchResult {
	f := &fetch{FetchRequest: req, m: m, set: m.deps.Settings(req.Group), until: time.Now().Add(req.MaxWait)}
	for {
		last := !time.Now().Before(f.until)
		if f.attempt(ctx, last) || last || ctx.Err() != nil {
			return f.out
		}
	}
}

// attempt reads once, waiting if allowed, and reports whether a response is ready. last means that MaxWait
// has passed.
func (f *fetch) attempt(ctx context.Context, last bool) (answer bool) {
	waits, woken := context.WithCancel(ctx)
	defer woken()
	w := &waiter{woken}
	readings, wait, failed := f.planAll(ctx, w)
	defer removeWaiter(readings, w)
	fr := partition.FetchRequest{
		Version:    recordsVersion,
		MaxBytes:   f.MaxBytes,
		MinBytes:   f.MinBytes,
		MaxRecords: f.Want.Records,
		Isolation:  f.set.Isolation,
		Memory:     f.Memory,
	}
	for _, r := range readings {
		if item := &f.Items[r.item]; r.from >= 0 {
			fr.Items = append(fr.Items, partition.FetchItem{
				Topic:       r.topic,
				TopicID:     item.Topic,
				Partition:   item.Partition,
				Offset:      r.from,
				LeaderEpoch: -1,
				MaxBytes:    min(item.MaxBytes, r.size),
			})
		}
	}
	if last || failed || f.again {
		waits = ctx
	} else {
		fr.MaxWait = max(wait, 0)
	}
	// No record of an earlier attempt was acquired, so its buffers can be released.
	f.Memory.Drop()
	var results []partition.FetchResult
	if len(fr.Items) > 0 {
		results = f.m.deps.Log.Fetch(waits, &fr)
	} else {
		clock.Sleep(waits, fr.MaxWait)
	}
	f.again = waits.Err() != nil
	if f.again { // interrupted: discard the results
		return failed
	}
	if f.Rests != nil && f.Rests() {
		return true
	}
	left := f.Want
	for _, r := range readings {
		if r.from < 0 {
			continue
		}
		out := &f.out[r.item]
		*out, results = f.take(&r, &results[0], left), results[1:]
		for _, a := range out.Acquired {
			left.Records -= int(a.Last - a.First + 1)
		}
		answer = answer || out.Err != nil || len(out.Acquired) > 0
	}
	return answer || failed
}

// planAll returns the reads to perform and the longest time to wait before planning again. It registers w to
// be woken when records are released. Prerequisite state writes run concurrently, so that they share metadata
// log entries. It resets f.out and stores the items' errors there. failed means that one of them calls for an
// immediate response.
func (f *fetch) planAll(ctx context.Context, w *waiter) (readings []reading, wait time.Duration, failed bool) {
	f.out, wait = make([]FetchResult, len(f.Items)), time.Until(f.until)
	take := func(p *planned) {
		switch {
		case errors.Is(p.err, ErrUnknownGroup): // a new member can arrive before this node has applied its group
			wait = min(wait, groupPollInterval)
		case errors.Is(p.err, errFull): // reported only after the wait, because clients retry immediately
			f.out[p.item].Err = p.err
		case p.err != nil:
			f.out[p.item].Err, failed = p.err, true
		default:
			readings, wait = append(readings, p.reading), min(wait, p.next)
		}
	}
	var writing []*planned
	for i := range f.Items {
		if p := f.plan(i, w); p.write != nil {
			writing = append(writing, &p)
		} else {
			take(&p)
		}
	}
	parallel.Each(writing, maxParallelWrites, func(p *planned) {
		for p.write != nil {
			if err := p.write(ctx); err != nil {
				*p = planned{item: p.item, err: err}
			} else {
				*p = f.plan(p.item, w)
			}
		}
	})
	for _, p := range writing {
		take(p)
	}
	slices.SortFunc(readings, func(a, b reading) int { return cmp.Compare(a.item, b.item) })
	return readings, wait, failed
}

// maxParallelWrites limits the concurrent state writes of one fetch.
const maxParallelWrites = 64

func removeWaiter(readings []reading, w *waiter) {
	for _, r := range readings {
		r.p.mu.Lock()
		delete(r.p.waiters, w)
		r.p.mu.Unlock()
	}
}

// groupPollInterval is how often a fetch rechecks for an unknown group.
const groupPollInterval = 50 * time.Millisecond

// recordsVersion is a Fetch version that needs no down-conversion.
const recordsVersion = 12

// planned holds one of: an error, a write that must precede planning, or a reading with the time
// until the next lock expires. reading.from is -1 if nothing can be acquired.
type planned struct {
	reading
	next  time.Duration
	err   error
	write func(context.Context) error
}

// plan expires an item's overdue locks, and decides what to do with it next. If that is a reading, it
// registers w.
func (f *fetch) plan(item int, w *waiter) planned {
	out := planned{item: item}
	p, err := f.m.lock(Key{f.Group, f.Items[item].Topic, f.Items[item].Partition})
	if errors.Is(err, errUninitialized) {
		out.write = func(ctx context.Context) error { return f.m.initialize(ctx, p) }
		return out
	}
	if err != nil {
		out.err = err
		return out
	}
	defer p.mu.Unlock()
	now, records := f.m.now(), p.records
	if records.Expire(f.set.Limits, now) {
		p.wakeLocked()
	}
	// Owed numbers the last change that no acknowledgement will save, such as a lock expiry, and p.saved the last
	// that the row has.
	if owed := records.Owed(); owed > p.saved { // persist delivery counts before redelivering
		out.write = func(ctx context.Context) error { return f.m.save(ctx, p, records, owed) }
		return out
	}
	out.reading = reading{item: item, p: p, records: records, from: -1, topic: p.name, size: maxReadBytes}
	// Read a quarter more than the wanted records are expected to take.
	if p.size > 0 {
		out.size = min(max(minReadBytes, (f.Want.Records+f.Want.Records/4)*p.size), maxReadBytes)
	}
	if at, ok := records.Next(f.set.Limits); ok {
		out.from = at
	}
	out.next = records.Deadline()
	if out.next != inflight.Never {
		out.next = max(out.next-now, 0) + time.Millisecond
	}
	p.waiters[w] = struct{}{}
	return out
}

// take acquires records from a read's result, and returns the batches that contain them.
func (f *fetch) take(r *reading, res *partition.FetchResult, want inflight.Want) (out FetchResult) {
	if errors.Is(res.Err, partition.ErrOffsetOutOfRange) {
		return FetchResult{Err: f.m.clampToLog(r)}
	}
	if res.Err != nil || len(res.Records) == 0 || want.Records <= 0 {
		return FetchResult{Err: res.Err}
	}
	found, ends := batches(res)
	r.p.mu.Lock()
	defer r.p.mu.Unlock()
	if r.p.records != r.records {
		return out
	}
	if n := len(found); n > 0 {
		r.p.size = max(1, len(res.Records)/int(found[n-1].Last-found[0].First+1))
	}
	r.records.LogStarts(res.LogStart)
	out.Acquired = r.records.Acquire(f.Member, r.from, found, want, f.set.Limits, f.m.now())
	if n := len(out.Acquired); n > 0 {
		first, _ := slices.BinarySearchFunc(found, out.Acquired[0].First, endsBefore)
		last, _ := slices.BinarySearchFunc(found, out.Acquired[n-1].Last, endsBefore)
		from := 0
		if first > 0 {
			from = ends[first-1]
		}
		out.Records = res.Records[from:ends[last]]
	}
	return out
}

func endsBefore(b inflight.Batch, at id.Offset) int { return cmp.Compare(b.Last, at) }

// clampToLog moves the share partition back into the log's offset range after an out-of-range read.
func (m *Manager) clampToLog(r *reading) error {
	t, ok := m.deps.Views.View().TopicByID(r.p.Topic)
	if !ok {
		return partition.ErrUnknownTopicID
	}
	start, err := m.deps.Log.ListOffset(t.Name, r.p.Partition, partition.TimestampEarliest, -1, partition.ReadUncommitted)
	if err != nil {
		return err
	}
	end, err := m.deps.Log.ListOffset(t.Name, r.p.Partition, partition.TimestampLatest, -1, partition.ReadUncommitted)
	if err != nil {
		return err
	}
	r.p.mu.Lock()
	defer r.p.mu.Unlock()
	if r.p.records == r.records {
		r.records.LogStarts(start.Offset)
		// The log has lost records that the state still covers, for example in an unclean election.
		if r.from > end.Offset {
			r.records.LogEnds(end.Offset)
		}
	}
	return nil
}

// batches returns the batches of a read and the byte position at which each ends. Control, empty
// and aborted batches are marked hidden.
func batches(res *partition.FetchResult) (found []inflight.Batch, ends []int) {
	begun := slices.Clone(res.Aborted)
	slices.SortFunc(begun, func(a, b partition.AbortedTransaction) int { return cmp.Compare(a.First, b.First) })
	aborted := map[int64]bool{}
	for data := res.Records; len(data) > 0; {
		b, rest, err := record.Next(data)
		if err != nil { // partial trailing batch
			break
		}
		for len(begun) > 0 && begun[0].First <= b.LastOffset() {
			aborted[begun[0].ProducerID] = true
			begun = begun[1:]
		}
		isAborted := b.IsTransactional() && aborted[b.ProducerID()]
		found = append(found, inflight.Batch{
			First:  b.BaseOffset(),
			Last:   b.LastOffset(),
			Hidden: b.IsControl() || b.Count() == 0 || isAborted,
		})
		ends = append(ends, len(res.Records)-len(rest))
		if m, ok := b.Marker(); ok && !m.Commit {
			delete(aborted, m.ProducerID)
		}
		data = rest
	}
	return found, ends
}
