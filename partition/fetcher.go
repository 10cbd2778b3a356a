package partition

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// fetcher pulls all partitions that this broker follows from one leader, on one goroutine: fetch, append, sync, fetch. The
// next fetch tells the leader what is synced. Fetches belong to a session (replicasession.go): each names only what is new.
type fetcher struct {
	m      *Manager
	leader id.BrokerID

	mu      sync.Mutex
	parts   map[*replica]*followed
	news    map[*followed]struct{} // the leader may not know what is to be said of them, or that they are not in parts any more
	looked  time.Duration          // Boot time at which all parts were last looked at for news
	changes uint64                 // of parts
	sent    time.Duration          // Boot time at which the last fetch was made
	cancel  context.CancelFunc     // of the call that is parked at the leader
	kick    chan struct{}          // parts changed
	running bool

	// Only the goroutine touches what follows.
	stamp   stamp // of the leader's last reply
	stamped bool
	session int32                      // 0: none, the next fetch names everything
	epoch   int32                      // how many of the session's replies have come
	members map[partitionKey]*followed // of the session, as far as the leader may know
	largest int                        // batch that one of them may have
}

// followed is one partition of a fetcher.
type followed struct {
	r       *replica
	counted bool          // fetches count for the leader's right to serve; guarded by the replica's lock
	after   time.Time     // not before: the leader refused
	pause   time.Duration // the last refusal's pause
	asked   asked         // by the last fetch that named it
	known   bool          // to the leader
}

// A refusal is mostly a leader that applies its election later than its followers do.
const (
	minFetchPause = 10 * time.Millisecond
	maxFetchPause = 250 * time.Millisecond
)

// rest lets the partition pause, each time longer.
func (p *followed) rest() {
	p.pause = min(max(2*p.pause, minFetchPause), maxFetchPause)
	p.after = time.Now().Add(p.pause)
}

// errKicked: the call was given up since the partitions to ask for have changed, or at the end.
var errKicked = errors.New("kicked")

// attach lets the fetcher of a leader pull the replica.
func (m *Manager) attach(r *replica, leader id.BrokerID) {
	m.mu.Lock()
	f := m.fetchers[leader]
	if f == nil {
		f = &fetcher{m: m, leader: leader, parts: map[*replica]*followed{}, news: map[*followed]struct{}{},
			kick: make(chan struct{}, 1), members: map[partitionKey]*followed{}}
		m.fetchers[leader] = f
	}
	f.mu.Lock()
	p := &followed{r: r}
	f.parts[r], f.news[p] = p, struct{}{}
	start := !f.running && !m.stopped
	f.running = f.running || start
	f.kickLocked()
	f.mu.Unlock()
	m.mu.Unlock()
	if start {
		m.spawn(f.run)
	}
}

// detach takes the replica from its fetcher. A reply that is being handled finds the role changed.
func (m *Manager) detach(r *replica) {
	type last struct {
		p      *followed
		leader id.BrokerID
		sent   time.Duration
	}
	var was []last
	m.mu.Lock()
	for _, f := range m.fetchers {
		f.mu.Lock()
		if p := f.parts[r]; p != nil {
			was = append(was, last{p, f.leader, f.sent})
			delete(f.parts, r)
			f.news[p] = struct{}{}
			f.kickLocked()
		}
		f.mu.Unlock()
	}
	m.mu.Unlock() // it is taken after a replica's lock
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, l := range was {
		if l.p.counted { // so did the last fetch, though it may not have named the replica
			r.s.followed.Sent(l.leader, l.sent)
		}
	}
}

// kickLocked makes the goroutine look at parts now.
func (f *fetcher) kickLocked() {
	f.changes++
	if f.cancel != nil {
		f.cancel()
	}
	select {
	case f.kick <- struct{}{}:
	default:
	}
}

// run is the fetcher's goroutine; it lives as long as the manager and sleeps while it has nothing to pull.
func (f *fetcher) run(ctx context.Context) {
	pause := time.Duration(0)
	for ctx.Err() == nil {
		if pause > 0 {
			f.sleep(ctx, pause)
		}
		err := f.round(ctx)
		if err == nil || errors.Is(err, errKicked) {
			pause = 0
			continue
		}
		pause = min(max(2*pause, minFetchPause), maxFetchPause)
		f.m.log.Debug("replica fetch failed", slog.Int("leader", int(f.leader)), slog.Any("error", err))
		f.stamped, f.session = false, 0 // the leader may be another process now
	}
}

