package kafka

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/kafka/telemetry"
)

// subscriptionConfigs are the client metrics subscriptions (KIP-714). A subscription exists while
// it has a setting.
var subscriptionConfigs = configKind{state.ClientMetrics, nil, func(_ *state.View, name string) *fault {
	if name == "" {
		return faultOf(kerr.InvalidRequest, "the name of a client metrics subscription must not be empty")
	}
	return nil
}, subscriptionSetting, checkSubscription, nil}

// checkSubscription uses Kafka's error codes: INVALID_CONFIG for an invalid match, and
// INVALID_REQUEST otherwise.
func checkSubscription(set map[string]string) *fault {
	code := kerr.InvalidRequest
	if match, ok := set[telemetry.Match]; ok && telemetry.CheckMatch(match) != nil {
		code = kerr.InvalidConfig
	}
	return checkConfigs(set, subscriptionSetting, "client metrics", code)
}

// subscriptionSettings is every setting of a subscription.
var subscriptionSettings = setting.Table{}.With(
	setting.Definition{
		Name:    telemetry.Interval,
		Type:    setting.Int,
		Default: fmt.Sprint(telemetry.DefaultInterval.Milliseconds()),
		Valid:   setting.Within(100, 3_600_000),
		Help:    "Interval at which clients push metrics.",
	},
	setting.Definition{
		Name: telemetry.Match, Type: setting.List, Valid: setting.Rule{Check: telemetry.CheckMatch},
		Help: "List of attribute=regex conditions that a client must all match, such as client_id=orders-.*. " +
			"An empty list matches every client.",
	},
	setting.Definition{
		Name: telemetry.Metrics, Type: setting.List, Valid: setting.Anything,
		Help: "Name prefixes of the metrics that clients push, or * for all metrics.",
	},
)

func subscriptionSetting(name string) (*setting.Definition, bool) {
	return subscriptionSettings.Find(name)
}

func (h *configHandlers) describeSubscription(
	v *state.View,
	req *kmsg.DescribeConfigsRequest,
	r *kmsg.DescribeConfigsRequestResource,
) ([]kmsg.DescribeConfigsResponseResourceConfig, *fault) {
	if f := subscriptionConfigs.exists(v, r.ResourceName); f != nil {
		return nil, f
	}
	row, ok := v.Config(state.ClientMetrics, r.ResourceName)
	if !ok {
		row = &state.Config{}
	}
	var out []kmsg.DescribeConfigsResponseResourceConfig
	for _, def := range subscriptionSettings {
		if !wants(r, def.Name) {
			continue
		}
		from := synonym{def.Name, def.Default, kmsg.ConfigSourceDefaultConfig}
		value, set := row.Get(def.Name)
		if set {
			from = synonym{def.Name, value, kmsg.ConfigSourceClientMetricsConfig}
		}
		c := described(req, def.Name, kmsg.ConfigType(def.Type), def.Help, false, []synonym{from})
		if !set {
			c.ConfigSynonyms = c.ConfigSynonyms[:0] // Kafka lists no synonyms for these defaults
		}
		out = append(out, c)
	}
	return out, nil
}
