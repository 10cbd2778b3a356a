package migrate

import (
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/messageset"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

func TestRollbackForgetsExclusions(t *testing.T) {
	for p, want := range map[phase][]string{prepared: {"a"}, rolledBack: nil} {
		h := &Host{Site: &Site{record: record{Phase: p}}}
		expectEqual(t, h.remembered(nil, []string{"a"}), want)
	}
}

func TestTopicWithTheNameOfTheHomeBlocksTheAdoption(t *testing.T) {
	for _, c := range []*kafkameta.Cluster{
		{Topics: []kafkameta.Topic{{Name: homeTopic}}},
		{Excluded: []string{homeTopic}},
	} {
		in := &inspection{cluster: c}
		(&Host{Site: &Site{}}).newPlanner().excludeTopics(in)
		expectError(t, in.findings.Err(), "the migration's own directories")
	}
}

func TestOnlyAnExistingSegmentOfAnAssignedReplicaIsGivenUp(t *testing.T) {
	h := hostIn(t, prepared)
	putFile(t, "", h.disks[0].source, "a-0", "notes")
	for key, accepted := range map[string]bool{
		"a-0/" + segment: true, "a-0/00000000000000000009.log": false, "b-0/" + segment: false,
		"a-0/notes": false,
	} {
		in := inspectionOf(kafkameta.Partition{Replicas: []id.BrokerID{1}})
		h.CorruptSegments = []string{key}
		h.newPlanner().excludeCorrupt(in)
		expectEqual(t, slices.Contains(in.plan.CorruptSegments, key), accepted)
		expectEqual(t, in.findings.Err() == nil, accepted)
	}
}

func TestLostBrokerIsRetiredOnlyIfItCannotHaveLed(t *testing.T) {
	type ids = []id.BrokerID
	ledByLost := kafkameta.Partition{Replicas: ids{1, 9}, Leader: 9}
	retiredBefore := plan{Retired: ids{9}}
	for name, c := range map[string]struct {
		partition  kafkameta.Partition
		record     record
		registered []kafkameta.Broker
		retired    bool
	}{
		"no replica":        {partition: kafkameta.Partition{Replicas: ids{1}, Leader: id.NoBroker}, retired: true},
		"leader":            {partition: ledByLost},
		"still registered":  {registered: []kafkameta.Broker{{ID: 9}}},
		"at prepare":        {partition: ledByLost, record: record{plan: retiredBefore}, retired: true},
		"before a rollback": {partition: ledByLost, record: record{Phase: rolledBack, plan: retiredBefore}},
	} {
		h := &Host{Site: &Site{record: c.record}, Without: ids{9}}
		source := inspectionOf(c.partition).cluster
		source.Brokers = c.registered
		if got := h.newPlanner().retiredBrokers(source); (len(got) > 0) != c.retired {
			t.Errorf("%s: the retired brokers are %v", name, got)
		}
	}
}

func TestLostFollowerLeavesTheLeaderInPlace(t *testing.T) {
	type ids = []id.BrokerID
	in := inspectionOf(kafkameta.Partition{Replicas: ids{1, 2, 9}, ISR: ids{9, 1, 2}, Leader: 2})
	(&Host{Site: &Site{}, Without: ids{9}, AcceptDataLoss: true}).newPlanner().excludeLost(in)
	expectEqual(t, in.cluster.Topics[0].Partitions[0].Leader, 2)
	expectEqual(t, in.findings, nil)
}

func TestRetiredBrokerThatHasLedAgainRequiresConsent(t *testing.T) {
	type ids = []id.BrokerID
	h := &Host{Site: &Site{record: record{plan: plan{Retired: ids{9}}}}, Without: ids{9}}
	in := inspectionOf(kafkameta.Partition{Replicas: ids{1, 9}, ISR: ids{9}, Leader: 9})
	h.newPlanner().excludeLost(in)
	expectError(t, in.findings.Err(), "--accept-data-loss")
}

func TestRememberedCorruptSegmentIsStillGivenUp(t *testing.T) {
	h := hostIn(t, prepared)
	h.record.CorruptSegments = []string{"a-0/" + segment, "a-0/00000000000000000009.log"}
	in := inspectionOf(kafkameta.Partition{Replicas: []id.BrokerID{1}})
	h.newPlanner().excludeCorrupt(in)
	noError(t, in.findings.Err())
	expectEqual(t, in.plan.CorruptSegments, []string{"a-0/" + segment})
}

func TestReplicatedSegmentIsGivenUpOnlyIfItWasWrittenDamaged(t *testing.T) {
	key := "a-0/" + segment
	intact, damaged := string(messageset.Message(0, 0, 0, nil)), string(messageset.Damaged(0, 0))
	for name, c := range map[string]struct {
		content  string
		record   record
		accepted bool
	}{
		"intact":                     {content: intact},
		"damaged":                    {content: damaged, accepted: true},
		"accepted at prepare":        {content: intact, record: record{Phase: prepared, plan: plan{CorruptSegments: []string{key}}}, accepted: true},
		"accepted before a rollback": {content: intact, record: record{Phase: rolledBack, plan: plan{CorruptSegments: []string{key}}}},
	} {
		h := hostIn(t, prepared)
		h.record = c.record
		h.CorruptSegments = []string{key}
		putFile(t, c.content, h.disks[0].source, "a-0", segment)
		in := inspectionOf(kafkameta.Partition{Replicas: []id.BrokerID{1, 2}})
		h.newPlanner().excludeCorrupt(in)
		if slices.Contains(in.plan.CorruptSegments, key) != c.accepted || (in.findings.Err() == nil) != c.accepted {
			t.Errorf("%s: gave up %v, with the findings %v", name, in.plan.CorruptSegments, in.findings)
		}
	}
}
