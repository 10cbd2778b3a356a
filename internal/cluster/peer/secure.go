package peer

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer/trust"
)

// This file adds TLS to the cluster port, and decides which certificates it accepts. A node is identified by the ID
// of its data directory. Its keys are its own certificate and the cluster's CAs, and a card (trust.Card) is what a
// peer's verified certificate says. A node that has no keys yet presents a blank certificate. It gets its first real
// one from a member, for a join token (join.go). A connection's first byte is its kind, such as RPC or join.

// Standing is a data directory's membership status, as far as this node knows.
type Standing int

// Unknown is not an error: this node's metadata may not include a new member yet.
const (
	Unknown Standing = iota
	Member
	Removed      // replaced by another directory
	Unregistered // may rejoin with a join token
)

// tlsRecord is the first byte of a TLS handshake. It differs from every connection kind.
const tlsRecord = 22

// secured is a TLS connection whose Close skips close_notify, which could block.
type secured struct {
	*tls.Conn
	wire *wire
}

func (s secured) Close() error { return s.wire.Close() }

// seal encrypts pieces and returns the TLS records for the caller to write. crypto/tls would issue
// a blocking write per 16 KiB. The result is valid until the next call.
func (s secured) seal(pieces ...[]byte) ([]byte, error) {
	s.wire.hold(true)
	defer s.wire.hold(false)
	for _, p := range pieces {
		if _, err := s.Write(p); err != nil {
			return nil, err
		}
	}
	return s.wire.held, nil
}

// wire is the connection underneath TLS. It buffers writes during seal.
type wire struct {
	net.Conn
	mu    sync.Mutex
	holds bool   // writes go to held instead of the connection
	held  []byte // the TLS records of the last seal
}

func (w *wire) hold(on bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.holds = on
	if !on {
		return
	}
	w.held = w.held[:0]
	if cap(w.held) > 2*maxScratch {
		w.held = nil
	}
}

func (w *wire) Write(b []byte) (int, error) {
	w.mu.Lock()
	if w.holds {
		defer w.mu.Unlock()
		w.held = append(w.held, b...)
		return len(b), nil
	}
	w.mu.Unlock()
	return w.Conn.Write(b)
}

// prefixedConn replays the byte that was read to detect TLS.
type prefixedConn struct {
	net.Conn
	first []byte
}

func (b *prefixedConn) Read(p []byte) (int, error) {
	if len(b.first) > 0 && len(p) > 0 {
		n := copy(p, b.first)
		b.first = b.first[n:]
		return n, nil
	}
	return b.Conn.Read(p)
}

// SetKeys replaces this node's keys. Later calls use new connections, while calls in flight finish
// on the old ones. Call Recheck to close connections that are no longer acceptable.
func (c *Cluster) SetKeys(k *trust.Keys) {
	c.keys.Store(k)
	c.backoff.reset()
	c.mu.Lock()
	defer c.mu.Unlock()
	for key, p := range c.peers {
		c.renewLocked(key, p)
	}
}

// renewLocked retires a pooled connection, so that later calls dial again.
func (c *Cluster) renewLocked(key peerKey, p *peerConn) {
	if c.stopped || c.peers[key] != p || p.established() == nil {
		return
	}
	delete(c.peers, key)
	context.AfterFunc(p.conn.ctx, func() { p.conn.fail(ErrStopped) }) // Stop sees only c.peers, but ends this context
	c.wg.Go(p.retire)
}

// Recheck closes connections that would now be refused: those in plaintext, with a certificate from
// a former CA, or with a former member. A peer whose certificate has expired is restricted as on a
// new connection.
func (c *Cluster) Recheck() {
	c.mu.Lock()
	served := slices.Collect(maps.Keys(c.served))
	dialed := maps.Clone(c.peers)
	streams := slices.Collect(maps.Keys(c.listeners))
	c.mu.Unlock()
	for _, s := range served {
		if expired, err := c.recheckConn(s.conn.tls, kindRPC, s.currentPeer()); err != nil {
			s.conn.fail(err)
		} else {
			s.setExpired(expired)
		}
	}
	for key, p := range dialed {
		conn := p.established()
		if conn == nil {
			continue
		}
		if _, err := c.recheckConn(conn.tls, kindRPC, p.currentPeer()); err != nil {
			c.mu.Lock()
			c.renewLocked(key, p) // the peer may already have a renewed operator certificate
			c.mu.Unlock()
		}
	}
	for _, s := range streams {
		for _, sc := range s.all() {
			tls, _ := sc.Conn.(secured)
			if _, err := c.recheckConn(&tls, s.kind, sc.peer); err != nil {
				sc.Conn.Close() // sc's owner gets an error and closes sc
			}
		}
	}
}