// sleep waits for d (0: for ever) or a kick.
func (f *fetcher) sleep(ctx context.Context, d time.Duration) {
	var fire <-chan time.Time
	if d > 0 {
		t := time.NewTimer(d)
		defer t.Stop()
		fire = t.C
	}
	select {
	case <-ctx.Done():
	case <-fire:
	case <-f.kick:
	}
}

// outgoing is a fetch that is being made.
type outgoing struct {
	parts   []*followed // to be looked at for news
	gone    []*followed // not pulled any more
	changes uint64      // of the fetcher's parts
	sent    time.Duration

	named, forgotten []*followed
	resting          []*followed
	next             time.Duration // until the first of those is due; 0: there is none
}

// round is one fetch and what comes of it.
func (f *fetcher) round(ctx context.Context) error {
	out := f.collect()
	again := append(out.gone, out.parts...) // what the leader may not have heard is said again
	defer func() { f.lookAgain(again) }()
	f.settle(out.parts)
	req := f.request(out)
	if len(f.members) == 0 {
		f.sleep(ctx, out.next)
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	f.mu.Lock()
	changed := f.changes != out.changes
	if !changed {
		f.cancel = cancel
	}
	f.mu.Unlock()
	if changed { // a call now would be parked without the new ones
		f.m.awaitRoles(ctx)
		return errKicked
	}
	res, err := f.call(ctx, req)
	f.mu.Lock()
	f.cancel = nil
	f.mu.Unlock()
	if err != nil {
		if ctx.Err() != nil {
			return errKicked
		}
		return err
	}
	if res.ErrorCode != 0 {
		f.session = 0 // the leader does not know it
		return nil
	}
	f.heard(out, res.SessionID)
	again = append(out.resting, f.handle(res)...)
	return nil
}

// collect says what there is to look at: in no order, so that none is always behind those that fill the reply. Replies and changes of roles
// tell what may have news. The rest, such as a disk that is full, is found by looking at all once in a while.
func (f *fetcher) collect() *outgoing {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := f.m.deps.Clock.Boot()
	f.sent = max(now, f.sent+1) // the leader tells the order by it
	if f.session == 0 || now-f.looked >= f.m.cfg.sweepEvery() {
		f.looked = now
		for _, p := range f.parts {
			f.news[p] = struct{}{}
		}
	}
	out := &outgoing{changes: f.changes, sent: f.sent}
	for p := range f.news {
		if f.parts[p.r] == p {
			out.parts = append(out.parts, p)
		} else {
			out.gone = append(out.gone, p)
		}
	}
	clear(f.news)
	return out
}

func (f *fetcher) lookAgain(parts []*followed) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, p := range parts {
		f.news[p] = struct{}{}
	}
}

// settle syncs what a replica wrote before it followed: it is asked for from its synced end on, which must be its log end.
func (f *fetcher) settle(parts []*followed) {
	var dirty []*replica
	for _, p := range parts {
		p.r.mu.Lock()
		if l := p.r.s.log; p.r.s.role == following && p.r.syncedEnd(l) < l.LogEnd() {
			dirty = append(dirty, p.r)
		}
		p.r.mu.Unlock()
	}
	if len(dirty) > 0 {
		syncAll(dirty, f.m.cfg.Workers)
	}
}

// request builds the request, of what the leader does not know yet.
func (f *fetcher) request(out *outgoing) *kmsg.FetchRequest {
	self, _ := f.m.deps.Self()
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.ReplicaID = replicaFetchVersion, int32(self)
	req.MinBytes, req.MaxBytes = 1, int32(f.m.cfg.ReplicaReplyBytes)
	req.SessionID, req.SessionEpoch = f.session, f.epoch
	if f.session == 0 {
		req.SessionEpoch = beginReplicaSession
		clear(f.members)
	}
	if f.stamped {
		f.stamp.put(&req.UnknownTags)
	}
	putSent(&req.UnknownTags, out.sent)
	for _, p := range out.gone {
		f.forget(req, out, p)
	}
	now, topics := time.Now(), map[id.TopicID]int{}
	for _, p := range out.parts {
		a, ok := asked{}, false
		if wait := f.m.copyIn.wait(out.sent); wait > 0 && p.r.copyThrottled() {
			p.after = now.Add(wait)
		}
		if !now.Before(p.after) {
			if a, ok = f.ask(p); !ok {
				p.rest() // its role is changing
			}
		}
		if !ok {
			out.resting = append(out.resting, p)
			if wait := p.after.Sub(now); out.next == 0 || wait < out.next {
				out.next = wait
			}
			f.forget(req, out, p)
		} else if key := p.r.key(); f.members[key] != p || !p.known || p.asked != a {
			p.asked, p.known, f.members[key] = a, false, p
			out.named = append(out.named, p)
			a.name(req, topics, key)
		}
	}
	wait := f.m.cfg.ReplicaFetchWait
	if out.next > 0 {
		wait = min(wait, out.next+time.Millisecond) // not parked beyond the time at which another is due again
	}
	req.MaxWaitMillis = int32(wait.Milliseconds())
	return req
}

