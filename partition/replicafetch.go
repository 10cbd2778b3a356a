package partition

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/lease"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A replica fetch on the cluster port is two bytes with the version of Fetch, and then the request's or response's body in Kafka's
// own encoding at that version, with tags of ours. Version 13: topics by id, last fetched epoch, diverging epoch.
const replicaFetchVersion = 13

// tagStamp is a tag at the top of both bodies: 8 bytes of the leader's broker epoch, 8 of its Boot time in nanoseconds when it
// sent a reply. A follower repeats the stamp of the last reply in its next fetch (internal/lease: Leading.Fetched).
const tagStamp = 10000

// tagSent is a tag at the top of the request: 8 bytes of the follower's own Boot time in nanoseconds. Fetches that were given up may
// be handled after later ones; what they say is old.
const tagSent = 10002

func putSent(tags *kmsg.Tags, at time.Duration) {
	tags.Set(tagSent, binary.BigEndian.AppendUint64(nil, uint64(at)))
}

func readSent(tags *kmsg.Tags) (at time.Duration) {
	tags.Each(func(tag uint32, b []byte) {
		if tag == tagSent && len(b) == 8 {
			at = time.Duration(binary.BigEndian.Uint64(b))
		}
	})
	return at
}

// tagLeave is a tag of a partition in the request: the follower wants to leave the ISR, and is not to be given leaderships. It has damaged bytes, which it
// cuts off then and fetches again; or its disk is full, and it asks for 0 bytes; or its disk has failed, and it asks for offset -1.
const tagLeave = 10001

// tagFit is a tag of a partition in the request, beside tagLeave: the follower only cannot write records. It has all that it has acknowledged, and deletes
// what the leader does. So it may stay eligible.
const tagFit = 10008

// tagDeletesFrom is a tag of a partition in the reply, beside records of a log from which compaction has dropped deletes and markers: 8 bytes of the offset
// from which on it has all of them.
const tagDeletesFrom = 10003

// tagStartNamed is a tag of a partition in the reply: its log start is not agreed yet. A replica that may lead still begins lower.
const tagStartNamed = 10004

// tagEpochBefore is a tag of a partition in the reply, for a follower that begins at the log start: 8 bytes of the leader epoch of the record before.
const tagEpochBefore = 10005

// tagReplacedBy is a tag of a partition in the reply, beside records that may be compacted: 8 bytes of the log's ReplacedBy.
const tagReplacedBy = 10006

// tagTail is a tag of a partition in the request, in the first fetches of a leader epoch: 8 bytes of the checksum of the follower's last batch (log.Tail).
const tagTail = 10007

func setNumber(tags *kmsg.Tags, tag uint32, n int64) {
	tags.Set(tag, binary.BigEndian.AppendUint64(nil, uint64(n)))
}

// readNumber is -1 if the tag is missing.
func readNumber(tags *kmsg.Tags, tag uint32) int64 {
	n := int64(-1)
	tags.Each(func(t uint32, b []byte) {
		if t == tag && len(b) == 8 {
			n = int64(binary.BigEndian.Uint64(b))
		}
	})
	return n
}

func hasTag(tags *kmsg.Tags, tag uint32) (found bool) {
	tags.Each(func(t uint32, _ []byte) { found = found || t == tag })
	return found
}

// maxReplicaWait bounds how long a follower's fetch is parked, whatever it asks: its fetches keep the right to serve, and its place
// in the ISR. The next fetch, which acknowledges the reply, has the rest of lease.Duration to arrive.
func (c Config) maxReplicaWait() time.Duration { return min(maxReplicaWait, c.ReplicaLagMax/2) }

const maxReplicaWait = lease.Duration * 2 / 3

// replicaWait is how long to park a fetch that asks for so long. A long wait ends on the beat of the broker's reports, so that an
// idle machine wakes up once for both.
func (c Config) replicaWait(asked, now time.Duration) time.Duration {
	wait := min(asked, c.maxReplicaWait())
	if wait >= 2*lease.ReportEvery {
		wait -= (now + wait) % lease.ReportEvery
	}
	return wait
}

type stamp struct {
	epoch id.BrokerEpoch
	at    time.Duration
}

func (s stamp) put(tags *kmsg.Tags) {
	var b [16]byte
	binary.BigEndian.PutUint64(b[:8], uint64(s.epoch))
	binary.BigEndian.PutUint64(b[8:], uint64(s.at))
	tags.Set(tagStamp, b[:])
}

