package kafka

import (
	"context"
	"log/slog"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

// rules returns the ACLs in the local view.
func (b *broker) rules() *acl.Rules { return b.cfg.Authorizer.Rules(b.deps.Views.View()) }

// aclChecker authorizes one request against a snapshot of the ACLs. It is nil without an
// authorizer, and then allows everything.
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

// permission is an operation on a resource.
type permission struct {
	op   kmsg.ACLOperation
	typ  kmsg.ACLResourceType
	name string
}

func onCluster(op kmsg.ACLOperation) permission { return permission{op, acl.Cluster, acl.ClusterName} }

// can reports whether the client has a permission. It logs no denial, so it suits filtering
// resources that the client did not name.
func (a *aclChecker) can(n permission) bool {
	return a == nil || a.cfg.Authorizer.Allowed(a.rules, a.who, n.op, n.typ, text(n.name))
}

// refusals maps resource types to their authorization errors.
var refusals = map[kmsg.ACLResourceType]*kerr.Error{
	acl.Topic: kerr.TopicAuthorizationFailed, acl.Group: kerr.GroupAuthorizationFailed, acl.Cluster: kerr.ClusterAuthorizationFailed,
	acl.TransactionalID: kerr.TransactionalIDAuthorizationFailed, acl.User: kerr.DelegationTokenAuthorizationFailed,
}

// refuses logs the first missing permission and returns its error code, or 0 if all are granted.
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
	a.lines.Log(a.log, slog.LevelWarn, lineKind{host: a.c.host, why: "denied " + a.who.Principal, key: a.c.api.key}, time.Now(),
		"request not authorized",
		"principal", a.who.Principal,
		"address", a.c.addr,
		"client", a.c.clientID,
		"api", a.c.api.name,
		"operation", n.op,
		"type", n.typ,
		"name", clip(acl.ResourceName(n.typ, n.name)))
}

// operations reduces the operation bitmask some to the authorized operations.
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

// begin returns the completion that authorizes and handles a request. Early APIs are authorized and
// started immediately.
func (s *Server) begin(ctx context.Context, c *call, req kmsg.Request) completion {
	return s.onCurrentMetadata(req, s.authorized(ctx, c, req))
}

// authorized wraps the handler in the API's rule. The rule returns complete, which adds its denials to
// the response, and nothing, which means that no part of the request is left for the handler.
func (s *Server) authorized(ctx context.Context, c *call, req kmsg.Request) completion {
	if s.cfg.Authorizer == nil {
		return c.api.start(ctx, s.handlers, c, req)
	}
	check := c.api.rule
	if c.api.early {
		complete, nothing := check(ctx, s.aclChecker(c), req)
		if nothing {
			return completion{ready: always, run: func(context.Context) kmsg.Response { return completed(complete, req.ResponseKind()) }}
		}
		t := c.api.start(ctx, s.handlers, c, req)
		run := t.run
		t.run = func(ctx context.Context) kmsg.Response { return completed(complete, run(ctx)) }
		return t
	}
	return completion{run: func(ctx context.Context) kmsg.Response { // authorize late: earlier requests may change the ACLs
		complete, nothing := check(ctx, s.aclChecker(c), req)
		if nothing {
			return completed(complete, req.ResponseKind())
		}
		return completed(complete, c.api.start(ctx, s.handlers, c, req).run(ctx))
	}}
}

// completed applies a rule's complete function, which may be nil, to resp.
func completed(complete func(kmsg.Response), resp kmsg.Response) kmsg.Response {
	if complete != nil {
		complete(resp)
	}
	return resp
}
