package zkcompat

import (
	"bytes"
	"crypto/rand"
	"crypto/sha1"
	"crypto/subtle"
	"encoding/base64"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/netconn"
	"github.com/barnabas-mq/barnabas/internal/interop/digestmd5"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/kerberos"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

const (
	maxAuthIDs    = 100 // per connection
	maxDigestName = 512 // bytes; addauth accepts any name from any client
)

// authenticator establishes who a connection's client is, by certificate, addauth or SASL, and stores the
// result in permissions.who. It has no lock: identify precedes the handshake, and requestQueue.drain makes all
// other calls.
type authenticator struct {
	c *conn

	nonce  string          // of the DIGEST-MD5 exchange in progress
	ticket *kerberos.Login // Kerberos exchange in progress
	scram  scramExchange
}

// identify sets the initial identity from the client's TLS certificate, or to anonymous.
func (a *authenticator) identify() error {
	c := a.c
	who := &identity{Principal: authorizer.Anonymous, Host: hostOf(c.nc)}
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
	c.perms.who.Store(who)
	return nil
}

// addAuthID adds an authenticated identity and sets the Kafka principal.
func (a *authenticator) addAuthID(principal string, known jute.ACL) {
	c := a.c
	who := *c.perms.who.Load()
	who.Principal = principal
	who.super = who.super || known.Scheme == "digest" && subtle.ConstantTimeCompare([]byte(known.ID), []byte(c.s.cfg.SuperDigest)) == 1
	if !slices.Contains(who.authIDs, known) && len(who.authIDs) < maxAuthIDs {
		who.authIDs = append(slices.Clone(who.authIDs), known)
	}
	c.perms.who.Store(&who)
	c.revocation.checkedACLs.Store(0)
}

// authenticate handles addauth. The digest scheme accepts any name and password, so it affects only
// znode ACLs and never the Kafka principal.
func (a *authenticator) authenticate(r request) {
	c := a.c
	var req jute.AuthRequest
	if err := req.Decode(r.body); err != nil {
		c.malformed(r, err)
		return
	}
	switch req.Scheme {
	case "digest":
		user, _, _ := strings.Cut(string(req.Auth), ":")
		if len(user) > maxDigestName {
			a.authFailed(r, "", fmt.Errorf("digest user name of %d bytes exceeds the limit of %d", len(user), maxDigestName))
			return
		}
		sum := sha1.Sum(req.Auth)
		a.addAuthID(c.perms.who.Load().Principal, jute.ACL{Scheme: "digest", ID: user + ":" + base64.StdEncoding.EncodeToString(sum[:])})
	case "world", "ip":
	default:
		c.warn("unknown authentication scheme", "scheme", req.Scheme)
		a.rejectAuth(r)
		return
	}
	c.out.reply(r.Xid, jute.OK)
}

// saslStep handles one SASL token. The name of a SCRAM mechanism starts that, and any other non-empty first
// token Kerberos. In DIGEST-MD5 an empty token requests a challenge, and the next one responds to it.
func (a *authenticator) saslStep(r request) {
	c := a.c
	var token jute.Token
	if err := token.Decode(r.body); err != nil {
		c.malformed(r, err)
		return
	}
	if a.scram.step != nil || bytes.HasPrefix(token.Bytes, []byte("SCRAM-")) {
		token.Bytes = a.scramStep(token.Bytes)
		c.out.replyWith(func(ztree.Tree) (int32, jute.Code) { return r.Xid, jute.OK }, token.Append)
		return
	}
	if a.ticket != nil || c.s.cfg.Kerberos != nil && a.nonce == "" && len(token.Bytes) > 0 {
		a.kerberosStep(r, token)
		return
	}
	if len(c.s.cfg.Users) == 0 {
		c.warn("client attempted SASL authentication, but no users are configured: set zookeeper.sasl.jaas.config")
		token.Bytes = nil // as in ZooKeeper; otherwise Java clients retry forever
		c.out.replyWith(func(ztree.Tree) (int32, jute.Code) { return r.Xid, jute.OK }, token.Append)
		return
	}
	if a.nonce == "" {
		a.nonce = rand.Text()
		token.Bytes = digestmd5.Challenge(a.nonce)
		c.out.replyWith(func(ztree.Tree) (int32, jute.Code) { return r.Xid, jute.OK }, token.Append)
		return
	}
	user, proof, err := digestmd5.Verify(token.Bytes, a.nonce, func(user string) (string, bool) {
		p, ok := c.s.cfg.Users[user]
		return p, ok
	})
	a.nonce = ""
	if err != nil {
		a.authFailed(r, user, err)
		return
	}
	a.addAuthID("User:"+user, jute.ACL{Scheme: "sasl", ID: user})
	token.Bytes = proof
	c.out.replyWith(func(ztree.Tree) (int32, jute.Code) { return r.Xid, jute.OK }, token.Append)
}

// kerberosStep handles one GSSAPI token. Znode ACLs match the full principal, as in ZooKeeper.
func (a *authenticator) kerberosStep(r request, token jute.Token) {
	c := a.c
	if a.ticket == nil {
		a.ticket = c.s.cfg.Kerberos.Login(c.nc.RemoteAddr().String())
	}
	answer, client, err := a.ticket.Step(token.Bytes)
	if err != nil {
		a.authFailed(r, "", err)
		return
	}
	if client.User != "" {
		a.ticket = nil
		a.addAuthID("User:"+client.User, jute.ACL{Scheme: "sasl", ID: client.Principal})
	}
	token.Bytes = answer
	c.out.replyWith(func(ztree.Tree) (int32, jute.Code) { return r.Xid, jute.OK }, token.Append)
}

func (a *authenticator) authFailed(r request, user string, err error) {
	c := a.c
	if _, known := c.s.cfg.Users[user]; !known {
		user = "" // it may be a password
	}
	c.s.logLimited(slog.LevelWarn, logKey{host: hostOf(c.nc), why: "login"}, "authentication failed",
		"user", clip(user), "error", err, "remote", c.nc.RemoteAddr())
	a.rejectAuth(r)
}

// rejectAuth replies AUTHFAILED and closes the connection, so that the client cannot continue
// anonymously by mistake.
func (a *authenticator) rejectAuth(r request) {
	c := a.c
	var body func([]byte) []byte
	if r.Op == jute.OpSASL { // without ZooKeeper's null token the Java client reconnects instead of failing
		body = new(jute.Token).Append
	}
	c.out.replyWith(func(ztree.Tree) (int32, jute.Code) { return r.Xid, jute.AuthFailed }, body)
	c.out.finish()
}

// lacksSASL reports whether the client has yet to authenticate before it may send other requests.
func (a *authenticator) lacksSASL() bool {
	return a.c.s.cfg.RequireSASL && !slices.ContainsFunc(a.c.perms.who.Load().authIDs, func(id jute.ACL) bool { return id.Scheme == "sasl" })
}

// demandSASL rejects a request and closes the connection, as ZooKeeper does with sessionRequireClientSASLAuth.
func (a *authenticator) demandSASL(r request) {
	c := a.c
	c.warn("request rejected: SASL authentication is required", "op", r.Op)
	c.out.reply(r.Xid, jute.SASLRequired)
	c.out.finish()
}

// clip truncates client-supplied text for logging.
func clip(s string) string { return s[:min(len(s), 200)] }
