package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/internal/task"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// This file sends the writes that a mirror forwards to its source cluster (forward.go), and interprets the
// responses. Writes wait in a lane, the queue of one partition (lane.go). A request takes one run from each lane,
// which is one or more writes that are sent as a single batch.
//
// The source checks a write's sequence only if the request keeps its producer ID (keepsProducer). Any other write
// could be stored twice, so it is not sent again after an unknown outcome.

const (
	// outletConnections bounds the requests under way to one broker. Kafka handles one at a time on a connection, and
	// takes one batch for each partition in it.
	outletConnections = 8
	requestBytes      = 4 << 20
	// runBytes bounds the writes that are merged into one batch.
	runBytes = 256 << 10
	// replicationTimeout is how long the source may wait for its followers.
	replicationTimeout = 30 * time.Second
	refusalBackoff     = 100 * time.Millisecond
)

// outlet sends the writes of all lanes whose partitions one broker of the source leads. Each busy connection has a
// goroutine, which bundles whatever has queued up into its next request. Forwarder.mu guards it.
type outlet struct {
	session *session
	broker  id.BrokerID

	lanes    []*lane // with queued writes, the longest waiting first
	starting bool    // a goroutine is about to collect them
	busy     [outletConnections]bool
	clients  [outletConnections]env.MirrorSource // each belongs to the goroutine of its slot; nil until it is needed
}

// outlet needs Forwarder.mu.
func (s *session) outlet(broker id.BrokerID) *outlet {
	if s.outlets[broker] == nil {
		s.outlets[broker] = &outlet{session: s, broker: broker}
	}
	return s.outlets[broker]
}

func (s *session) produceVersion() int16 {
	return min(s.client.MaxVersion(kmsg.Produce), produceOfKafka4)
}

// closeOutlets follows the end of the session's goroutines.
func (s *session) closeOutlets() {
	var clients []env.MirrorSource
	s.link.forwarder.mu.Lock()
	for _, o := range s.outlets {
		clients = append(clients, o.clients[:]...)
	}
	s.link.forwarder.mu.Unlock()
	for _, c := range clients {
		if c != nil {
			c.Close()
		}
	}
}

func (o *outlet) enlist(l *lane) {
	if l.outlet != o {
		l.outlet, o.lanes = o, append(o.lanes, l)
	}
	o.start()
}

// start puts another connection to work, if one is free.
func (o *outlet) start() {
	slot := slices.Index(o.busy[:], false)
	if o.starting || slot < 0 {
		return
	}
	o.starting, o.busy[slot] = true, true
	o.session.scope.Go(func(ctx context.Context) { o.serveConnection(ctx, slot) })
}

// serveConnection sends requests on the connection of a slot until no lane has anything to send.
func (o *outlet) serveConnection(ctx context.Context, slot int) {
	f := o.session.link.forwarder
	f.mu.Lock()
	defer f.mu.Unlock()
	o.starting = false
	for ctx.Err() == nil {
		req := o.collect()
		if len(req.entries) == 0 {
			break
		}
		if len(o.lanes) > 0 {
			o.start()
		}
		o.session.link.forwarding++
		f.mu.Unlock()
		o.send(ctx, slot, req)
		f.mu.Lock()
		o.session.link.forwarding--
		wasStarting := o.starting
		o.starting = true // this goroutine collects next
		for _, e := range req.entries {
			e.conclude(req)
		}
		o.starting = wasStarting
	}
	o.busy[slot] = false
}

// request is one Produce request, with at most one entry for each lane.
type request struct {
	encoding
	entries []*entry
	bytes   int
}

// entry is one partition's part of a request: a run of a lane's writes and, after outlet.send, what became of them.
type entry struct {
	lane  *lane
	run   []*Write
	floor id.Offset // the local log end when the run was taken; new records at the source cannot be below it

	verdict verdict
	code    int16   // of the source's response; 0 if there was none
	outcome Outcome // of the whole run
}

