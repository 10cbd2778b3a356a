package kafkameta

import (
	"strconv"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
)

func TestBuildWarnsOnlyOfWhatApplies(t *testing.T) {
	openBy := func(producer int64) func(*Input) {
		return func(in *Input) { in.Logs[1][0].Open = []log.OpenTransaction{{ProducerID: producer}} }
	}
	limitAbovePartitions := func(room int) func(*Input) {
		return func(in *Input) {
			in.Properties = map[string]string{"max.partitions": strconv.Itoa(in.Cluster.Counts().Partitions + room)}
		}
	}
	leaderHasCommitted := func(highWatermark id.Offset) func(*Input) {
		return func(in *Input) { in.Logs[1] = eventsLog(40, highWatermark) }
	}
	groupNamed := func(name string) func(*Input) {
		return func(in *Input) { in.Coordinators[0].Groups[0].Name = name }
	}
	for warning, c := range map[string]struct{ warned, harmless func(*Input) }{
		"hanging transactions":            {openBy(2002), openBy(2001)},
		"has reached max.partitions":      {limitAbovePartitions(0), limitAbovePartitions(1)},
		"end below their high watermark":  {leaderHasCommitted(41), leaderHasCommitted(40)},
		"does not accept these group ids": {groupNamed(state.GroupName(strings.Repeat("\x00", state.MaxText))), groupNamed("g")},
	} {
		warns := func(change func(*Input)) bool {
			in := sourceInput(t, sourceTree(nil))
			change(&in)
			r, err := Build(in)
			check(t, err)
			return mentions(r.Findings, warning)
		}
		if !warns(c.warned) {
			t.Errorf("no warning says %q", warning)
		}
		if warns(c.harmless) {
			t.Errorf("a needless warning says %q", warning)
		}
	}
}

// A rehearsal sees one broker's logs, while Kafka still writes them.
func TestRehearsalAcceptsMissingLogsAndOpenTransactions(t *testing.T) {
	in := sourceInput(t, sourceTree(nil))
	in.Rehearsal = true
	in.Logs = map[id.BrokerID][]kafkalog.Summary{1: eventsLog(40, 38)}
	in.Logs[1][0].Open = []log.OpenTransaction{{ProducerID: 2002}}
	in.Coordinators = nil
	r, err := Build(in)
	check(t, err)
	equal(t, "a warning of hanging transactions", mentions(r.Findings, "hanging"), false)
}