func readStamp(tags *kmsg.Tags) (s stamp, ok bool) {
	tags.Each(func(tag uint32, b []byte) {
		if tag == tagStamp && len(b) == 16 {
			s.epoch = id.BrokerEpoch(binary.BigEndian.Uint64(b[:8]))
			s.at, ok = time.Duration(binary.BigEndian.Uint64(b[8:])), true
		}
	})
	return s, ok
}

// sweepEvery is how often a follower looks at all partitions of its session for what has changed, and how often its fetches count for all
// of them, and not only for those that they name.
func (c Config) sweepEvery() time.Duration { return min(lease.ReportEvery, c.checkEvery()) }

// replicaFetch is one follower's fetch at its leader.
type replicaFetch struct {
	m       *Manager
	s       *replicaSession
	req     *kmsg.FetchRequest
	stamp   time.Duration
	stamped bool
	sent    time.Duration // by the follower's clock
	named   []*replicaItem
	swept   bool          // it has counted for the whole session
	rests   time.Duration // until copies that are slowed down go on; 0: there are none
}

// HandleReplicaFetch answers MethodFetch: a follower's fetch, parked until there is something new for it. from and fromEpoch are
// the peer's broker and incarnation. Errors: ErrStaleBrokerEpoch (a newer incarnation has registered), ErrInvalidRequest for
// bytes that are no such fetch, errOvertaken; those of a partition are in the reply, as Kafka's codes.
func (m *Manager) HandleReplicaFetch(ctx context.Context, from id.BrokerID, fromEpoch id.BrokerEpoch, payload []byte) (net.Buffers, error) {
	if newest := m.brokerEpoch(from); fromEpoch < newest {
		return nil, fmt.Errorf("%w: broker %d fetched at epoch %d, current epoch is %d", ErrStaleBrokerEpoch, from, fromEpoch, newest)
	}
	f := &replicaFetch{m: m}
	if err := f.decode(payload); err != nil {
		return nil, err
	}
	if m.leaving.Load() && f.req.SessionID == 0 && len(f.req.Topics) == 0 { // Manager.answers: the sender looks for an heir
		return nil, ErrStopped
	}
	reply, err := f.answer(ctx, lease.Member{Broker: from, Epoch: fromEpoch})
	if errors.Is(err, errNoReplicaSession) {
		return m.encodeReplicaReply(0, kerr.FetchSessionIDNotFound.Code, nil), nil
	}
	return reply, err
}

// answer parks the fetch as long as there is no news. It holds the session's turn, but not while it is parked.
func (f *replicaFetch) answer(ctx context.Context, from lease.Member) (_ net.Buffers, err error) {
	m := f.m
	s, err := m.sessions.find(from, f.req, f.sent)
	if err != nil {
		return nil, err
	}
	f.s = s
	s.turn.Lock()
	defer s.turn.Unlock()
	if s.id == 0 {
		defer s.close()
	}
	if err := f.overtaken(); err != nil {
		return nil, err
	}
	if f.named, err = s.update(m, f.req); err != nil {
		return nil, err
	}
	now := m.deps.Clock.Boot()
	if !f.sweep(now) {
		for _, it := range f.named {
			f.arrive(it, now)
		}
	}
	p := parked{wait: m.cfg.replicaWait(time.Duration(f.req.MaxWaitMillis)*time.Millisecond, now)}
	if f.req.SessionEpoch == beginReplicaSession || len(s.items) == 0 {
		p.wait = 0 // the session itself is news
	}
	p.begin()
	defer p.end()
	s.park(p.w)
	for slept := false; ; slept = true {
		out, news := f.read()
		if news || p.over || p.wait <= 0 {
			if slept {
				f.leave()
			}
			return s.tell(m, out), nil
		}
		s.turn.Unlock()
		alive := p.sleep(ctx, f.idle())
		s.turn.Lock()
		if err := f.overtaken(); err != nil {
			return nil, err
		}
		if !alive {
			f.leave()
			return nil, context.Cause(ctx)
		}
		f.sweep(m.deps.Clock.Boot())
	}
}

// overtaken: a later fetch of the session has arrived, or the session has ended.
func (f *replicaFetch) overtaken() error {
	if f.m.sessions.newest(f.s, f.sent) {
		return nil
	}
	return fmt.Errorf("%w: broker %d", errOvertaken, f.s.from.Broker)
}