// verdict says what an entry's outcome means for its writes.
type verdict uint8

const (
	uncertain verdict = iota // the source may have stored them
	stored
	notStored // for now; they may be sent again
	rejected  // for good
)

func (e *entry) fail(v verdict, err error) { e.verdict, e.outcome = v, failure(err) }

// collect takes a run from each lane. Those that have more to send stay listed.
func (o *outlet) collect() *request {
	req := &request{own: o.session.link.env.View().OwnProducers()}
	var skipped, served []*lane
	for _, l := range o.lanes {
		if l.outlet != o { // its source leader has changed
			continue
		}
		l.outlet = nil // it is listed twice if that leader has returned
		had, hasMore := len(req.entries), req.bytes >= requestBytes
		if !hasMore && l.destination() == o {
			hasMore = l.take(req)
		}
		switch {
		case !hasMore:
		case len(req.entries) == had:
			skipped = append(skipped, l)
		default:
			served = append(served, l)
		}
	}
	o.lanes = append(skipped, served...)
	for _, l := range o.lanes {
		l.outlet = o
	}
	return req
}

// take adds the lane's next run to a request. It reports whether another request could take more now.
func (l *lane) take(req *request) (hasMore bool) {
	defer l.sweep()
	e := &entry{lane: l, floor: l.logEnd()}
	room := min(runBytes, l.replica.Config().MaxMessageBytes/2)
	blocked := map[stream]bool{}
	for _, w := range l.writes {
		if w.request != nil {
			blocked[w.stream()] = true
		}
		if !w.queued() || blocked[w.stream()] {
			continue
		}
		l.checkSequence(w)
		if w.stored() || task.Closed(w.Done) {
			continue
		}
		version := l.limits.versionFor(w)
		if len(req.entries) == 0 {
			req.version = version
		}
		if version != req.version || !e.accepts(req, w, room) {
			blocked[w.stream()], hasMore = true, true
			continue
		}
		if len(e.run) == 0 {
			req.entries = append(req.entries, e)
		}
		e.run = append(e.run, w)
		w.request, w.floor = req, e.floor
		room -= len(w.Batch)
		req.bytes += len(w.Batch)
		if w.Batch.ProducerID() >= 0 { // its next batch may be a retry of this one
			blocked[w.stream()] = true
		}
	}
	return hasMore
}

// accepts reports whether a write can begin or join the run. Without merging, a producer of single records would get
// only one of them into each round trip.
func (e *entry) accepts(req *request, w *Write, room int) bool {
	if len(e.run) == 0 {
		return true
	}
	first := e.run[0]
	mayMerge := func(w *Write) bool { return !w.alone && !req.keepsProducer(w) }
	return mayMerge(first) && mayMerge(w) && w.Batch.Codec() == first.Batch.Codec() && len(w.Batch) <= room
}

// produceRequest fixes the version of a request, and notes whether it may have left this node.
type produceRequest struct {
	*kmsg.ProduceRequest
	version int16
	encoded atomic.Bool
}

func (p *produceRequest) MaxVersion() int16 { return p.version }

// AppendTo is called by the client once it has a connection.
func (p *produceRequest) AppendTo(dst []byte) []byte {
	p.encoded.Store(true)
	return p.ProduceRequest.AppendTo(dst)
}

