package migrate

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/compare"
	"github.com/barnabas-mq/barnabas/transfer/migrate/original"
)

// newVerification returns that of broker 1001 in an empty cluster that it shares with broker 2.
func newVerification(t *testing.T) *verification {
	h := reopenHost(t, t.TempDir())
	h.record.plan = plan{Node: 1001, ClusterID: "c", Release: "1.1", Peers: map[id.BrokerID]string{2: "b2", 1001: "b1001"}}
	files, err := original.OpenDirs(h.logDirs())
	noError(t, err)
	v := &verification{Host: h, report: &compare.Report{}, files: files, initialEnds: map[id.TopicPartition]int64{}}
	v.kafka = &original.Metadata{
		Topics:  map[string]map[int32]original.Partition{},
		Configs: map[string]map[string]string{},
		Offsets: map[compare.Position]original.Commit{},
	}
	startFrom(v, func(*state.Importer) {})
	return v
}

// startFrom sets the state with which barnabas started: the topic a, and whatever add imports.
func startFrom(v *verification, add func(*state.Importer)) {
	im := state.NewImporter(state.ImportHeader{ClusterID: "c"})
	im.AddBroker(state.Broker{ID: 1001, Directory: "d1001"})
	_ = im.AddTopic("a", id.TopicID{1}, []state.Partition{{Replicas: []id.BrokerID{1001}, ISR: []id.BrokerID{1001}}}) // it is valid
	add(im)
	v.initial = im.Finish().View()
}

// servedPartitions is the partition count of the topics of a fake cluster.
const servedPartitions = 2

// startFakeCluster starts a cluster that has one broker, with the ID 0.
func startFakeCluster(t *testing.T, clusterID string, topics ...string) *kfake.Cluster {
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.ClusterID(clusterID), kfake.SeedTopics(servedPartitions, topics...))
	noError(t, err)
	t.Cleanup(c.Close)
	return c
}

// serveTopics connects v to a cluster that stands for barnabas.
func serveTopics(t *testing.T, v *verification, topics ...string) *kfake.Cluster {
	c := startFakeCluster(t, "c", topics...)
	noError(t, v.connect(t.Context(), VerifyOptions{Brokers: c.ListenAddrs()}))
	t.Cleanup(v.served.Close)
	v.topics = topics
	return c
}

// respondWith makes a response the cluster's only one to requests of its type.
func respondWith(c *kfake.Cluster, response kmsg.Response) {
	c.ControlKey(response.Key(), func(request kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		response.SetVersion(request.GetVersion())
		return response, nil, true
	})
}

func commitServed(t *testing.T, v *verification, p compare.Position, c compare.Commit) {
	request := kmsg.NewPtrOffsetCommitRequest()
	request.Group = p.Group
	request.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: p.Topic, TopicID: v.served.Metadata().Topics[p.Topic].ID,
		Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Partition: p.Partition, Offset: c.Offset, LeaderEpoch: -1, Metadata: &c.Metadata}}}}
	response, err := request.RequestWith(t.Context(), v.served.Broker(0))
	noError(t, err)
	expectEqual(t, response.Topics[0].Partitions[0].ErrorCode, 0)
}

func TestOnlyAServingHostIsVerified(t *testing.T) {
	noError(t, hostIn(t, started).mayVerify())
	rollingBack := hostIn(t, started)
	putFile(t, "", rollingBack.file(rollbackFile))
	for _, h := range []*Host{hostIn(t, adopted), rollingBack} {
		_, err := h.Verify(t.Context(), VerifyOptions{})
		expectError(t, err, "does not serve this host's data")
	}
}

func TestVerifyConnectsToTheListenerWithTheClientsProtocol(t *testing.T) {
	v := newVerification(t)
	for _, l := range []struct{ name, protocol, clusterID string }{{"BROKERS", "SSL", "wrong"}, {"CLIENTS", "PLAINTEXT", "c"}} {
		host, port := splitAddress(startFakeCluster(t, l.clusterID).ListenAddrs()[0])
		v.Config.Listeners = append(v.Config.Listeners, config.Listener{Name: l.name, Protocol: l.protocol})
		v.Config.Advertised = append(v.Config.Advertised, config.Listener{Name: l.name, Host: host, Port: port})
	}
	noError(t, v.connect(t.Context(), VerifyOptions{}))
	defer v.served.Close()
	expectEqual(t, v.served.Metadata().ID, "c")
}

