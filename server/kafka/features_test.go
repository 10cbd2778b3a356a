package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Clients accept a change of the features only with a higher epoch.
func TestEpochOfTheFeaturesIsTheFeatureLevel(t *testing.T) {
	f := start(t, nil)
	c := f.dial(t)
	for _, level := range []uint32{state.MinServedLevel, state.MaxLevel} {
		f.meta.raise(t, level)
		req := kmsg.NewPtrApiVersionsRequest()
		req.Version, req.ClientSoftwareName, req.ClientSoftwareVersion = 4, "test", "1"
		resp := roundTrip[*kmsg.ApiVersionsResponse](c, req)
		if resp.FinalizedFeaturesEpoch != int64(level) || len(resp.FinalizedFeatures) != len(features) {
			t.Errorf("at level %d: %+v in epoch %d", level, resp.FinalizedFeatures, resp.FinalizedFeaturesEpoch)
		}
	}
}
