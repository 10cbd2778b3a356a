package kafkameta

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
)

// These tests adopt the Kafka cluster of fixture_test.go, change it with metadata commands in
// protobuf text format (apply), and check what a rollback gives back to Kafka.

func (s running) plan(source *Cluster, release Release) *Rollback {
	s.t.Helper()
	r, err := PlanRollback(s.View(), RollbackInput{Source: source, Release: release, Now: time.Now()})
	check(s.t, err)
	return throughJSON(s.t, r)
}

func TestCoordinatorsSurviveRollbackAndAdoption(t *testing.T) {
	for _, release := range releases {
		in := sourceInput(t, sourceTree(nil))
		first, dir := adopt(t, in), t.TempDir()
		r := first.plan(in.Cluster, release)
		_, err := kafkalog.Export(t.Context(), dir, nil, r.Logs(0), kafkalog.ExportOptions{})
		check(t, err)
		in.Coordinators[0], err = ReadCoordinatorState(t.Context(), in.Cluster, 0, []string{dir})
		check(t, err)
		second := adopt(t, in)
		equal(t, "offset", second.offset("live").Offset, 17)
		equal(t, "metadata", second.offset("live").Metadata, "note")
		want, _ := first.View().Group("live")
		if got, _ := second.View().Group("live"); !release.Before("0.9") {
			equal(t, "group", got, want)
		}
		equal(t, "transactions are reported", mentions(r.Findings, "transactional ids"), release.Before("0.11"))
		if !release.Before("0.11") {
			second.apply(`end_transaction{id:"tx" producer:2001 epoch:4 commit:true}`)
			equal(t, "pending offset", second.offset("live").Offset, 31)
		}
	}
}

func TestRollbackFitsTheRelease(t *testing.T) {
	in := sourceInput(t, sourceTree(znodes{"/kafka/consumers/reset/ids": ""}))
	s := adopt(t, in)
	s.apply(`set_config{type:"topics" name:"events" entries{name:"compression.type" value:"zstd"}}`,
		`set_config{type:"brokers" name:"<default>" entries{name:"log.retention.bytes" value:"77"}}`,
		`commit_offsets{group:"reset" generation:-1 items{topic:"events" offset:8}}`,
		`create_znode{path:"/kafka-acl-extended"}`, `create_znode{path:"/kafka-acl-extended/prefixed"}`, `create_znode{path:"/kafka-acl-extended/prefixed/Topic"}`,
		`create_znode{path:"/kafka-acl-extended/prefixed/Topic/e" data:'{"version":1,"acls":[{"principal":"User:x","permissionType":"Deny","operation":"Read","host":"*"}]}'}`)
	for release, want := range map[Release]string{"0.8.2.2": `"retention.bytes":"77","retention.ms":"` + unlimited + `"`, "1.1.1": `"retention.ms":"-1"`,
		"2.8.2": `"compression.type":"zstd","retention.ms":"-1"`} {
		r := s.plan(in.Cluster, release)
		equal(t, "settings", string(r.Znodes["/kafka/config/topics/events"].Data), `{"version":1,"config":{`+want+`}}`)
		equal(t, "offset that a tool reset", string(r.Znodes["/kafka/consumers/reset/offsets/events/0"].Data), "8")
		equal(t, "zstd is reported", mentions(r.Findings, "left out: compression.type of topic events"), release != "2.8.2")
		equal(t, "the ACL is reported", mentions(r.Findings, "deny access"), release != "2.8.2")
		equal(t, "the ACL is written", r.Znodes["/kafka/kafka-acl-extended/prefixed/Topic/e"].Data != nil, release == "2.8.2")
	}
	in.Cluster.ClusterID = "another"
	_, err := PlanRollback(s.View(), RollbackInput{Source: in.Cluster, Release: "1.1.1"})
	fails(t, err, "start the original ensemble")
}