// forget takes a partition from the session, if it is there.
func (f *fetcher) forget(req *kmsg.FetchRequest, out *outgoing, p *followed) {
	key := p.r.key()
	if f.members[key] != p {
		return
	}
	p.known = false // from here on, also if this fetch is given up
	out.forgotten = append(out.forgotten, p)
	t := kmsg.NewFetchRequestForgottenTopic()
	t.TopicID, t.Partitions = key.topic, []int32{key.partition}
	req.ForgottenTopics = append(req.ForgottenTopics, t)
}

// asked is what a request said of one partition.
type asked struct {
	log *log.Log
	replicaAsk
}

// ask is what there is to say of a replica; not ok: it does not follow this leader now.
func (f *fetcher) ask(p *followed) (a asked, ok bool) {
	r := p.r
	r.mu.Lock()
	defer r.mu.Unlock()
	full := r.disk.Full() != nil
	a = asked{r.s.log, replicaAsk{epoch: r.s.epoch, offset: -1, last: -1, start: -1}}
	damaged := r.s.damagedAt >= 0 || r.s.lostBelow > 0
	a.leave = full || r.refusesLocked() || damaged
	a.fit = a.leave && !damaged && !r.s.startRefused
	switch row := r.row.Load(); {
	case r.s.role == following && r.s.leader == f.leader:
	case r.s.role == failed && row.Leader == f.leader: // it has no log, and only asks to leave
		a.log, a.epoch, a.leave, a.fit = nil, row.LeaderEpoch, true, false
	default:
		return a, false
	}
	p.counted = true
	if l := a.log; l != nil {
		a.offset = r.syncedEnd(l)
		a.last, a.start = l.EpochAt(a.offset-1), l.LogStart()
		if !r.s.compared {
			if tail := l.Tail(); tail.End == a.offset {
				a.tail = tail
			}
		}
		if !full {
			a.maxBytes = int32(f.m.cfg.ReplicaFetchBytes)
			if r.copyThrottled() {
				a.maxBytes = int32(f.m.copyIn.atOnce(f.m, int(a.maxBytes)))
			}
		}
	}
	if conf := r.conf.Load(); conf != nil {
		f.largest = max(f.largest, conf.maxMessageBytes)
	}
	return a, true
}

// name puts it into a request. topics are where the request has its topics.
func (a *replicaAsk) name(req *kmsg.FetchRequest, topics map[id.TopicID]int, key partitionKey) {
	part := kmsg.NewFetchRequestTopicPartition()
	part.Partition, part.CurrentLeaderEpoch, part.FetchOffset = key.partition, int32(a.epoch), int64(a.offset)
	part.LastFetchedEpoch, part.LogStartOffset, part.PartitionMaxBytes = int32(a.last), int64(a.start), a.maxBytes
	if a.leave {
		part.UnknownTags.Set(tagLeave, nil)
	}
	if a.fit {
		part.UnknownTags.Set(tagFit, nil)
	}
	if a.tail.End > 0 {
		setNumber(&part.UnknownTags, tagTail, int64(a.tail.Sum))
	}
	t, ok := topics[key.topic]
	if !ok {
		t = len(req.Topics)
		topics[key.topic] = t
		topic := kmsg.NewFetchRequestTopic()
		topic.TopicID = key.topic
		req.Topics = append(req.Topics, topic)
	}
	req.Topics[t].Partitions = append(req.Topics[t].Partitions, part)
}

type partitionKey struct {
	topic     id.TopicID
	partition int32
}

