package zkcompat

import (
	"bytes"
	"crypto/rand"
	"crypto/sha1"
	"crypto/subtle"
	"encoding/base64"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/netconn"
	"github.com/barnabas-mq/barnabas/internal/interop/digestmd5"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// identity describes a connection's client. It is immutable: authentication replaces it.
type identity struct {
	acl.Client            // matched against Kafka ACLs
	authIDs    []jute.ACL // matched against znode ACLs; Perms is unused
	secure     bool       // connected over TLS
	super      bool       // authenticated as Config.SuperDigest
}

const (
	maxAuthIDs    = 100 // per connection
	maxDigestName = 512 // bytes; addauth accepts any name from any client
)

// identify sets the initial identity from the client's TLS certificate, or to anonymous.
func (c *conn) identify() error {
	who := &identity{Client: acl.Client{Principal: authorizer.Anonymous, Host: hostOf(c.nc)}}
	if s, ok := c.nc.(netconn.TLSConn); ok {
		tls := s.ConnectionState()
		who.secure = tls.HandshakeComplete
		if shown := tls.PeerCertificates; len(shown) > 0 {
			name, err := authorizer.Certified(shown[0], c.s.cfg.Names)
			if err != nil {
				return err
			}
			who.Principal = "User:" + name
			who.authIDs = []jute.ACL{{Scheme: "x509", ID: authorizer.DistinguishedName(shown[0].RawSubject)}}
		}
	}
	c.who.Store(who)
	return nil
}

// addAuthID adds an authenticated identity and sets the Kafka principal. Only drain calls it.
func (c *conn) addAuthID(principal string, known jute.ACL) {
	who := *c.who.Load()
	who.Principal = principal
	who.super = who.super || known.Scheme == "digest" && subtle.ConstantTimeCompare([]byte(known.ID), []byte(c.s.cfg.SuperDigest)) == 1
	if !slices.Contains(who.authIDs, known) && len(who.authIDs) < maxAuthIDs {
		who.authIDs = append(slices.Clone(who.authIDs), known)
	}
	c.who.Store(&who)
	c.checkedACLs.Store(0)
}

// matches reports whether a znode ACL entry applies to the client.
func (i *identity) matches(e jute.ACL) bool {
	switch e.Scheme {
	case "world":
		return true
	case "ip":
		return inNet(i.Host, e.ID)
	}
	return slices.Contains(i.authIDs, jute.ACL{Scheme: e.Scheme, ID: e.ID})
}

// inNet reports whether host matches expr, an IP address or a CIDR block.
func inNet(host, expr string) bool {
	addr, err := netip.ParseAddr(host)
	if err != nil {
		return false
	}
	if !strings.Contains(expr, "/") {
		other, err := netip.ParseAddr(expr)
		return err == nil && other.Unmap() == addr.Unmap()
	}
	net, err := netip.ParsePrefix(expr)
	return err == nil && (net.Contains(addr) || net.Contains(addr.Unmap()))
}

// authenticate handles addauth. The digest scheme accepts any name and password, so it affects only
// znode ACLs and never the Kafka principal.
func (c *conn) authenticate(r request) {
	var req jute.AuthRequest
	if err := req.Decode(r.body); err != nil {
		c.malformed(r, err)
		return
	}
	switch req.Scheme {
	case "digest":
		user, _, _ := strings.Cut(string(req.Auth), ":")
		if len(user) > maxDigestName {
			c.loginFailed(r, "", fmt.Errorf("digest user name of %d bytes exceeds the limit of %d", len(user), maxDigestName))
			return
		}
		sum := sha1.Sum(req.Auth)
		c.addAuthID(c.who.Load().Principal, jute.ACL{Scheme: "digest", ID: user + ":" + base64.StdEncoding.EncodeToString(sum[:])})
	case "world", "ip":
	default:
		c.warn("unknown authentication scheme", "scheme", req.Scheme)
		c.rejectAuth(r)
		return
	}
	c.reply(r.Xid, jute.OK)
}

// saslStep handles one SASL token. The name of a SCRAM mechanism starts that, and any other non-empty first
// token Kerberos. In DIGEST-MD5 an empty token requests a challenge, and the next one responds to it.
func (c *conn) saslStep(r request) {
	var token jute.Token
	if err := token.Decode(r.body); err != nil {
		c.malformed(r, err)
		return
	}
	if c.scram.step != nil || bytes.HasPrefix(token.Bytes, []byte("SCRAM-")) {
		token.Bytes = c.scramStep(token.Bytes)
		c.replyWith(func(ztree.Tree) (int32, jute.Code) { return r.Xid, jute.OK }, token.Append)
		return
	}
	if c.ticket != nil || c.s.cfg.Kerberos != nil && c.nonce == "" && len(token.Bytes) > 0 {
		c.kerberosStep(r, token)
		return
	}
	if len(c.s.cfg.Users) == 0 {
		c.warn("client attempted SASL authentication, but no users are configured: set zookeeper.sasl.jaas.config")
		token.Bytes = nil // as in ZooKeeper; otherwise Java clients retry forever
		c.replyWith(func(ztree.Tree) (int32, jute.Code) { return r.Xid, jute.OK }, token.Append)
		return
	}
	if c.nonce == "" {
		c.nonce = rand.Text()
		token.Bytes = digestmd5.Challenge(c.nonce)
		c.replyWith(func(ztree.Tree) (int32, jute.Code) { return r.Xid, jute.OK }, token.Append)
		return
	}
	user, proof, err := digestmd5.Verify(token.Bytes, c.nonce, func(user string) (string, bool) {
		p, ok := c.s.cfg.Users[user]
		return p, ok
	})
	c.nonce = ""
	if err != nil {
		c.loginFailed(r, user, err)
		return
	}
	c.addAuthID("User:"+user, jute.ACL{Scheme: "sasl", ID: user})
	token.Bytes = proof
	c.replyWith(func(ztree.Tree) (int32, jute.Code) { return r.Xid, jute.OK }, token.Append)
}

// kerberosStep handles one GSSAPI token. Znode ACLs match the full principal, as in ZooKeeper.
func (c *conn) kerberosStep(r request, token jute.Token) {
	if c.ticket == nil {
		c.ticket = c.s.cfg.Kerberos.Login(c.nc.RemoteAddr().String())
	}
	answer, client, err := c.ticket.Step(token.Bytes)
	if err != nil {
		c.loginFailed(r, "", err)
		return
	}
	if client.User != "" {
		c.ticket = nil
		c.addAuthID("User:"+client.User, jute.ACL{Scheme: "sasl", ID: client.Principal})
	}
	token.Bytes = answer
	c.replyWith(func(ztree.Tree) (int32, jute.Code) { return r.Xid, jute.OK }, token.Append)
}

func (c *conn) loginFailed(r request, user string, err error) {
	if _, known := c.s.cfg.Users[user]; !known {
		user = "" // it may be a password
	}
	c.s.logLimited(slog.LevelWarn, logKey{host: hostOf(c.nc), why: "login"}, "authentication failed",
		"user", clip(user), "error", err, "remote", c.nc.RemoteAddr())
	c.rejectAuth(r)
}

// rejectAuth replies AUTHFAILED and closes the connection, so that the client cannot continue
// anonymously by mistake.
func (c *conn) rejectAuth(r request) {
	var body func([]byte) []byte
	if r.Op == jute.OpSASL { // without ZooKeeper's null token the Java client reconnects instead of failing
		body = new(jute.Token).Append
	}
	c.replyWith(func(ztree.Tree) (int32, jute.Code) { return r.Xid, jute.AuthFailed }, body)
	c.mu.Lock()
	c.finishLocked()
	c.mu.Unlock()
}

// lacksSASL reports whether the client has yet to authenticate before it may send other requests.
func (c *conn) lacksSASL() bool {
	return c.s.cfg.RequireSASL && !slices.ContainsFunc(c.who.Load().authIDs, func(id jute.ACL) bool { return id.Scheme == "sasl" })
}

// demandSASL rejects a request and closes the connection, as ZooKeeper does with sessionRequireClientSASLAuth.
func (c *conn) demandSASL(r request) {
	c.warn("request rejected: SASL authentication is required", "op", r.Op)
	c.reply(r.Xid, jute.SASLRequired)
	c.mu.Lock()
	c.finishLocked()
	c.mu.Unlock()
}

// clip truncates client-supplied text for logging.
func clip(s string) string { return s[:min(len(s), 200)] }
