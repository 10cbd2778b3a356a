package gateway

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"regexp"
	"strconv"
	"strings"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
)

// This file relays an application's ZooKeeper connections. It replaces the addresses in the brokers' registrations
// with the gateway's own (its fronts), and lets an active fault fail a commit or lose its reply. From the znodes that
// a ZooKeeper-based consumer writes, it records commits and the owners of partitions in the run's Journal. There, a
// holder is the session that owns a partition.

var (
	brokerPath = regexp.MustCompile(`^/brokers/ids/\d+$`)
	memberPath = regexp.MustCompile(`^/consumers/([^/]+)/ids/([^/]+)$`)
	offsetPath = regexp.MustCompile(`^/consumers/([^/]+)/offsets/([^/]+)/(\d{1,9})$`)
	ownerPath  = regexp.MustCompile(`^/consumers/([^/]+)/owners/([^/]+)/(\d{1,9})$`)
)

// partitionAt returns the partition that offsetPath or ownerPath finds in a path.
func partitionAt(pattern *regexp.Regexp, path string) (_ Partition, found bool) {
	match := pattern.FindStringSubmatch(path)
	if match == nil {
		return Partition{}, false
	}
	number, _ := strconv.Atoi(match[3]) // it has at most nine digits
	return Partition{match[1], match[2], int32(number)}, true
}

// call is a ZooKeeper request whose reply the gateway needs.
type call struct {
	op          jute.Op
	readsBroker bool
	effects     []func(succeeded bool) // record the outcome when the reply arrives
	loseReply   bool
}

// zooKeeperConn relays one connection to a ZooKeeper server.
type zooKeeperConn struct {
	*Gateway
	client, server net.Conn
	session        int64 // set before the relay of requests begins

	callsMu sync.Mutex
	calls   map[int32]call // by xid
}

func (g *Gateway) relayZooKeeper(client net.Conn, server *net.TCPConn) {
	requests, replies := bufio.NewReader(client), bufio.NewReader(server)
	head, err := requests.Peek(4)
	if err != nil {
		return
	}
	if isCommand := binary.BigEndian.Uint32(head) > maxFrame; isCommand { // such as "ruok"
		_, err = io.CopyN(server, requests, int64(requests.Buffered()))
		if err == nil {
			_, _ = io.Copy(client, replies) // the client sees a failure as the end of the reply
		}
		return
	}
	c := &zooKeeperConn{Gateway: g, client: client, server: server, calls: map[int32]call{}}
	err = c.connect(requests, replies)
	if err == nil {
		g.pump(client, server, func() error { return c.relayRequests(requests) }, func() error { return c.relayReplies(replies) })
	}
}

// connect relays the first frame in each direction, which opens or resumes a session.
func (c *zooKeeperConn) connect(requests, replies io.Reader) error {
	request, reply, err := roundTrip(requests, c.server, replies)
	if err != nil {
		return err
	}
	var hello jute.ConnectRequest
	var welcome jute.ConnectResponse
	invalid := errors.Join(hello.Decode(request), welcome.Decode(reply))
	switch {
	case invalid != nil: // the client or the server deals with it
	case welcome.TimeoutMs <= 0:
		c.endSession(hello.SessionID)
	default:
		c.session = welcome.SessionID
		c.mu.Lock()
		c.sessions[c.session] = welcome.Password
		c.mu.Unlock()
	}
	return writeFrame(c.client, reply)
}

// roundTrip passes one frame to a server, and returns it with the reply.
func roundTrip(requests io.Reader, server io.Writer, replies io.Reader) (request, reply []byte, err error) {
	request, err = readFrame(requests)
	if err == nil {
		err = writeFrame(server, request)
	}
	if err == nil {
		reply, err = readFrame(replies)
	}
	return request, reply, err
}

func (g *Gateway) sessionHolder(id int64) holder { return holder{g.Instance, fmt.Sprintf("0x%x", id)} }

// endSession forgets a session, whose ephemeral znodes are gone.
func (g *Gateway) endSession(id int64) {
	g.mu.Lock()
	delete(g.sessions, id)
	g.mu.Unlock()
	g.Journal.release(g.sessionHolder(id), allBut())
}

func (c *zooKeeperConn) relayRequests(in io.Reader) error {
	for {
		frame, err := readFrame(in)
		if err == nil {
			err = c.prepare(frame)
		}
		if err == nil {
			err = writeFrame(c.server, frame)
		}
		if err != nil {
			return err
		}
	}
}

// partsOf returns the operations of a request. The server deals with one that is not valid.
func partsOf(op jute.Op, body []byte) []jute.Part {
	if op == jute.OpMulti {
		var multi jute.Multi
		err := multi.Decode(body)
		if err != nil {
			return nil
		}
		return multi.Parts
	}
	record := op.Record()
	if record == nil {
		return nil
	}
	err := record.Decode(body)
	if err != nil {
		return nil
	}
	return []jute.Part{{Op: op, Record: record}}
}