// call sends a request and waits for its reply. A slow line needs a second for a megabyte, and the largest batch comes in one piece.
func (f *fetcher) call(ctx context.Context, req *kmsg.FetchRequest) (*kmsg.FetchResponse, error) {
	ctx, done := context.WithTimeout(ctx, f.m.cfg.ReplicaFetchWait+10*time.Second+time.Duration(f.largest>>20)*time.Second)
	defer done()
	payload := req.AppendTo(binary.BigEndian.AppendUint16(nil, replicaFetchVersion))
	reply, err := f.m.deps.Peers.Call(ctx, f.leader, MethodFetch, payload)
	if err != nil {
		return nil, err
	}
	if len(reply) < 2 || int16(binary.BigEndian.Uint16(reply)) != replicaFetchVersion {
		return nil, fmt.Errorf("invalid response of %d bytes, expected version %d", len(reply), replicaFetchVersion)
	}
	res := kmsg.NewPtrFetchResponse()
	res.Version = replicaFetchVersion
	if err := res.ReadFrom(reply[2:]); err != nil {
		return nil, fmt.Errorf("reply: %w", err)
	}
	if s, ok := readStamp(&res.UnknownTags); ok {
		f.stamp, f.stamped = s, true
	}
	return res, nil
}

// heard notes that the leader knows what the request said. The session of a leader of an earlier build is always 0.
func (f *fetcher) heard(out *outgoing, session int32) {
	if f.session != session {
		f.session, f.epoch = session, 0
	}
	if f.epoch++; f.epoch < 0 {
		f.session = 0 // counted out: another begins
	}
	for _, p := range out.named {
		p.known = true
	}
	for _, p := range out.forgotten {
		if key := p.r.key(); f.members[key] == p {
			delete(f.members, key)
		}
	}
}

// handle takes in a reply: all appends, then the syncs of what they wrote, in parallel. It returns whom the reply spoke of.
func (f *fetcher) handle(res *kmsg.FetchResponse) (told []*followed) {
	type result struct {
		p     *followed
		part  *kmsg.FetchResponseTopicPartition
		wrote bool
		err   error
	}
	var results []*result
	for t := range res.Topics {
		for i := range res.Topics[t].Partitions {
			part := &res.Topics[t].Partitions[i]
			if p := f.members[partitionKey{res.Topics[t].TopicID, part.Partition}]; p != nil {
				results = append(results, &result{p: p, part: part})
			}
		}
	}
	onDisk(results, 1, func(it *result) { it.wrote, it.err = it.p.r.takeIn(it.p.asked, it.part) }) // a segment roll or a truncation syncs
	var dirty []*replica
	for _, it := range results {
		p := it.p
		told = append(told, p)
		if it.wrote {
			dirty = append(dirty, p.r)
			if p.r.copyThrottled() {
				f.m.copyIn.took(f.m, f.m.deps.Clock.Boot(), len(it.part.RecordBatches))
			}
		}
		if it.err == nil {
			p.pause = 0
			continue
		}
		p.rest()
		p.r.logger.Debug("replica fetch rejected", slog.Int("leader", int(f.leader)), slog.Int("epoch", int(p.asked.epoch)), slog.Any("error", it.err))
	}
	//plant:follower-unsynced skip
	if len(dirty) > 0 && !f.m.cfg.UnsyncedAcks {
		syncAll(dirty, f.m.cfg.Workers)
	}
	return told
}

