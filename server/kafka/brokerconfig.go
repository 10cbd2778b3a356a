package kafka

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// IsDynamicSetting reports whether a broker configuration key can be changed without a restart.
func IsDynamicSetting(key string) bool {
	_, ok := setting.Dynamic(key)
	return ok
}

// brokerConfigs are the dynamic broker settings. The resource name is a broker ID, or empty for the default
// of all brokers.
var brokerConfigs = configKind{
	entity: "brokers",
	row: func(name string) string {
		if name == "" {
			return state.AllBrokers
		}
		return name
	},
	exists: func(v *state.View, name string) *fault {
		if name == "" {
			return nil
		}
		n, err := strconv.ParseInt(name, 10, 32)
		if err != nil || n < 0 || name != strconv.FormatInt(n, 10) { // no broker would read "01"
			return faultOf(kerr.InvalidRequest, fmt.Sprintf(
				"invalid broker ID %s; use a number without a sign or leading zeros",
				clip(name)))
		}
		if _, ok := v.Broker(id.BrokerID(n)); !ok {
			return faultOf(kerr.InvalidRequest, fmt.Sprintf("broker %d is not registered", n))
		}
		return nil
	},
	setting: setting.Dynamic,
	check: func(set map[string]string) *fault {
		for _, name := range slices.Sorted(maps.Keys(set)) {
			if _, ok := setting.Dynamic(name); !ok {
				return faultOf(kerr.InvalidRequest, fmt.Sprintf(
					"%s is not a dynamic broker configuration; check the name, or set it in the configuration file and restart the broker",
					clip(name)))
			}
		}
		return checkConfigs(set, setting.Dynamic, "broker", kerr.InvalidRequest)
	},
}

// checkBrokerScope rejects a change that names one broker for a cluster-wide setting, which would be ignored.
func checkBrokerScope(entity string, entries []*statepb.ConfigEntry) *fault {
	for _, e := range entries {
		if def, known := setting.Dynamic(e.Name); known && def.ClusterWide && entity != state.AllBrokers {
			return faultOf(kerr.InvalidRequest, e.Name+" is a cluster-wide setting; set it as the default for all brokers")
		}
	}
	return nil
}

// brokerRow is the dynamic configuration of one broker, or the cluster-wide default.
type brokerRow struct {
	entries []state.KV
	source  kmsg.ConfigSource
}

// brokerRows always returns two rows, in order of precedence: the broker's own, and the cluster-wide default.
func brokerRows(v *state.View, broker id.BrokerID) []brokerRow {
	rows := []brokerRow{{source: kmsg.ConfigSourceDynamicBrokerConfig}, {source: kmsg.ConfigSourceDynamicDefaultBrokerConfig}}
	for i, name := range []string{strconv.Itoa(int(broker)), state.AllBrokers} {
		if row, ok := v.Config("brokers", name); ok {
			rows[i].entries = row.Entries
		}
	}
	return rows
}
