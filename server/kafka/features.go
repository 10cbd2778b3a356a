package kafka

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// kafkaFeature is a Kafka feature flag (KIP-584). at derives its finalized version from the cluster's
// feature level.
type kafkaFeature struct {
	name     string
	min, max int16 // versions that this build can serve
	at       func(level uint32) int16
}

// features is sorted by name.
var features = []kafkaFeature{
	{"eligible.leader.replicas.version", 0, 1, fromLevel(state.EligibleLevel, 1)}, // KIP-966
	{"group.version", 0, 1, fromLevel(0, 1)},                                      // consumer groups (KIP-848)
	{"metadata.version", 7, 30, fromLevel(0, 30)},                                 // 4.3, the highest that Kafka UIs recognize
	{"share.version", 0, 1, fromLevel(state.ShareLevel, 1)},                       // share groups (KIP-932)
	{"streams.version", 0, 1, fromLevel(state.StreamsLevel, 1)},                   // groups of Kafka Streams applications (KIP-1071)
	{"transaction.version", 0, 2, fromLevel(state.TransactionsLevel, 2)},          // 2: an epoch for each transaction (KIP-890)
}

// fromLevel returns a feature.at that yields version from feature level first on, and 0 below it.
func fromLevel(first uint32, version int16) func(uint32) int16 {
	return func(level uint32) int16 {
		if level < first {
			return 0
		}
		return version
	}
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
		if now := f.at(level); now > 0 {
			final := kmsg.NewApiVersionsResponseFinalizedFeature()
			final.Name, final.MinVersionLevel, final.MaxVersionLevel = f.name, now, now
			resp.FinalizedFeatures = append(resp.FinalizedFeatures, final)
		}
	}
	resp.FinalizedFeaturesEpoch = int64(level)
}

// Bounds of UpdateFeatures' UpgradeType, and the format of its errors.
const (
	upgradeFeature      = 1
	unsafeDowngrade     = 3
	invalidUpdateFormat = "invalid update version %d for feature %s: %s"
)

// featureLevel returns the lowest feature level, not below now, that provides a feature version.
// way is the upgrade type.
func featureLevel(now uint32, name string, version int16, way int8) (uint32, *fault) {
	refuse := func(format string, args ...any) (uint32, *fault) {
		return 0, faultOf(kerr.InvalidUpdateVersion,
			fmt.Sprintf(invalidUpdateFormat, version, clip(name), fmt.Sprintf(format, args...)))
	}
	for _, f := range features {
		if f.name != name {
			continue
		}
		has := f.at(now)
		switch {
		case version < f.min || version > f.max:
			return refuse("this broker supports versions %d to %d", f.min, f.max)
		case way < upgradeFeature || way > unsafeDowngrade:
			return refuse("unknown upgrade type %d", way)
		case version < has:
			return refuse("the current version is %d, and downgrades are not supported", has)
		}
		for level := now; level <= state.MaxLevel; level++ {
			if f.at(level) >= version {
				return level, nil
			}
		}
		return refuse("no feature level of this release enables that version")
	}
	return refuse("unknown feature")
}
