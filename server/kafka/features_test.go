package kafka

import (
	"fmt"
	"net"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// UpdateFeatures raises the feature level once every broker supports it. ApiVersions then reports
// the new features with a higher epoch, without which clients would ignore them.
func TestFeaturesFollowTheFeatureLevel(t *testing.T) {
	all := features
	t.Cleanup(func() { features = all })
	features = append(features[:len(features):len(features)], kafkaFeature{"test.version", 0, 2, func(level uint32) int16 { return int16(2 * (level - 1)) }})
	f := start(t, nil)
	c := f.dial(t)
	finalized := func() (version int16, epoch int64) {
		req := kmsg.NewPtrApiVersionsRequest()
		req.Version, req.ClientSoftwareName, req.ClientSoftwareVersion = 4, "test", "1"
		resp := roundTrip[*kmsg.ApiVersionsResponse](c, req)
		for _, f := range resp.FinalizedFeatures {
			if f.Name == "test.version" {
				version = f.MaxVersionLevel
			}
		}
		return version, resp.FinalizedFeaturesEpoch
	}
	update := func(validateOnly bool) int16 {
		req := kmsg.NewPtrUpdateFeaturesRequest()
		req.Version, req.ValidateOnly = 2, validateOnly
		req.FeatureUpdates = []kmsg.UpdateFeaturesRequestFeatureUpdate{{Feature: "group.version", MaxVersionLevel: 1, UpgradeType: 1}, {Feature: "test.version", MaxVersionLevel: 1, UpgradeType: 1}}
		return roundTrip[*kmsg.UpdateFeaturesResponse](c, req).ErrorCode
	}
	if version, epoch := finalized(); version != 0 || epoch != 1 {
		t.Errorf("at level 1: version %d in epoch %d", version, epoch)
	}
	host, port, _ := net.SplitHostPort(f.addr)
	var n int32
	_, _ = fmt.Sscan(port, &n)
	start := func(build string, newest uint32) {
		f.meta.mustApply(t, &statepb.Command{Body: &statepb.Command_RegisterBroker{RegisterBroker: &statepb.RegisterBroker{
			DirectoryId: "dir-1", Nonce: build, WantedId: 1, MinLevel: 1, MaxLevel: newest, Endpoints: []*statepb.Endpoint{{Listener: "PLAINTEXT", Host: host, Port: n}},
		}}})
	}
	start("older", 1)
	if got := update(false); got != kerr.InvalidUpdateVersion.Code {
		t.Errorf("with a broker that supports only level 1: error %d", got)
	}
	start("newer", state.MaxLevel)
	if got := update(true); got != 0 || f.meta.View().Level() != 1 {
		t.Errorf("validate only: error %d, level %d", got, f.meta.View().Level())
	}
	if got := update(false); got != 0 {
		t.Errorf("error %d", got)
	}
	if version, epoch := finalized(); version != 2 || epoch != 2 {
		t.Errorf("at level 2: version %d in epoch %d", version, epoch)
	}
}