// recheckConn returns why an open connection would now be refused, or nil. For plaintext, s is nil or empty.
func (c *Cluster) recheckConn(s *secured, kind byte, peer Peer) (expired bool, err error) {
	keys := c.keys.Load()
	if s == nil || s.Conn == nil {
		if c.refusesPlain() {
			return false, errors.New("the cluster has certificates now")
		}
		return false, nil
	}
	if keys == nil {
		return false, nil
	}
	card, err := c.readCertificate(keys, s.ConnectionState().PeerCertificates)
	if err != nil {
		return false, err
	}
	if status, why := c.checkCertificate(s, kind, &card, peer.Identity); status != statusOK {
		return false, errors.New(why)
	}
	return card.Expired, nil
}

// readCertificate verifies a peer's chain. A member's certificate expires only by a confirmed date.
// That grants nothing, because a member keeps its access to Raft and renewal in any case.
// A date is confirmed if a majority of the voters has reached it. card.Since is the metadata index at which the
// holder was known to be a member.
func (c *Cluster) readCertificate(keys *trust.Keys, shown []*x509.Certificate) (trust.Card, error) {
	card, err := keys.Read(shown, c.cfg.Date.Now())
	if err == nil && card.Expired && card.Since > 0 && c.cfg.Standing(card.Directory, card.Since) == Member {
		reached, confirmed := c.cfg.Date.Confirmed()
		card.Expired = confirmed && reached.After(shown[0].NotAfter)
	}
	return card, err
}

func (c *Cluster) refusesPlain() bool {
	k := c.keys.Load()
	return k == nil && c.cfg.Closed || k != nil && k.Plain == trust.PlainRefused
}

// Keys returns the current keys, or nil if this node has none.
func (c *Cluster) Keys() *trust.Keys { return c.keys.Load() }

var errLeft = errors.New("the peer disconnected")

func isDisconnect(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)
}

// errPlain is the error of a dialed node that has no certificate.
var errPlain = errors.New("the remote node has no certificate: its cluster does not use TLS, or it belongs to no cluster yet")

// secure performs the client TLS handshake, and verifies the server's certificate.
// mayBeFreed means that DNS no longer lists the address, so an unrelated node may have it. On errPlain from a
// blank certificate, the connection is returned too.
func (c *Cluster) secure(ctx context.Context, nc net.Conn, keys *trust.Keys, mayBeFreed bool) (net.Conn, *trust.Card, error) {
	conf := keys.Client(c.cfg.Directory)
	if mayBeFreed { // another cluster that sees this node's certificate reports a conflict (LastMisdial)
		conf.VerifyConnection = func(state tls.ConnectionState) error {
			_, err := c.verifyServer(keys, state.PeerCertificates)
			if errors.Is(err, ErrOtherCluster) {
				return err
			}
			return nil
		}
	}
	w := &wire{Conn: nc}
	s := secured{tls.Client(w, conf), w}
	if err := s.HandshakeContext(ctx); err != nil {
		if isDisconnect(err) {
			err = fmt.Errorf("%w (%w)", errPlain, err) // builds without TLS support just disconnect
		}
		return nil, nil, err
	}
	card, err := c.verifyServer(keys, s.ConnectionState().PeerCertificates)
	return s, card, err
}

// verifyServer verifies the certificates of a dialed node.
func (c *Cluster) verifyServer(keys *trust.Keys, shown []*x509.Certificate) (*trust.Card, error) {
	if trust.IsBlank(shown) {
		return nil, errPlain
	}
	card, err := c.readCertificate(keys, shown)
	if errors.Is(err, trust.ErrUntrusted) && !errors.Is(err, trust.ErrOtherAuthority) {
		return nil, fmt.Errorf("%w: %w", ErrOtherCluster, err)
	}
	return &card, err
}

