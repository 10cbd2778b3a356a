package kafka

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

var createACLsAPI = register(30, 3, (*handlers).createACLs, createACLsRule)

var createACLsRule = wholeRequest(func(a *aclChecker, _ *kmsg.CreateACLsRequest) int16 { return a.refuses(onCluster(acl.Alter)) },
	func(r *kmsg.CreateACLsRequest, resp *kmsg.CreateACLsResponse, code int16) {
		for range r.Creations {
			resp.Results = append(resp.Results, kmsg.CreateACLsResponseResult{ErrorCode: code})
		}
	})

// createACLs adds ACL entries, ignoring those that already exist.
func (h *securityHandlers) createACLs(ctx context.Context, _ *call, req *kmsg.CreateACLsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.CreateACLsResponse)
	resp.Results = make([]kmsg.CreateACLsResponseResult, len(req.Creations))
	added := map[acl.Pattern][]acl.Entry{}
	faults := make([]*fault, len(req.Creations))
	for i := range req.Creations {
		faults[i] = h.refuseCreation(&req.Creations[i])
		if faults[i] == nil {
			p, e := created(&req.Creations[i])
			added[p] = append(added[p], e)
		}
	}
	outcome := h.changeLists(ctx, added, func(now, more []acl.Entry) []acl.Entry {
		for _, e := range more {
			if !slices.Contains(now, e) {
				now = append(now, e)
			}
		}
		return now
	})
	for i := range req.Creations {
		if faults[i] == nil {
			p, _ := created(&req.Creations[i])
			faults[i] = outcome[p]
		}
		resp.Results[i].ErrorCode, resp.Results[i].ErrorMessage = faults[i].codeAndMessage()
	}
	return resp
}

func created(c *kmsg.CreateACLsRequestCreation) (acl.Pattern, acl.Entry) {
	return acl.Pattern{
			Type:     c.ResourceType,
			Name:     text(c.ResourceName),
			Prefixed: c.ResourcePatternType == kmsg.ACLResourcePatternTypePrefixed,
		},
		acl.Entry{
			Principal: text(c.Principal),
			Host:      text(c.Host),
			Operation: c.Operation,
			Allow:     c.PermissionType == kmsg.ACLPermissionTypeAllow,
		}
}

func (h *securityHandlers) refuseCreation(c *kmsg.CreateACLsRequestCreation) *fault {
	typ, _, typed := strings.Cut(c.Principal, ":")
	why := ""
	switch {
	case h.cfg.Authorizer == nil:
		return noAuthorizer()
	case !acl.Known(c.ResourceType, c.Operation):
		why = fmt.Sprintf("invalid ACL operation %s or resource type %s", c.Operation, c.ResourceType)
	case c.ResourcePatternType != kmsg.ACLResourcePatternTypeLiteral && c.ResourcePatternType != kmsg.ACLResourcePatternTypePrefixed:
		why = fmt.Sprintf("the pattern type must be LITERAL or PREFIXED, not %s", c.ResourcePatternType)
	case c.PermissionType != kmsg.ACLPermissionTypeAllow && c.PermissionType != kmsg.ACLPermissionTypeDeny:
		why = fmt.Sprintf("the permission type must be ALLOW or DENY, not %s", c.PermissionType)
	case !typed || typ == "":
		why = fmt.Sprintf("principal %q must include a type, as in User:alice", clip(c.Principal))
	case c.Host == "":
		why = "the host must not be empty; use * for all hosts"
	case c.ResourceType == acl.Cluster && c.ResourceName != acl.ClusterName:
		why = "the name of the cluster resource must be " + acl.ClusterName
	case c.ResourceName == "":
		why = "the resource name must not be empty"
	case max(len(text(c.ResourceName)), len(text(c.Principal)), len(text(c.Host))) > state.MaxText:
		why = fmt.Sprintf("the resource name, principal and host must each have at most %d bytes in UTF-8", state.MaxText)
	}
	if why != "" {
		return faultOf(kerr.InvalidRequest, why)
	}
	return nil
}
