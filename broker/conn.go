package broker

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"net"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/authorizer"
	"github.com/barnabas-mq/barnabas/broker/quota"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/memory"
	"github.com/barnabas-mq/barnabas/internal/tlsfiles"
	"github.com/barnabas-mq/barnabas/partition"
)

const (
	// flushAt is how many bytes of responses are gathered before they are written although more are ready.
	flushAt = 256 << 10
	// readAhead is a connection's read buffer; larger frames are read past it.
	readAhead = 8 << 10
	// aheadBytes bounds the requests (as sent) that one connection has decoded and not answered; Produce is appended at once and
	// not counted.
	aheadBytes = 8 << 20
)

var errPeerGone = errors.New("client disconnected")

// conn is one client's connection. Its reader (the goroutine of serve) decodes and starts requests; its writer answers them in
// order. slots is what the reader hands to the writer.
type conn struct {
	srv       *Server
	net       net.Conn // what is said
	wire      net.Conn // what is sent: the same, or below TLS
	id        uint64
	listener  string
	addr      string
	host      string
	raw       syscall.RawConn // files are sent past net; nil: they cannot be
	login     *login          // nil: nobody logs in
	names     authorizer.NameRule
	certified string // whom the client's certificate names; only the reader uses it
	slots     chan slot
	answered  atomic.Bool            // anything but ApiVersions
	ahead     atomic.Int64           // bytes of requests in slots
	held      atomic.Int64           // of broker.unanswered
	light     atomic.Int64           // memory of the requests in slots that hold nothing of it
	freed     chan struct{}          // signalled when ahead or light falls
	client    atomic.Pointer[string] // id of its newest request
	software  atomic.Pointer[software]
	oldMu     sync.Mutex
	old       map[string]int16 // see noteOld
	begun     time.Time
	restUntil atomic.Int64 // of a client over its quota: when it is read again, from begun
	unparked  time.Time    // when the last request was answered that wanted to wait; only the writer uses it

	fetchCursor id.TopicPartition // only the writer uses it

	// sending is the response on its way, if it takes memory of the bound.
	sending atomic.Pointer[memory.Transfer]
}

// software is what a client says that it is (KIP-511).
type software struct{ name, version string }

func (s *software) String() string { return s.name + " " + s.version }

// slot is one request on its way to its answer.
type slot struct {
	call  *call
	turn  turn
	bytes int64
	held  int64 // of broker.unanswered
	light int64 // its memory, if it holds nothing of that
}

func newConn(s *Server, nc net.Conn, as Listener) *conn {
	c := &conn{
		srv: s, net: nc, wire: nc, id: s.nextID.Add(1), listener: as.Name, names: as.Names, addr: nc.RemoteAddr().String(),
		slots: make(chan slot, s.cfg.MaxInFlight), freed: make(chan struct{}, 1), begun: time.Now(),
	}
	if as.SASL != nil {
		c.login = &login{sasl: as.SASL, tokenKey: s.cfg.Delegation.Key, secret: s.cfg.Secret, addr: c.addr}
	}
	if as.TLS != nil {
		c.net = tlsfiles.Accept(patient{nc, c}, as.TLS)
	} else if s, ok := nc.(syscall.Conn); ok {
		c.raw, _ = s.SyscallConn() // an error: closed already
	}
	c.host = c.addr
	if host, _, err := net.SplitHostPort(c.addr); err == nil {
		c.host = host
	}
	return c
}

// buffered is a connection whose buffers in the system can be set.
type buffered interface {
	SetReadBuffer(int) error
	SetWriteBuffer(int) error
}

// serve runs the connection to its end.
func (c *conn) serve(ctx context.Context) {
	ctx, cancel := context.WithCancelCause(ctx)
	if tcp, ok := c.wire.(buffered); ok {
		if n := c.srv.cfg.SendBuffer; n > 0 {
			_ = tcp.SetWriteBuffer(n)
		}
		if n := c.srv.cfg.ReceiveBuffer; n > 0 {
			_ = tcp.SetReadBuffer(n)
		}
	}
	written := make(chan struct{})
	go func() {
		defer close(written)
		c.write(ctx)
		cancel(errPeerGone) // the reader must notice, wherever it waits
		_ = c.wire.Close()
	}()
	err := c.enter(ctx)
	if err == nil {
		err = c.handshake(ctx)
	}
	if err == nil {
		err = c.read(ctx)
	}
	close(c.slots)
	var refused *refusal
	if errors.As(err, &refused) {
		c.srv.cfg.Metrics.Refused(refused.why)
		if refused.why == loginExpired { // records that were appended would be sent again, if they got no answer
			select {
			case <-written:
			case <-time.After(c.srv.cfg.LoginTimeout):
			}
		}
	}
	cancel(errPeerGone)
	_ = c.wire.Close()
	<-written
	c.srv.unanswered.Release(c.host, c.held.Swap(0))
	c.srv.deps.Partitions.ConnectionClosed(c.id)
	c.srv.handlers.connectionClosed(c.id)
}

