package kafka

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// kafkaFeature is a Kafka feature flag (KIP-584). Its finalized version is always max.
type kafkaFeature struct {
	name     string
	min, max int16 // versions that this build reports as supported
}

// features is sorted by name.
var features = []kafkaFeature{
	{"eligible.leader.replicas.version", 0, 1}, // KIP-966
	{"group.version", 0, 1},                    // consumer groups (KIP-848)
	{"metadata.version", 7, 30},                // 4.3, the highest that Kafka UIs recognize
	{"share.version", 0, 1},                    // share groups (KIP-932)
	{"streams.version", 0, 1},                  // groups of Kafka Streams applications (KIP-1071)
	{"transaction.version", 0, 2},              // 2: an epoch for each transaction (KIP-890)
}

// addFeatures adds the supported and finalized features. Their epoch is the feature level, because
// clients accept changes only with a higher epoch. A minimum version of 0 is sent only from v4,
// since older clients cannot parse it.
func addFeatures(resp *kmsg.ApiVersionsResponse, level uint32) {
	if resp.Version < 3 {
		return
	}
	for _, f := range features {
		if f.min > 0 || resp.Version >= 4 {
			can := kmsg.NewApiVersionsResponseSupportedFeature()
			can.Name, can.MinVersion, can.MaxVersion = f.name, f.min, f.max
			resp.SupportedFeatures = append(resp.SupportedFeatures, can)
		}
		final := kmsg.NewApiVersionsResponseFinalizedFeature()
		final.Name, final.MinVersionLevel, final.MaxVersionLevel = f.name, f.max, f.max
		resp.FinalizedFeatures = append(resp.FinalizedFeatures, final)
	}
	resp.FinalizedFeaturesEpoch = int64(level)
}

// Bounds of UpdateFeatures' UpgradeType, and the format of its errors.
const (
	upgradeFeature      = 1
	unsafeDowngrade     = 3
	invalidUpdateFormat = "invalid update version %d for feature %s: %s"
)

// checkFeatureUpdate accepts only the version that is in force. way is the upgrade type.
func checkFeatureUpdate(name string, version int16, way int8) *fault {
	refuse := func(format string, args ...any) *fault {
		return faultOf(kerr.InvalidUpdateVersion,
			fmt.Sprintf(invalidUpdateFormat, version, clip(name), fmt.Sprintf(format, args...)))
	}
	for _, f := range features {
		if f.name != name {
			continue
		}
		switch {
		case version < f.min || version > f.max:
			return refuse("this broker supports versions %d to %d", f.min, f.max)
		case way < upgradeFeature || way > unsafeDowngrade:
			return refuse("unknown upgrade type %d", way)
		case version < f.max:
			return refuse("the current version is %d, and downgrades are not supported", f.max)
		}
		return nil
	}
	return refuse("unknown feature")
}
