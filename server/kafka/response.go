package kafka

import (
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/interop/kafkawire"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/server/kafka/transport"
)

// expectsLargeResponse reports whether a request covers all or many resources. Fetch and Produce
// are bounded separately.
func expectsLargeResponse(req kmsg.Request) bool {
	const many = 100
	switch req := req.(type) {
	case *kmsg.MetadataRequest:
		return asksForAll(req) || len(req.Topics) > many
	case *kmsg.DescribeLogDirsRequest:
		return req.Topics == nil || len(req.Topics) > many
	case *kmsg.ListGroupsRequest, *kmsg.ListTransactionsRequest, *kmsg.ListConfigResourcesRequest:
		return true
	case *kmsg.DescribeGroupsRequest:
		return len(req.Groups) > many
	case *kmsg.ConsumerGroupDescribeRequest:
		return len(req.Groups) > many
	case *kmsg.DescribeTransactionsRequest:
		return len(req.TransactionalIDs) > many
	case *kmsg.DescribeConfigsRequest:
		return len(req.Resources) > many
	}
	return false
}

// responseOverhead is the assumed ratio of the memory for building a response to its encoded size.
const responseOverhead = 8

// reserveResponse waits for memory for a potentially large response, estimated from the API's
// previous one. Other responses never wait. It returns false if the client has disconnected.
func (c *call) reserveResponse(ctx context.Context) bool {
	return !c.large || c.responseMemory.Whole(ctx, responseOverhead*int(c.api.lastLargeResponse.Load()))
}

// respond queues the response to a request, nil for none.
// The call's responseMemory is adjusted to cover the encoded response, and the outbox holds it until that is written.
func (c *conn) respond(cl *call, resp kmsg.Response) {
	if resp != nil {
		c.last = cl
		lost := ""
		n := c.out.Append(func(b []byte, p []partition.Piece) ([]byte, []partition.Piece) {
			b, p, lost = appendResponse(b, p, cl, resp)
			return b, p
		})
		if lost != "" {
			c.logIncomplete(cl, lost)
		}
		if cl.large {
			// The reservation was an estimate. It shrinks to the encoded size, which also predicts the next
			// one.
			cl.api.lastLargeResponse.Store(int64(n))
			cl.responseMemory.Keep(n)
		}
		cl.responseMemory.Cover(n)
	}
	c.out.Hold(&cl.responseMemory)
}

// logIncomplete reports a response that has an error or a gap because of a long string. Some responses have no field
// in which the client could be told.
func (c *conn) logIncomplete(cl *call, why string) {
	kind := lineKind{why: "long string", key: cl.api.key}
	c.srv.lines.Log(c.srv.log, slog.LevelWarn, kind, time.Now(), "broker: a response is incomplete: "+why,
		"client", cl.clientID, "address", c.addr, "api", cl.api.name)
}

// flush writes the queued responses and reports whether the connection is still usable.
func (c *conn) flush() bool {
	if len(c.phases.unsent) > 0 {
		defer c.phases.noteResponsesSent(time.Now())
	}
	err := c.out.Flush()
	if r, ok := errors.AsType[*transport.Refusal](err); ok {
		c.logClosed(r.Reason, r.Message, c.last.clientID, c.last.api.key, c.last.version)
	}
	return err == nil
}

// tryFlush writes what the socket takes without waiting, and reports whether that was all queued responses.
func (c *conn) tryFlush() bool {
	began := time.Now()
	flushed := c.out.TryFlush()
	if flushed {
		c.phases.noteResponsesSent(began)
	}
	return flushed
}

// appendResponse appends a framed response. ApiVersions keeps the old response header in every
// version, so that a client can read the answer to a version that the server does not know
// (KIP-511).
//
// The records of a Fetch are not copied: they are returned, to be sent in between. lost describes a string that
// was too long for the response, if there is one (see kafkawire.AppendResponse).
func appendResponse(out []byte, pieces []partition.Piece, c *call, resp kmsg.Response) (_ []byte, _ []partition.Piece, lost string) {
	if bare, ok := resp.(bareToken); ok {
		out = binary.BigEndian.AppendUint32(out, uint32(len(bare.SASLAuthBytes)))
		return append(out, bare.SASLAuthBytes...), pieces, ""
	}
	at := len(out)
	out = append(out, 0, 0, 0, 0) // the frame's size, set below
	out = binary.BigEndian.AppendUint32(out, uint32(c.corr))
	if resp.IsFlexible() && c.api.key != apiVersionsKey {
		out = append(out, 0) // no tagged fields in the header
	}
	records, known := 0, len(pieces)
	if f, ok := resp.(*fetchResponse); ok {
		out, pieces = partition.AppendFetchResponse(out, f.FetchResponse, f.files, pieces)
		for i := range pieces[known:] {
			records += pieces[known+i].Size()
		}
	} else {
		out, lost = kafkawire.AppendResponse(out, resp)
	}
	binary.BigEndian.PutUint32(out[at:], uint32(len(out)-at-4+records))
	return out, pieces, lost
}
