package peer

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/barnabas-mq/barnabas/internal/cluster/peer/trust"
)

// A new node gets its first certificate from a member, in exchange for a join token. It trusts that member if its CA
// has the token's fingerprint. A member that has no certificate itself presents a blank one.
//
// A node requests its first certificate inside TLS: `'J' | length u16 | request`. The response is
// framed like that to a hello, and holds `0 u16 | result` or an error's code (u16) and message. An
// invalid request gets no response.

// HandleJoin registers the handler for join requests. An *Error is returned to the requester; any
// other error just closes the connection.
func (c *Cluster) HandleJoin(f func(ctx context.Context, question []byte) ([]byte, error)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.admit = f
}

func (c *Cluster) answerJoin(nc net.Conn) error {
	var n [2]byte
	if _, err := io.ReadFull(nc, n[:]); err != nil {
		return err
	}
	question := make([]byte, min(int(binary.BigEndian.Uint16(n[:])), maxHello))
	if _, err := io.ReadFull(nc, question); err != nil {
		return err
	}
	c.mu.Lock()
	admit := c.admit
	c.mu.Unlock()
	if admit == nil {
		return errNotYet
	}
	ctx, cancel := context.WithTimeout(c.ctx, 5*c.cfg.DialTimeout)
	defer cancel()
	answer, err := admit(ctx, question)
	if e, ok := errors.AsType[*Error](err); ok {
		refusal := append(binary.BigEndian.AppendUint16(nil, uint16(e.Code)), e.Message...)
		return errors.Join(err, writeWelcome(nc, statusOK, refusal))
	}
	if err != nil {
		return err
	}
	return writeWelcome(nc, statusOK, append([]byte{0, 0}, answer...))
}

// errTokenRefused means that a node of the expected cluster disconnected without responding.
var errTokenRefused = errors.New("connection closed without a response: the join token may be mistyped or created with --for for another node; see the remote node's log")

// AskToJoin requests a certificate from the node at addr. It sends the request only if that node's
// CA has the given fingerprint.
func (c *Cluster) AskToJoin(ctx context.Context, addr, fingerprint string, question []byte) (answer []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, 5*c.cfg.DialTimeout)
	defer cancel()
	nc, _, err := c.dialName(ctx, addr, "", func(ctx context.Context, addr string, _ bool) (net.Conn, Peer, error) {
		nc, err := c.cfg.Dial(ctx, addr)
		if err != nil {
			return nil, Peer{}, connectError{err}
		}
		return nc, Peer{}, nil
	})
	if err != nil {
		return nil, unreachable(addr, err)
	}
	defer nc.Close()
	defer context.AfterFunc(ctx, func() { nc.Close() })()
	s := tls.Client(nc, (*trust.Keys)(nil).Client(""))
	if err := s.HandshakeContext(ctx); err != nil {
		if isDisconnect(err) {
			err = fmt.Errorf("%w (%w)", errPlain, err)
		}
		return nil, unreachable(addr, err)
	}
	shown := s.ConnectionState().PeerCertificates
	if trust.IsBlank(shown) {
		return nil, unreachable(addr, errPlain)
	}
	keys, ok := trust.Believes(shown, fingerprint)
	if ok {
		_, err = c.readCertificate(keys, shown)
	}
	if !ok || err != nil {
		return nil, unreachable(addr, fmt.Errorf("%w than the join token is for: the CA fingerprint differs. `barnabas cluster certify` invalidates older tokens",
			ErrOtherCluster))
	}
	if len(question) > maxHello {
		return nil, fmt.Errorf("%w: request of %d bytes", ErrTooLarge, len(question))
	}
	header := binary.BigEndian.AppendUint16([]byte{kindJoin}, uint16(len(question)))
	if _, err := s.Write(append(header, question...)); err != nil {
		return nil, unreachable(addr, err)
	}
	answer, err = readAnswer(s)
	if errors.Is(err, errClosed) {
		err = errTokenRefused
	}
	if err != nil {
		return nil, unreachable(addr, err)
	}
	r := &reader{b: answer}
	if code := Code(r.uint16()); code != 0 || r.bad {
		return nil, &Error{Code: code, Message: string(r.b)}
	}
	return r.b, nil
}
