package kafka

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

var updateFeaturesAPI = register(57, 2, (*handlers).updateFeatures, clusterRule(acl.Alter))

// updateFeatures atomically raises the cluster's feature level to the lowest one that satisfies all
// updates, like `barnabas cluster level`. Downgrades are not supported.
func (h *clusterHandlers) updateFeatures(ctx context.Context, _ *call, req *kmsg.UpdateFeaturesRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.UpdateFeaturesResponse)
	if f := h.raiseFeatures(ctx, req); f != nil {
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

func (h *clusterHandlers) raiseFeatures(ctx context.Context, req *kmsg.UpdateFeaturesRequest) *fault {
	v := h.deps.Views.View()
	twice := appearsTwice(req.FeatureUpdates, func(u *kmsg.UpdateFeaturesRequestFeatureUpdate) string { return u.Feature })
	level := v.Level()
	for _, u := range req.FeatureUpdates {
		if twice[u.Feature] {
			return faultOf(kerr.InvalidRequest, fmt.Sprintf("duplicate feature %s in the request", clip(u.Feature)))
		}
		way := u.UpgradeType
		if req.Version == 0 {
			way = upgradeFeature
		}
		at, f := featureLevel(v.Level(), u.Feature, u.MaxVersionLevel, way)
		if f != nil {
			return f
		}
		level = max(level, at)
	}
	if level == v.Level() {
		return nil
	}
	for _, b := range v.LiveBrokers() {
		if b.MaxLevel < level {
			return faultOf(kerr.InvalidUpdateVersion, fmt.Sprintf(
				"the update requires feature level %d, but broker %d supports only level %d; upgrade it first",
				level, b.ID, b.MaxLevel))
		}
	}
	if req.ValidateOnly {
		return nil
	}
	r, err := h.propose(ctx, req.TimeoutMillis, &statepb.Command{
		Body: &statepb.Command_RaiseLevel{RaiseLevel: &statepb.RaiseLevel{Level: level}},
	})
	if r.GetCode() == statepb.Code_LEVEL {
		return faultOf(kerr.InvalidUpdateVersion, r.Text)
	}
	return resultFault(r, err)
}
