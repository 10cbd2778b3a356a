package kafka

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

var updateFeaturesAPI = register(57, 2, (*handlers).updateFeatures, clusterRule(acl.Alter))

// updateFeatures changes nothing: every feature is at its highest version, and downgrades are not supported.
func (h *clusterHandlers) updateFeatures(_ context.Context, _ *call, req *kmsg.UpdateFeaturesRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.UpdateFeaturesResponse)
	if f := checkFeatureUpdates(req); f != nil {
		resp.ErrorCode, resp.ErrorMessage = f.code, f.message()
		return resp
	}
	if req.Version < 2 {
		for _, u := range req.FeatureUpdates {
			resp.Results = append(resp.Results, kmsg.UpdateFeaturesResponseResult{Feature: u.Feature})
		}
	}
	return resp
}

func checkFeatureUpdates(req *kmsg.UpdateFeaturesRequest) *fault {
	twice := appearsTwice(req.FeatureUpdates, func(u *kmsg.UpdateFeaturesRequestFeatureUpdate) string { return u.Feature })
	for _, u := range req.FeatureUpdates {
		if twice[u.Feature] {
			return faultOf(kerr.InvalidRequest, fmt.Sprintf("duplicate feature %s in the request", clip(u.Feature)))
		}
		way := u.UpgradeType
		if req.Version == 0 {
			way = upgradeFeature
		}
		if f := checkFeatureUpdate(u.Feature, u.MaxVersionLevel, way); f != nil {
			return f
		}
	}
	return nil
}
