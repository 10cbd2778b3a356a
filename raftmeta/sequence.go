package raftmeta

import (
	"context"
	"fmt"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

const (
	entryTarget = 64 << 10  // commands are batched up to this many bytes
	entryMax    = 1 << 20   // size limit of a command
	commandMax  = 128 << 20 // size limit of a leader's multi-part command
	// sequenceWindow bounds the commands of a sequence without a known result. Apply keeps
	// state.MaxUnseenResults of them.
	sequenceWindow   = 4096
	envelopeOverhead = 64       // bytes for the appended envelope fields
	requestOverhead  = 32 << 10 // beyond entryMax, for the session and expanded ACL of a maximal znode write
	// streamWindow is the most bytes without a result at which a sequence uses the leader's stream.
	streamWindow = 64 << 10
	// callsAfterWindow is how many further commands use calls once that was exceeded. Each change from the stream to
	// a call waits for a commit, so a node with frequent large writes must stay with calls.
	callsAfterWindow = 1024
	gapPause         = 10 * time.Millisecond
)

const (
	fieldClockStep protowire.Number = 1 // of Entry
	fieldWall      protowire.Number = 2
	fieldCommands  protowire.Number = 3

	fieldVersion     protowire.Number = 1 // of Command
	fieldLevel       protowire.Number = 2
	fieldBrokerEpoch protowire.Number = 3
	fieldSeq         protowire.Number = 4
	fieldSeen        protowire.Number = 5
	fieldTerm        protowire.Number = 6
	fieldTick        protowire.Number = 17
)

// proposal is a numbered command that awaits its result.
type proposal struct {
	seq  uint64
	raw  []byte          // the Command, encoded without seen
	done chan struct{}   // closed when res or err is set
	res  *statepb.Result // set by settle
	err  error           // the sequence ended
}

// sequence queues the commands of one broker epoch. They are numbered without gaps, sent in order
// and completed when applied locally. The state machine deduplicates resends by number.
//
// Proposers append to pending, Proposer.runSequence sends batches from it, and the FSM goroutine removes its head
// when that has a result. pending has the numbers from seen+1 to next-1, until finish empties it, and each
// holds one of the slots. A gap is the state machine's rejection of a command whose predecessor was lost. Like
// a change of leader, it rewinds sent to the head of pending.
//
// The replicated state retains each result until a later command reports it as seen, so that a node which skips
// entries by installing a snapshot still finds its results (see restored).
type sequence struct {
	id    uint64        // broker epoch
	slots chan struct{} // sequenceWindow slots
	wake  chan struct{} // capacity 1; there are commands to send
	ended chan struct{} // closed when the broker epoch is fenced

	mu       sync.Mutex
	end      error       // ErrFenced once finish has run
	pending  []*proposal // pending[0].seq is the lowest number without a known result
	bytes    int         // of pending
	streamed uint64      // the last number sent on a stream; 0 after a rewind
	callsTo  uint64      // commands below this number use calls
	next     uint64      // number of the next command
	sent     uint64      // numbers below were handed to a leader
	seen     uint64      // results up to here were received; Apply may drop them
	seenSent uint64      // the value of seen that a batch last carried; 0 after a rewind
	gapAt    time.Time   // when a gap last caused a rewind
}

// newSequence returns the sequence of broker epoch id, whose first command gets the number last+1.
func newSequence(id uint64, last uint64) *sequence {
	return &sequence{id: id, slots: make(chan struct{}, sequenceWindow), wake: make(chan struct{}, 1), ended: make(chan struct{}),
		next: last + 1, sent: last + 1, seen: last, seenSent: last}
}

func (l *sequence) kick() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// propose numbers a command and waits for its result.
func (l *sequence) propose(ctx context.Context, stopped <-chan struct{}, c *statepb.Command) (*statepb.Result, error) {
	raw, err := encodeCommand(c, entryMax+requestOverhead)
	if err != nil {
		return nil, err
	}
	select {
	case l.slots <- struct{}{}:
	case <-l.ended:
		return nil, ErrFenced
	case <-ctx.Done():
		return nil, fmt.Errorf("raftmeta: not proposed, %d commands are queued: %w", sequenceWindow, ctx.Err())
	case <-stopped:
		return nil, ErrStopped
	}
	p := &proposal{done: make(chan struct{})}
	if err := l.enqueue(raw, p); err != nil {
		<-l.slots
		return nil, err
	}
	l.kick()
	select {
	case <-p.done:
		return p.res, p.err
	case <-ctx.Done():
	case <-stopped:
	}
	select {
	case <-p.done:
		return p.res, p.err
	default:
	}
	if ctx.Err() != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnknown, ctx.Err())
	}
	return nil, fmt.Errorf("%w: the node is stopping", ErrUnknown)
}