func (f *replicaFetch) decode(payload []byte) error {
	if len(payload) < 2 || int16(binary.BigEndian.Uint16(payload)) != replicaFetchVersion {
		return fmt.Errorf("%w: malformed replica fetch of %d bytes, expected version %d", ErrInvalidRequest, len(payload), replicaFetchVersion)
	}
	f.req = kmsg.NewPtrFetchRequest()
	f.req.Version = replicaFetchVersion
	if err := f.req.ReadFrom(payload[2:]); err != nil {
		return fmt.Errorf("%w: replica fetch: %w", ErrInvalidRequest, err)
	}
	_, self := f.m.deps.Self()
	if s, ok := readStamp(&f.req.UnknownTags); ok && s.epoch == self {
		f.stamp, f.stamped = s.at, true
	}
	f.sent = readSent(&f.req.UnknownTags)
	return nil
}

// idle is how long the fetch is parked at most before it looks again.
func (f *replicaFetch) idle() time.Duration {
	if f.rests > 0 {
		return min(f.rests, f.unswept())
	}
	return f.unswept()
}

// unswept is how long until the fetch is to count for the whole session.
func (f *replicaFetch) unswept() time.Duration {
	if f.swept {
		return parkedForEvent
	}
	return max(f.s.swept+f.m.cfg.sweepEvery()-f.m.deps.Clock.Boot(), time.Millisecond)
}

// sweep has the fetch count for the whole session, if it is time.
func (f *replicaFetch) sweep(now time.Duration) bool {
	if f.swept || now-f.s.swept < f.m.cfg.sweepEvery() {
		return false
	}
	f.swept, f.s.swept = true, now
	for _, it := range f.s.items {
		f.arrive(it, now)
	}
	return true
}

// arrive notes what the fetch says about its sender.
func (f *replicaFetch) arrive(it *replicaItem, now time.Duration) {
	r, from, ask := it.r, f.s.from, &it.ask
	if r == nil {
		return
	}
	it.compareTail()
	r.mu.Lock()
	defer r.mu.Unlock()
	//plant:older-epoch ask.epoch = max(ask.epoch, r.s.epoch)
	it.err = r.electedLocked(ask.epoch)
	if it.err != nil {
		return
	}
	follower := r.s.lead.followers[from.Broker]
	if follower == nil {
		it.err = fmt.Errorf("%w: broker %d is %w %s", ErrUnknownTopicOrPartition, from.Broker, errNoReplica, r)
		return
	}
	if !follower.Newer(from.Epoch, f.sent) {
		return
	}
	if follower.Start != ask.start {
		follower.Start = ask.start
		r.startsChangedLocked()
	}
	follower.Stopping = f.m.isStopping(from)
	follower.Leaving, follower.Unfit = ask.leave, ask.leave && !ask.fit
	if _, diverged := divergence(r.s.log, ask); !diverged && ask.offset <= r.s.log.LogEnd() && !r.skipsLocked(from.Broker, ask) {
		r.noteFetchLocked(from, ask.offset, f.stamp, f.stamped, now)
	} else {
		r.s.lead.right.Fetched(from, f.stamp, f.stamped, now)
	}
	r.hearLocked(from.Broker, reach{ask.last, ask.offset})
}

// compareTail forgets a tail that the log does not contradict. So the disk is read for it once, and not under the replica's lock.
func (it *replicaItem) compareTail() {
	if it.ask.tail.End == 0 {
		return
	}
	it.r.mu.Lock()
	l, err := it.r.s.log, it.r.electedLocked(it.ask.epoch)
	it.r.mu.Unlock()
	if err == nil && !l.Contradicts(it.ask.tail) {
		it.ask.tail = log.Tail{}
	}
}

// skipsLocked says that a follower's log is empty, and begins above this one. It has no record that could tell where the two part. After an unclean
// election it would never get what this leader wrote below, and have the others delete that when it leads. So it starts anew, unless it may lead already.
func (r *replica) skipsLocked(b id.BrokerID, ask *replicaAsk) bool {
	if ask.last >= 0 || ask.start != ask.offset || ask.offset <= max(r.s.log.LogStart(), r.s.lead.start) {
		return false
	}
	leader := r.leaderLocked(0)
	return !leader.Counts(b)
}

// leave notes the end of the fetch's being parked.
func (f *replicaFetch) leave() {
	now := f.m.deps.Clock.Boot()
	if !f.swept {
		for _, it := range f.named {
			it.leave(f, now)
		}
		return
	}
	for _, it := range f.s.items {
		it.leave(f, now)
	}
}

