package gateway

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file relays an application's Kafka connections. It replaces the brokers' addresses in responses with the
// gateway's own, and lets an active fault fail a commit or lose a response. It also notes disruptions in the run's
// Journal: signs that the application has met trouble in the cluster, such as a slow response or a rejected write.

// slowResponse is the time from which the wait for a response counts as a disruption.
const slowResponse = time.Second

// request is a frame from a Kafka client.
type request struct {
	frame        []byte
	key          kmsg.Key
	correlation  int32
	header, body []byte       // the header ends with the client ID
	message      kmsg.Request // it has its version, but is not yet decoded; nil for an unknown API or version
}

func readRequest(r io.Reader) (request, error) {
	frame, err := readFrame(r)
	if err != nil {
		return request{}, err
	}
	in := kbin.Reader{Src: frame}
	key, version := in.Int16(), in.Int16()
	req := request{frame: frame, key: kmsg.Key(key), correlation: in.Int32()}
	in.NullableString()
	if !in.Ok() {
		return req, errors.New("a request ends within its header")
	}
	req.header = frame[:len(frame)-len(in.Src)]
	message := kmsg.RequestForKey(key)
	if message == nil || version > message.MaxVersion() {
		return req, nil
	}
	message.SetVersion(version)
	if message.IsFlexible() {
		kmsg.SkipTags(&in)
	}
	req.message, req.body = message, in.Src
	return req, nil
}

// decode fills the message, and reports whether it is valid. The broker deals with one that is not.
func (r request) decode() bool { return r.message != nil && r.message.ReadFrom(r.body) == nil }

// placeholder returns an ApiVersions request that takes the place of this one, so that the responses stay in order.
func (r request) placeholder() []byte {
	frame := slices.Clone(r.header)
	binary.BigEndian.PutUint16(frame, uint16(kmsg.ApiVersions))
	binary.BigEndian.PutUint16(frame[2:], 0)
	return frame
}

// encodeResponse must not be used for ApiVersions, whose header never has tags.
func encodeResponse(correlation int32, resp kmsg.Response) []byte {
	frame := kbin.AppendInt32(nil, correlation)
	if resp.IsFlexible() {
		frame = append(frame, 0)
	}
	return resp.AppendTo(frame)
}

// exchange is a request that awaits its response.
type exchange struct {
	request
	sent time.Time

	substitute   kmsg.Response                      // replaces the broker's response
	inspect      func(kmsg.Response) (changed bool) // nil passes the response on without decoding it
	loseResponse bool
}

// isSlow reports whether the broker has taken long for a request that it does not delay on purpose.
func (e *exchange) isSlow() bool {
	waits := slices.Contains([]kmsg.Key{kmsg.Fetch, kmsg.ShareFetch, kmsg.JoinGroup, kmsg.SyncGroup}, e.key)
	return !waits && time.Since(e.sent) > slowResponse
}

// kafkaConn relays one connection to a broker, which responds in the order of the requests.
type kafkaConn struct {
	*Gateway
	client, server net.Conn

	queueMu sync.Mutex
	queue   []*exchange
}

func (g *Gateway) relayKafka(raw net.Conn, server *net.TCPConn) {
	client, err := g.Security.accept(raw, server)
	if err != nil {
		if !errors.Is(err, io.EOF) { // a client may close a connection that it no longer needs
			g.rejected.Do(func() { g.Say("the listener has rejected a connection of %s: %v", g.Instance, err) })
		}
		return
	}
	c := &kafkaConn{Gateway: g, client: client, server: server}
	g.pump(raw, server, c.relayRequests, c.relayResponses)
}

func (c *kafkaConn) relayRequests() error {
	in := bufio.NewReader(c.client)
	for {
		req, err := readRequest(in)
		if err != nil {
			c.noteUnanswered()
			return err
		}
		e := &exchange{request: req, sent: time.Now()}
		hasResponse := c.prepare(e)
		if hasResponse {
			c.queueMu.Lock()
			c.queue = append(c.queue, e)
			c.queueMu.Unlock()
		}
		frame := req.frame
		if e.substitute != nil {
			frame = req.placeholder()
		}
		err = writeFrame(c.server, frame)
		if err != nil {
			return err
		}
	}
}

// noteUnanswered records a disruption if the client has given up on a broker.
func (c *kafkaConn) noteUnanswered() {
	c.queueMu.Lock()
	defer c.queueMu.Unlock()
	if slices.ContainsFunc(c.queue, (*exchange).isSlow) {
		c.Journal.noteDisruption(c.Instance)
	}
}

func (c *kafkaConn) relayResponses() error {
	in := bufio.NewReader(c.server)
	for {
		frame, err := readFrame(in)
		if err != nil {
			return err
		}
		e := c.next()
		if e == nil {
			return errors.New("a response without a request")
		}
		if e.isSlow() {
			c.Journal.noteDisruption(c.Instance)
		}
		frame = e.respond(frame)
		if e.loseResponse {
			return errInjected
		}
		err = writeFrame(c.client, frame)
		if err != nil {
			return err
		}
	}
}

