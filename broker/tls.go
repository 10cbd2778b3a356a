package broker

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"time"

	"github.com/barnabas-mq/barnabas/authorizer"
	"github.com/barnabas-mq/barnabas/internal/tlsfiles"
)

// patient is what TLS writes to. A TLS connection is at its end when one write of it was cut off, so it sees no write deadline.
type patient struct {
	net.Conn
	c *conn
}

func (p patient) Write(b []byte) (written int, err error) {
	err = p.c.sendPatiently(func() (int, error) {
		n, err := p.Conn.Write(b[written:])
		written += n
		return n, err
	})
	return written, err
}

func (patient) SetWriteDeadline(time.Time) error { return nil }

// handshake agrees on keys, if the connection has any. Who fails is told by TLS itself, and the log says why.
func (c *conn) handshake(ctx context.Context) error {
	secure, ok := c.net.(tlsfiles.Conn)
	if !ok {
		return nil
	}
	_ = c.wire.SetReadDeadline(time.Now().Add(c.srv.cfg.FrameTimeout))
	err := secure.HandshakeContext(ctx)
	if shown := secure.ConnectionState().PeerCertificates; err == nil && len(shown) > 0 && c.login == nil {
		c.certified, err = authorizer.Certified(shown[0], c.names)
	}
	if err == nil || ctx.Err() != nil || errors.Is(err, io.EOF) {
		return err
	}
	why := err.Error()
	if notTLS := (tls.RecordHeaderError{}); errors.As(err, &notTLS) {
		why = "the client is not using TLS; set security.protocol=SSL or SASL_SSL on the client"
	}
	c.srv.lines.Log(c.srv.log, slog.LevelWarn, lineKind{host: c.host, why: "tls"}, time.Now(), "TLS handshake failed", "error", why, "address", c.addr, "listener", c.listener)
	return refuse("tls", "%s", why)
}

// tlsRecord is what one record of TLS carries at most.
const tlsRecord = 16 << 10

// sendRecords gathers small pieces, since each write makes a record of its own.
func (c *conn) sendRecords(b net.Buffers) error {
	to := bufio.NewWriterSize(c.net, tlsRecord)
	for _, piece := range b {
		if _, err := to.Write(piece); err != nil {
			return err
		}
	}
	return to.Flush()
}
