package migrate

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// reassignmentFile restores the replicas that absent brokers would have had of the internal topics. The swap moves it
// into the first log directory, where Kafka ignores it and Finish leaves it.
const reassignmentFile = "restore-internal-replicas.json"

func (rb *rollback) warnOfShrunkTopics(plan *kafkameta.Rollback, release kafkameta.Release, findings *Findings) {
	if len(plan.Shrunk) == 0 {
		return
	}
	var topics, absent []string
	for _, a := range plan.Shrunk {
		topics = append(topics, a.Topic)
		for _, b := range a.Replicas {
			if !slices.Contains(plan.WithLogs, b) && !slices.Contains(absent, fmt.Sprint(b)) {
				absent = append(absent, fmt.Sprint(b))
			}
		}
	}
	tool := shell.Program("kafka-reassign-partitions.sh")
	reassign := tool.With("--zookeeper", rb.Properties["zookeeper.connect"])
	if !release.Before("3.0") { // the tool has lost that option
		_, advertised := rb.interBroker()
		reassign = tool.With("--bootstrap-server", advertised.Address())
	}
	file := absolute(filepath.Join(rb.disks[0].source, reassignmentFile))
	remedy := fmt.Sprintf("the rollback writes a file that restores them. Once Kafka runs on broker %s, run %s",
		strings.Join(absent, " and "), reassign.With("--reassignment-json-file", file).Flag("--execute").Code())
	findings.warn(remedy, "only %d of the brokers take part, "+
		"so Kafka's groups and transactions have fewer replicas than they should, in %s",
		len(plan.WithLogs), strings.Join(slices.Compact(topics), " and "))
}

// exportReassignment adds reassignmentFile to a complete export, if it is needed.
func (rb *rollback) exportReassignment(shrunk []kafkameta.Assignment) error {
	if len(shrunk) == 0 {
		return nil
	}
	return writeJSON(rb.disks[0].work(exportDir, reassignmentFile), map[string]any{"version": 1, "partitions": shrunk})
}
