package broker

import (
	"context"
	"reflect"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/authorizer/acl"
)

// rule authorizes the requests of one API, with the operations of kafka.server.KafkaApis. It removes the unauthorized parts of a request and
// returns a function, or nil, that adds their errors to the response. If nothing is left of the request, the handler is not called.
type rule func(ctx context.Context, a *aclChecker, req kmsg.Request) (complete func(kmsg.Response), nothing bool)

// unrestricted is for what everybody may ask.
func unrestricted(context.Context, *aclChecker, kmsg.Request) (func(kmsg.Response), bool) {
	return nil, false
}

// checkedByHandler marks an API whose handler does its own authorization.
var checkedByHandler rule = unrestricted

// topLevel is whole for responses that report a denial in their top-level error code alone.
func topLevel[R kmsg.Request](missing func(*aclChecker, R) int16) rule {
	return wholeRequest(missing, func(_ R, resp kmsg.Response, code int16) {
		reflect.ValueOf(resp).Elem().FieldByName("ErrorCode").SetInt(int64(code))
	})
}

// clusterRule is topLevel for one operation on the cluster.
func clusterRule(op kmsg.ACLOperation) rule {
	return topLevel(func(a *aclChecker, _ kmsg.Request) int16 { return a.refuses(onCluster(op)) })
}

// whole is for requests that are carried out or refused as one. missing returns the error, 0 for none.
func wholeRequest[R kmsg.Request, S kmsg.Response](missing func(*aclChecker, R) int16, refuse func(R, S, int16)) rule {
	return func(_ context.Context, a *aclChecker, req kmsg.Request) (func(kmsg.Response), bool) {
		code := missing(a, req.(R))
		if code == 0 {
			return nil, false
		}
		return func(resp kmsg.Response) { refuse(req.(R), resp.(S), code) }, true
	}
}

// parked is whole for requests that may wait for minutes: the right is looked at again before they are answered.
func recheckAfterWait[R kmsg.Request, T any, S interface {
	*T
	kmsg.Response
}](missing func(*aclChecker, R) int16, refuse func(R, S, int16)) rule {
	return func(_ context.Context, a *aclChecker, req kmsg.Request) (func(kmsg.Response), bool) {
		r := req.(R)
		if code := missing(a, r); code != 0 {
			return func(resp kmsg.Response) { refuse(r, resp.(S), code) }, true
		}
		return func(resp kmsg.Response) {
			if code := missing(a.aclChecker(a.c), r); code != 0 {
				*resp.(S) = *r.ResponseKind().(S) // nothing of the answer is told
				refuse(r, resp.(S), code)
			}
		}, false
	}
}

// eachOf is for requests with a list whose items are judged one by one. Those that are refused are answered after the others.
func eachOf[R kmsg.Request, S kmsg.Response, E any](list func(R) *[]E, missing func(*aclChecker, R, *E) int16, refuse func(S, *E, int16)) rule {
	return func(_ context.Context, a *aclChecker, req kmsg.Request) (func(kmsg.Response), bool) {
		items := list(req.(R))
		left, refused := splitDenied(*items, func(e *E) int16 { return missing(a, req.(R), e) })
		if len(refused) == 0 {
			return nil, false
		}
		*items = left
		return func(resp kmsg.Response) {
			for i := range refused {
				refuse(resp.(S), &refused[i].item, refused[i].code)
			}
		}, len(left) == 0
	}
}

// eachName is eachOf for a list of resource names.
func eachName[R kmsg.Request, S kmsg.Response](op kmsg.ACLOperation, typ kmsg.ACLResourceType, list func(R) *[]string, refuse func(S, *string, int16)) rule {
	return eachOf(list, func(a *aclChecker, _ R, name *string) int16 { return a.refuses(permission{op, typ, *name}) }, refuse)
}

type refusedItem[E any] struct {
	item E
	code int16
}

// judge takes out of a list what is refused. What is left is never null, which would mean everything to some APIs.
func splitDenied[E any](items []E, missing func(*E) int16) (left []E, refused []refusedItem[E]) {
	for i := range items {
		code := missing(&items[i])
		switch {
		case code != 0 && refused == nil:
			left = append(make([]E, 0, len(items)), items[:i]...)
			fallthrough
		case code != 0:
			refused = append(refused, refusedItem[E]{items[i], code})
		case refused != nil:
			left = append(left, items[i])
		}
	}
	if refused == nil {
		return items, nil
	}
	return left, refused
}

// shown is for answers that leave out what the client may not see.
func filterResponse[S kmsg.Response](show func(*aclChecker, S)) rule {
	return func(_ context.Context, a *aclChecker, _ kmsg.Request) (func(kmsg.Response), bool) {
		return func(resp kmsg.Response) { show(a, resp.(S)) }, false
	}
}

// unlessRefused is for answers that have either an error of the whole request, which goes before, or one of each part.
func unlessRefused[S kmsg.Response](code func(S) int16, parts rule) rule {
	return func(ctx context.Context, a *aclChecker, req kmsg.Request) (func(kmsg.Response), bool) {
		complete, _ := parts(ctx, a, req)
		return func(resp kmsg.Response) {
			if code(resp.(S)) == 0 {
				completed(complete, resp)
			}
		}, false
	}
}

// both wants one right after the other.
func both(first, second rule) rule {
	return func(ctx context.Context, a *aclChecker, req kmsg.Request) (func(kmsg.Response), bool) {
		one, nothing := first(ctx, a, req)
		if nothing {
			return one, true
		}
		two, nothing := second(ctx, a, req)
		return func(resp kmsg.Response) { completed(one, completed(two, resp)) }, nothing
	}
}

// refusesTopic judges a topic that a request names by its id, or before that by its name. What is unknown now may be known when the handler looks: it
// is refused too.
func (a *aclChecker) refusesTopic(op kmsg.ACLOperation, name string, id [16]byte, byID bool) int16 {
	if byID {
		t, ok := a.deps.Views.View().TopicByID(id)
		if !ok {
			return kerr.UnknownTopicID.Code
		}
		name = t.Name
	}
	return a.refuses(permission{op, acl.Topic, name})
}

// refusesNewTopic judges who makes a topic: the right to make any is one to the cluster.
func (a *aclChecker) refusesNewTopic(name string) int16 {
	if a.can(onCluster(acl.Create)) {
		return 0
	}
	return a.refuses(permission{acl.Create, acl.Topic, name})
}

func (a *aclChecker) clusterOperations(some int32) int32 {
	if some != notAsked && !a.can(onCluster(acl.Describe)) {
		return 0
	}
	return a.operations(some, acl.Cluster, acl.ClusterName)
}

func configPermission(op kmsg.ACLOperation, typ kmsg.ConfigResourceType, name string) permission {
	switch typ {
	case kmsg.ConfigResourceTypeTopic:
		return permission{op, acl.Topic, name}
	case kmsg.ConfigResourceTypeGroupConfig:
		return permission{op, acl.Group, name}
	}
	return onCluster(op)
}

// refusesMember authorizes a group member and its subscription.
func (a *aclChecker) refusesMember(group string, topics []string) int16 {
	needs := []permission{{acl.Read, acl.Group, group}}
	for _, t := range topics {
		needs = append(needs, permission{acl.Describe, acl.Topic, t})
	}
	return a.refuses(needs...)
}
