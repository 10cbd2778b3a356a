package main

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// connection sends single requests to one broker, without the retries, backoff and cached metadata
// of a client. It connects when needed, and is not safe for concurrent use.
type connection struct {
	addr string
	conn net.Conn
}

// roundTrip needs a request that has its version set.
func (c *connection) roundTrip(ctx context.Context, limit time.Duration, req kmsg.Request) (resp kmsg.Response, err error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if c.conn == nil {
		if c.conn, err = harness.Dial(ctx, "tcp", c.addr); err != nil {
			return nil, err
		}
	}
	conn := c.conn
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	resp, err = exchange(conn, req)
	if !stop() || err != nil {
		c.close()
	}
	return resp, err
}

func exchange(conn net.Conn, req kmsg.Request) (kmsg.Response, error) {
	if _, err := conn.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("probe")).AppendRequest(nil, req, 1)); err != nil {
		return nil, err
	}
	var size [4]byte
	if _, err := io.ReadFull(conn, size[:]); err != nil {
		return nil, err
	}
	frame := make([]byte, binary.BigEndian.Uint32(size[:]))
	if _, err := io.ReadFull(conn, frame); err != nil {
		return nil, err
	}
	resp, header := req.ResponseKind(), 4
	if req.IsFlexible() {
		header++ // no tagged fields
	}
	if len(frame) < header {
		return nil, errors.New("the response has no header")
	}
	return resp, resp.ReadFrom(frame[header:])
}

func (c *connection) close() {
	if c.conn != nil {
		c.conn.Close()
		c.conn = nil
	}
}

// controllerAt returns the controller that a node names, or a number below 1.
func controllerAt(ctx context.Context, n *harness.Node) int {
	c := connection{addr: n.Kafka}
	defer c.close()
	resp, err := c.roundTrip(ctx, time.Second, &kmsg.MetadataRequest{Version: 8, Topics: []kmsg.MetadataRequestTopic{}})
	if err != nil {
		return 0
	}
	return int(resp.(*kmsg.MetadataResponse).ControllerID)
}
