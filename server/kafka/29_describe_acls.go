package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

var describeACLsAPI = register(29, 3, (*handlers).describeACLs, clusterRule(acl.Describe))

// noAuthorizer returns SECURITY_DISABLED, which admin consoles probe for before anything else.
func noAuthorizer() *fault {
	return faultOf(kerr.SecurityDisabled, "No Authorizer is configured on the broker")
}

func (h *securityHandlers) describeACLs(_ context.Context, _ *call, req *kmsg.DescribeACLsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.DescribeACLsResponse)
	filter := acl.Filter{
		Type:       req.ResourceType,
		Name:       req.ResourceName,
		Kind:       req.ResourcePatternType,
		Principal:  req.Principal,
		Host:       req.Host,
		Operation:  req.Operation,
		Permission: req.PermissionType,
	}
	if f := h.refuseFilter(&filter); f != nil {
		resp.ErrorCode, resp.ErrorMessage = f.codeAndMessage()
		return resp
	}
	chosen := h.rules().Chosen(&filter)
	resp.Resources = slices.Grow(resp.Resources, len(chosen))
	for _, l := range chosen {
		out := kmsg.NewDescribeACLsResponseResource()
		out.ResourceType, out.ResourceName, out.ResourcePatternType = l.Type, l.Name, l.Kind()
		out.ACLs = make([]kmsg.DescribeACLsResponseResourceACL, len(l.Entries))
		for i, e := range l.Entries {
			out.ACLs[i] = kmsg.DescribeACLsResponseResourceACL{
				Principal:      e.Principal,
				Host:           e.Host,
				Operation:      e.Operation,
				PermissionType: e.Permission(),
			}
		}
		resp.Resources = append(resp.Resources, out)
	}
	return resp
}

func (h *securityHandlers) refuseFilter(f *acl.Filter) *fault {
	if h.cfg.Authorizer == nil {
		return noAuthorizer()
	}
	if !f.Valid() {
		return faultOf(kerr.InvalidRequest, "the filter contains an unknown resource type, pattern type, operation or permission type")
	}
	return nil
}