// receive detects TLS, verifies the dialer's certificate and reads the connection kind. The Card is
// nil for plaintext, or if no certificate was verified.
func (c *Cluster) receive(nc net.Conn) (_ net.Conn, kind byte, _ *trust.Card, err error) {
	var first [1]byte
	if _, err := nc.Read(first[:]); err != nil {
		return nc, 0, nil, fmt.Errorf("no first byte: %w", err)
	}
	keys := c.keys.Load()
	if first[0] != tlsRecord {
		if first[0] == kindJoin {
			err = errors.New("the peer requested a certificate without TLS")
		}
		if c.refusesPlain() {
			err = errors.New("the peer uses plaintext, but this cluster requires certificates: if it is a member, start it once with a join token " +
				"(`barnabas cluster token --for` and its broker id)")
		}
		return nc, first[0], nil, err
	}
	mine := keys
	if mine == nil {
		mine = c.blank
	}
	w := &wire{Conn: &prefixedConn{nc, first[:]}}
	s := secured{tls.Server(w, mine.Server()), w}
	if err := s.Handshake(); err != nil {
		if isDisconnect(err) { // for example, the dialer reached another node first
			err = fmt.Errorf("%w: %w", errLeft, err)
		}
		return nc, 0, nil, err
	}
	shown := s.ConnectionState().PeerCertificates
	if keys != nil && len(shown) > 0 {
		card, err := c.readCertificate(keys, shown)
		if errors.Is(err, trust.ErrUntrusted) && strings.HasPrefix(shown[0].Issuer.CommonName, trust.AuthorityPrefix) {
			c.recordMisdial(nc, id.DirectoryID(shown[0].Subject.CommonName))
		}
		if err != nil {
			return s, 0, nil, err
		}
		if _, err := io.ReadFull(s, first[:]); err != nil {
			return s, 0, nil, fmt.Errorf("no first byte: %w", err)
		}
		return s, first[0], &card, nil
	}
	if _, err := io.ReadFull(s, first[:]); err != nil {
		return s, 0, nil, fmt.Errorf("no first byte: %w", err)
	}
	if keys != nil && first[0] != kindJoin {
		return s, 0, nil, errors.New("the peer presented no certificate")
	}
	return s, first[0], nil, nil
}

// checkCertificate checks a verified certificate against the peer's claimed identity and its
// membership. Both ends call it. A rejected dialer receives the reason.
func (c *Cluster) checkCertificate(nc net.Conn, kind byte, card *trust.Card, peer Identity) (status byte, why string) {
	// Without a card, the connection is either plaintext, which receive has allowed, or TLS while this node
	// has no keys with which to verify the peer.
	if card == nil {
		if _, ok := nc.(secured); ok {
			return statusNotServedHere, "this node has no certificate: if it has lost its cluster.pem, start it once with a join token (`barnabas cluster token --for` and its broker id)"
		}
		return statusOK, ""
	}
	if card.Directory != "" && card.Directory != peer.Directory {
		return statusNotMember, fmt.Sprintf("the certificate belongs to %s, not to %s", card.Directory, peer.Directory)
	}
	standing := c.cfg.Standing(peer.Directory, card.Since)
	switch standing {
	case Removed:
		return statusRemoved, "another data directory has replaced " + string(peer.Directory)
	case Unregistered:
		return statusUnregistered, string(peer.Directory) + " needs a join token to rejoin (`barnabas cluster token`)"
	}
	// An expired certificate is tolerated only so that a known member can elect a leader and renew it, and
	// not for gossip. Since is 0 in a first certificate, which a join token has obtained.
	if card.Expired && standing == Member && card.Since == 0 { // or a join token would grant access forever
		return statusNotMember, fmt.Sprintf("its first certificate has expired: start that node with a join token (%s)%s",
			shell.Barnabas("cluster token").With("--for", peer.Directory).Code(), c.clockAdvice())
	}
	if card.Expired && standing != Member {
		return statusNotMember, "the certificate has expired: start that node with a join token (`barnabas cluster token`)" + c.clockAdvice()
	}
	if card.Expired && (kind == kindPacket || kind == kindStream) {
		return statusNotMember, "the certificate has expired; the node gets a new one when there is a Raft leader"
	}
	return statusOK, ""
}

// clockAdvice completes a refusal for expiry, which a wrong clock on either side also causes.
func (c *Cluster) clockAdvice() string {
	return ", or correct the clocks if today is not " + c.cfg.Date.Now().UTC().Format(time.DateOnly) + " or they differ by an hour"
}
