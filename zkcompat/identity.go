package zkcompat

import (
	"crypto/rand"
	"crypto/sha1"
	"crypto/subtle"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/authorizer"
	"github.com/barnabas-mq/barnabas/authorizer/acl"
	"github.com/barnabas-mq/barnabas/zkcompat/digestmd5"
	"github.com/barnabas-mq/barnabas/zkcompat/jute"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// identity is who a connection's client is. What it proves makes a new one.
type identity struct {
	acl.Client            // to Kafka's access control lists
	authIDs    []jute.ACL // to the lists of znodes, without permissions
	secure     bool       // with TLS
	super      bool       // it has proven Config.SuperDigest
}

const (
	maxAuthIDs    = 100 // bounds what one client may prove
	maxDigestName = 512 // bytes: anybody may prove any name by addauth
)

// identify is the client before it says anything: who its certificate says, or anonymous.
func (c *conn) identify() error {
	who := &identity{Client: acl.Client{Principal: authorizer.Anonymous, Host: hostOf(c.nc)}}
	if s, ok := c.nc.(interface{ ConnectionState() tls.ConnectionState }); ok {
		tls := s.ConnectionState()
		who.secure = tls.HandshakeComplete
		if shown := tls.PeerCertificates; len(shown) > 0 {
			name, err := authorizer.Certified(shown[0], c.s.cfg.Names)
			if err != nil {
				return err
			}
			who.Principal, who.authIDs = "User:"+name, []jute.ACL{{Scheme: "x509", ID: authorizer.DistinguishedName(shown[0].RawSubject)}}
		}
	}
	c.who.Store(who)
	return nil
}

// prove adds what the client has proven. Only drain calls it.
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

// means says whether an entry of a node's list is for the client.
func (i *identity) matches(e ztree.ACL) bool {
	switch e.Scheme {
	case "world":
		return true
	case "ip":
		return inNet(i.Host, e.ID)
	}
	return slices.Contains(i.authIDs, jute.ACL{Scheme: e.Scheme, ID: e.ID})
}

// inNet says whether an address is another, or in a net such as 10.0.0.0/8.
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

// authenticate is addauth. A digest takes any name and password, so it counts for the lists of znodes alone.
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

// logIn is SASL's. Who has a ticket of Kerberos begins with it. For DIGEST-MD5 an empty token asks for a challenge, and the next one answers it.
func (c *conn) saslStep(r request) {
	var token jute.Token
	if err := token.Decode(r.body); err != nil {
		c.malformed(r, err)
		return
	}
	if c.ticket != nil || c.s.cfg.Kerberos != nil && c.nonce == "" && len(token.Bytes) > 0 {
		c.kerberosStep(r, token)
		return
	}
	if len(c.s.cfg.Users) == 0 {
		c.warn("client attempted SASL authentication, but no users are configured: set zookeeper.sasl.jaas.config")
		token.Bytes = nil // as ZooKeeper does: anything else has Java's clients try for ever
		c.replyWith(func(Tree) (int32, jute.Code) { return r.Xid, jute.OK }, token.Append)
		return
	}
	if c.nonce == "" {
		c.nonce = rand.Text()
		token.Bytes = digestmd5.Challenge(c.nonce)
		c.replyWith(func(Tree) (int32, jute.Code) { return r.Xid, jute.OK }, token.Append)
		return
	}
	user, proof, err := digestmd5.Verify(token.Bytes, c.nonce, func(user string) (string, bool) { p, ok := c.s.cfg.Users[user]; return p, ok })
	c.nonce = ""
	if err != nil {
		c.loginFailed(r, user, err)
		return
	}
	c.addAuthID("User:"+user, jute.ACL{Scheme: "sasl", ID: user})
	token.Bytes = proof
	c.replyWith(func(Tree) (int32, jute.Code) { return r.Xid, jute.OK }, token.Append)
}

// showTicket is one step of a login by Kerberos. The lists of znodes have whole principals, as in ZooKeeper.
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
	c.replyWith(func(Tree) (int32, jute.Code) { return r.Xid, jute.OK }, token.Append)
}

func (c *conn) loginFailed(r request, user string, err error) {
	if _, known := c.s.cfg.Users[user]; !known {
		user = "" // it may be a password
	}
	c.s.logLimited(slog.LevelWarn, logKey{host: hostOf(c.nc), why: "login"}, "authentication failed", "user", clip(user), "error", err, "remote", c.nc.RemoteAddr())
	c.rejectAuth(r)
}

// refuseLogin says so, and closes: a client that thinks it is somebody must not go on as nobody.
func (c *conn) rejectAuth(r request) {
	var body func([]byte) []byte
	if r.Op == jute.OpSASL { // as ZooKeeper does. Java's client fails by this null token alone; without it, it connects again.
		body = new(jute.Token).Append
	}
	c.replyWith(func(Tree) (int32, jute.Code) { return r.Xid, jute.AuthFailed }, body)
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

// clip keeps a line of the log short.
func clip(s string) string { return s[:min(len(s), 200)] }
