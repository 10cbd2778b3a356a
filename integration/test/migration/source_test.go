package migration

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

// The counters of a cluster that has run for years.
const (
	firstZxid            = 1234 << 32
	firstLeaderEpoch     = 70000
	firstControllerEpoch = 900
)

// timeout bounds each wait. It allows for an overloaded machine.
const timeout = 2 * time.Minute

type object = map[string]any

// cluster is a set of hosts and addresses, served by Kafka and ZooKeeper or by barnabas.
type cluster struct {
	*reference.Cluster
	t          *testing.T
	security   *security // nil without TLS and SASL
	topics     map[string][][]int
	switchPort int
}

// newCluster starts ZooKeeper. Topics that are declared before startKafka get high leader epochs.
func newCluster(t *testing.T, layout reference.Layout, secure bool, properties ...string) *cluster {
	c := &cluster{t: t, topics: map[string][][]int{}, switchPort: testtool.FreePort(t)}
	if layout.Dir == "" {
		layout.Dir = testtool.Folder(t)
	}
	if secure {
		c.security = newSecurity(t, layout.Dir, layout.Release)
		layout.JVM = c.security.jvm()
	}
	layout.Zxid = firstZxid
	layout.Properties = func(h *reference.Host) []string {
		return slices.Concat([]string{"auto.create.topics.enable=false", "unclean.leader.election.enable=false", "log.cleaner.backoff.ms=500",
			"zookeeper.session.timeout.ms=12000", "controlled.shutdown.max.retries=1", "controlled.shutdown.retry.backoff.ms=100",
			"controller.socket.timeout.ms=10000", "replica.fetch.backoff.ms=200"}, c.security.properties(h), properties)
	}
	c.Cluster = reference.NewCluster(t, layout)
	c.StartZooKeeper()
	c.setZnodes(object{c.Chroot + "/controller_epoch": firstControllerEpoch})
	return c
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) eventually(check func() error) {
	c.t.Helper()
	testtool.Eventually(c.t, timeout, check)
}

func (c *cluster) context() context.Context {
	ctx, cancel := context.WithTimeout(c.t.Context(), timeout)
	c.t.Cleanup(cancel)
	return ctx
}

func (c *cluster) hasTransactions() bool { return c.Release.AtLeast("1.1.1") }
func (c *cluster) hasGroups() bool       { return c.Release.AtLeast("0.9.0.1") }

// client returns a client that is configured for the Kafka release. The caller closes it.
func (c *cluster) client(opts ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	base := []kgo.Opt{kgo.SeedBrokers(c.Bootstrap()...), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.MetadataMinAge(250 * time.Millisecond), kgo.FetchMaxWait(500 * time.Millisecond), kgo.UnknownTopicRetries(-1),
		kgo.RetryBackoffFn(func(int) time.Duration { return 250 * time.Millisecond }), kgo.DisableClientMetrics()}
	switch c.Release { // these have no ApiVersions request
	case "0.8.2.2":
		base = append(base, kgo.MaxVersions(kversion.V0_8_2()))
	case "0.9.0.1":
		base = append(base, kgo.MaxVersions(kversion.V0_9_0()))
	}
	if !c.hasTransactions() {
		base = append(base, kgo.DisableIdempotentWrite())
	}
	client, err := kgo.NewClient(append(base, opts...)...)
	c.must(err)
	return client
}

type discard struct{}

func (discard) Printf(string, ...any) {}

// zookeeper returns a new session, without the chroot. The caller closes it.
func (c *cluster) zookeeper() *zk.Conn {
	c.t.Helper()
	conn, _, err := zk.Connect(c.ZooKeeperAddrs(), 30*time.Second, zk.WithLogger(discard{}))
	c.must(err)
	c.eventually(func() error {
		_, err := conn.Sync("/")
		return err
	})
	return conn
}

// setZnodes writes values as JSON, and creates missing parents.
func (c *cluster) setZnodes(values object) {
	c.t.Helper()
	conn := c.zookeeper()
	defer conn.Close()
	var create func(name string, data []byte) error
	create = func(name string, data []byte) error {
		_, err := conn.Create(name, data, 0, zk.WorldACL(zk.PermAll))
		if errors.Is(err, zk.ErrNoNode) {
			c.must(create(path.Dir(name), nil))
			_, err = conn.Create(name, data, 0, zk.WorldACL(zk.PermAll))
		}
		return err
	}
	for name, value := range values {
		data, err := json.Marshal(value)
		c.must(err)
		err = create(name, data)
		if errors.Is(err, zk.ErrNodeExists) {
			_, err = conn.Set(name, data, -1)
		}
		c.must(err)
	}
}

