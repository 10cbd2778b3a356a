package health

import (
	"fmt"
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/partition"
)

// Shortages returns a finding for `cluster doctor` about each broker whose disk makes partitions that this
// one leads keep fewer records than Kafka would.
func (hm *Monitor) Shortages() []string { return describeShortages(hm.Parts.Shortages()) }

func describeShortages(shortages []partition.Shortage) (findings []string) {
	partitions := map[id.BrokerID][]string{}
	for _, s := range shortages {
		partitions[s.Broker] = append(partitions[s.Broker], fmt.Sprintf("%s-%d", s.Topic, s.Partition))
	}
	for _, b := range slices.Sorted(maps.Keys(partitions)) {
		slices.Sort(partitions[b])
		findings = append(findings, fmt.Sprintf("retention.bytes keeps fewer records than Kafka would in %s: %s. "+
			"They are larger in message format 2, and a disk of broker %d has no space for the difference. "+
			"Enlarge that disk, move replicas off it, lower the size limits of its other topics, or let the producers send batches.",
			display.Count(len(partitions[b]), "partition"), display.Abbreviate(partitions[b]), b))
	}
	return findings
}