func (it *replicaItem) leave(f *replicaFetch, now time.Duration) {
	if it.err != nil || it.ask.maxBytes == 0 { // it was not parked because it had all
		return
	}
	it.r.mu.Lock()
	defer it.r.mu.Unlock()
	if it.r.leadsLocked(it.ask.epoch) == nil {
		it.r.noteParkedLocked(f.s.from, f.sent, now)
	}
}

// divergence says where a follower's log leaves the leader's (KIP-595). If only the last batch shows it, the follower cuts that off. The epoch before it
// tells the rest.
func divergence(l *log.Log, ask *replicaAsk) (log.EpochEnd, bool) {
	if end := l.EndOffsetForEpoch(ask.last); replication.Parts(ask.last, ask.offset, replication.EpochEnd(end)) {
		return end, true
	}
	return log.EpochEnd{Epoch: max(ask.last, 0), End: ask.offset - 1}, l.Contradicts(ask.tail)
}

// itemReply is what a reply says of one partition.
type itemReply struct {
	it   *replicaItem
	part kmsg.FetchResponseTopicPartition
}

// read looks at whatever may have news, and returns what the follower does not know. news says that it is worth a reply: marks alone wait for the
// next one, unless followers have readers.
func (f *replicaFetch) read() (out []itemReply, news bool) {
	f.rests = 0
	left := f.m.cfg.ReplicaReplyBytes
	if f.req.MaxBytes > 0 {
		left = min(left, int(f.req.MaxBytes))
	}
	first := true
	var again, sent []*replicaItem // those with records in this reply come last in the next
	for _, it := range f.s.take() {
		if f.s.items[it.key] != it {
			continue // forgotten
		}
		part := kmsg.NewFetchResponseTopicPartition()
		part.Partition, part.HighWatermark = it.key.partition, -1
		// Once one partition has filled the reply, the rest is left out of it.
		settled, err := f.readItem(it, &part, left, first)
		if err != nil {
			part.ErrorCode = Code(err)
		}
		below := it.ask.start < id.Offset(part.LogStartOffset) && id.Offset(part.LogStartOffset) <= it.ask.offset // the follower has what was deleted here
		tells := err != nil || len(part.RecordBatches) > 0 || part.DivergingEpoch.Epoch >= 0 || below
		known := id.Offset(part.HighWatermark) == it.hw && id.Offset(part.LogStartOffset) == it.start && hasTag(&part.UnknownTags, tagStartNamed) == it.named
		tells = tells || f.m.cfg.ReadNearby && id.Offset(part.HighWatermark) > it.hw
		if tells || !known {
			out = append(out, itemReply{it, part})
		}
		news = news || tells
		first = first && len(part.RecordBatches) == 0
		left -= len(part.RecordBatches)
		switch {
		case len(part.RecordBatches) > 0:
			sent = append(sent, it)
		case tells || !known || !settled:
			again = append(again, it)
		}
	}
	for _, it := range append(again, sent...) {
		f.s.activate(it, false)
	}
	return out, news
}

