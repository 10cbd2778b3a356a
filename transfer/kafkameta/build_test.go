package kafkameta

import (
	"bytes"
	"math"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
)

// The fixture (fixture_test.go) is a Kafka cluster with the partition events-0 on brokers 0 to 2.
// Group "old" has offset 23 in ZooKeeper. Group "live" has offset 17 in Kafka, and offset 31
// pending in the open transaction "tx". adopt runs Build and loads the result into a state machine.
// eventsLog takes a log end offset and a high watermark.

func TestBlockers(t *testing.T) {
	for want, more := range map[string]znodes{
		"in progress: /kafka/admin/reassign":     {"/kafka/admin/reassign_partitions": "{}"},
		"in progress: events-0":                  {eventsPath: `{"version":2,"partitions":{"0":[0,1,2]},"adding_replicas":{"0":[2]}}`},
		"marked for deletion: events":            {"/kafka/admin/delete_topics/events": ""},
		"KRaft":                                  {"/kafka/migration": "{}"},
		"partition 0 has the replicas []":        {eventsPath: `{"partitions":{"1":[0]}}`},
		"malformed: /kafka/config/topics/events": {"/kafka/config/topics/events": "{"},
		"malformed: /kafka/kafka-acl/Topic/t":    {"/kafka/kafka-acl/Topic/t": "["},
		"tiered storage":                         {"/kafka/config/topics/events": `{"config":{"remote.storage.enable":"true"}}`},
		"ssl.key.password of broker 1":           {"/kafka/config/brokers/1": `{"config":{"listener.name.a.ssl.key.password":"x"}}`},
		"alias of /: /manager":                   {"/manager": ""},
		"alias of /: /consumers":                 {"/consumers/g/offsets/t/0": "1"},
	} {
		_, err := Build(sourceInput(t, sourceTree(more)))
		fails(t, err, want)
	}
	harmless := sourceInput(t, sourceTree(znodes{"/kafka/admin/delete_topics/gone": "", "/brokers/ids": ""}))
	equal(t, "findings", harmless.Cluster.Findings, nil)
	_, err := Parse(sourceTree(nil), "")
	fails(t, err, "there is one under /kafka")

	in := sourceInput(t, sourceTree(nil))
	in.Coordinators, in.Logs[1] = nil, nil
	_, err = Build(in)
	fails(t, err, "broker 1 was the last leader of partitions whose logs are missing: events-0")
	fails(t, err, "__consumer_offsets-0, __transaction_state-0")
}

func TestBuildIsDeterministic(t *testing.T) {
	want := snapshotOf(t, sourceInput(t, sourceTree(nil)))
	for range 5 {
		in := throughJSON(t, sourceInput(t, throughJSON(t, sourceTree(nil))))
		slices.Reverse(in.Nodes)
		if !bytes.Equal(snapshotOf(t, in), want) {
			t.Fatal("equal input gave different snapshots")
		}
	}
}

func TestCountersContinue(t *testing.T) {
	in := sourceInput(t, sourceTree(nil))
	v := adopt(t, in).View()
	p, _ := v.Partition("events", 0)
	if _, epoch := v.Controller(); epoch <= 5000 || p.LeaderEpoch <= 70000 || v.NextProducerID() < 3000 || v.ZXID() <= sourceZxid+10<<32 {
		t.Errorf("controller epoch %d, leader epoch %d, producer id %d, zxid %#x", epoch, p.LeaderEpoch, v.NextProducerID(), v.ZXID())
	}
	l := &in.Logs[2][0] // as after ZooKeeper was restored from a backup
	l.LastEpoch, l.MaxProducerID, l.MaxCoordinatorEpoch = 80000, 9000, 6000
	v = adopt(t, in).View()
	p, _ = v.Partition("events", 0)
	if _, epoch := v.Controller(); epoch <= 6000 || p.LeaderEpoch <= 80000 || v.NextProducerID() <= 9000 {
		t.Errorf("controller epoch %d, leader epoch %d, producer id %d", epoch, p.LeaderEpoch, v.NextProducerID())
	}
}