func TestVerifyExcusesOnlyTheMissingLogOfAPartitionThatNeverHadALeader(t *testing.T) {
	const missing = "none of log.dirs has Kafka's directory"
	self := []id.BrokerID{1001}
	for name, c := range map[string]struct {
		leader     id.BrokerID
		isr        []id.BrokerID
		directory  bool
		records    bool
		importedTo int64
		difference string
	}{
		"never led":               {leader: id.NoBroker},
		"never led, with records": {leader: id.NoBroker, records: true, difference: "offset"},
		"leader":                  {leader: 1001, difference: missing},
		"emptied ISR":             {leader: id.NoBroker, isr: []id.BrokerID{}, difference: missing},
		"empty log":               {leader: 1001, isr: self, directory: true},
		"longer import":           {leader: 1001, isr: self, directory: true, importedTo: 3, difference: "the copy ended at 3"},
	} {
		t.Run(name, func(t *testing.T) {
			v := newVerification(t)
			serveTopics(t, v, "a")
			v.kafka.Topics["a"] = map[int32]original.Partition{0: {Replicas: self, ISR: c.isr, Leader: c.leader}}
			v.initialEnds[id.TopicPartition{Topic: "a"}] = c.importedTo
			if c.directory {
				putFile(t, "", v.disks[0].source, "a-0", segment)
			}
			if c.records {
				putFile(t, string(commitBatch(0, "g", &original.Commit{}, false)), v.disks[0].source, "a-0", segment)
			}
			v.compareLogs(t.Context(), compare.Options{})
			expectFindings(t, v.report.Differences, c.difference)
		})
	}
}

func TestVerifyExcusesOnlyRecordsThatKafkaWouldHaveDeleted(t *testing.T) {
	const topic, start, size = "app-x-repartition", 5, 1000
	const day = 24 * time.Hour
	retainFor := func(d time.Duration) string { return fmt.Sprint("retention.ms=", d.Milliseconds()) }
	for name, c := range map[string]struct {
		retention string
		commits   map[int32]int64 // by partition
		expired   bool
	}{
		"purged":                 {commits: map[int32]int64{0: start}, expired: true},
		"purged too far":         {commits: map[int32]int64{0: start - 1}},
		"other partition purged": {commits: map[int32]int64{1: start}},
		"full":                   {retention: fmt.Sprint("retention.bytes=", size), expired: true},
		"not full":               {retention: fmt.Sprint("retention.bytes=", size+1)},
		"old":                    {retention: retainFor(day), expired: true},
		"recent":                 {retention: retainFor(3 * day)},
	} {
		t.Run(name, func(t *testing.T) {
			v := newVerification(t)
			sizes := []kmsg.DescribeLogDirsResponseDirTopic{{Partitions: []kmsg.DescribeLogDirsResponseDirTopicPartition{{Size: size}}}}
			respondWith(serveTopics(t, v, topic), &kmsg.DescribeLogDirsResponse{Dirs: []kmsg.DescribeLogDirsResponseDir{{Topics: sizes}}})
			for partition, offset := range c.commits {
				commitServed(t, v, compare.Position{Group: "app", Topic: topic, Partition: partition}, compare.Commit{Offset: offset})
			}
			file := filepath.Join(v.disks[0].source, topic+"-0", segment)
			putFile(t, "", file)
			noError(t, os.Chtimes(file, time.Time{}, time.Now().Add(-2*day)))
			l, err := v.files.Log(topic+"-0", nil)
			noError(t, err)
			expired, err := v.expired(t.Context(), id.TopicPartition{Topic: topic}, l, settingsOf("cleanup.policy=delete "+c.retention), start)
			noError(t, err)
			expectEqual(t, expired, c.expired)
		})
	}
}