// send gives each entry of a request its verdict. It holds no lock.
func (o *outlet) send(ctx context.Context, slot int, req *request) {
	wire := &produceRequest{ProduceRequest: kmsg.NewPtrProduceRequest(), version: req.version}
	wire.Acks, wire.TimeoutMillis = -1, int32(replicationTimeout.Milliseconds())
	sent, topics := map[id.TopicPartition]*entry{}, map[string]int{}
	for _, e := range req.entries {
		records, err := req.encode(e.run)
		if err != nil {
			e.fail(rejected, err)
			continue
		}
		tp := e.lane.replica.ID
		if _, listed := topics[tp.Topic]; !listed {
			topics[tp.Topic] = len(wire.Topics)
			wire.Topics = append(wire.Topics, kmsg.ProduceRequestTopic{Topic: tp.Topic})
		}
		t := &wire.Topics[topics[tp.Topic]]
		t.Partitions = append(t.Partitions, kmsg.ProduceRequestTopicPartition{Partition: tp.Partition, Records: records})
		sent[tp] = e
	}
	if len(sent) == 0 {
		return
	}
	resp, err := o.exchange(ctx, slot, wire)
	for _, t := range resp.Topics {
		for i, p := range t.Partitions {
			tp := id.TopicPartition{Topic: t.Topic, Partition: p.Partition}
			if e := sent[tp]; e != nil {
				e.read(req, &t.Partitions[i])
				delete(sent, tp)
			}
		}
	}
	verdict := notStored
	if wire.encoded.Load() {
		verdict = uncertain
	}
	for _, e := range sent {
		e.fail(verdict, fmt.Errorf("no response from the source's broker %d: %w", o.broker, cmp.Or(err, errors.New("the partition is missing"))))
	}
	if slices.ContainsFunc(req.entries, func(e *entry) bool { return e.verdict == notStored || e.verdict == uncertain }) {
		o.session.link.invalidateRoutes()
	}
}

// exchange returns an empty response with an error. It then drops the client, whose credentials may be outdated.
func (o *outlet) exchange(ctx context.Context, slot int, wire *produceRequest) (*kmsg.ProduceResponse, error) {
	if o.clients[slot] == nil {
		client, err := o.session.client.Clone(ctx)
		if err != nil {
			return &kmsg.ProduceResponse{}, err
		}
		o.clients[slot] = client
	}
	resp, err := o.clients[slot].Broker(int32(o.broker)).Request(ctx, wire)
	if err != nil {
		o.clients[slot].Close()
		o.clients[slot] = nil
		return &kmsg.ProduceResponse{}, err
	}
	return resp.(*kmsg.ProduceResponse), nil
}

var (
	errMayNotWrite = errors.New("the source denies the mirror's writes: allow its principal Write on the topic, and before Kafka 2.8 " +
		"IdempotentWrite on the cluster")
	errReusedOffsets = errors.New("the source has reused offsets that the copy has already")
)

// read interprets the source's response for the entry.
func (e *entry) read(req *request, p *kmsg.ProduceResponseTopicPartition) {
	e.code = p.ErrorCode
	switch err := kerr.ErrorForCode(p.ErrorCode); err {
	case nil:
		e.verdict = stored
		e.outcome = Outcome{BaseOffset: id.Offset(p.BaseOffset), AppendTime: p.LogAppendTime, LogStart: id.Offset(p.LogStartOffset)}
		if e.outcome.BaseOffset < e.floor && !e.isRetry(req) {
			e.fail(uncertain, errReusedOffsets)
		}
	case kerr.TopicAuthorizationFailed, kerr.ClusterAuthorizationFailed: // not the client's fault, so it must not give up
		e.fail(notStored, errMayNotWrite)
	case kerr.NotEnoughReplicas, kerr.LeaderNotAvailable:
		e.fail(notStored, err)
	case kerr.NotLeaderForPartition, kerr.UnknownTopicOrPartition, kerr.RequestTimedOut, kerr.NotEnoughReplicasAfterAppend,
		kerr.KafkaStorageError, kerr.DuplicateSequenceNumber, kerr.NetworkException, kerr.ReplicaNotAvailable:
		e.fail(uncertain, err)
	default:
		e.fail(rejected, errcode.FromSource(p.ErrorCode, fmt.Sprintf("the mirror's source has rejected the records: %s", *cmp.Or(p.ErrorMessage, new(err.Error())))))
		// A producer compares it with its last offset to tell expired sequences from lost records.
		e.outcome.LogStart = id.Offset(p.LogStartOffset)
		// This is how a broker fails to convert headers for a topic with an old message format.
		if err == kerr.UnknownServerError && errors.Is(checkNoHeaders(e.run[0].Batch), errHeaders) {
			e.fail(rejected, errHeaders)
		}
	}
}