// read reads and starts requests until the connection ends. A refusal has been logged.
func (c *conn) read(ctx context.Context) error {
	fr := frameReader{
		in: bufio.NewReaderSize(c.net, readAhead), deadline: c.net.SetReadDeadline, idle: c.srv.cfg.IdleTimeout,
		timeout: c.srv.cfg.FrameTimeout, budget: c.srv.budget, host: c.host, most: c.srv.cfg.RequestMaxBytes, limit: c.limit, rest: c.rest, room: c.room,
	}
	defer fr.done()
	for {
		if c.login != nil && c.login.refusal != "" {
			<-ctx.Done() // the writer ends the connection when the client has been told
			return context.Cause(ctx)
		}
		if c.login != nil && c.login.bare {
			if err := c.readBare(ctx, fr.in); err != nil {
				return c.endOf(ctx, &frame{key: saslAuthenticateKey}, err)
			}
			continue
		}
		f, err := fr.next(ctx)
		var sl slot
		if err == nil {
			if place, ok := c.wire.(interface{ Asked() }); ok && (c.login == nil || c.login.user != "") { // a stranger keeps no place from others
				place.Asked()
			}
			sl, err = c.accept(ctx, &f)
		}
		if err == nil {
			fr.done() // the request may wait long for its turn
			err = c.enqueue(ctx, sl)
		}
		if err != nil {
			return c.endOf(ctx, &f, err)
		}
	}
}

// endOf is why the reader ends, and has the log say so.
func (c *conn) endOf(ctx context.Context, f *frame, err error) error {
	if c.login != nil && c.login.refusal != "" {
		return err // see logRefusal
	}
	if c.login != nil && c.login.denied != nil { // the client may have gone away instead of confirming it
		f, err = &frame{key: saslAuthenticateKey}, refuse("login", "authentication with OAUTHBEARER failed: %v", c.login.denied)
	}
	c.logEnd(ctx, f, err)
	return err
}

// logEnd writes the one line of a connection that is closed for what it sent; ends of the network's making are no news.
func (c *conn) logEnd(ctx context.Context, f *frame, err error) {
	var r *refusal
	if ctx.Err() != nil || !errors.As(err, &r) {
		return
	}
	client, _, _ := parseHeader(f.body, false)
	c.logClosed(r.why, r.msg, client, f.key, f.version)
}

// lineKind is the kind of a line: one host's one fault.
type lineKind struct {
	host, why    string
	key, version int16
}

// Why requests are refused that nobody here serves; see refusal.
const (
	unknownAPI     = "unknown api"
	unknownVersion = "unknown version"
)

// logClosed writes the one line of a connection that this side closes.
func (c *conn) logClosed(why, msg, client string, key, version int16) {
	k := lineKind{c.host, why, key, version}
	switch why { // of garbage, what it happens to ask for makes no kind of its own
	case unknownAPI:
		k.key, k.version = 0, 0
	case unknownVersion:
		k.version = 0
	}
	attrs := []any{
		"client", client, "address", c.addr, "listener", c.listener, "api", kmsg.NameForKey(key), "key", key, "version", version,
	}
	if sw := c.software.Load(); sw != nil {
		attrs = append(attrs, "software", sw.String())
	}
	c.srv.lines.Log(c.srv.log, slog.LevelWarn, k, time.Now(), "broker: connection closed: "+msg, attrs...)
}

// limit is the largest frame of a request, before it is read.
func (c *conn) limit(key, version int16) (int, error) {
	if c.login.unasked(key) {
		return smallFrame, nil
	}
	a, ok := c.srv.apis[key]
	if !ok {
		return 0, refuse(unknownAPI, "API key %d is not supported", key)
	}
	if (version < a.min || version > a.max) && key != apiVersionsKey {
		return 0, refuse(unknownVersion, "%s version %d is not supported; use %d to %d", a.name, version, a.min, a.max)
	}
	if c.login != nil {
		if err := c.login.refuses(a); err != nil {
			return 0, err
		}
		if c.login.user == "" {
			return smallFrame, nil
		}
	}
	if a.maxBytes == 0 {
		return c.srv.cfg.RequestMaxBytes, nil
	}
	return min(a.maxBytes, c.srv.cfg.RequestMaxBytes), nil
}

