package raftmeta

import (
	"context"
	"fmt"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

const (
	entryTarget = 64 << 10  // an entry takes further commands up to here
	entryMax    = 1 << 20   // and no command may be larger than this
	commandMax  = 128 << 20 // but the leader's own, which go in parts
	// sequenceWindow bounds the commands of a sequence without a known result. Apply keeps state.MaxUnseenResults of them.
	sequenceWindow   = 4096
	envelopeOverhead = 64       // for the fields of a command's envelope that are appended to it
	requestOverhead  = 32 << 10 // beyond entryMax: the largest write of a ZooKeeper client gets its session, and its access list in full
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
)

// proposal is one command of the sequence from its number to its result.
type proposal struct {
	seq  uint64
	raw  []byte          // the Command, encoded without seen
	done chan struct{}   // closed when res or err is set
	res  *statepb.Result // set by settle
	err  error           // the sequence ended
}

// sequence is the queue of one node incarnation: numbered without gaps, sent in order, settled by the local state.
type sequence struct {
	id    uint64        // broker epoch
	slots chan struct{} // sequenceWindow slots
	wake  chan struct{} // 1: something to send
	ended chan struct{} // closed when the incarnation was fenced

	mu       sync.Mutex
	end      error
	pending  []*proposal // pending[0].seq is the lowest number without a known result
	next     uint64      // number of the next command
	sent     uint64      // numbers below were handed to a leader
	seen     uint64      // results up to here are known here; told to Apply
	seenSent uint64
	gapAt    time.Time
}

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

// enqueue numbers the command. What the caller set of sequence, seq, seen and version is overruled: in the encoding the last
// value of a field counts, so the caller's Command is not written to and may be shared.
func (l *sequence) enqueue(raw []byte, p *proposal) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.end != nil {
		return l.end
	}
	p.seq = l.next
	p.raw = appendUint(appendUint(raw, fieldBrokerEpoch, l.id), fieldSeq, p.seq)
	l.next++
	l.pending = append(l.pending, p)
	return nil
}

// encodeCommand is the Command with this build's version and without seen. most is for how large it may be in the log.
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

// settle takes the results of one applied entry that belong to this sequence. gap says that numbers are missing.
func (l *sequence) settle(settled []state.Settled) (gap bool) {
	for _, s := range settled {
		if s.BrokerEpoch != l.id {
			continue
		}
		switch s.Result.Code {
		case statepb.Code_OUT_OF_ORDER_SEQUENCE: // nothing happened; only a number of ours that has no result yet matters
			gap = true
		case statepb.Code_STALE_BROKER_EPOCH:
			l.finish(ErrFenced)
		default:
			l.result(s.Seq, s.Result)
		}
	}
	return gap
}

// result completes a number. Results come in order, so an earlier one still pending does not exist.
func (l *sequence) result(seq uint64, r *statepb.Result) {
	l.mu.Lock()
	if len(l.pending) == 0 || l.pending[0].seq != seq {
		l.mu.Unlock() // a repeat
		return
	}
	p := l.pending[0]
	l.pending[0] = nil
	l.pending = l.pending[1:]
	l.seen = seq
	l.sent = max(l.sent, seq+1)
	l.mu.Unlock()
	p.res = r
	close(p.done)
	<-l.slots
}

// restored looks up what happened while a snapshot skipped entries.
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
		l.result(seq, r)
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

// rewind makes everything without a result be sent again.
func (l *sequence) rewind() {
	l.mu.Lock()
	if len(l.pending) > 0 {
		l.sent = l.pending[0].seq
	}
	l.seenSent = 0 // it may have been lost too, and Apply refuses when it keeps too many results
	l.mu.Unlock()
	l.kick()
}

// gap rewinds after Apply missed a number, once for a burst of refused batches.
func (l *sequence) gap() {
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

// batch is the next commands to send, encoded as a piece of an Entry; empty when there are none. accepted moves past it.
type batch struct {
	sequence    uint64
	first, last uint64
	chunk       []byte
}

func (l *sequence) batch() (b batch) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.end != nil || len(l.pending) == 0 {
		return b
	}
	base := l.pending[0].seq
	l.sent = max(l.sent, base)
	b.sequence, b.first = l.id, l.sent
	for _, p := range l.pending[l.sent-base:] {
		if len(b.chunk) > 0 && len(b.chunk)+len(p.raw)+16 > entryTarget {
			break
		}
		seen := uint64(0)
		if p.seq == b.first && l.seen > l.seenSent { // once a batch is enough
			seen, l.seenSent = l.seen, l.seen
		}
		b.chunk = appendCommand(b.chunk, p.raw, seen)
		b.last = p.seq
	}
	return b
}

// accepted notes that a leader took the batch, unless a rewind came in between.
func (l *sequence) accepted(b batch) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.sent == b.first {
		l.sent = b.last + 1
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