// enqueue numbers the command by appending to its encoding. In protobuf a field's last value wins,
// so the caller's Command is not modified and may be shared.
func (l *sequence) enqueue(raw []byte, p *proposal) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.end != nil {
		return l.end
	}
	p.seq = l.next
	p.raw = appendUint(appendUint(raw, fieldBrokerEpoch, l.id), fieldSeq, p.seq)
	l.next++
	l.bytes += len(p.raw)
	l.pending = append(l.pending, p)
	return nil
}

// encodeCommand encodes c with this build's version and seen cleared. most is the size limit in
// bytes, including the envelope.
func encodeCommand(c *statepb.Command, most int) ([]byte, error) {
	b, err := state.AppendCommand(nil, c)
	if err != nil {
		return nil, fmt.Errorf("raftmeta: encode command: %w", err)
	}
	if c.Version != state.CommandVersion {
		b = appendUint(b, fieldVersion, state.CommandVersion)
	}
	if c.Seen != 0 {
		b = appendUint(b, fieldSeen, 0)
	}
	if len(b)+envelopeOverhead > most {
		return nil, fmt.Errorf("%w: %d bytes, at most %d", ErrTooLarge, len(b), most)
	}
	return b, nil
}

func appendUint(b []byte, field protowire.Number, v uint64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), v)
}

// settle completes this sequence's proposals from an applied entry, and reports a sequence gap.
func (l *sequence) settle(settled []state.Settled) (gap bool) {
	for _, s := range settled {
		if s.BrokerEpoch != l.id {
			continue
		}
		switch s.Result.Code {
		case statepb.Code_OUT_OF_ORDER_SEQUENCE: // not applied
			gap = true
		case statepb.Code_STALE_BROKER_EPOCH:
			l.finish(ErrFenced)
		default:
			l.complete(s.Seq, s.Result)
		}
	}
	return gap
}

// complete finishes proposal seq. Results arrive in order, so only the oldest can match.
func (l *sequence) complete(seq uint64, r *statepb.Result) {
	l.mu.Lock()
	if len(l.pending) == 0 || l.pending[0].seq != seq {
		l.mu.Unlock() // duplicate
		return
	}
	p := l.pending[0]
	l.bytes -= len(p.raw)
	l.pending[0] = nil
	l.pending = l.pending[1:]
	l.seen = seq
	l.sent = max(l.sent, seq+1)
	if seq <= l.streamed && l.sent < l.next {
		l.kick() // takeBatch may have held commands back
	}
	l.mu.Unlock()
	p.res = r
	close(p.done)
	<-l.slots
}

// restored completes the proposals whose entries a restored snapshot covers.
func (l *sequence) restored(st *state.State) {
	for {
		l.mu.Lock()
		var seq uint64
		if len(l.pending) > 0 {
			seq = l.pending[0].seq
		}
		l.mu.Unlock()
		if seq == 0 {
			if _, ok := st.SequenceLast(l.id); !ok {
				l.finish(ErrFenced)
			}
			return
		}
		r, settled, ended := st.SequenceResult(l.id, seq)
		switch {
		case ended: // it may have been applied before the end
			l.finish(fmt.Errorf("%w: %w", ErrUnknown, ErrFenced))
			return
		case !settled:
			l.rewind()
			return
		case r == nil:
			panic(fmt.Sprintf("raftmeta: sequence %d: result %d was dropped before it was seen", l.id, seq))
		}
		l.complete(seq, r)
	}
}