// spread assigns up to three replicas to each partition.
func (c *cluster) spread(partitions int) [][]int {
	assignment := make([][]int, partitions)
	for p := range assignment {
		for r := range min(len(c.Brokers), 3) {
			assignment[p] = append(assignment[p], (len(c.topics)+p+r)%len(c.Brokers))
		}
	}
	return assignment
}

// declare writes the znodes of a topic that has been through many elections.
func (c *cluster) declare(topic string, assignment [][]int, config object) {
	c.topics[topic] = assignment
	root, partitions := c.Chroot+"/brokers/topics/"+topic, object{}
	znodes := object{root: object{"version": 1, "partitions": partitions}, c.Chroot + "/config/topics/" + topic: object{"version": 1, "config": config}}
	for p, replicas := range assignment {
		partitions[fmt.Sprint(p)] = replicas
		znodes[fmt.Sprintf("%s/partitions/%d/state", root, p)] = object{"version": 1, "controller_epoch": firstControllerEpoch,
			"leader": replicas[0], "leader_epoch": firstLeaderEpoch, "isr": replicas}
	}
	c.setZnodes(znodes)
}

// startKafka starts the brokers for the first time and spreads the leaders over them.
func (c *cluster) startKafka() {
	c.StartKafka(c.Brokers...)
	c.awaitInSync()
	var all []object
	for topic, assignment := range c.topics {
		for p := range assignment {
			all = append(all, object{"topic": topic, "partition": p})
		}
	}
	election := c.Chroot + "/admin/preferred_replica_election"
	c.setZnodes(object{election: object{"version": 1, "partitions": all}})
	c.awaitGone(election)
	c.awaitLeaders()
}

// awaitLeaders waits until the leaders in ZooKeeper serve their partitions. Brokers apply an election
// after the controller has finished it, and a write in between can be retried and stored twice.
func (c *cluster) awaitLeaders() {
	c.t.Helper()
	client, conn := c.client(), c.zookeeper()
	defer client.Close()
	defer conn.Close()
	for topic, assignment := range c.topics {
		for p := range assignment {
			c.eventually(func() error {
				state, err := c.partitionState(conn, topic, p)
				if err != nil {
					return err
				}
				req, end := kmsg.NewPtrListOffsetsRequest(), kmsg.NewListOffsetsRequestTopicPartition()
				end.Partition, end.Timestamp = int32(p), -1
				req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{end}}}
				resp, err := req.RequestWith(c.context(), client.Broker(state.Leader))
				if err != nil || resp.Topics[0].Partitions[0].ErrorCode != 0 {
					return fmt.Errorf("broker %d does not lead %s-%d: %+v (%v)", state.Leader, topic, p, resp, err)
				}
				return nil
			})
		}
	}
}

func (c *cluster) awaitGone(znode string) {
	c.t.Helper()
	conn := c.zookeeper()
	defer conn.Close()
	c.eventually(func() error {
		if exists, _, err := conn.Exists(znode); exists || err != nil {
			return fmt.Errorf("%s still exists (%v)", znode, err)
		}
		return nil
	})
}

// awaitInSync waits until every partition has a leader and a full ISR. It reads the znodes, because Metadata lags in old releases.
func (c *cluster) awaitInSync() {
	c.t.Helper()
	admin, conn := kadm.NewClient(c.client()), c.zookeeper()
	defer admin.Close()
	defer conn.Close()
	c.eventually(func() error {
		metadata, err := admin.Metadata(c.context())
		if err != nil || len(metadata.Brokers) != len(c.Brokers) {
			return fmt.Errorf("brokers %v, want %d (%v)", metadata.Brokers.NodeIDs(), len(c.Brokers), err)
		}
		for topic, assignment := range c.topics {
			for p, replicas := range assignment {
				if state, err := c.partitionState(conn, topic, p); err != nil || state.Leader < 0 || len(state.ISR) != len(replicas) {
					return fmt.Errorf("%s-%d is not in sync: %+v (%v)", topic, p, state, err)
				}
			}
		}
		return nil
	})
}

type partitionState struct {
	Leader      int
	LeaderEpoch int `json:"leader_epoch"`
	ISR         []int
}

func (c *cluster) partitionState(conn *zk.Conn, topic string, p int) (state partitionState, err error) {
	data, _, err := conn.Get(fmt.Sprintf("%s/brokers/topics/%s/partitions/%d/state", c.Chroot, topic, p))
	if err == nil {
		err = json.Unmarshal(data, &state)
	}
	return state, err
}

// tool runs one of the release's command line tools.
func (c *cluster) tool(class string, args ...string) {
	c.t.Helper()
	if out, err := c.Release.Command(c.t, class, args...).CombinedOutput(); err != nil {
		c.t.Fatalf("%s %v: %v\n%s", class, args, err, out)
	}
}