func TestAuthoritativeReplica(t *testing.T) {
	for name, c := range map[string]struct {
		state string
		log1  []kafkalog.Summary
		isr   []id.BrokerID
	}{
		"identical follower":               {leaderState(1, 3, "1,0"), eventsLog(40, 38), []id.BrokerID{1, 0}},
		"identical, but outside the ISR":   {leaderState(1, 3, "1"), eventsLog(40, 38), []id.BrokerID{1}},
		"leader has just the committed":    {leaderState(1, 3, "1,0"), eventsLog(35, 30), []id.BrokerID{1}},
		"follower is behind":               {leaderState(1, 3, "1,0"), eventsLog(45, 38), []id.BrokerID{1}},
		"follower has an uncommitted tail": {leaderState(1, 3, "1,0"), eventsLog(36, 30), []id.BrokerID{1}},
		"leader lost committed records":    {leaderState(1, 3, "1,0"), eventsLog(20, 38), []id.BrokerID{0}},
		"last of the ISR":                  {leaderState(-1, 3, "1"), eventsLog(20, 20), []id.BrokerID{1}},
		"empty ISR":                        {leaderState(-1, 3, ""), eventsLog(39, 39), []id.BrokerID{1}},
	} {
		in := sourceInput(t, sourceTree(znodes{eventsPath + "/partitions/0/state": c.state}))
		in.Logs[1] = c.log1
		s := adopt(t, in)
		s.apply(`register_broker{directory_id:"d2" wanted_id:2 max_level:99 keeps_log:true}`, `register_broker{directory_id:"d0" max_level:99 keeps_log:true}`,
			`register_broker{directory_id:"d1" wanted_id:1 max_level:99 keeps_log:true}`)
		p, _ := s.View().Partition("events", 0)
		equal(t, name+": ISR", p.ISR, c.isr)
		equal(t, name+": leader", p.Leader, c.isr[0])
	}
}

func TestZnodeBecomesAnOffset(t *testing.T) {
	o := adopt(t, sourceInput(t, sourceTree(nil))).offset("old")
	equal(t, "origin", o.Origin, state.FromZnode)
	equal(t, "offset", o.Offset, 23)
}

func TestRetentionIsNotShortened(t *testing.T) {
	const month = 30 * 24 * 3600 * 1000
	in := sourceInput(t, sourceTree(nil))
	in.Properties = map[string]string{"log.retention.bytes": "1000"}
	in.Logs[1][0].SourceBytes, in.Logs[1][0].Bytes = 200, 300
	in.Coordinators[0].Groups[0].Offsets[0].ExpireMs = in.Now.UnixMilli() + month
	s := adopt(t, in)
	c, _ := s.View().Config("topics", "events")
	equal(t, "settings, although conversion has grown the log", c.Entries, []state.KV{{Name: "retention.ms", Value: "-1"}})
	equal(t, "offset retention", s.offset("live").RetentionMs, month)
}

func TestClientsContinue(t *testing.T) {
	s := adopt(t, sourceInput(t, sourceTree(nil)))
	equal(t, "offset before the commit", s.offset("live").Offset, 17)
	s.apply(`end_transaction{id:"tx" producer:2001 epoch:4 commit:true}`)
	equal(t, "offset after the commit", s.offset("live").Offset, 31)
	s.apply(`commit_offsets{group:"live" member:"m" generation:7 items{topic:"events" offset:33}}`)
	equal(t, "the member's offset", s.offset("live").Offset, 33)
}

