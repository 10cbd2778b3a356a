package display

import (
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
)

// ReasonLoss names the /healthz reason for records that every replica lost. Like ReasonNoLeader, it
// is one node's share of what the doctor finds in the metadata.
const ReasonLoss = "lost records"

// Loss describes the loss of the offsets in [from, to), with its remedy.
func Loss(tp id.TopicPartition, from, to id.Offset) string {
	return fmt.Sprintf("%s-%d lost acknowledged records on every replica, from offset %d to at least %d, and new records reuse those offsets. "+
		"Check the disks, and produce the records again or restore a backup. Then end this report with %s",
		tp.Topic, tp.Partition, from, to-1, shell.Barnabas("topic repair", tp.Operand()).Code())
}

// Leaderless says which brokers a partition without a leader waits for, and how to stop waiting.
func Leaderless(tp id.TopicPartition, isr, eligible []id.BrokerID) string {
	var brokers []string
	for _, b := range slices.Concat(isr, eligible) {
		brokers = append(brokers, fmt.Sprint(b))
	}
	cause := "has no replica that is known to be complete."
	if len(brokers) > 0 {
		cause = fmt.Sprintf("waits for broker %s, because no other replica is known to have all acknowledged writes and deletions. "+
			"Nothing is lost if that broker returns: start it, or if it is running, see `barnabas cluster health` on it.",
			strings.Join(brokers, " or "))
	}
	return fmt.Sprintf("%s-%d %s To resume with the remaining records instead, free any full disks and run %s",
		tp.Topic, tp.Partition, cause, shell.Barnabas("topic elect", tp.Operand()).Flag("--unclean").Code())
}
