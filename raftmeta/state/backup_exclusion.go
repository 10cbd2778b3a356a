package state

import (
	"strings"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// ExcludedFromBackup reports whether backup.enable=false is in effect for a topic. A znode write
// can also set it on a tiered topic, where it is not: tiered records are the backup's objects.
func (v *View) ExcludedFromBackup(topic string) bool {
	disabled := strings.EqualFold(strings.TrimSpace(v.topicValue(topic, setting.BackupEnable.Name)), "false")
	if !disabled || v.meta.Level < BackupExclusionLevel {
		return false
	}
	t, ok := v.Topic(topic)
	if !ok || v.tiered(topic) {
		return false
	}
	for n := range t.Partitions {
		if row, ok := v.Tier(t.ID, n); ok && row.Start < row.End {
			return false
		}
	}
	return true
}
