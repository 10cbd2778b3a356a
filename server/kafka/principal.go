package kafka

import (
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
)

// A client is identified by its SASL user (conn.login) or, on a listener without SASL, by its TLS certificate
// (conn.certified). Otherwise it is anonymous. "The reader" is the goroutine that reads the connection.

// who returns the identity by which the request is authorized.
func (c *call) who() acl.Client { return acl.Client{Principal: c.principal, Host: c.host} }

// principal returns the connection's ACL principal. Only the reader calls it.
func (c *conn) principal() string {
	switch {
	case c.login != nil:
		return "User:" + c.login.User
	case c.certified != "":
		return "User:" + c.certified
	}
	return authorizer.Anonymous
}

// mayUseTokens says whether a client may ask for delegation tokens. Only the reader calls it.
func (c *conn) mayUseTokens() bool {
	if c.login != nil {
		return !c.login.ByToken
	}
	return c.certified != ""
}

// userName returns the name under which the client has authenticated, if any. Only the reader calls it.
func (c *conn) userName() string {
	if c.login != nil {
		return c.login.User
	}
	return c.certified
}
