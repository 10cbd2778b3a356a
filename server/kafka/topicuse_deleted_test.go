package kafka

import (
	"testing"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func TestUseOfATopicIsReportedDuringItsDeleteDelay(t *testing.T) {
	var log useLog
	f := startReal(t, log.configure)
	f.meta.mustApply(t, createT())
	produceResult(f.dial(t), produceOne(9, 1, "t", 0, batch(t, "a")))
	f.meta.mustApply(t, &statepb.Command{Body: &statepb.Command_DeleteTopic{DeleteTopic: &statepb.DeleteTopic{Name: "t", DefaultDelayMs: 3600_000}}})
	f.ReportTopicUse()
	if uses := log.take(); len(uses) != 1 || uses[0].Topic != "t" {
		t.Errorf("%+v", uses)
	}
}
