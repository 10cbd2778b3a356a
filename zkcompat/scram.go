package zkcompat

import (
	"log/slog"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

// ZooKeeper has no SCRAM, so only the barnabas command uses this extension (docs/dev/design/authorization.md). It sends
// the mechanism's name as a SASL token, gets that back, and then exchanges SCRAM's messages. An empty reply at any
// step means that the client keeps the identity it had, as with a ZooKeeper that has no users.

// SCRAMStep processes one token of a client. user is set when the exchange has succeeded.
type SCRAMStep func(token []byte) (reply []byte, user string, err error)

// scramExchange is a connection's only attempt at SCRAM.
type scramExchange struct {
	begun bool
	step  SCRAMStep // nil unless the exchange is in progress
}

// scramStep returns the reply to a token.
func (a *authenticator) scramStep(token []byte) []byte {
	c := a.c
	cfg := &c.s.cfg
	if a.scram.step == nil {
		isOffered := cfg.SCRAM != nil && cfg.Authorizer != nil
		if a.scram.begun || !isOffered {
			return nil
		}
		a.scram = scramExchange{begun: true, step: cfg.SCRAM(string(token))}
		if a.scram.step == nil {
			return nil
		}
		return token
	}
	reply, user, err := a.scram.step(token)
	if err == nil && user == "" {
		return reply
	}
	a.scram.step = nil
	if err != nil {
		c.s.logLimited(slog.LevelWarn, logKey{host: hostOf(c.nc), why: "login"}, "authentication failed", "error", err, "remote", c.nc.RemoteAddr())
		return nil
	}
	if !cfg.Authorizer.Super(acl.Client{Principal: "User:" + user}) {
		return nil
	}
	a.addAuthID("User:"+user, jute.ACL{Scheme: "sasl", ID: user})
	return reply
}