// accept decodes one frame and starts its request, which then waits for its turn. The frame is not used any more.
func (c *conn) accept(ctx context.Context, f *frame) (slot, error) {
	if c.login.unasked(f.key) {
		token := f.token()
		*f = frame{key: saslAuthenticateKey}
		c.login.begin(gssapi, 0)
		return c.takeBare(ctx, token)
	}
	a := c.srv.apis[f.key]
	cl := &call{
		api: a, version: f.version, corr: f.corr, listener: c.listener, login: c.login, addr: c.addr, host: c.host, conn: c.id, files: c.raw != nil, arrived: time.Now(),
		lent: loan{of: c.srv.unsent, host: c.host}, limited: c.srv.throttle.quotas().Any() && (c.login == nil || c.login.user != ""), // who has not logged in is nobody yet
	}
	cl.fetchCursor = &c.fetchCursor
	sl := slot{call: cl, bytes: int64(len(f.body))}
	if f.version < 0 || f.version > a.max { // only ApiVersions gets here
		cl.version = 0
		cl.clientID, _, _ = parseHeader(f.body, false)
		sl.turn, sl.bytes = apiVersionsUnsupported(cl), 0
		return sl, nil
	}
	req, err := c.admit(ctx, f, &sl)
	if err != nil {
		return sl, err
	}
	if had := c.client.Load(); had == nil || *had != cl.clientID {
		name := cl.clientID // the call is not kept
		c.client.Store(&name)
	}
	if !ServedByKafka4(a.name, f.version) {
		c.noteOld(a.name, f.version)
	}
	if v, ok := req.(*kmsg.ApiVersionsRequest); ok && v.ClientSoftwareName != "" {
		c.software.Store(&software{strings.Clone(shortened(v.ClientSoftwareName)), strings.Clone(shortened(v.ClientSoftwareVersion))})
	}
	cl.software = c.software.Load()
	if a.maxBytes == 0 {
		sl.bytes = 0
	}
	cl.large = asksForMuch(req)
	if err := c.room(ctx, f.key, len(f.body)); err != nil {
		return sl, err
	}
	c.ahead.Add(sl.bytes)
	if c.srv.cfg.Authorizer != nil || cl.limited || a.isNamed {
		cl.principal, cl.delegates = c.principal(), c.delegates()
	}
	done := cl.working()
	sl.turn = c.srv.begin(countWaits(ctx, cl), cl, req)
	done()
	if c.login != nil && c.login.refusal != "" {
		c.logRefusal(cl.clientID, f.version)
	}
	if cl.limited && f.key == produceKey {
		rest := c.srv.throttle.take(quota.Produced, cl, float64(len(f.body)))
		cl.owes(rest)
		c.restFor(rest) // now: more may be under way
	}
	return sl, nil
}

