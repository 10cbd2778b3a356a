//go:build release || compat

package zookeeper

import (
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// configuration is what a broker of either kind is started with.
type configuration struct {
	name       string
	listeners  []string // names; the test's client uses the last
	chroot     string
	sasl       bool // the client authenticates
	properties map[string]string
}

var configurations = []configuration{
	{name: "default", listeners: []string{"PLAINTEXT"}},
	{name: "rack-chroot", listeners: []string{"PLAINTEXT"}, chroot: "/apps/kafka", properties: map[string]string{"broker.rack": `eu "west" <1>`}},
	{name: "named-listeners", listeners: []string{"EXTERNAL", "INTERNAL"}, properties: map[string]string{
		"listener.security.protocol.map": "EXTERNAL:PLAINTEXT,INTERNAL:PLAINTEXT", "inter.broker.listener.name": "INTERNAL"}},
	{name: "tls-sasl", listeners: []string{"SSL", "SASL_SSL", "PLAINTEXT"}},
	{name: "no-plaintext", listeners: []string{"PLAINTEXT", "SASL_PLAINTEXT"}, sasl: true, properties: map[string]string{
		"listener.security.protocol.map": "PLAINTEXT:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT", "inter.broker.listener.name": "SASL_PLAINTEXT",
		"sasl.mechanism.inter.broker.protocol": "PLAIN", "zookeeper.set.acl": "false"}},
}

// deployment is a configuration with its addresses.
type deployment struct {
	configuration
	zooKeeper string
	firstPort int // of the listeners
}

func (c configuration) at(t *testing.T, zooKeeper string) deployment {
	return deployment{c, zooKeeper, testtool.FreePorts(t, len(c.listeners))}
}

func (c configuration) recording() string { return "testdata/" + c.name + ".txt" }

func (d deployment) address(listener int) string {
	return fmt.Sprint("127.0.0.1:", d.firstPort+listener)
}

func (d deployment) serverProperties(t *testing.T) map[string]string {
	all := map[string]string{"zookeeper.connect": d.zooKeeper + d.chroot, "offsets.topic.num.partitions": "1", "offsets.topic.replication.factor": "1"}
	var listeners []string
	for i, name := range d.listeners {
		listeners = append(listeners, name+"://"+d.address(i))
		if strings.HasPrefix(name, "SASL") { // these configurations have a TLS listener too
			all["sasl.enabled.mechanisms"] = "PLAIN"
			all["listener.name."+strings.ToLower(name)+".plain.sasl.jaas.config"] =
				`org.apache.kafka.common.security.plain.PlainLoginModule required username="ann" password="secret" user_ann="secret";`
			all["ssl.keystore.location"], all["ssl.keystore.password"] = keyStore(t), "secret"
		}
	}
	all["listeners"] = strings.Join(listeners, ",")
	all["advertised.listeners"] = all["listeners"]
	maps.Copy(all, d.properties)
	return all
}

func keyStore(t *testing.T) string {
	testtool.Need(t, testtool.Java)
	file := filepath.Join(t.TempDir(), "broker.jks")
	out, err := exec.CommandContext(t.Context(), "keytool", "-genkeypair", "-keyalg", "EC", "-dname", "CN=broker", "-keystore", file, "-storetype", "JKS",
		"-storepass", "secret", "-keypass", "secret").CombinedOutput()
	if err != nil {
		t.Fatalf("keytool: %v\n%s", err, out)
	}
	return file
}

type silent struct{}

func (silent) Printf(string, ...any) {}

func connect(t *testing.T, addr string) *zk.Conn {
	conn, _, err := zk.Connect([]string{addr}, 40*time.Second, zk.WithLogger(silent{}))
	must(t, err)
	t.Cleanup(conn.Close)
	return conn
}

// run uses a broker that is starting, and returns what a ZooKeeper client sees afterwards.
func (d deployment) run(t *testing.T) facts {
	conn := connect(t, d.zooKeeper)
	await := func(path string, exists bool) {
		t.Helper()
		testtool.Eventually(t, harness.StartLimit, func() error {
			if ok, _, err := conn.Exists(d.chroot + path); err != nil || ok != exists {
				return errors.Join(err, fmt.Errorf("%s exists: %v", path, ok))
			}
			return nil
		})
	}
	await("/controller", true)
	client := d.client(t)
	admin, ctx := kadm.NewClient(client), t.Context()
	for _, topic := range []string{"orders", "deleted"} {
		_, err := admin.CreateTopic(ctx, 1, 1, map[string]*string{"retention.ms": new("86400000")}, topic)
		must(t, err)
	}
	_, err := admin.DeleteTopic(ctx, "deleted")
	must(t, err)
	await("/admin/delete_topics/deleted", false)
	_, err = admin.CreatePartitions(ctx, 1, "orders")
	must(t, err)
	await("/brokers/topics/orders/partitions/1/state", true)
	_, err = admin.AlterTopicConfigsState(ctx, []kadm.AlterConfig{{Name: "cleanup.policy", Value: new("compact")}}, "orders")
	must(t, err)
	must(t, client.ProduceSync(ctx, &kgo.Record{Topic: "orders", Key: []byte("k")}).FirstErr())
	d.commitToZooKeeper(t, client, conn)

	f := facts{}
	topics, _, err := conn.Children(d.chroot + "/brokers/topics")
	must(t, err)
	f["topics before FindCoordinator"] = strings.Join(topics, ",")
	testtool.Eventually(t, harness.StartLimit, func() error { return admin.FindGroupCoordinators(ctx, "new").Error() })
	await("/brokers/topics/__consumer_offsets/partitions/0/state", true)
	d.addTree(t, f, conn, "/")
	if d.name == "default" { // they do not depend on the broker's configuration
		d.addWords(t, f, conn)
	}
	return f
}

// client returns a Kafka client that sends OffsetCommit v0, once the broker serves.
func (d deployment) client(t *testing.T) *kgo.Client {
	versions := kversion.V1_1_0()
	versions.SetMaxKeyVersion(kmsg.OffsetCommit.Int16(), 0)
	options := []kgo.Opt{kgo.MaxVersions(versions)}
	if d.sasl {
		options = append(options, kgo.SASL(plain.Auth{User: "ann", Pass: "secret"}.AsMechanism()))
	}
	client := harness.Client(t, []string{d.address(len(d.listeners) - 1)}, options...)
	testtool.Eventually(t, harness.StartLimit, func() error {
		m, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), client)
		if err == nil && m.ControllerID != 1 {
			return errors.New("no controller yet")
		}
		return err
	})
	return client
}

// commitToZooKeeper writes offset znodes through the broker and directly, with the kinds of data that clients put there.
func (d deployment) commitToZooKeeper(t *testing.T, client *kgo.Client, conn *zk.Conn) {
	commit := kmsg.NewPtrOffsetCommitRequest()
	commit.Group, commit.Topics = "old", []kmsg.OffsetCommitRequestTopic{{Topic: "orders", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1}}}}
	resp, err := commit.RequestWith(t.Context(), client.Broker(1))
	must(t, err)
	must(t, kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
	for i, writes := range [][][]byte{{nil}, {{}}, {[]byte("127.0.0.1")}, {[]byte("007")}, {{}, []byte("12")}, {[]byte("4"), []byte("5\n")}} {
		path := fmt.Sprint(d.chroot, "/consumers/old/offsets/orders/", i+1)
		_, err := conn.Create(path, writes[0], 0, zk.WorldACL(zk.PermAll))
		must(t, err)
		for _, data := range writes[1:] {
			_, err := conn.Set(path, data, 0)
			must(t, err)
		}
	}
}