// takeIn applies one partition of a reply, if the replica still follows at the epoch that was asked with.
func (r *replica) takeIn(a asked, part *kmsg.FetchResponseTopicPartition) (wrote bool, err error) {
	r.appendMu.Lock()
	defer r.appendMu.Unlock()
	r.mu.Lock()
	stale, out := r.s.role != following || r.s.epoch != a.epoch || r.s.log != a.log, r.s.role == failed
	r.mu.Unlock()
	if out {
		if self, _ := r.m.deps.Self(); part.ErrorCode == ErrOffsetOutOfRange.Code && !r.row.Load().HasCommitted(self) {
			r.m.detach(r) // the leader has begun, and counts on it no more
			return false, nil
		}
		return false, errors.New("waiting for removal from the ISR") // again after a pause
	}
	if stale {
		return false, nil
	}
	l := a.log
	switch {
	case id.Offset(part.LogStartOffset) >= l.LogEnd() && r.mayBeOnlyCopy(l): // the leader has no record left that could tell whether the two differ
		return false, r.askForRenewal(&renewal{keep: true, why: whyOnlyCopy})
	case part.ErrorCode == ErrOffsetOutOfRange.Code && (id.Offset(part.LogStartOffset) > l.LogEnd() || l.LogStart() == l.LogEnd()):
		// Below the leader's log, or, without a record that could tell where the two part, above it.
		r.logger.Warn("fetch offset is out of range; resetting the replica to the leader's log start offset", slog.Int64("end", int64(l.LogEnd())), slog.Int64("leaderStart", part.LogStartOffset))
		if err := r.startAnew(l, id.Offset(part.LogStartOffset)); err != nil {
			return false, err
		}
		return false, r.learnEpochBefore(l, part)
	case part.ErrorCode != 0:
		return false, fmt.Errorf("kafka error %d from the leader", part.ErrorCode)
	case part.DivergingEpoch.Epoch >= 0:
		return false, r.truncate(l, id.LeaderEpoch(part.DivergingEpoch.Epoch), id.Offset(part.DivergingEpoch.EndOffset), id.Offset(part.LogStartOffset),
			id.Offset(readNumber(&part.UnknownTags, tagDeletesFrom)))
	case len(part.RecordBatches) > 0 && l.LogEnd() != a.offset:
		return false, fmt.Errorf("log end offset is %d, but the fetch offset was %d", l.LogEnd(), a.offset) // else there would be a hole
	case len(part.RecordBatches) > 0:
		if err = r.disk.admit(len(part.RecordBatches)); err != nil {
			break // what the leader deletes goes here too
		}
		if err = r.beginWithin(l, part.RecordBatches); err != nil {
			break
		}
		if err = r.fillFromCompacted(l, part); err != nil {
			break
		}
		before := l.LogEnd()
		_, err = l.AppendAsFollower(part.RecordBatches, r.m.logNow())
		wrote = l.LogEnd() > before
		if last := l.LogEnd() - 1; l.Failed() == nil && errors.Is(err, log.ErrStaleEpoch) && !wrote && last >= l.LogStart() {
			// The leader's epochs never fall. So the disk has changed that of the last batch here, which no checksum covers.
			r.noteDamage("append fetched records", l, &log.CorruptError{Dir: r.dir, Segment: l.BaseOf(last), Offset: last, Cause: err})
		} else if l.Failed() == nil && (errors.Is(err, record.ErrCorrupt) || errors.Is(err, log.ErrNotContiguous) || errors.Is(err, log.ErrStaleEpoch)) {
			r.logger.Error("rejected an invalid batch from the leader", slog.Any("error", err))
		} else if err != nil {
			if err = r.checkDisk("append fetched records", l, err); l.Failed() == nil && Code(err) == ErrStorage.Code {
				r.refusedByDisk(err)
			}
		} else {
			r.mu.Lock()
			r.s.refusal = nil
			r.mu.Unlock()
		}
	}
	return wrote, errors.Join(err, r.followMarks(l, part, err == nil), r.learnEpochBefore(l, part))
}

// learnEpochBefore gives an empty log the epoch in which it ends, if the reply tells it. Else only its end would count when logs are compared. appendMu is held.
func (r *replica) learnEpochBefore(l *log.Log, part *kmsg.FetchResponseTopicPartition) error {
	epoch := readNumber(&part.UnknownTags, tagEpochBefore)
	if epoch < 0 {
		return nil
	}
	return r.checkDisk("checkpoint a leader epoch", l, l.SetEpochBefore(id.Offset(part.LogStartOffset), id.LeaderEpoch(epoch)))
}

// beginWithin lets an empty log begin with the first batch that it gets: the leader's log start may lie within it. appendMu is held.
func (r *replica) beginWithin(l *log.Log, batches []byte) error {
	b, _, err := record.Next(batches)
	if err != nil || l.LogStart() != l.LogEnd() || b.BaseOffset() >= l.LogEnd() || b.LastOffset() < l.LogEnd() {
		return nil // what is wrong with it the log says
	}
	return r.startAnew(l, b.BaseOffset())
}

// fillFromCompacted readies a log to be filled from one that lacks records, perhaps also deletes and markers. What is open here from before the leader's log start is
// forgotten then: its marker may never come. appendMu is held.
func (r *replica) fillFromCompacted(l *log.Log, part *kmsg.FetchResponseTopicPartition) error {
	deletesFrom := id.Offset(readNumber(&part.UnknownTags, tagDeletesFrom))
	if end := l.LogEnd(); end < deletesFrom && end <= id.Offset(part.LogStartOffset) && len(l.OpenTransactions()) > 0 {
		if err := r.startAnew(l, end); err != nil {
			return err
		}
	}
	return l.FilledFrom(deletesFrom, id.Offset(readNumber(&part.UnknownTags, tagReplacedBy)))
}