// admit decodes a request, and finds room for it until it is answered.
func (c *conn) admit(ctx context.Context, f *frame, sl *slot) (kmsg.Request, error) {
	cl := sl.call
	if len(f.body) > smallFrame && cl.api.check == nil {
		select {
		case c.srv.decoding <- struct{}{}:
			defer func() { <-c.srv.decoding }()
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	done := cl.working()
	req, err := decode(cl.api, f, cl)
	done()
	if err != nil {
		return nil, refuse("undecodable", "the request cannot be decoded: %v", err)
	}
	if cl.weight > lightRequest {
		if !c.srv.unanswered.TryAcquire(c.host, cl.weight) {
			return nil, refuse("no room", "the request needs %d bytes, but the decoded request memory pool is full (see barnabas.memory.limit.bytes)", cl.weight)
		}
		sl.held = cl.weight
		c.held.Add(sl.held)
	} else {
		sl.light = cl.weight
		c.light.Add(sl.light)
	}
	return req, nil
}

func decode(a *api, f *frame, cl *call) (kmsg.Request, error) {
	req := a.newRequest(f.version)
	client, body, err := parseHeader(f.body, req.IsFlexible())
	if err != nil {
		return nil, err
	}
	cl.clientID = client
	if a.check != nil {
		if err := a.check(f.version, body); err != nil {
			return nil, err
		}
	}
	if a.hasBytes && !a.early { // its turn comes when others use the buffer again
		body, cl.weight = bytes.Clone(body), int64(len(body))
	}
	if req.ReadFrom(body) != nil { // kmsg knows one error, whose text speaks of a response
		return nil, errors.New("truncated field or invalid length")
	}
	has := a.shape.shed(reflect.ValueOf(req))
	if cl.weight += has.bytes + int64(len(client)); has.repeated > mostRepeated {
		return nil, errors.New("a name is too long for the number of items listed under it")
	}
	if a.once != nil {
		a.once(req)
	}
	return req, nil
}

// room waits until the requests read ahead leave room for n more bytes; one request always has room.
//
// If the login can expire, a Produce waits until earlier requests of other kinds are answered. One of them may come too late, and end the connection.
func (c *conn) room(ctx context.Context, key int16, n int) error {
	if _, ends := c.login.end(); key == produceKey && !ends {
		return nil
	}
	for {
		ahead := c.ahead.Load()
		if ahead == 0 || key != produceKey && ahead+int64(n) <= aheadBytes {
			return nil
		}
		select {
		case <-c.freed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// enqueue hands a request to the writer, and waits until another one may be read.
func (c *conn) enqueue(ctx context.Context, sl slot) error {
	select {
	case c.slots <- sl:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	for c.light.Load() > lightAhead {
		select {
		case <-c.freed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// write answers requests in order until there are no more or the connection breaks. Responses that are ready together are
// written together.
func (c *conn) write(ctx context.Context) {
	out := outbox{c: c}
	defer out.drop()
	watch := loginWatch{c: c}
	watch.await(1)
	for {
		sl, ok := c.next(&out, &watch)
		if !ok {
			if out.flush() && c.login.over() { // some clients drop the answers that come together with the end
				c.srv.afterRefusal(ctx)
			}
			return
		}
		if sl.turn.ready == nil || !sl.turn.ready() || out.size() >= flushAt {
			if !out.flush() {
				return
			}
		}
		var resp kmsg.Response
		if sl.call.expect(ctx) && !sl.call.lateForLogin() {
			done := sl.call.working()
			resp = sl.turn.run(countWaits(ctx, sl.call))
			done()
			c.charge(sl.call, resp)
		}
		if sl.call.hangUp == "" { // else a Produce that waits for room would be appended
			c.done(sl)
		}
		watch.await(sl.call.beginsLogin)
		if ctx.Err() != nil {
			resp = nil
		}
		out.add(sl.call, resp)
		if ctx.Err() != nil {
			return
		}
		if sl.call.api.key != apiVersionsKey {
			c.answered.Store(true)
		}
		c.observe(sl.call, resp, time.Since(sl.call.arrived))
		if sl.call.hangUp != "" {
			out.flush()
			if sl.call.api.key != saslAuthenticateKey { // see logRefusal
				c.logClosed("hung up", sl.call.hangUp, sl.call.clientID, sl.call.api.key, sl.call.version)
			}
			return
		}
	}
}

// next waits for a request to answer. False: the connection is over.
func (c *conn) next(out *outbox, watch *loginWatch) (slot, bool) {
	if len(c.slots) == 0 && !out.flush() {
		return slot{}, false
	}
	for {
		select {
		case sl, ok := <-c.slots:
			return sl, ok
		case <-watch.due:
			if watch.missed() {
				return slot{}, false
			}
		}
	}
}

func (c *conn) done(sl slot) {
	c.held.Add(-sl.held)
	c.srv.unanswered.Release(c.host, sl.held)
	c.light.Add(-sl.light)
	c.ahead.Add(-sl.bytes)
	select {
	case c.freed <- struct{}{}:
	default:
	}
}

// appendResponse appends a framed response. ApiVersions keeps the old response header in every version, so that a client can
// read the answer to a version that the server does not know (KIP-511).
//
// The records of a Fetch are not copied: they are returned, to be sent in between.
func appendResponse(out []byte, pieces []partition.Piece, c *call, resp kmsg.Response) ([]byte, []partition.Piece) {
	if bare, ok := resp.(bareToken); ok {
		out = binary.BigEndian.AppendUint32(out, uint32(len(bare.SASLAuthBytes)))
		return append(out, bare.SASLAuthBytes...), pieces
	}
	at := len(out)
	out = append(out, 0, 0, 0, 0)
	out = binary.BigEndian.AppendUint32(out, uint32(c.corr))
	if resp.IsFlexible() && c.api.key != apiVersionsKey {
		out = append(out, 0)
	}
	records, known := 0, len(pieces)
	if f, ok := resp.(*fetchResponse); ok {
		out, pieces = partition.AppendFetchResponse(out, f.FetchResponse, f.files, pieces)
		for i := range pieces[known:] {
			records += pieces[known+i].Size()
		}
	} else {
		out = resp.AppendTo(out)
	}
	binary.BigEndian.PutUint32(out[at:], uint32(len(out)-at-4+records))
	return out, pieces
}
