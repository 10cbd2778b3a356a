package kafkameta

import (
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/transfer/kafkadefaults"
)

// weakKeys are the defaults of Kafka with which records are less durable than with barnabas's defaults.
var weakKeys = []string{"default.replication.factor", setting.MinInSyncReplicas.Broker, "strict.min.isr.enable",
	setting.UncleanLeaderElectionEnable.Broker}

// WeakSettings returns the settings of a migrated broker that weaken durability or leave incremental
// rebalancing off, whether they are defaults of the release or in its properties.
func WeakSettings(r Release, properties map[string]string) (weak []Default) {
	kept := KeptDefaults(r, properties)
	for _, d := range kafkadefaults.All {
		isInEffect := slices.Contains(kept, defaultOf(d)) || strings.EqualFold(properties[d.Key], d.Value)
		if isInEffect && slices.Contains(weakKeys, d.Key) {
			weak = append(weak, defaultOf(d))
		}
	}
	return append(weak, Default{setting.ClusterLegacyAssignmentKey, "client", "a rebalance stops all ZooKeeper-based members of a group"})
}