func TestTieredTopicBlocksRollback(t *testing.T) {
	in := sourceInput(t, sourceTree(nil))
	s := adopt(t, in)
	s.apply(`set_config{type:"topics" name:"events" entries{name:"remote.storage.enable" value:"true"}}`)
	fails(t, blockers(s.plan(in.Cluster, "2.8.2").Findings), "tiered topics: events")
}

func TestRollbackToleratesAnyStartOrder(t *testing.T) {
	for _, present := range [][]id.BrokerID{{0, 1, 2}, {1, 2}} {
		in := sourceInput(t, sourceTree(nil))
		r, err := PlanRollback(adopt(t, in).View(), RollbackInput{Source: in.Cluster, Release: "0.10.2", Present: present, RaisesReplicas: true})
		check(t, err)
		events, _ := findTopic(r.Topics, "events")
		offsets, _ := findTopic(r.Topics, OffsetsTopic)
		equal(t, "ISR", events.Partitions[0].ISR, present)
		equal(t, "leader", events.Partitions[0].Leader, 1) // as in Kafka
		equal(t, "ISR of the offsets", offsets.Partitions[0].ISR, present)
		equal(t, "clean elections only", strings.Contains(string(r.Znodes["/kafka/config/topics/events"].Data), `"unclean.leader.election.enable":"false"`), len(present) < 3)
	}
}

func TestRollbackToAnOldFormatHasNoLeaderEpochs(t *testing.T) {
	in, dir := sourceInput(t, sourceTree(nil)), t.TempDir()
	in.Coordinators[0].Groups[0].Offsets[0].LeaderEpoch = 12
	r, err := PlanRollback(adopt(t, in).View(), RollbackInput{Source: in.Cluster, Release: "3.9", Now: in.Now,
		Properties: map[string]string{"inter.broker.protocol.version": "2.8", formatKey: "0.10.2"}})
	check(t, err)
	equal(t, "format", r.Formats["events"].Magic, 1)
	_, err = kafkalog.Export(t.Context(), dir, nil, r.Logs(0), kafkalog.ExportOptions{})
	check(t, err)
	coordinator, err := ReadCoordinatorState(t.Context(), in.Cluster, 0, []string{dir})
	check(t, err)
	equal(t, "committed epoch", coordinator.Groups[0].Offsets[0].LeaderEpoch, -1)
}

// planWith plans a rollback to a release with an inter.broker.protocol.version, which may be empty.
func (s running) planWith(source *Cluster, release, protocol Release, present ...id.BrokerID) *Rollback {
	s.t.Helper()
	r, err := PlanRollback(s.View(), RollbackInput{Source: source, Release: release, Present: present, RaisesReplicas: true,
		Properties: map[string]string{"inter.broker.protocol.version": string(protocol)}})
	check(s.t, err)
	return r
}

func TestRollbackWritesTopicIDsAndZstdOnlyWhereKafkaUsesThem(t *testing.T) {
	in := sourceInput(t, sourceTree(nil))
	s := adopt(t, in)
	withIDs, empty := *in.Cluster, *in.Cluster
	withIDs.HasTopicIDs = true
	empty.Topics = nil
	for name, c := range map[string]struct {
		source            *Cluster
		release, protocol Release
		topicIDs, zstd    bool
	}{
		"source with IDs":        {&withIDs, "2.8", "", true, true},
		"source without IDs":     {in.Cluster, "2.8", "", false, true},
		"empty source":           {&empty, "2.8", "", true, true},
		"old protocol":           {&empty, "2.8", "2.0", false, false},
		"protocol above release": {&empty, "1.1", "2.8", false, false},
	} {
		r := s.planWith(c.source, c.release, c.protocol)
		contains := func(at, text string) bool { return strings.Contains(string(r.Znodes[at].Data), text) }
		equal(t, name+": ID in the topic's znode", contains(eventsPath, "topic_id"), c.topicIDs)
		equal(t, name+": ID kept for the next adoption", contains("/kafka"+rollbackPath, "events"), !c.topicIDs)
		equal(t, name+": zstd", r.Formats["events"].Zstd, c.zstd)
		equal(t, name+": the offsets have a topic", r.Partition(OffsetsTopic, 0).Leader != id.NoBroker, true)
	}
}