// isRetry reports whether an offset that the copy has already is that of an earlier attempt at the entry's batch. If it
// is not, the source has lost records, and the copy's high watermark says nothing about this write.
func (e *entry) isRetry(req *request) bool {
	w := e.run[0]
	l := e.lane.replica.Status().Log
	if !req.keepsProducer(w) || l == nil {
		return false
	}
	batches, err := l.Read(log.Fetch{Offset: e.outcome.BaseOffset, UpTo: log.All, MinOneBatch: true})
	b := record.First(batches)
	if isDeleted := errors.Is(err, log.ErrOffsetOutOfRange); isDeleted || b == nil {
		return isDeleted
	}
	isCompacted := b.BaseOffset() > e.outcome.BaseOffset
	isSame := b.ProducerID() == w.Batch.ProducerID() && b.BaseSequence() == w.Batch.BaseSequence()
	return isCompacted || isSame
}

// conclude passes the entry's verdict on to those of its writes that still wait for it.
func (e *entry) conclude(req *request) {
	l, now := e.lane, time.Now()
	triesOtherFormat := e.verdict == rejected && l.limits.learn(e.code, req.version)
	if e.verdict == stored {
		l.refusedSince, l.problem = time.Time{}, nil
	}
	base := e.outcome.BaseOffset
	for _, w := range e.run {
		outcome := e.outcome
		outcome.BaseOffset, base = base, base+id.Offset(w.Batch.Count())
		if e.verdict == stored {
			l.origins.noteForwarded(outcome.BaseOffset, base, now)
		}
		if w.request != req {
			if e.verdict == stored && !req.keepsProducer(w) && w.Outcome.Err != nil { // it has failed, so its retry may follow
				l.producers.noteStored(w.Batch, outcome)
			}
			continue
		}
		w.request = nil
		switch {
		case e.verdict == stored:
			w.Outcome, w.end = outcome, base
			if !req.keepsProducer(w) {
				l.producers.noteStored(w.Batch, outcome)
			}
		case e.verdict != rejected:
			w.mayExist = w.mayExist || e.verdict == uncertain
			e.retry(req, w, now)
		case triesOtherFormat:
		case len(e.run) > 1: // the fault may be that of another write
			w.alone = true
		default:
			if w.Silent {
				l.noteProblem(e.outcome.Err)
			}
			l.finish(w, e.outcome)
		}
	}
	l.sweep()
	l.dispatch()
	l.wake.Notify()
}

// retry leaves a write queued, unless sending it again could repeat its records, or the source has taken none for long.
func (e *entry) retry(req *request, w *Write, now time.Time) {
	l := e.lane
	if l.refusedSince.IsZero() {
		l.refusedSince = now
	}
	mayRepeat := w.mayExist && !req.keepsProducer(w)
	if mayRepeat || now.Sub(l.refusedSince) >= outageLimit {
		l.giveUp(w, e.outcome.Err)
		return
	}
	if errors.Is(e.outcome.Err, errMayNotWrite) {
		l.noteProblem(errMayNotWrite)
	}
	l.retryAt = now.Add(refusalBackoff)
}

// learn reports whether the source has refused a request for its format, so that an older one is worth trying.
func (f *formatLimits) learn(code, version int16) bool {
	switch {
	case code == kerr.UnsupportedForMessageFormat.Code && version >= produceWithBatches:
		f.noBatches = true
	case code == kerr.UnsupportedCompressionType.Code && version >= produceWithZstd:
		f.noZstd = true
	default:
		return false
	}
	return true
}
