package kafkarelease

import (
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/setting"
)

// weakKeys are the sourceDefaults with which records are less durable than with barnabas's defaults.
var weakKeys = []string{"default.replication.factor", setting.MinInSyncReplicas.Broker, "strict.min.isr.enable",
	setting.UncleanLeaderElectionEnable.Broker}

// WeakSettings returns the settings of a migrated broker that weaken durability or leave incremental
// rebalancing off, whether they are defaults of the release or in its properties.
func WeakSettings(r Release, properties map[string]string) (weak []Default) {
	kept := KeptDefaults(r, properties)
	for _, d := range sourceDefaults {
		isInEffect := slices.Contains(kept, d.Default) || strings.EqualFold(properties[d.Key], d.Value)
		if isInEffect && slices.Contains(weakKeys, d.Key) {
			weak = append(weak, d.Default)
		}
	}
	return append(weak, Default{setting.ClusterLegacyAssignmentKey, "client", "a rebalance stops all ZooKeeper-based members of a group"})
}