func (c *kafkaConn) next() *exchange {
	c.queueMu.Lock()
	defer c.queueMu.Unlock()
	if len(c.queue) == 0 {
		return nil
	}
	e := c.queue[0]
	c.queue = slices.Delete(c.queue, 0, 1)
	return e
}

// respond returns the client's response for that of the broker.
func (e *exchange) respond(frame []byte) []byte {
	if e.substitute != nil {
		return encodeResponse(e.correlation, e.substitute)
	}
	if e.inspect == nil {
		return frame
	}
	resp, in := e.message.ResponseKind(), kbin.Reader{Src: frame}
	in.Int32()
	if resp.IsFlexible() {
		kmsg.SkipTags(&in)
	}
	err := resp.ReadFrom(in.Src)
	if err != nil {
		return frame
	}
	changed := e.inspect(resp)
	if !changed {
		return frame
	}
	return encodeResponse(e.correlation, resp)
}

// prepare decides what happens to a request and to its response.
func (g *Gateway) prepare(e *exchange) (hasResponse bool) {
	switch req := e.message.(type) {
	case *kmsg.MetadataRequest, *kmsg.FindCoordinatorRequest, *kmsg.DescribeClusterRequest,
		*kmsg.FetchRequest, *kmsg.ShareFetchRequest, *kmsg.ShareAcknowledgeRequest:
		e.inspect = g.redirectBrokers
	case *kmsg.ProduceRequest:
		valid := e.decode()
		if valid && req.Acks == 0 {
			return false
		}
		e.inspect = g.inspectProduce
		e.loseResponse = g.tryInject(LoseProduceResponse)
	case *kmsg.EndTxnRequest:
		valid := e.decode()
		if valid && req.Commit {
			e.loseResponse = g.tryInject(LoseCommitResponse)
		}
	case *kmsg.OffsetCommitRequest, *kmsg.TxnOffsetCommitRequest:
		valid := e.decode()
		if valid {
			g.prepareCommit(e)
		}
	case *kmsg.JoinGroupRequest, *kmsg.SyncGroupRequest, *kmsg.LeaveGroupRequest, *kmsg.ConsumerGroupHeartbeatRequest:
		valid := e.decode()
		if valid {
			g.followMember(e)
		}
	}
	return true
}

func (g *Gateway) inspectProduce(resp kmsg.Response) (changed bool) {
	failed := func(p kmsg.ProduceResponseTopicPartition) bool { return p.ErrorCode != 0 }
	for _, t := range resp.(*kmsg.ProduceResponse).Topics {
		if slices.ContainsFunc(t.Partitions, failed) {
			g.Journal.noteDisruption(g.Instance)
		}
	}
	return g.redirectBrokers(resp)
}

// redirectBrokers replaces the addresses in a response. Those to Produce and Fetch name a new leader (KIP-951).
func (g *Gateway) redirectBrokers(response kmsg.Response) (changed bool) {
	switch resp := response.(type) {
	case *kmsg.MetadataResponse:
		g.learnTopics(resp)
		return redirectAll(g, resp.Brokers)
	case *kmsg.FindCoordinatorResponse:
		changed = g.redirect(&resp.Host, &resp.Port)
		for i := range resp.Coordinators {
			changed = g.redirect(&resp.Coordinators[i].Host, &resp.Coordinators[i].Port) || changed
		}
	case *kmsg.DescribeClusterResponse:
		for i := range resp.Brokers {
			changed = g.redirect(&resp.Brokers[i].Host, &resp.Brokers[i].Port) || changed
		}
	case *kmsg.ProduceResponse:
		return redirectAll(g, resp.Brokers)
	case *kmsg.FetchResponse:
		return redirectAll(g, resp.Brokers)
	case *kmsg.ShareFetchResponse:
		return redirectAll(g, resp.NodeEndpoints)
	case *kmsg.ShareAcknowledgeResponse:
		return redirectAll(g, resp.NodeEndpoints)
	}
	return changed
}

// endpoint has the fields of the types by which most responses describe a broker.
type endpoint = struct {
	NodeID      int32
	Host        string
	Port        int32
	Rack        *string
	UnknownTags kmsg.Tags
}

func redirectAll[E ~endpoint](g *Gateway, brokers []E) (changed bool) {
	for i := range brokers {
		b := endpoint(brokers[i])
		changed = g.redirect(&b.Host, &b.Port) || changed
		brokers[i] = E(b)
	}
	return changed
}

func (g *Gateway) learnTopics(resp *kmsg.MetadataResponse) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, t := range resp.Topics {
		if t.Topic != nil {
			g.topics[t.TopicID] = *t.Topic
		}
	}
}

// topicName returns the name of a topic that a message identifies either by its name or by its ID.
func (g *Gateway) topicName(name string, id [16]byte) string {
	if name != "" {
		return name
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.topics[id]
}