func TestTopicIDsForTheNextAdoptionFitIntoOneZnode(t *testing.T) {
	p := &planner{Rollback: &Rollback{Znodes: map[string]zkclient.Node{}}, findings: findings{},
		Source: &Cluster{}, view: state.New().View()}
	for i := range 5000 {
		p.Topics = append(p.Topics, Topic{Name: fmt.Sprintf("%0249d", i)})
	}
	p.putCounters()
	equal(t, "the znode fits", len(p.Znodes[rollbackPath].Data) <= maxZnodeBytes, true)
}

func TestRollbackPlacesLeadersAndInternalLogsOnBrokersThatReturn(t *testing.T) {
	type ids = []id.BrokerID
	in := sourceInput(t, sourceTree(nil))
	s := adopt(t, in)
	r := s.planWith(in.Cluster, "1.1", "")
	equal(t, "logs of a broker without internal replicas", r.Logs(3), nil)
	equal(t, "leaders", ids{r.Partition("events", -1).Leader, r.Partition("events", 0).Leader, r.Partition("events", 1).Leader}, ids{-1, 1, -1})
	equal(t, "leader instead of an absent one", s.planWith(in.Cluster, "1.1", "", 0, 2).Partition("events", 0).Leader, 0)
	fails(t, blockers(s.planWith(in.Cluster, "1.1", "", 2).Findings), "only brokers that are not rolled back")
	equal(t, "coordinator without any broker", s.planWith(in.Cluster, "1.1", "", 9).Partition(OffsetsTopic, 0).Leader, -1)

	in.Nodes = in.Nodes[1:] // broker 0 keeps its assignments without being adopted
	equal(t, "logs of an unadopted broker", adopt(t, in).planWith(in.Cluster, "1.1", "").Logs(0), nil)
}

func TestRemoteRecordsBlockRollbackWithoutTheSetting(t *testing.T) {
	in := sourceInput(t, sourceTree(nil))
	s := adopt(t, in)
	topic, _ := s.View().Topic("events")
	row, _ := s.View().Partition("events", 0)
	s.apply(fmt.Sprintf(`level:8 commit_tiers{partitions{topic_id:%s leader_epoch:%d recovered:true
		tier{end:9 bytes:9 manifest:"m"}}}`, strconv.QuoteToASCII(string(topic.ID[:])), row.LeaderEpoch))
	fails(t, blockers(s.plan(in.Cluster, "2.8.2").Findings), "tiered topics: events")
}

func TestKafkaContinuesAboveTheProducerIDsOfBarnabas(t *testing.T) {
	in := sourceInput(t, sourceTree(nil))
	s := adopt(t, in)
	s.apply(`allocate_producer_ids{count:500}`)
	var block producerIDsDoc
	check(t, json.Unmarshal(s.plan(in.Cluster, "1.1.1").Znodes["/kafka"+producerIDsPath].Data, &block))
	equal(t, "last producer ID", block.End, 3499)
}

func TestInternalTopicReturnsCompactedIfKafkaHadOrNeedsIt(t *testing.T) {
	in := sourceInput(t, sourceTree(nil))
	in.Coordinators[0].Transactions = nil
	s := adopt(t, in)
	config := string(s.plan(in.Cluster, "1.1.1").Znodes["/kafka/config/topics/"+TransactionsTopic].Data)
	equal(t, config, strings.Contains(config, `"compact"`) && strings.Contains(config, cleanElections), true)

	s.apply(`create_topic{name:"__transaction_state" topic_id:"0123456789abcdef" assignments{replicas:[0]}}`)
	in.Cluster.Topics = slices.DeleteFunc(in.Cluster.Topics, func(t Topic) bool { return t.Name == TransactionsTopic })
	r := s.plan(in.Cluster, "1.1.1")
	equal(t, "leader", r.Partition(TransactionsTopic, 0).Leader, id.NoBroker)
	equal(t, "a client's topic of that name is reported", mentions(r.Findings, TransactionsTopic), true)
}
