package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

var alterConfigsAPI = register(33, 2, (*handlers).alterConfigs, alterConfigsRule)

var alterConfigsRule = eachOf(func(r *kmsg.AlterConfigsRequest) *[]kmsg.AlterConfigsRequestResource { return &r.Resources },
	func(a *aclChecker, _ *kmsg.AlterConfigsRequest, r *kmsg.AlterConfigsRequestResource) int16 {
		if r.ResourceType == kmsg.ConfigResourceTypeBrokerLogger && !a.can(onCluster(acl.AlterConfigs)) {
			return kerr.InvalidRequest.Code // this API does not support loggers, which Kafka checks first
		}
		return a.refuses(configPermission(acl.AlterConfigs, r.ResourceType, r.ResourceName))
	}, func(resp *kmsg.AlterConfigsResponse, r *kmsg.AlterConfigsRequestResource, code int16) {
		out := kmsg.NewAlterConfigsResponseResource()
		out.ResourceType, out.ResourceName, out.ErrorCode = r.ResourceType, r.ResourceName, code
		resp.Resources = append(resp.Resources, out)
	})

// alterConfigs replaces the whole configuration of a resource; what is not given goes back to its default.
func (h *configHandlers) alterConfigs(ctx context.Context, _ *call, req *kmsg.AlterConfigsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.AlterConfigsResponse)
	twice := appearsTwice(req.Resources, func(r *kmsg.AlterConfigsRequestResource) resourceKey {
		return resourceKey{r.ResourceType, r.ResourceName}
	})
	largest := 0
	for _, r := range req.Resources {
		size := len(r.ResourceName)
		for _, c := range r.Configs {
			size += settingSize(c.Name, c.Value)
		}
		largest = max(largest, size)
	}
	resp.Resources = make([]kmsg.AlterConfigsResponseResource, len(req.Resources))
	h.changeEach(ctx, len(req.Resources), h.configLimit(largest), func(ctx context.Context, i int) {
		r := &req.Resources[i]
		out := kmsg.NewAlterConfigsResponseResource()
		out.ResourceType, out.ResourceName = r.ResourceType, r.ResourceName
		decide := func(_ *state.Config, k *configKind) (*statepb.SetConfig, *fault) {
			set := map[string]string{}
			for _, c := range r.Configs {
				if c.Value == nil {
					return nil, nullValueFault(c.Name)
				}
				set[c.Name] = *c.Value
			}
			if f := k.accept(set, set); f != nil {
				return nil, f
			}
			return &statepb.SetConfig{Entries: protoEntries(set), Replace: true}, nil
		}
		var f *fault
		if twice[resourceKey{r.ResourceType, r.ResourceName}] {
			f = faultOf(kerr.InvalidRequest, "duplicate resource in the request")
		} else {
			f = h.alterResource(ctx, r.ResourceType, r.ResourceName, req.ValidateOnly, decide)
		}
		out.ErrorCode, out.ErrorMessage = f.codeAndMessage()
		resp.Resources[i] = out
	})
	return resp
}
