package transport

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// A stream is a leader's one connection to a follower that keeps up. It carries entries and commit notifications
// one way, and acknowledgements and forwarded commands the other. Unlike in the library's protocol, only entries get
// a response. A frame is a kind, a length of 4 bytes and a body. Numbers have 8 bytes unless stated.
const (
	// frameHello begins a stream, whereas the library's requests begin with 0 to 4. Its body is the term, the
	// length of the leader's ID in one byte, the ID and the leader's address.
	frameHello byte = 0x80 + iota
	// frameAppend has the previous index and term, the commit index, and the entries. Each is its term, its
	// time, its type in one byte, a length of 4 bytes, and its data.
	frameAppend
	frameDeferring // frameAppend, after which the leader may defer entries
	frameAccepted  // the follower's term
	frameRejected  // the follower's term
	frameForward   // a batch of commands
	frameReaders   // empty; the follower serves reads

	frameHeader, appendHeader, entryHeader = 5, 24, 21
	maxFrameBytes                          = 64 << 20
	maxKeptBuffer                          = 256 << 10
)

var (
	bigEndian = binary.BigEndian
	errFrame  = errors.New("raftmeta: malformed frame")
)

// stream is one end of the connection. It allows one reader and one writer at a time.
type stream struct {
	*conn
	in  *bufio.Reader
	out []byte
}

func (s *stream) readFrame() (kind byte, body []byte, err error) {
	header, err := s.in.Peek(frameHeader)
	if err != nil {
		return 0, nil, err
	}
	kind, size := header[0], bigEndian.Uint32(header[1:])
	if size > maxFrameBytes {
		return 0, nil, errFrame
	}
	frame := make([]byte, frameHeader+size)
	_, err = io.ReadFull(s.in, frame)
	return kind, frame[frameHeader:], err
}

// beginFrame returns a buffer to which the caller appends a body for writeFrame.
func (s *stream) beginFrame(kind byte) []byte { return append(s.out[:0], kind, 0, 0, 0, 0) }

func (s *stream) writeFrame(b []byte) error {
	bigEndian.PutUint32(b[1:], uint32(len(b)-frameHeader))
	if cap(b) <= maxKeptBuffer {
		s.out = b
	}
	_, err := s.Write(b)
	return err
}

func (s *stream) send(q raft.AppendEntriesRequest, deferring bool) error {
	b := s.beginFrame(frameAppend)
	if deferring {
		b[0] = frameDeferring
	}
	b = bigEndian.AppendUint64(bigEndian.AppendUint64(b, q.PrevLogEntry), q.PrevLogTerm)
	b = bigEndian.AppendUint64(b, q.LeaderCommitIndex)
	for _, e := range q.Entries {
		b = bigEndian.AppendUint64(bigEndian.AppendUint64(b, e.Term), uint64(e.AppendedAt.UnixMicro()))
		b = append(bigEndian.AppendUint32(append(b, byte(e.Type)), uint32(len(e.Data))), e.Data...)
	}
	if len(q.Entries) > 0 {
		s.awaitResponses(+1)
	}
	return s.writeFrame(b)
}

// decodeAppend completes q from the body of a frameAppend.
func decodeAppend(q *raft.AppendEntriesRequest, b []byte) error {
	if len(b) < appendHeader {
		return errFrame
	}
	q.PrevLogEntry, q.PrevLogTerm, q.LeaderCommitIndex = bigEndian.Uint64(b), bigEndian.Uint64(b[8:]), bigEndian.Uint64(b[16:])
	for b = b[appendHeader:]; len(b) > 0; {
		if len(b) < entryHeader || uint32(len(b)-entryHeader) < bigEndian.Uint32(b[17:]) {
			return errFrame
		}
		end := entryHeader + int(bigEndian.Uint32(b[17:]))
		q.Entries = append(q.Entries, &raft.Log{
			Index: endOf(q) + 1, Term: bigEndian.Uint64(b), AppendedAt: time.UnixMicro(int64(bigEndian.Uint64(b[8:]))),
			Type: raft.LogType(b[16]), Data: b[entryHeader:end:end],
		})
		b = b[end:]
	}
	if len(q.Entries) > 1 { // a znode may keep its entry's memory, which must not include the other entries
		for _, e := range q.Entries {
			e.Data = bytes.Clone(e.Data)
		}
	}
	return nil
}

// upgrade gives the pipeline a stream if the follower accepts one, and then reads it until the pipeline ends.
func (p *pipeline) upgrade() {
	s, err := p.dialStream()
	for err != nil && p.t.sleep(rpcTimeout) && p.isOpen() {
		s, err = p.dialStream()
	}
	if s == nil {
		return
	}
	defer s.Close() // the follower then forwards its commands elsewhere
	p.mu.Lock()
	if err = p.err; err == nil {
		p.stream = s
	}
	p.mu.Unlock()
	for err == nil {
		err = p.receiveFrame(s)
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		s.closeOlder()
	}
	p.fail(err)
}

func (p *pipeline) isOpen() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.err == nil
}

// dialStream returns nil for a follower whose release has no streams. It asks with a heartbeat, which leaves a
// connection in the library's pool. Without that, a leadership transfer on a slow link would time out in its dial.
func (p *pipeline) dialStream() (*stream, error) {
	if !p.t.leads(p.term) {
		return nil, nil
	}
	q, r := &raft.AppendEntriesRequest{RPCHeader: p.header, Term: p.term}, new(raft.AppendEntriesResponse)
	if err := p.t.NetworkTransport.AppendEntries(p.to.ID, p.to.Address, q, r); err != nil || !acceptsStreams(r) {
		return nil, err
	}
	c, err := p.t.network.layer.Dial(p.t.dialedAddress(p.to.ID, p.to.Address), rpcTimeout)
	if err != nil {
		return nil, err
	}
	s := &stream{conn: c.(*conn), in: bufio.NewReader(c)}
	hello := append(bigEndian.AppendUint64(s.beginFrame(frameHello), p.term), byte(len(q.ID)))
	if err := s.writeFrame(append(append(hello, q.ID...), q.Addr...)); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	s.awaitResponses(0)
	return s, nil
}

func (p *pipeline) receiveFrame(s *stream) error {
	switch kind, b, err := s.readFrame(); {
	case err != nil:
		return err
	case kind == frameForward:
		p.t.opts.OnForward(id.DirectoryID(p.to.ID), b)
	case kind == frameReaders:
		p.noteReaders()
	case kind == frameAccepted, kind == frameRejected:
		if len(b) != 8 {
			return errFrame
		}
		s.awaitResponses(-1)
		p.acknowledge(bigEndian.Uint64(b), kind == frameAccepted)
	default:
		return errFrame
	}
	return nil
}
