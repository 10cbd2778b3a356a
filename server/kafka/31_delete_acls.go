package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/interop/kafkawire"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

var deleteACLsAPI = register(31, 3, (*handlers).deleteACLs, deleteACLsRule)

var deleteACLsRule = wholeRequest(func(a *aclChecker, _ *kmsg.DeleteACLsRequest) int16 { return a.refuses(onCluster(acl.Alter)) },
	func(r *kmsg.DeleteACLsRequest, resp *kmsg.DeleteACLsResponse, code int16) {
		for range r.Filters {
			resp.Results = append(resp.Results, kmsg.DeleteACLsResponseResult{ErrorCode: code})
		}
	})

// deleteACLs removes ACL entries. An entry is reported under every filter that matches it.
func (h *securityHandlers) deleteACLs(ctx context.Context, _ *call, req *kmsg.DeleteACLsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.DeleteACLsResponse)
	resp.Results = make([]kmsg.DeleteACLsResponseResult, len(req.Filters))
	chosen := make([][]acl.List, len(req.Filters))
	gone := map[acl.Pattern][]acl.Entry{}
	for i := range req.Filters {
		f := &req.Filters[i]
		filter := acl.Filter{
			Type:       f.ResourceType,
			Name:       f.ResourceName,
			Kind:       f.ResourcePatternType,
			Principal:  f.Principal,
			Host:       f.Host,
			Operation:  f.Operation,
			Permission: f.PermissionType,
		}
		if fault := h.refuseFilter(&filter); fault != nil {
			resp.Results[i].ErrorCode, resp.Results[i].ErrorMessage = fault.codeAndMessage()
			continue
		}
		chosen[i] = h.rules().Chosen(&filter)
		for _, l := range chosen[i] {
			gone[l.Pattern] = append(gone[l.Pattern], l.Entries...)
		}
	}
	outcome := h.changeLists(ctx, gone, func(now, entries []acl.Entry) []acl.Entry {
		return slices.DeleteFunc(now, func(e acl.Entry) bool { return slices.Contains(entries, e) })
	})
	for i := range chosen {
		for _, l := range chosen[i] {
			for _, e := range l.Entries {
				out := kmsg.NewDeleteACLsResponseResultMatchingACL()
				out.ErrorCode, out.ErrorMessage = outcome[l.Pattern].codeAndMessage()
				// A long string would get the entry an error, although it has been deleted.
				out.ResourceType, out.ResourceName, out.ResourcePatternType = l.Type, kafkawire.Shorten(l.Name), l.Kind()
				out.Principal = kafkawire.Shorten(e.Principal)
				out.Host = kafkawire.Shorten(e.Host)
				out.Operation = e.Operation
				out.PermissionType = e.Permission()
				resp.Results[i].MatchingACLs = append(resp.Results[i].MatchingACLs, out)
			}
		}
	}
	return resp
}