// startAnew empties a log, and lets it begin at an offset. appendMu is held.
func (r *replica) startAnew(l *log.Log, at id.Offset) error {
	return r.checkDisk("reset the log", l, r.cut(at, func() error { return l.TruncateFullyAndStartAt(at, r.m.logNow()) }))
}

// followMarks takes over the leader's marks as far as the log reaches. matches: it has nothing that the leader does not have.
func (r *replica) followMarks(l *log.Log, part *kmsg.FetchResponseTopicPartition, matches bool) error {
	hw, start := id.Offset(part.HighWatermark), id.Offset(part.LogStartOffset)
	r.mu.Lock()
	r.s.compared = true
	r.s.startRefused = r.s.startRefused && start > l.LogStart()
	if !hasTag(&part.UnknownTags, tagStartNamed) {
		r.s.startAgreed = start
	}
	if now := min(hw, l.LogEnd()); now > r.s.hw {
		r.s.hw = now
		r.s.hwWatch.wake()
	}
	if matches && hw >= 0 && hw <= l.LogEnd() {
		r.s.marked = true
		if !r.s.whole {
			r.wholeLocked()
		}
	}
	r.mu.Unlock()
	if start <= l.LogStart() || start > l.LogEnd() {
		return nil
	}
	err := r.checkDisk("advance the log start offset", l, r.setLogStart(l, start, "the leader advanced its log start offset"))
	refused := l.LogStart() < start
	r.mu.Lock()
	r.s.startRefused = refused
	if err == nil && matches {
		r.s.refusal = nil
	}
	r.mu.Unlock()
	if refused && l.Failed() == nil && Code(err) == ErrStorage.Code {
		r.refusedByDisk(err) // so it asks to leave the ISR, all of which the leader waits for
	}
	return err
}

// truncate cuts the log to where it left the leader's: the leader's largest epoch at most ours, and its end. That is the leader's log start if compaction has
// dropped deletes there that this log never got. appendMu is held.
func (r *replica) truncate(l *log.Log, epoch id.LeaderEpoch, end, leaderStart, deletesFrom id.Offset) error {
	to := replication.CutAt(replication.EpochEnd{Epoch: epoch, End: end}, replication.EpochEnd(l.EndOffsetForEpoch(epoch)), l.LogEnd())
	if to == l.LogEnd() && to == l.LogStart() { // the logs differ only in the epoch of a deleted record, which no cut changes
		return r.startAnew(l, to)
	}
	oldEnd := l.LogEnd()
	if w := r.renewalInsteadOfCut(l, to, leaderStart); w != nil {
		w.from, w.to = to, oldEnd
		return r.askForRenewal(w)
	}
	// A leader also reports divergence at its log start to have a replica rebuilt that missed compacted tombstones.
	rebuild := to <= leaderStart && oldEnd < deletesFrom
	if err := r.cut(to, func() error { _, err := l.TruncateTo(to); return err }); err != nil {
		return r.checkDisk("truncate", l, err)
	}
	if rebuild {
		r.logger.Warn("rebuilding the replica from the leader: compaction removed tombstones that it had not replicated", slog.Int64("end", int64(oldEnd)))
	} else {
		r.reportTruncation(l.LogEnd(), oldEnd)
	}
	got := l.LogEnd()
	r.mu.Lock()
	r.s.whole = r.s.whole && r.s.hw <= got
	r.s.hw = min(r.s.hw, got)
	r.mu.Unlock()
	return nil
}

// reportTruncation logs and counts the removal of the offsets in [from, to), which the leader does not have.
func (r *replica) reportTruncation(from, to id.Offset) {
	if from >= to {
		return
	}
	r.mu.Lock()
	hw, leader, epoch := r.s.hw, r.s.leader, r.s.epoch
	r.mu.Unlock()
	level, message := slog.LevelWarn, "log truncated to match the leader; records acknowledged with acks=1 in this range are lost"
	if from < hw { // only after an unclean election or a recovery
		level, message = slog.LevelError, "log truncated below the high watermark to match the leader; committed records in this range are lost"
	}
	r.m.counts.truncated.Add(int64(to - from))
	r.logger.Log(context.Background(), level, message, slog.Int64("firstOffset", int64(from)), slog.Int64("lastOffset", int64(to-1)),
		slog.Int64("highWatermark", int64(hw)), slog.Int("leader", int(leader)), slog.Int("leaderEpoch", int(epoch)))
}