// readItem reads for one partition. settled: once the follower knows the marks, there is nothing more for it before the replica wakes the session.
func (f *replicaFetch) readItem(it *replicaItem, out *kmsg.FetchResponseTopicPartition, left int, first bool) (settled bool, err error) {
	if it.err != nil {
		return false, it.err
	}
	r, ask := it.r, &it.ask
	l, err := r.leaderAt(ask.epoch)
	if err != nil {
		return false, err
	}
	r.mu.Lock()
	start := max(l.LogStart(), r.s.lead.start)
	if out.LogStartOffset = int64(start); start > r.s.startAgreed {
		out.UnknownTags.Set(tagStartNamed, nil)
	}
	skips := r.leadsLocked(ask.epoch) == nil && r.skipsLocked(f.s.from.Broker, ask)
	r.mu.Unlock()
	if end, diverged := divergence(l, ask); diverged {
		if end.Epoch < 0 { // an epoch newer than ours, and we lead: the follower cuts it all off
			end = log.EpochEnd{Epoch: l.LatestEpoch(), End: l.LogEnd()}
		}
		out.DivergingEpoch.Epoch, out.DivergingEpoch.EndOffset = int32(end.Epoch), int64(end.End)
		return false, nil
	}
	outside := ask.offset < l.LogStart() || ask.offset > l.LogEnd() || skips
	if start > 0 && (outside || ask.last < 0) {
		setNumber(&out.UnknownTags, tagEpochBefore, int64(l.EpochAt(start-1)))
	}
	if outside {
		return false, fmt.Errorf("%w: %s has offsets %d to %d, requested %d", ErrOffsetOutOfRange, r, l.LogStart(), l.LogEnd(), ask.offset)
	}
	slowed := r.conf.Load().throttledOut.has(r.tp.Partition) && !r.row.Load().HasCommitted(f.s.from.Broker)
	if slowed {
		f.rests = f.m.copyOut.wait(f.m.deps.Clock.Boot())
	}
	if ask.offset < l.LogEnd() && ask.maxBytes > 0 && (left > 0 || first) && !(slowed && f.rests > 0) {
		limit := min(left, int(ask.maxBytes))
		if slowed {
			limit = f.m.copyOut.atOnce(f.m, limit)
		}
		if out.RecordBatches, err = l.Read(log.Fetch{Offset: ask.offset, MaxBytes: limit, UpTo: log.All, MinOneBatch: first}); err != nil {
			return false, r.checkDisk("replica fetch", l, err)
		}
		if size := len(out.RecordBatches); size > max(MaxBatchBytes, limit) { // of an earlier build: no reply could carry it, nor those of others with it
			out.RecordBatches = nil
			return false, fmt.Errorf("%w: %s has a batch of %d bytes at offset %d", record.ErrTooLarge, r, size, ask.offset)
		}
		if slowed {
			f.m.copyOut.took(f.m, f.m.deps.Clock.Boot(), len(out.RecordBatches))
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.leadsLocked(ask.epoch); err != nil {
		out.RecordBatches = nil
		return false, err
	}
	if from := l.DeletesFrom(); ask.offset < from { // asked after the read: what was read may lack them
		if leader, follower := r.leaderLocked(0), f.s.from.Broker; leader.Lacks(follower) {
			out.RecordBatches = nil
			if !leader.Counts(follower) { // else it keeps what it has until it is out of the ISR
				out.DivergingEpoch.Epoch, out.DivergingEpoch.EndOffset = int32(max(ask.last, 0)), int64(l.LogStart())
				setNumber(&out.UnknownTags, tagDeletesFrom, int64(from))
			}
			return false, nil
		}
		setNumber(&out.UnknownTags, tagDeletesFrom, int64(from))
	}
	if by := l.ReplacedBy(); ask.offset < by {
		setNumber(&out.UnknownTags, tagReplacedBy, int64(by))
	}
	if r.s.hw >= r.s.lead.epochStart { // before, it does not say what is committed, and a follower that reaches it is not whole
		out.HighWatermark, out.LastStableOffset = int64(r.s.hw), int64(r.s.hw)
	}
	return ask.offset == l.LogEnd() && id.Offset(out.HighWatermark) == ask.offset, nil
}

// tell makes the reply of what was read, and notes what the follower will know.
func (s *replicaSession) tell(m *Manager, out []itemReply) net.Buffers {
	for i := range out {
		it, part := out[i].it, &out[i].part
		it.hw, it.start, it.named = id.Offset(part.HighWatermark), id.Offset(part.LogStartOffset), hasTag(&part.UnknownTags, tagStartNamed)
		s.told = append(s.told, it)
	}
	return m.encodeReplicaReply(s.id, 0, out)
}

// encodeReplicaReply stamps and encodes a reply.
func (m *Manager) encodeReplicaReply(session int32, code int16, parts []itemReply) net.Buffers {
	res := kmsg.NewPtrFetchResponse()
	res.Version, res.SessionID, res.ErrorCode = replicaFetchVersion, session, code
	for i := range parts {
		if key := parts[i].it.key; i == 0 || key.topic != parts[i-1].it.key.topic {
			topic := kmsg.NewFetchResponseTopic()
			topic.TopicID = key.topic
			res.Topics = append(res.Topics, topic)
		}
		topic := &res.Topics[len(res.Topics)-1]
		topic.Partitions = append(topic.Partitions, parts[i].part)
	}
	_, self := m.deps.Self()
	stamp{epoch: self, at: m.deps.Clock.Boot()}.put(&res.UnknownTags)
	out := binary.BigEndian.AppendUint16(make([]byte, 0, 64+64*len(parts)), replicaFetchVersion)
	return Buffers(AppendFetchResponse(out, res, nil, nil))
}
