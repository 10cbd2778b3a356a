package broker

import (
	"github.com/barnabas-mq/barnabas/authorizer"
	"github.com/barnabas-mq/barnabas/authorizer/acl"
)

// who is all that the rights of a request depend on.
func (c *call) who() acl.Client { return acl.Client{Principal: c.principal, Host: c.host} }

// principal is who sends requests, as access control lists name him. Only the reader calls it.
func (c *conn) principal() string {
	switch {
	case c.login != nil:
		return "User:" + c.login.user
	case c.certified != "":
		return "User:" + c.certified
	}
	return authorizer.Anonymous
}

// delegates says whether a client may ask for delegation tokens. Only the reader calls it.
func (c *conn) delegates() bool {
	if c.login != nil {
		return !c.login.byToken
	}
	return c.certified != ""
}
