package kafkameta

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// subscriber is a group with one Kafka-protocol member, and no offsets.
func subscriber(protocolType, topic string) Group {
	subscription := kmsg.ConsumerMemberMetadata{Topics: []string{topic}}
	member := &state.Member{ID: "m", Protocols: []state.GroupProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}}}
	return Group{Generation: 1, ProtocolType: protocolType, Protocol: "range", Leader: "m", Members: []*state.Member{member}}
}

func TestSidesAreSeparateIfBothUseACommonTopic(t *testing.T) {
	const dir, registration = "/kafka/consumers/g", "/kafka/consumers/g/ids/g_a"
	offsetZnode := znodes{dir + "/ids": "", dir + "/offsets/events/0": "23"}
	reader := znodes{registration: `{"version":1,"subscription":{"events":1},"pattern":"static"}`, dir + "/owners/other": ""}
	filter := `{"version":1,"subscription":{"e.*":1},"pattern":"white_list"}`
	committer := Group{Offsets: offsetAt(5, writtenMs)}
	for name, tc := range map[string]struct {
		zooKeeper  znodes
		persistent bool // the registration
		kafka      Group
		separate   bool
	}{
		"offsets on both sides":   {zooKeeper: offsetZnode, kafka: committer, separate: true},
		"equal and years old":     {zooKeeper: offsetZnode, kafka: Group{Offsets: offsetAt(23, 1)}, separate: true},
		"a serialized offset":     {zooKeeper: znodes{dir + "/ids": "", dir + "/offsets/events/0": "\xac\xed"}, kafka: committer, separate: true},
		"different partitions":    {zooKeeper: znodes{dir + "/ids": "", dir + "/offsets/events/1": "23"}, kafka: committer, separate: true},
		"a pending offset":        {zooKeeper: offsetZnode, kafka: Group{Pending: map[int64][]Offset{2001: offsetAt(5, 1)}}, separate: true},
		"members on both sides":   {zooKeeper: reader, kafka: subscriber("consumer", "events"), separate: true},
		"a filter that matches":   {zooKeeper: znodes{registration: filter, dir + "/owners/events": ""}, kafka: subscriber("consumer", "events"), separate: true},
		"a znode and a member":    {zooKeeper: offsetZnode, kafka: subscriber("consumer", "events"), separate: true},
		"a stopped Kafka member":  {zooKeeper: reader, kafka: Group{Generation: 2, Offsets: offsetAt(5, writtenMs)}, separate: true},
		"offsets.storage=kafka":   {zooKeeper: reader, kafka: committer},
		"offsets in other topics": {zooKeeper: znodes{dir + "/ids": "", dir + "/offsets/other/0": "23"}, kafka: committer},
		"members of other topics": {zooKeeper: reader, kafka: subscriber("consumer", "other")},
		"a filter that does not":  {zooKeeper: znodes{registration: filter, dir + "/offsets/events": ""}, kafka: subscriber("consumer", "events")},
		"a leftover registration": {zooKeeper: reader, persistent: true, kafka: subscriber("consumer", "events")},
		"no consumer protocol":    {zooKeeper: offsetZnode, kafka: subscriber("connect", "events")},
		"no offset in Kafka":      {zooKeeper: offsetZnode, kafka: Group{Offsets: offsetAt(-1, writtenMs+1)}},
	} {
		t.Run(name, func(t *testing.T) {
			tree := sourceTree(tc.zooKeeper)
			if tc.zooKeeper[registration] != "" {
				changeZnode(tree, registration, func(n *zkclient.Node) { n.Ephemeral = !tc.persistent })
			}
			in := sourceInput(t, tree)
			in.Cluster = throughJSON(t, in.Cluster)
			tc.kafka.Name = "g"
			in.Coordinators[0].Groups = []Group{tc.kafka}
			r, err := Build(in)
			check(t, err)
			equal(t, "separate", r.View.SidesSeparate("g"), tc.separate)
			equal(t, "listed", strings.Join(r.Separate, "") == "g", tc.separate)
			equal(t, "reported", mentions(r.Findings, "legacy.sides=separate): g"), tc.separate)
			if tc.zooKeeper[dir+"/offsets/events/0"] == "23" {
				o, _ := r.View.ZooKeeperOffset("g", "events", 0)
				equal(t, "offset in ZooKeeper", o.Offset, 23)
			}
		})
	}
}

// Kafka 1.1 keeps offsets for a day, so a weekly job has only its znodes at the migration.
func TestJobWithOnlyZnodesKeepsItsProgress(t *testing.T) {
	const at = "/consumers/weekly/offsets/events/0"
	in := sourceInput(t, sourceTree(znodes{"/kafka" + at: "50", "/kafka/consumers/empty/offsets/events": "",
		"/kafka/consumers/leftover/offsets/deleted/0": "7"}))
	r, err := Build(in)
	check(t, err)
	equal(t, "separate groups", strings.Join(r.Separate, " "), "weekly")
	equal(t, "reported", mentions(r.Findings, "legacy.sides=separate): weekly"), true)

	s := adopt(t, in)
	s.apply(`commit_offsets{group:"weekly" generation:-1 items{topic:"events" offset:100}}`)
	progress, _ := s.View().ZooKeeperOffset("weekly", "events", 0)
	equal(t, "the job's progress after an automatic commit", progress.Offset, 50)
}

func TestSeparateSidesSurviveAdoptionAndRollback(t *testing.T) {
	const at = "/consumers/old/offsets/events/0"
	in := sourceInput(t, sourceTree(nil))
	in.Coordinators[0].Transactions = nil
	in.Coordinators[0].Groups = []Group{{Name: "old", Offsets: offsetAt(5, writtenMs-1)}}
	s := adopt(t, in)
	z, _ := s.View().Znode(at)
	equal(t, "znode", string(z.Data), "23")
	equal(t, "version of the znode", z.Stat.Version, 3)
	equal(t, "offset in Kafka's store", s.offset("old").Offset, 5)

	s.apply(`set_znode{path:"`+at+`" data:"30" version:3}`, `commit_offsets{group:"old" generation:-1 items{topic:"events" offset:8}}`)
	r := s.plan(in.Cluster, "1.1.1")
	equal(t, "znode after the rollback", string(r.Znodes["/kafka"+at].Data), "30")
	var value kmsg.OffsetCommitValue
	batches := r.Batches[OffsetsTopic][0]
	check(t, value.ReadFrom(batches[len(batches)-1].Records[0].Value))
	equal(t, "offset after the rollback", value.Offset, 8)
	equal(t, "the setting is reported as lost", mentions(r.Findings, "legacy.sides"), false)
}

func TestRollbackNamesTheConsumersOfASeparateGroup(t *testing.T) {
	const registration = "/kafka/consumers/old/ids/old_a"
	tree := sourceTree(znodes{registration: `{"version":1,"subscription":{"events":1},"pattern":"static"}`})
	tree.Sessions = map[int64]int32{7: 6000}
	changeZnode(tree, registration, func(n *zkclient.Node) { n.Ephemeral, n.Session = true, 7 })
	in := sourceInput(t, tree)
	in.Coordinators[0].Groups = []Group{{Name: "old", Offsets: offsetAt(5, writtenMs)}}
	equal(t, "restart", restarts(adopt(t, in).plan(in.Cluster, "1.1.1"), "ZooKeeper-based consumers of these groups: old"), true)
}