// finish ends the sequence: everything pending fails with err.
func (l *sequence) finish(err error) {
	l.mu.Lock()
	if l.end != nil {
		l.mu.Unlock()
		return
	}
	l.end = ErrFenced
	pending := l.pending
	l.pending = nil
	l.mu.Unlock()
	for _, p := range pending {
		p.err = err
		close(p.done)
		<-l.slots
	}
	close(l.ended)
}

// rewind schedules all pending commands to be resent.
func (l *sequence) rewind() {
	l.mu.Lock()
	if len(l.pending) > 0 {
		l.sent = l.pending[0].seq
	}
	l.streamed = 0
	l.seenSent = 0 // resend seen too: Apply rejects commands while it retains too many results
	l.mu.Unlock()
	l.kick()
}

// rewindAfterGap rewinds after a sequence gap, only once per burst of rejected batches.
func (l *sequence) rewindAfterGap() {
	l.mu.Lock()
	again := time.Since(l.gapAt) < gapPause
	if !again {
		l.gapAt = time.Now()
	}
	l.mu.Unlock()
	if !again {
		l.rewind()
	}
}

// batch is a run of consecutive commands, encoded as elements of Entry.commands.
type batch struct {
	sequence    uint64
	first, last uint64
	data        []byte
}

// chunkFrom returns the batch as the leader's combiner queues it. origin is the node that waits for the results.
func (b batch) chunkFrom(origin id.DirectoryID) chunk {
	return chunk{data: b.data, count: int(b.last - b.first + 1), origin: origin}
}

// takeBatch encodes the next unsent commands, up to about entryTarget bytes. Its data is empty if there are none.
// They count as sent until the next rewind. Beyond streamWindow they need a call, which must not overtake the
// stream, so they wait for the results of the streamed ones.
func (l *sequence) takeBatch() (b batch, mayStream bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.bytes > streamWindow {
		l.callsTo = l.next + callsAfterWindow
	}
	mayStream = l.next > l.callsTo
	awaitsStreamed := !mayStream && l.seen < l.streamed
	if len(l.pending) == 0 || awaitsStreamed {
		return b, false
	}
	base := l.pending[0].seq
	l.sent = max(l.sent, base)
	b.sequence, b.first = l.id, l.sent
	for _, p := range l.pending[l.sent-base:] {
		if len(b.data) > 0 && len(b.data)+len(p.raw)+16 > entryTarget {
			break
		}
		seen := uint64(0)
		if p.seq == b.first && l.seen > l.seenSent { // once a batch is enough
			seen = l.seen
			l.seenSent = l.seen
		}
		b.data = appendCommand(b.data, p.raw, seen)
		b.last, l.sent = p.seq, p.seq+1
	}
	return b, mayStream
}

// noteStreamed records a batch that was sent on a stream, unless a rewind came in between.
func (l *sequence) noteStreamed(b batch) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.sent > b.last {
		l.streamed = b.last
	}
}

// idle says that nothing waits for a result.
func (l *sequence) idle() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.pending) == 0
}

// oldestSize returns the size in bytes of the first command without a result.
func (l *sequence) oldestSize() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.pending) == 0 {
		return 0
	}
	return len(l.pending[0].raw)
}

// progress returns the number of the last command that has a result.
func (l *sequence) progress() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.seen
}

// appendCommand appends an encoded Command as one element of Entry.commands.
func appendCommand(b, raw []byte, seen uint64) []byte {
	n := len(raw)
	if seen > 0 {
		n += protowire.SizeTag(fieldSeen) + protowire.SizeVarint(seen)
	}
	b = protowire.AppendTag(b, fieldCommands, protowire.BytesType)
	b = protowire.AppendVarint(b, uint64(n))
	b = append(b, raw...)
	if seen > 0 {
		b = appendUint(b, fieldSeen, seen)
	}
	return b
}
