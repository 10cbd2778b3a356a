package connect

import (
	"context"
	"crypto/md5"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/cli/zkimport"
)

// DialZooKeeper returns a dialer that applies the account's TLS and SASL settings. It also passes
// connection and authentication errors to failed, because go-zookeeper only retries them.
func (who Account) DialZooKeeper(ctx context.Context, failed func(error)) func(network, addr string, timeout time.Duration) (net.Conn, error) {
	return func(network, addr string, timeout time.Duration) (net.Conn, error) {
		nc, err := who.dialer(NetworkOf(ctx), timeout)(ctx, network, addr)
		if err != nil {
			failed(err)
			return nil, err
		}
		if who.user == "" {
			return nc, nil
		}
		return &saslConn{Conn: nc, who: who, failed: failed}, nil
	}
}

// saslConn adds SASL, which go-zookeeper lacks. It holds back the server's ConnectResponse until it
// has authenticated the session.
type saslConn struct {
	net.Conn
	who             Account
	failed          func(error)
	connectResponse []byte // with its length prefix; nil until authenticated
	delivered       int
}

// saslTimeout bounds the whole SASL exchange.
const saslTimeout = 10 * time.Second

func (c *saslConn) Read(b []byte) (int, error) {
	if c.connectResponse == nil {
		first, err := c.frame()
		if err != nil {
			return 0, err
		}
		_ = c.SetDeadline(time.Now().Add(saslTimeout))
		if session := first[min(8, len(first)):]; len(session) >= 8 && binary.BigEndian.Uint64(session) != 0 { // session ID 0 means expired
			if err := c.authenticate(); err != nil {
				c.failed(err)
				return 0, err
			}
		}
		_ = c.SetDeadline(time.Time{})
		c.connectResponse = binary.BigEndian.AppendUint32(nil, uint32(len(first)))
		c.connectResponse = append(c.connectResponse, first...)
	}
	if c.delivered < len(c.connectResponse) {
		n := copy(b, c.connectResponse[c.delivered:])
		c.delivered += n
		return n, nil
	}
	return c.Conn.Read(b)
}

// frame reads one length-prefixed handshake frame.
func (c *saslConn) frame() ([]byte, error) {
	var size [4]byte
	if _, err := io.ReadFull(c.Conn, size[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(size[:])
	if n > 4096 {
		return nil, fmt.Errorf("unexpected ZooKeeper handshake of %d bytes", n)
	}
	b := make([]byte, n)
	_, err := io.ReadFull(c.Conn, b)
	return b, err
}

// exchange sends a SASL token and returns the server's token.
func (c *saslConn) exchange(token string) (string, error) {
	const sasl = 102
	b := binary.BigEndian.AppendUint32(nil, uint32(12+len(token)))
	b = append(b, 0, 0, 0, 0, 0, 0, 0, sasl)
	b = append(binary.BigEndian.AppendUint32(b, uint32(len(token))), token...)
	if _, err := c.Conn.Write(b); err != nil {
		return "", err
	}
	answer, err := c.frame() // xid, zxid, error; length, token
	if errors.Is(err, io.EOF) || err == nil && (len(answer) < 16 || binary.BigEndian.Uint32(answer[12:]) != 0) {
		return "", fmt.Errorf("%w for %s: invalid user name or password", zkimport.ErrLogin, c.who.user)
	}
	return string(answer[min(20, len(answer)):]), err
}

// authenticate runs the client side of DIGEST-MD5 (RFC 2831), ZooKeeper's only SASL mechanism for
// passwords. If the server has no users for that, it tries SCRAM.
func (c *saslConn) authenticate() error {
	challenge, err := c.exchange("")
	if err != nil {
		return err
	}
	if challenge == "" {
		accepted, err := c.trySCRAM()
		if err == nil && !accepted {
			c.who.reportNotAuthenticated()
		}
		return err
	}
	response, proof := digestResponse(challenge, c.who.user, c.who.password, rand.Text())
	said, err := c.exchange(response)
	if err == nil && said != "rspauth="+proof {
		err = fmt.Errorf("%w: the server could not prove that it knows the password", zkimport.ErrLogin)
	}
	return err
}

// trySCRAM uses an extension with which barnabas admits its super users. An empty token declines, and leaves the
// session anonymous.
func (c *saslConn) trySCRAM() (accepted bool, _ error) {
	if !strings.HasPrefix(c.who.mechanism, "SCRAM-") || c.who.login == nil {
		return false, nil
	}
	offered, err := c.exchange(c.who.mechanism)
	if err != nil || offered != c.who.mechanism {
		return false, err
	}
	session, token, err := c.who.login.Authenticate(context.Background(), c.RemoteAddr().String()) // it does no I/O
	for err == nil && !accepted {
		reply, exchangeErr := c.exchange(string(token))
		if exchangeErr != nil || reply == "" {
			return false, exchangeErr
		}
		accepted, token, err = session.Challenge([]byte(reply))
	}
	if err != nil {
		return false, fmt.Errorf("%w for %s: %v", zkimport.ErrLogin, c.who.user, err)
	}
	return true, nil
}

// WarnIfAnonymous returns the account with a warning, given once, that a ZooKeeper server has not authenticated it.
func (who Account) WarnIfAnonymous(stderr io.Writer) Account {
	who.notAuthenticated = sync.OnceFunc(func() {
		fmt.Fprintf(stderr, "warning: the ZooKeeper port has not authenticated %s, so it may hide znodes and deny changes: "+
			"use the SCRAM password of a super user, or define the user in zookeeper.sasl.jaas.config\n", who.user)
	})
	return who
}

func (who Account) reportNotAuthenticated() {
	if who.notAuthenticated != nil {
		who.notAuthenticated()
	}
}

var digestValue = regexp.MustCompile(`(\w+)="([^"]*)"`)

// digestResponse returns the response to a challenge, and the rspauth value with which the server
// must prove that it knows the password.
func digestResponse(challenge, user, password, cnonce string) (response, proof string) {
	const uri = "zookeeper/zk-sasl-md5"
	given := map[string]string{}
	for _, m := range digestValue.FindAllStringSubmatch(challenge, -1) {
		given[m[1]] = m[2]
	}
	sum := func(s string) string {
		h := md5.Sum([]byte(s))
		return hex.EncodeToString(h[:])
	}
	secret := md5.Sum([]byte(latin1(user) + ":" + latin1(given["realm"]) + ":" + latin1(password)))
	session := sum(string(secret[:]) + ":" + given["nonce"] + ":" + cnonce)
	of := func(what string) string {
		return sum(session + ":" + given["nonce"] + ":00000001:" + cnonce + ":auth:" + sum(what+":"+uri))
	}
	quote := strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace
	return fmt.Sprintf(`charset=utf-8,username="%s",realm="%s",nonce="%s",nc=00000001,cnonce="%s",digest-uri="%s",response=%s,qop=auth`,
		quote(user), given["realm"], given["nonce"], cnonce, uri, of("AUTHENTICATE")), of("")
}

// latin1 encodes s in ISO 8859-1 if possible and otherwise leaves it in UTF-8, as RFC 2831 requires.
func latin1(s string) string {
	var b []byte
	for _, r := range s {
		if r > 0xff {
			return s
		}
		b = append(b, byte(r))
	}
	return string(b)
}
