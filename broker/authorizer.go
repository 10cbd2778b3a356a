package broker

import (
	"context"
	"log/slog"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/authorizer/acl"
)

// rules are the lists as this node knows them now.
func (b *broker) rules() *acl.Rules { return b.cfg.Authorizer.Rules(b.deps.Views.View()) }

// asker is who sent a request, with what the lists say now. nil may do everything: there is no authorizer.
type aclChecker struct {
	*broker
	c     *call
	who   acl.Client
	rules *acl.Rules
}

func (b *broker) aclChecker(c *call) *aclChecker {
	if b.cfg.Authorizer == nil {
		return nil
	}
	return &aclChecker{broker: b, c: c, who: c.who(), rules: b.rules()}
}

// need is a right that a request asks for.
type permission struct {
	op   kmsg.ACLOperation
	typ  kmsg.ACLResourceType
	name string
}

func onCluster(op kmsg.ACLOperation) permission { return permission{op, acl.Cluster, acl.ClusterName} }

// can says whether a client has a right, without a word in the log: for what it did not name.
func (a *aclChecker) can(n permission) bool {
	return a == nil || a.cfg.Authorizer.Allowed(a.rules, a.who, n.op, n.typ, text(n.name))
}

// refusals are the errors for a missing right, by what it is for.
var refusals = map[kmsg.ACLResourceType]*kerr.Error{
	acl.Topic: kerr.TopicAuthorizationFailed, acl.Group: kerr.GroupAuthorizationFailed, acl.Cluster: kerr.ClusterAuthorizationFailed,
	acl.TransactionalID: kerr.TransactionalIDAuthorizationFailed, acl.User: kerr.DelegationTokenAuthorizationFailed,
}

// refuses returns the error for the first right that is missing, 0 when there is none.
func (a *aclChecker) refuses(all ...permission) int16 {
	for _, n := range all {
		if !a.can(n) {
			a.logRefusal(n)
			return refusals[n.typ].Code
		}
	}
	return 0
}

func (a *aclChecker) logRefusal(n permission) {
	a.lines.Log(a.log, slog.LevelWarn, lineKind{host: a.c.host, why: "denied " + a.who.Principal, key: a.c.api.key}, time.Now(), "request not authorized",
		"principal", a.who.Principal, "address", a.c.addr, "client", a.c.clientID, "api", a.c.api.name, "operation", n.op, "type", n.typ, "name", clip(n.name))
}

// operations are those of some that the client may do, as bits.
func (a *aclChecker) operations(some int32, typ kmsg.ACLResourceType, name string) int32 {
	if some == notAsked {
		return some
	}
	for op := range kmsg.ACLOperation(31) {
		if some&(1<<op) != 0 && !a.can(permission{op, typ, name}) {
			some &^= 1 << op
		}
	}
	return some
}

// begin starts a request, or what is left of it.
func (s *Server) begin(ctx context.Context, c *call, req kmsg.Request) turn {
	if s.cfg.Authorizer == nil {
		return c.api.start(ctx, s.handlers, c, req)
	}
	check := c.api.rule
	if c.api.early {
		complete, nothing := check(ctx, s.aclChecker(c), req)
		if nothing {
			return turn{ready: always, run: func(context.Context) kmsg.Response { return completed(complete, req.ResponseKind()) }}
		}
		t := c.api.start(ctx, s.handlers, c, req)
		run := t.run
		t.run = func(ctx context.Context) kmsg.Response { return completed(complete, run(ctx)) }
		return t
	}
	return turn{run: func(ctx context.Context) kmsg.Response { // earlier requests of the connection may have changed its rights
		complete, nothing := check(ctx, s.aclChecker(c), req)
		if nothing {
			return completed(complete, req.ResponseKind())
		}
		return completed(complete, c.api.start(ctx, s.handlers, c, req).run(ctx))
	}}
}

func completed(complete func(kmsg.Response), resp kmsg.Response) kmsg.Response {
	if complete != nil {
		complete(resp)
	}
	return resp
}
