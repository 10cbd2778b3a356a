package kafka

import (
	"context"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/server/kafka/auth"
)

const apiVersionsKey = 18

var apiVersionsAPI = register(apiVersionsKey, 5, (*handlers).apiVersions, unrestricted)

// softwareName reports whether s is a valid client software name or version (KIP-511).
func softwareName(s string) bool {
	return s != "" && auth.ConsistsOf(s, "0123456789.-") && !strings.ContainsAny(s[:1]+s[len(s)-1:], ".-")
}

func (h *clusterHandlers) apiVersions(_ context.Context, _ *call, req *kmsg.ApiVersionsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.ApiVersionsResponse)
	if req.Version >= 3 && !(softwareName(req.ClientSoftwareName) && softwareName(req.ClientSoftwareVersion)) {
		resp.ErrorCode = kerr.InvalidRequest.Code
		return resp
	}
	if f := h.misrouted(req); f != nil {
		resp.ErrorCode = f.code
		return resp
	}
	for i := range h.apis {
		resp.ApiKeys = append(resp.ApiKeys, h.apis[i].versions())
	}
	addFeatures(resp, h.deps.Views.View().Level())
	return resp
}

// misrouted returns an error if the client expected another cluster or broker, which means that its
// addresses are stale (KIP-1242).
func (h *clusterHandlers) misrouted(req *kmsg.ApiVersionsRequest) *fault {
	switch {
	case req.Version < 5 || req.ClusterID == nil && req.NodeID == -1:
		return nil
	case req.ClusterID == nil || req.NodeID == -1:
		return faultOf(kerr.InvalidRequest, "")
	case *req.ClusterID != h.deps.Views.View().ClusterID() || req.NodeID != int32(h.cfg.ID):
		return faultOf(kerr.RebootstrapRequired, "")
	}
	return nil
}

func (a *api) versions() kmsg.ApiVersionsResponseApiKey {
	k := kmsg.NewApiVersionsResponseApiKey()
	k.ApiKey, k.MinVersion, k.MaxVersion = a.key, a.min, a.max
	return k
}

// apiVersionsUnsupported answers a version that is not served: error 35 in a version 0 body that
// holds the range of ApiVersions itself, and the connection stays open (KIP-511).
func apiVersionsUnsupported(c *call) completion {
	return completion{run: func(context.Context) kmsg.Response {
		resp := kmsg.NewPtrApiVersionsResponse()
		resp.ErrorCode = kerr.UnsupportedVersion.Code
		resp.ApiKeys = []kmsg.ApiVersionsResponseApiKey{c.api.versions()}
		return resp
	}}
}
