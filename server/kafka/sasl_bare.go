package kafka

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/server/kafka/auth"
	"github.com/barnabas-mq/barnabas/server/kafka/transport"
)

// After SaslHandshake v0, client and broker exchange bare SASL tokens: each has a length prefix, but no Kafka header.
// Later versions wrap them in SaslAuthenticate requests (KIP-152).

// bareToken is a SASL token that is sent without a response header.
type bareToken struct{ *kmsg.SASLAuthenticateResponse }

// readBare reads and handles a length-prefixed SASL token, as sent after SaslHandshake v0.
func (c *conn) readBare(ctx context.Context, in io.Reader) error {
	_ = c.sock.Conn.SetReadDeadline(time.Now().Add(c.srv.cfg.FrameTimeout))
	var size [4]byte
	if _, err := io.ReadFull(in, size[:]); err != nil {
		return err
	}
	n := binary.BigEndian.Uint32(size[:])
	if n > transport.SmallFrame {
		return transport.Refuse("login", "invalid SASL token size of %d bytes", n)
	}
	token := make([]byte, n)
	if _, err := io.ReadFull(in, token); err != nil {
		return err
	}
	queued, err := c.takeBare(ctx, token)
	if err != nil || queued.call == nil {
		return err
	}
	return c.enqueue(ctx, queued)
}

// takeBare passes a token to the SASL exchange. It returns the reply as a request to queue, so that it keeps its
// place among the responses. That has no call if no reply is due.
func (c *conn) takeBare(ctx context.Context, token []byte) (queuedRequest, error) {
	mechanism := c.login.Mechanism
	answer, err := c.login.Step(ctx, c.srv.deps.Views.View(), token)
	if err != nil {
		c.login.Refusal = fmt.Sprintf("authentication failed: %v", err)
		c.logRefusal("", 0)
		c.srv.delayAuthFailure(ctx)
		return queuedRequest{}, transport.Refuse("login", "%s", c.login.Refusal) // a disconnect is the only error signal
	}
	// Step clears Mechanism when the exchange has succeeded.
	if c.login.Mechanism == "" && mechanism == auth.GSSAPI {
		return queuedRequest{}, nil // GSSAPI ends with a client message
	}
	resp := kmsg.NewPtrSASLAuthenticateResponse()
	resp.SASLAuthBytes = answer
	cl := &call{api: c.srv.apis[saslAuthenticateKey], arrived: time.Now()}
	cl.responseMemory.Pool = c.srv.unsent
	reply := func(context.Context) kmsg.Response { return bareToken{resp} }
	return queuedRequest{call: cl, completion: completion{run: reply}}, nil
}
