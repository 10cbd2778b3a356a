package health

import (
	"errors"
	"fmt"

	"github.com/barnabas-mq/barnabas/partition"
)

// maxUncleanableFindings limits the findings of one broker, because a full disk fails all its compactions.
const maxUncleanableFindings = 5

// UncleanableLogs returns a sentence for `cluster doctor` about each log whose compaction keeps failing.
func (hm *Monitor) UncleanableLogs() []string { return describeUncleanable(hm.Parts.Uncleanable()) }

func describeUncleanable(logs []partition.Uncleanable) (findings []string) {
	for _, l := range logs[:min(len(logs), maxUncleanableFindings)] {
		remedy := "That batch cannot be decoded. Copy the records that you need, " +
			"set cleanup.policy=compact,delete and retention.ms=-1, and delete everything up to the batch's end with `barnabas topic trim`."
		if errors.Is(l.Err, partition.ErrStorage) {
			remedy = "Free disk space if it is short. Otherwise see `barnabas cluster health` for a failed disk or a corrupt log."
		}
		findings = append(findings,
			fmt.Sprintf("Compaction of %s-%d keeps failing, so its log grows: %v. %s", l.Topic, l.Partition, l.Err, remedy))
	}
	if more := len(logs) - maxUncleanableFindings; more > 0 {
		findings = append(findings, fmt.Sprintf("Compaction keeps failing for %d more of its partitions. Its log names them.", more))
	}
	return findings
}
