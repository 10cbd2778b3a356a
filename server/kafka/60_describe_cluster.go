package kafka

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var describeClusterAPI = register(60, 2, (*handlers).describeCluster, describeClusterRule)

var describeClusterRule = filterResponse(func(a *aclChecker, resp *kmsg.DescribeClusterResponse) {
	resp.ClusterAuthorizedOperations = a.clusterOperations(resp.ClusterAuthorizedOperations)
})

func (h *clusterHandlers) describeCluster(_ context.Context, c *call, req *kmsg.DescribeClusterRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.DescribeClusterResponse)
	if req.Version >= 1 && req.EndpointType != 1 { // 2 asks for KRaft controllers (KIP-919), which have no Kafka port here
		f := faultOf(kerr.MismatchedEndpointType,
			"barnabas has no controller endpoints; use bootstrap.servers instead of bootstrap.controllers")
		if req.EndpointType != 2 {
			f = faultOf(kerr.UnsupportedEndpointType, fmt.Sprintf(
				"the endpoint type must be 1 (brokers) or 2 (controllers), not %d",
				req.EndpointType))
		}
		resp.ErrorCode, resp.ErrorMessage = f.code, f.message()
		return resp
	}
	v := h.deps.Views.View()
	resp.ClusterID = v.ClusterID()
	ctl, _ := controller(v, c.listener)
	resp.ControllerID = int32(ctl.id)
	resp.ClusterAuthorizedOperations = operations(req.IncludeClusterAuthorizedOperations, brokerOperations)
	for _, n := range nodes(v, c.listener) {
		b := kmsg.NewDescribeClusterResponseBroker()
		b.NodeID = int32(n.id)
		b.Host = n.host
		b.Port = n.port
		b.Rack = n.rack
		resp.Brokers = append(resp.Brokers, b)
	}
	if req.Version >= 2 && req.IncludeFencedBrokers {
		for _, n := range fencedNodes(v, c.listener) {
			b := kmsg.NewDescribeClusterResponseBroker()
			b.NodeID = int32(n.id)
			b.Host = n.host
			b.Port = n.port
			b.Rack = n.rack
			b.IsFenced = true
			resp.Brokers = append(resp.Brokers, b)
		}
	}
	return resp
}
