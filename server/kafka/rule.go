package kafka

import (
	"context"
	"reflect"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

// rule authorizes the requests of one API, with the operations of kafka.server.KafkaApis. It
// removes the unauthorized parts of a request and returns a function, or nil, that adds their
// errors to the response. If nothing is left of the request, the handler is not called.
type rule func(ctx context.Context, a *aclChecker, req kmsg.Request) (complete func(kmsg.Response), nothing bool)

// unrestricted is the rule for APIs that need no authorization.
func unrestricted(context.Context, *aclChecker, kmsg.Request) (func(kmsg.Response), bool) {
	return nil, false
}

// checkedByHandler marks an API whose handler does its own authorization.
var checkedByHandler rule = unrestricted

// topLevel is wholeRequest for responses that report a denial only in their top-level error code.
func topLevel[R kmsg.Request](missing func(*aclChecker, R) int16) rule {
	return wholeRequest(missing, func(_ R, resp kmsg.Response, code int16) {
		reflect.ValueOf(resp).Elem().FieldByName("ErrorCode").SetInt(int64(code))
	})
}

// clusterRule is topLevel for one operation on the cluster.
func clusterRule(op kmsg.ACLOperation) rule {
	return topLevel(func(a *aclChecker, _ kmsg.Request) int16 { return a.refuses(onCluster(op)) })
}

// wholeRequest authorizes a request as a unit. missing returns the error code or 0, and refuse
// writes the code to the response.
func wholeRequest[R kmsg.Request, S kmsg.Response](missing func(*aclChecker, R) int16, refuse func(R, S, int16)) rule {
	return func(_ context.Context, a *aclChecker, req kmsg.Request) (func(kmsg.Response), bool) {
		code := missing(a, req.(R))
		if code == 0 {
			return nil, false
		}
		return func(resp kmsg.Response) { refuse(req.(R), resp.(S), code) }, true
	}
}

// recheckAfterWait is wholeRequest for requests that can block for minutes. It authorizes again
// before responding.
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
				*resp.(S) = *r.ResponseKind().(S) // discard the handler's response
				refuse(r, resp.(S), code)
			}
		}, false
	}
}

// eachOf authorizes the items of a list individually. Denied items come last in the response.
func eachOf[R kmsg.Request, S kmsg.Response, E any](
	list func(R) *[]E,
	missing func(*aclChecker, R, *E) int16,
	refuse func(S, *E, int16),
) rule {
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
func eachName[R kmsg.Request, S kmsg.Response](
	op kmsg.ACLOperation,
	typ kmsg.ACLResourceType,
	list func(R) *[]string,
	refuse func(S, *string, int16),
) rule {
	return eachOf(list, func(a *aclChecker, _ R, name *string) int16 { return a.refuses(permission{op, typ, *name}) }, refuse)
}

type refusedItem[E any] struct {
	item E
	code int16
}

// splitDenied separates authorized items from denied ones. It never turns a list into nil, which
// some APIs take to mean "all".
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

// filterResponse admits every request, and calls show to remove what the client may not see from
// the response.
func filterResponse[S kmsg.Response](show func(*aclChecker, S)) rule {
	return func(_ context.Context, a *aclChecker, _ kmsg.Request) (func(kmsg.Response), bool) {
		return func(resp kmsg.Response) { show(a, resp.(S)) }, false
	}
}

// unlessRefused applies parts, but omits its per-item errors if the response has a top-level error.
// The handler always runs.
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

// both applies first and then, if any of the request remains, second.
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

// refusesTopic authorizes a topic by name or ID. An unknown ID is rejected, because the topic could
// appear before the handler runs.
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

// refusesNewTopic requires Create on the cluster or on the topic.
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