func TestDecidedTransactions(t *testing.T) {
	for decided, offset := range map[kmsg.TransactionState]id.Offset{kmsg.TransactionStatePrepareCommit: 31, kmsg.TransactionStatePrepareAbort: 17, kmsg.TransactionStateCompleteCommit: 17} {
		in := sourceInput(t, sourceTree(nil))
		source := &in.Coordinators[0].Transactions[0]
		source.State, source.Producer.Epoch = decided, math.MaxInt16
		s := adopt(t, in)
		tx, _ := s.View().Transaction("tx")
		equal(t, "state", tx.String(), decided.String())
		equal(t, "marker", tx.Marker, source.Producer)
		equal(t, "producer after the last epoch", tx.Producer, state.ProducerEpoch{ID: 3000})
		equal(t, "offset", s.offset("live").Offset, offset)
	}
}

func TestZnodesKeepTheirStat(t *testing.T) {
	tree := sourceTree(znodes{"/app/lock": "", "/kafka/config/users/u/clients/c": `{"config":{"producer_byte_rate":"9"}}`})
	app, lock := tree.Nodes["/app"], tree.Nodes["/app/lock"]
	app.Creates, app.ACL, lock.Ephemeral = 41, []jute.ACL{{Perms: 31, Scheme: "sasl", ID: "app"}}, true
	tree.Nodes["/app"], tree.Nodes["/app/lock"] = app, lock
	v := adopt(t, sourceInput(t, tree)).View()
	z, _ := v.Znode("/app")
	equal(t, "/app", z, &state.Znode{Null: true, ChildDeletedMs: writtenMs + 1000, ACL: []state.ACL{{Perms: 31, Scheme: "sasl", ID: "app"}},
		Stat: state.Stat{Czxid: 5, Mzxid: 6, Pzxid: 7, Ctime: writtenMs - 1, Mtime: writtenMs, Version: 3, Creates: 41, Children: 1}})
	z, _ = v.Znode("/manager/settings")
	equal(t, "data in the chroot", string(z.Data), "inside")
	c, _ := v.Config(state.UserClientConfigs, "u/c")
	equal(t, "quota", c.Entries, []state.KV{{Name: "producer_byte_rate", Value: "9"}})
}

func TestGroupsThatTheAuthorizerWouldStop(t *testing.T) {
	const stopped = "on their group: old"
	c := sourceInput(t, sourceTree(nil)).Cluster
	equal(t, "without an ACL", mentions(c.AccessFindings(nil, false), stopped), true)
	equal(t, "allowed by default", mentions(c.AccessFindings(nil, true), stopped), false)
	equal(t, "as a super user", c.AccessFindings([]string{"User:ANONYMOUS"}, false), nil)
	c = sourceInput(t, sourceTree(znodes{"/kafka/kafka-acl-extended/prefixed/Group/o": `{"version":1,
		"acls":[{"principal":"User:*","permissionType":"Allow","operation":"Read","host":"*"}]}`})).Cluster
	equal(t, "with an ACL", mentions(c.AccessFindings(nil, false), stopped), false)
}

func TestLastLeaderIsInferredWithoutALostBroker(t *testing.T) {
	for name, change := range map[string]func(stale, last *kafkalog.Summary){
		"stopped later": func(_, last *kafkalog.Summary) { last.HighWatermark = 200 },
		"crashed later": func(_, last *kafkalog.Summary) { last.Crashed = true },
		"higher epoch":  func(_, last *kafkalog.Summary) { last.LastEpoch = 1 },
		"other crashed earlier": func(stale, last *kafkalog.Summary) {
			stale.End, stale.Crashed, last.HighWatermark, last.CheckpointMs = 300, true, 200, 60_000
		},
	} {
		in := sourceInput(t, sourceTree(znodes{eventsPath + "/partitions/0/state": leaderState(-1, 3, "")}))
		in.Cluster.Lost, in.Logs = []id.BrokerID{2}, map[id.BrokerID][]kafkalog.Summary{0: eventsLog(100, 100), 1: eventsLog(200, 50)}
		change(&in.Logs[0][0], &in.Logs[1][0])
		p, _ := adopt(t, in).View().Partition("events", 0)
		equal(t, name, p.ISR, []id.BrokerID{1})
	}
}

