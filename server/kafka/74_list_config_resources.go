package kafka

import (
	"context"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

var listConfigResourcesAPI = register(74, 1, (*handlers).listConfigResources, clusterRule(acl.DescribeConfigs))

// configResources has a function per resource type that enumerates the resource names.
var configResources = map[kmsg.ConfigResourceType]func(v *state.View, name func(string)){
	kmsg.ConfigResourceTypeTopic: func(v *state.View, name func(string)) {
		v.Topics(func(t *state.Topic) bool { name(t.Name); return true })
	},
	kmsg.ConfigResourceTypeBroker:       liveBrokerNames,
	kmsg.ConfigResourceTypeBrokerLogger: liveBrokerNames,
	kmsg.ConfigResourceTypeClientMetrics: func(v *state.View, name func(string)) {
		v.Configs(state.ClientMetrics, func(c *state.Config) bool {
			if len(c.Entries) > 0 {
				name(c.Name)
			}
			return true
		})
	},
	kmsg.ConfigResourceTypeGroupConfig: func(v *state.View, name func(string)) {
		v.Configs(state.GroupConfigs, func(c *state.Config) bool { name(c.Name); return true })
	},
}

func liveBrokerNames(v *state.View, name func(string)) {
	for _, b := range state.WithBrokerRole(v.LiveBrokers()) {
		name(strconv.Itoa(int(b.ID)))
	}
}

// listConfigResources lists the resources of the requested types, by default all. v0 lists only
// client metrics subscriptions.
func (h *configHandlers) listConfigResources(_ context.Context, _ *call, req *kmsg.ListConfigResourcesRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.ListConfigResourcesResponse)
	types := req.ResourceTypes
	switch {
	case req.Version == 0:
		types = []int8{int8(kmsg.ConfigResourceTypeClientMetrics)}
	case len(types) == 0:
		for typ := range configResources {
			types = append(types, int8(typ))
		}
	}
	slices.Sort(types)
	v := h.deps.Views.View()
	for _, typ := range slices.Compact(types) {
		list, ok := configResources[kmsg.ConfigResourceType(typ)]
		if !ok {
			resp.ConfigResources, resp.ErrorCode = nil, kerr.UnsupportedVersion.Code
			return resp
		}
		list(v, func(name string) {
			r := kmsg.NewListConfigResourcesResponseConfigResource()
			r.Name, r.Type = name, typ
			resp.ConfigResources = append(resp.ConfigResources, r)
		})
	}
	return resp
}
