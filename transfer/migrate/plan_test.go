package migrate

import (
	"net"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

func settingsOf(text string) map[string]string {
	values := map[string]string{}
	for pair := range strings.FieldsSeq(text) {
		key, value, _ := strings.Cut(pair, "=")
		values[key] = value
	}
	return values
}

// In each case, file holds Kafka's properties and want the derived ones, separated by spaces. peer
// is the expected cluster port of broker 0, and blocker part of the expected error.
func TestDerivedAddresses(t *testing.T) {
	for name, c := range map[string]struct {
		file      string
		endpoints []string // of brokers 0 and 1; this host is 1
		peer      string
		want      string
		blocker   string
	}{
		"own host": {
			file:      "listeners=PLAINTEXT://127.0.0.12:9092 zookeeper.connect=127.0.0.11:2181,127.0.0.12:2182",
			endpoints: []string{"PLAINTEXT://127.0.0.11:9092", "PLAINTEXT://127.0.0.12:9092"},
			peer:      "127.0.0.11:7946", want: "cluster.port=7946 zookeeper.listener=127.0.0.12:2182 admin.port=",
		},
		"shared host": {
			file:      "listeners=PLAINTEXT://127.0.0.11:9093 zookeeper.connect=127.0.0.11:2181",
			endpoints: []string{"PLAINTEXT://127.0.0.11:9092", "PLAINTEXT://127.0.0.11:9093"},
			peer:      "127.0.0.11:7946", want: "cluster.port=7947 admin.port=8081 zookeeper.port=-1",
		},
		"inter-broker listener": {
			file: "listeners=OUT://127.0.1.12:9093,IN://127.0.0.12:9092 listener.security.protocol.map=OUT:PLAINTEXT,IN:PLAINTEXT " +
				"inter.broker.listener.name=IN zookeeper.connect=127.0.0.20:2181",
			endpoints: []string{"OUT://127.0.1.11:9093 IN://127.0.0.11:9092", "OUT://127.0.1.12:9093 IN://127.0.0.12:9092"},
			peer:      "127.0.0.11:7946", want: "cluster.listener=127.0.0.12:7946 cluster.advertised.listener=127.0.0.12:7946 zookeeper.port=-1",
		},
		"missing broker": {
			file:      "listeners=PLAINTEXT://127.0.0.12:9092 zookeeper.connect=127.0.0.11:2181",
			endpoints: []string{"", "PLAINTEXT://127.0.0.12:9092"}, blocker: "--without 0",
		},
	} {
		t.Run(name, func(t *testing.T) {
			h := reopenHost(t, t.TempDir())
			h.Properties = settingsOf(c.file)
			h.ZooKeeper.Addrs = strings.Split(h.Properties["zookeeper.connect"], ",")
			var err error
			h.Config, err = config.Parse(h.Properties, "localhost")
			noError(t, err)
			in := inspectionOf(kafkameta.Partition{Replicas: []id.BrokerID{0, 1}})
			for i, endpoints := range c.endpoints {
				in.cluster.Brokers = append(in.cluster.Brokers, kafkameta.Broker{ID: id.BrokerID(i), Endpoints: strings.Fields(endpoints)})
			}
			for range 2 { // while Kafka runs, and after its stop
				noError(t, h.newPlanner().planNode(t.Context(), in, &zkclient.Tree{Live: true}))
				if c.blocker != "" {
					expectError(t, in.findings.Err(), c.blocker)
					return
				}
				noError(t, in.findings.Err())
				expectEqual(t, in.plan.Peers[0], c.peer)
				for key, want := range settingsOf(c.want) {
					expectEqual(t, key+"="+in.plan.Derived[key], key+"="+want)
				}
				expectError(t, h.newImporter().requireSecret(in.plan), "--secret-file")
				h.record.plan, in.cluster.Brokers = in.plan, nil
			}
		})
	}
}

// inspectionOf is broker 1's view of a cluster with the partition a-0.
func inspectionOf(p kafkameta.Partition) *inspection {
	return &inspection{
		tree:    &zkclient.Tree{},
		plan:    plan{Node: 1},
		cluster: &kafkameta.Cluster{Topics: []kafkameta.Topic{{Name: "a", Partitions: []kafkameta.Partition{p}}}},
	}
}

func TestHostNameThatOthersCannotResolve(t *testing.T) {
	expectEqual(t, onlyLocal(nil), true)
	for ip, want := range map[string]bool{"127.0.0.1": true, "127.0.1.1": false, "192.0.2.1": false} {
		expectEqual(t, onlyLocal([]net.IP{net.IPv6loopback, net.ParseIP(ip)}), want)
	}
	expectEqual(t, sourceAddress(t.Context(), "127.0.0.1:7946"), "127.0.0.1")
}

func TestLostLeader(t *testing.T) {
	type ids = []id.BrokerID
	for _, c := range []struct {
		replicas, isr ids
		acceptLoss    bool
		leader        id.BrokerID
		blocker       string
	}{
		{replicas: ids{0, 1, 2}, isr: ids{0, 2}, leader: 2},
		{replicas: ids{1, 2}, leader: id.NoBroker},
		{replicas: ids{0, 1}, isr: ids{0}, blocker: "--accept-data-loss"},
		{replicas: ids{0, 1}, blocker: "--accept-data-loss"},
		{replicas: ids{0, 1}, isr: ids{0}, acceptLoss: true, leader: 1},
		{replicas: ids{0}, isr: ids{0}, acceptLoss: true, blocker: "all replicas of a-0"},
	} {
		in := inspectionOf(kafkameta.Partition{Replicas: c.replicas, ISR: c.isr, Leader: id.NoBroker})
		(&Host{Site: &Site{}, Without: ids{0}, AcceptDataLoss: c.acceptLoss}).newPlanner().excludeLost(in)
		if c.blocker != "" {
			expectError(t, in.findings.Err(), c.blocker)
			continue
		}
		noError(t, in.findings.Err())
		expectEqual(t, in.cluster.Topics[0].Partitions[0].LastLeader(), c.leader)
	}
}

func TestLogsMustMatchTheEnsemble(t *testing.T) {
	h := hostIn(t, prepared)
	in := inspectionOf(kafkameta.Partition{Replicas: []id.BrokerID{1}, Leader: 1})
	noError(t, h.newPlanner().compareReplicas(in))
	noError(t, in.findings.Err())
	in.cluster.Topics[0].Name = "other"
	noError(t, h.newPlanner().compareReplicas(in))
	expectError(t, in.findings.Err(), "another cluster")
	expectError(t, in.findings.Err(), "last leader of other-0")

	broker, _, err := h.newPlanner().identity()
	noError(t, err)
	expectEqual(t, broker, 1001)
	h.Properties = settingsOf("broker.id=2")
	_, _, err = h.newPlanner().identity()
	expectError(t, err, "belongs to broker 1001")
}

func TestClusterIDMustMatchTheEnsemble(t *testing.T) {
	h, in := reopenHost(t, t.TempDir()), inspectionOf(kafkameta.Partition{})
	h.ZooKeeperFiles, in.plan.ClusterID, in.cluster.HasTopicIDs = []string{"zookeeper"}, "staging", true
	expectError(t, h.newPlanner().compareClusterID(in, "production"), "belongs to cluster production")
	expectError(t, h.newPlanner().compareClusterID(in, ""), "older than 2.4")
	h.record.ClusterID, h.record.Phase, in.cluster.HasTopicIDs = "production", prepared, false
	expectError(t, h.newPlanner().compareClusterID(in, ""), "prepared for cluster production")
	h.record.Phase = rolledBack
	noError(t, h.newPlanner().compareClusterID(in, ""))
	expectEqual(t, len(in.findings), 1)
}

func TestRetiredBrokerLeavesTheChoiceToTheLogs(t *testing.T) {
	type ids = []id.BrokerID
	h := &Host{Site: &Site{}, Without: ids{9}}
	serving := inspectionOf(kafkameta.Partition{Replicas: ids{1, 2, 9}, ISR: ids{1, 2}, Leader: 1})
	h.newPlanner().excludeLost(serving)
	h.record.plan = serving.plan
	stopped := inspectionOf(kafkameta.Partition{Replicas: ids{1, 2, 9}, Leader: id.NoBroker})
	h.newPlanner().excludeLost(stopped)
	noError(t, stopped.findings.Err())
	expectEqual(t, stopped.cluster.Topics[0].Partitions[0].LastLeader(), id.NoBroker)
}

func TestExclusionsAreValidated(t *testing.T) {
	for want, o := range map[string]Options{
		"names no topic":     {ExcludedTopics: []string{"typo"}},
		"cannot be excluded": {ExcludedTopics: []string{kafkameta.OffsetsTopic}},
		"names no segment":   {CorruptSegments: []string{"a-0"}},
		"has other replicas": {CorruptSegments: []string{"a-0/" + segment}},
	} {
		h, in := hostIn(t, prepared), inspectionOf(kafkameta.Partition{Replicas: []id.BrokerID{1, 2}})
		h.Options = o
		h.newPlanner().excludeTopics(in)
		h.newPlanner().excludeCorrupt(in)
		expectError(t, in.findings.Err(), want)
	}
}

func TestClusterIDIsDoubtedOnlyForFilesThatNothingIdentifies(t *testing.T) {
	files := Options{ZooKeeperFiles: []string{"zookeeper"}}
	for name, c := range map[string]struct {
		host   Host
		stored string
	}{
		"stored ID":      {Host{Site: &Site{}, Options: files}, "c"},
		"ZooKeeper host": {Host{Site: &Site{ZooKeeperOnly: true}, Options: files}, ""},
		"live ensemble":  {Host{Site: &Site{}}, ""},
	} {
		in := &inspection{plan: plan{ClusterID: "c"}, cluster: &kafkameta.Cluster{HasTopicIDs: true}}
		err := c.host.newPlanner().compareClusterID(in, c.stored)
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