// otherClusters are at the root, under /cluster/b and under /third.
var otherClusters = znodes{"/controller_epoch": "1", "/brokers/topics/t": "{}", "/manager/other": "x", "/cluster/b/controller_epoch": "1", "/cluster/b/brokers/topics/t": "{}",
	"/third/controller_epoch": "1", "/third/brokers/topics/t": "{}"}

func TestOtherClustersAreNotAdopted(t *testing.T) {
	tree := sourceTree(otherClusters)
	tree.Unreadable = []string{"/config/users/u", "/third/config/users/u"}
	v := adopt(t, sourceInput(t, tree)).View()
	for path, want := range map[string]bool{"/third": false, "/manager/other": false, "/manager/settings": true, "/app/settings": true} {
		_, got := v.Znode(path)
		equal(t, path, got, want)
	}
	equal(t, "chroots with a topic named controller_epoch", Chroots(sourceTree(znodes{"/kafka/brokers/topics/controller_epoch": ""})), []string{"/kafka"})
}

func TestExcludedTopicBlocksNothing(t *testing.T) {
	c, err := Parse(sourceTree(znodes{"/kafka/brokers/topics/junk": "{", "/kafka/config/topics/junk": "{", "/kafka/admin/delete_topics/junk": ""}), "/kafka", "junk", "typo")
	check(t, err)
	check(t, blockers(c.Findings))
	equal(t, "excluded", c.Excluded, []string{"junk"})
}

func TestOldReleasesAgeByFileTimeOnEveryBroker(t *testing.T) {
	for release, want := range map[Release]string{"0.9.0.1": "0.8.2", "0.10.0.1": "0.10.0", "0.10.1": ""} {
		in := sourceInput(t, sourceTree(nil))
		in.Release = release
		s := adopt(t, in)
		got, _ := s.View().BrokerSettings(7).Get(formatKey)
		equal(t, "format", got, want)
		equal(t, "preview", in.Cluster.Retention("events", 0, release, nil, kafkalog.Retention{Ms: 5, Bytes: 6}), kafkalog.Retention{Ms: -1, Bytes: 6, ByFile: want != ""})
		equal(t, "reported by a rollback", mentions(s.plan(in.Cluster, release).Findings, formatKey), false)
	}
}

func TestAdoptedClusterStartsAtTheNewestLevel(t *testing.T) {
	equal(t, "feature level", adopt(t, sourceInput(t, sourceTree(nil))).View().Level(), state.MaxLevel)
}

func TestLogsDecideWhereZooKeeperNamesNoLeader(t *testing.T) {
	in := sourceInput(t, sourceTree(znodes{eventsPath + "/partitions/0/state": ""}))
	for log, differs := range map[*kafkalog.Summary]bool{&eventsLog(40, 35)[0]: false, &eventsLog(99, 10)[0]: true} {
		in.Logs[2] = []kafkalog.Summary{*log}
		r, err := Build(in)
		check(t, err)
		p, _ := r.View.Partition("events", 0)
		equal(t, "ISR", p.ISR, []id.BrokerID{1})
		equal(t, "warning", mentions(r.Findings, "neither a leader nor an ISR"), differs)
	}
}

func TestEpochsFromAConversionDoNotIdentifyTheLastLeader(t *testing.T) {
	logs := map[id.BrokerID]kafkalog.Summary{
		0: {End: 9, HighWatermark: 9, EpochlessTo: 9},
		1: {End: 5, HighWatermark: 5, LastEpoch: 3},
	}
	equal(t, "last leader", lastToLead([]id.BrokerID{0, 1}, logs), 0)
}

func TestSettingsOfAMissingTopicAreAdopted(t *testing.T) {
	in := sourceInput(t, sourceTree(znodes{"/kafka/config/topics/gone": `{"config":{"retention.ms":"5"}}`}))
	_, ok := adopt(t, in).View().Config("topics", "gone")
	equal(t, "the settings exist", ok, true)
}