// commitIn returns the offset that an operation stores, if it does.
func commitIn(part jute.Part) (_ Partition, offset int64, found bool) {
	var path string
	var data []byte
	switch r := part.Record.(type) {
	case *jute.CreateRequest:
		path, data = r.Path, r.Data
	case *jute.SetDataRequest:
		path, data = r.Path, r.Data
	}
	p, isOffset := partitionAt(offsetPath, path)
	offset, err := strconv.ParseInt(string(data), 10, 64)
	return p, offset, isOffset && err == nil
}

// prepare decides what happens to a request and to its reply. ZooKeeper has no error that a client may get for a
// valid write, so a commit fails by the loss of its connection.
func (c *zooKeeperConn) prepare(frame []byte) error {
	header, body, err := jute.DecodeRequest(frame)
	if err != nil {
		return err
	}
	if header.Op == jute.OpClose {
		c.endSession(c.session)
	}
	pending := call{op: header.Op}
	for _, part := range partsOf(header.Op, body) {
		if read, isRead := part.Record.(*jute.PathWatch); isRead {
			pending.readsBroker = header.Op == jute.OpGetData && brokerPath.MatchString(read.Path)
		}
		if effect := c.groupEffect(part); effect != nil {
			pending.effects = append(pending.effects, effect)
		}
		p, offset, isCommit := commitIn(part)
		if !isCommit {
			continue
		}
		fails := c.tryInject(FailCommit)
		if fails {
			return errInjected
		}
		pending.loseReply = c.tryInject(LoseCommitResponse)
		commit := Commit{Offset: offset, Member: c.registration(p.Group)}
		pending.effects = append(pending.effects, c.Journal.commit(p, holder{instance: c.Instance}, commit))
	}
	if pending.readsBroker || pending.effects != nil {
		c.callsMu.Lock()
		defer c.callsMu.Unlock()
		c.calls[header.Xid] = pending
	}
	return nil
}

// groupEffect returns what records a registration, a claim or a release. It returns nil for any other operation.
func (c *zooKeeperConn) groupEffect(part jute.Part) func(succeeded bool) {
	onSuccess := func(record func()) func(bool) {
		return func(succeeded bool) {
			if succeeded {
				record()
			}
		}
	}
	h := c.sessionHolder(c.session)
	switch r := part.Record.(type) {
	case *jute.CreateRequest:
		if p, isOwner := partitionAt(ownerPath, r.Path); isOwner {
			return onSuccess(func() { c.Journal.claim(h, p) })
		}
		if match := memberPath.FindStringSubmatch(r.Path); match != nil {
			return onSuccess(func() { c.join(member{protocol: zooKeeperProtocol, group: match[1], id: match[2], znode: r.Data}) })
		}
	case *jute.PathVersion:
		if p, isOwner := partitionAt(ownerPath, r.Path); isOwner && part.Op == jute.OpDelete {
			return onSuccess(func() { c.Journal.release(h, func(other Partition) bool { return other == p }) })
		}
	}
	return nil
}

func (c *zooKeeperConn) relayReplies(in io.Reader) error {
	for {
		frame, err := readFrame(in)
		if err != nil {
			return err
		}
		header, body, err := jute.DecodeReply(frame)
		if err != nil {
			return err
		}
		c.callsMu.Lock()
		pending := c.calls[header.Xid]
		delete(c.calls, header.Xid)
		c.callsMu.Unlock()
		succeeded := header.Err == jute.OK
		if pending.op == jute.OpMulti && succeeded { // only its results show that it failed
			results := jute.NewDecoder(body)
			succeeded = jute.Op(results.Int()) != jute.OpError
		}
		for _, effect := range pending.effects {
			effect(succeeded)
		}
		if pending.loseReply {
			return errInjected
		}
		if pending.readsBroker && succeeded {
			reply := jute.NewDecoder(body)
			data, stat := c.redirectRegistration(reply.Bytes()), reply.Stat()
			stat.DataLength = int32(len(data))
			frame = stat.Append(jute.AppendBytes(header.Append(nil), data))
		}
		err = writeFrame(c.client, frame)
		if err != nil {
			return err
		}
	}
}

// redirectRegistration replaces the addresses in the znode of a broker.
func (g *Gateway) redirectRegistration(data []byte) []byte {
	var fields map[string]any
	err := json.Unmarshal(data, &fields)
	if err != nil {
		return data
	}
	host, _ := fields["host"].(string)
	number, _ := fields["port"].(float64)
	port := int32(number)
	redirected := g.redirect(&host, &port)
	if redirected {
		fields["host"], fields["port"] = host, port
	}
	endpoints, _ := fields["endpoints"].([]any)
	for i, endpoint := range endpoints {
		listener, address, _ := strings.Cut(fmt.Sprint(endpoint), "://")
		if front, known := g.fronts[address]; known {
			endpoints[i] = listener + "://" + front
		}
	}
	encoded, _ := json.Marshal(fields) // it was decoded from JSON
	return encoded
}
