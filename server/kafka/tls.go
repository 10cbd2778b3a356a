package kafka

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"time"

	"github.com/barnabas-mq/barnabas/internal/interop/tlsfiles"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
	"github.com/barnabas-mq/barnabas/server/kafka/transport"
)

// handshakeTLS performs the TLS handshake, if any, and maps the client certificate to a user. Failures
// are logged; TLS itself notifies the client.
func (c *conn) handshakeTLS(ctx context.Context) error {
	secure, ok := c.sock.Conn.(tlsfiles.Conn)
	if !ok {
		return nil
	}
	_ = c.sock.Wire.SetReadDeadline(time.Now().Add(c.srv.cfg.FrameTimeout))
	err := secure.HandshakeContext(ctx)
	if shown := secure.ConnectionState().PeerCertificates; err == nil && len(shown) > 0 && c.login == nil {
		c.certified, err = authorizer.Certified(shown[0], c.names)
	}
	if err == nil || ctx.Err() != nil || errors.Is(err, io.EOF) {
		return err
	}
	why := err.Error()
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		why = "the client is not using TLS; set security.protocol=SSL or SASL_SSL on the client"
	}
	c.srv.lines.Log(c.srv.log, slog.LevelWarn, lineKind{host: c.host, why: "tls"}, time.Now(), "TLS handshake failed",
		"error", why, "address", c.addr, "listener", c.listener)
	return transport.Refuse("tls", "%s", why)
}
