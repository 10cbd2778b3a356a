package consumers

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/member"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// HighLevel is the high-level consumer of a release's jars.
func HighLevel(release string, jars testtool.Tool, properties ...string) Client {
	return Client{Name: "JVM " + release, UsesZooKeeper: true, Command: func(t *testing.T, j JoinConfig) *exec.Cmd {
		args := []string{"--zookeeper", j.ZooKeeper, "--group", j.Group, "--topic", j.Topic, "--property",
			fmt.Sprintf("zookeeper.session.timeout.ms=%d", j.Session.Milliseconds())}
		for _, p := range properties {
			args = append(args, "--property", p)
		}
		return testtool.ProgramCommand(context.Background(), t, jars, "Members", args...)
	}}
}

// GoClient runs a client of package member. shape, if not nil, edits its options.
func GoClient(name, kind string, legacy bool, shape func(*member.Options)) Client {
	options := func(j JoinConfig) member.Options {
		o := member.Options{Brokers: j.Brokers, ZooKeeper: strings.Split(j.ZooKeeper, ","), Group: j.Group, Topic: j.Topic, Name: j.Name, Session: j.Session}
		if shape != nil {
			shape(&o)
		}
		return o
	}
	d := Client{Name: name, UsesZooKeeper: legacy, Command: func(t *testing.T, j JoinConfig) *exec.Cmd { return member.Command(t, kind, options(j)) }}
	if !legacy { // the ZooKeeper-based library takes no dialer
		d.serve = func(j JoinConfig, system member.System, stdin io.Reader, stdout io.Writer) error {
			return member.Serve(kind, options(j), system, stdin, stdout)
		}
	}
	return d
}

// Script runs a Python or Node program. Its arguments are the brokers, ZooKeeper addresses, group,
// topic and session timeout in ms.
func Script(name string, tool testtool.Tool, legacy bool, text string) Client {
	return Client{Name: name, UsesZooKeeper: legacy, Command: func(t *testing.T, j JoinConfig) *exec.Cmd {
		path := testtool.Need(t, tool)
		args := []string{j.Bootstrap, j.ZooKeeper, j.Group, j.Topic, fmt.Sprint(j.Session.Milliseconds())}
		if tool != testtool.Node {
			return exec.Command(path, append([]string{"-u", "-c", text}, args...)...)
		}
		cmd := exec.Command("node", append([]string{"-e", text, "member"}, args...)...)
		cmd.Env = append(os.Environ(), "NODE_PATH="+filepath.Join(path, "node_modules"))
		return cmd
	}}
}

const PykafkaMember = `
import contextlib, json, sys, time
from pykafka import KafkaClient
from pykafka.common import OffsetType
brokers, zookeeper, group, topic, session = sys.argv[1:]
print('{"event":"ready"}')
sys.stdin.readline()
client = KafkaClient(hosts=brokers)
while True:
    c = None
    try:
        c = client.topics[topic.encode()].get_balanced_consumer(consumer_group=group.encode(), zookeeper_connect=zookeeper,
            zookeeper_connection_timeout_ms=int(session), auto_commit_enable=True, auto_commit_interval_ms=200, auto_offset_reset=OffsetType.EARLIEST,
            consumer_timeout_ms=500)
        while True:
            m = c.consume()
            if m is not None:
                print('{"partition":%d,"offset":%d}' % (m.partition_id, m.offset))
            c._raise_worker_exceptions() # consume() does not report a failed rebalance
    except Exception as e: # pykafka fails on connection loss during startup or a rebalance; restart as an application would
        print(json.dumps({'event': 'error', 'message': repr(e)}))
        with contextlib.suppress(Exception): # there may be none, or no broker for its last commit
            c.stop()
        time.sleep(1)
`

const KafkaNodeMember = `
const kafka = require('kafka-node'), [brokers, zookeeper, group, topic, session] = process.argv.slice(-5);
console.log('{"event":"ready"}');
function join() { // kafka-node registers only once, so retry as an application would
  const client = new kafka.Client(zookeeper, group, {sessionTimeout: Number(session)});
  const c = new kafka.HighLevelConsumer(client, [{topic}], {groupId: group, autoCommitIntervalMs: 200});
  let joined = false, over = false;
  c.on('rebalanced', () => { joined = true; });
  c.on('message', m => console.log(JSON.stringify({partition: m.partition, offset: m.offset})));
  c.on('error', e => {
    console.log(JSON.stringify({event: 'error', message: String(e)}));
    if (joined || over) return;
    over = true;
    client.close(() => {});
    setTimeout(join, 1000);
  });
}
process.stdin.once('data', join);
`

const kafkajsMember = `
const {Kafka, logLevel} = require('kafkajs'), [brokers, zookeeper, groupId, topic, session] = process.argv.slice(-5);
const c = new Kafka({brokers: brokers.split(','), logLevel: logLevel.ERROR}).consumer({groupId, sessionTimeout: Number(session), heartbeatInterval: 500});
(async () => {
  await c.connect(); await c.subscribe({topics: [topic], fromBeginning: true});
  await c.run({autoCommitInterval: 200, eachMessage: async ({partition, message}) =>
    console.log(JSON.stringify({partition, offset: Number(message.offset)}))});
})().catch(e => { console.error(e); process.exit(1); });
`

const KafkaPythonMember = `
import sys
from kafka import KafkaConsumer
brokers, zookeeper, group, topic, session = sys.argv[1:]
print('{"event":"ready"}')
sys.stdin.readline()
for m in KafkaConsumer(topic, bootstrap_servers=brokers.split(','), group_id=group, auto_offset_reset='earliest', auto_commit_interval_ms=200,
                       session_timeout_ms=int(session), heartbeat_interval_ms=500, api_version_auto_timeout_ms=60000):
    print('{"partition":%d,"offset":%d}' % (m.partition, m.offset))
`

const confluentMember = `
import sys
from confluent_kafka import Consumer
brokers, zookeeper, group, topic, session = sys.argv[1:]
print('{"event":"ready"}')
sys.stdin.readline()
c = Consumer({'bootstrap.servers': brokers, 'group.id': group, 'auto.offset.reset': 'earliest', 'auto.commit.interval.ms': 200,
              'session.timeout.ms': int(session), 'heartbeat.interval.ms': 500})
c.subscribe([topic])
while True:
    m = c.poll(0.5)
    if m is not None and not m.error():
        print('{"partition":%d,"offset":%d}' % (m.partition(), m.offset()))
`

// Java44 is the console consumer of Apache Kafka 4.4.
func Java44(protocol string) Client {
	return Client{Name: "Java 4.4 " + protocol, Command: func(t *testing.T, j JoinConfig) *exec.Cmd {
		args := []string{"--bootstrap-server", j.Bootstrap, "--topic", j.Topic, "--group", j.Group, "--formatter-property", "print.partition=true",
			"--formatter-property", "print.offset=true", "--command-property", "group.protocol=" + protocol, "--command-property", "auto.offset.reset=earliest",
			"--command-property", "auto.commit.interval.ms=200", "--command-property", "client.id=" + j.Name}
		if protocol == "classic" {
			args = append(args,
				"--command-property",
				fmt.Sprintf("session.timeout.ms=%d", j.Session.Milliseconds()),
				"--command-property",
				"heartbeat.interval.ms=500")
		}
		return testtool.JavaCommand(context.Background(), t, testtool.Kafka44, "org.apache.kafka.tools.consumer.ConsoleConsumer", args...)
	}}
}

var saramaMember = Client{Name: "sarama 1.63.0", Command: func(t *testing.T, j JoinConfig) *exec.Cmd {
	return exec.Command(testtool.Need(t, testtool.Sarama), j.Bootstrap, j.Group, j.Topic)
}}

var kafkaGoMember = Client{Name: "kafka-go 0.4.51", Command: func(t *testing.T, j JoinConfig) *exec.Cmd {
	return exec.Command(testtool.Need(t, testtool.KafkaGo), j.Bootstrap, j.Group, j.Topic)
}}

// ClassicClients are the clients that join groups by JoinGroup.
func ClassicClients() []Client {
	return []Client{
		Script("kafkajs 2.2.4", testtool.Node, false, kafkajsMember), Script("kafka-python 2.0.3", testtool.Python, false, KafkaPythonMember),
		Script("confluent-kafka 2.16.2", testtool.Python, false, confluentMember), saramaMember, kafkaGoMember,
		GoClient("franz-go 1.22.6", "franz", false, nil), Java44("classic"),
	}
}

const confluentConsumer = `
import sys
from confluent_kafka import Consumer
brokers, zookeeper, group, topic, session = sys.argv[1:]
print('{"event":"ready"}')
sys.stdin.readline()
c = Consumer({'bootstrap.servers': brokers, 'group.id': group, 'auto.offset.reset': 'earliest', 'auto.commit.interval.ms': 200,
              'group.protocol': 'consumer'})
c.subscribe([topic])
while True:
    m = c.poll(0.5)
    if m is not None and not m.error():
        print('{"partition":%d,"offset":%d}' % (m.partition(), m.offset()))
`

// franzConsumer is franz-go with the KIP-848 protocol.
func franzConsumer() Client {
	return GoClient("franz-go 1.22.6 consumer", "franz", false, func(o *member.Options) { o.Balancer = "consumer" })
}

// KIP848Clients are the clients that join groups by ConsumerGroupHeartbeat.
func KIP848Clients() []Client {
	return []Client{franzConsumer(), Script("confluent-kafka 2.16.2 consumer", testtool.Python, false, confluentConsumer), Java44("consumer")}
}

// CommittingClient is franz-go, committing all consumed records before each revocation.
func CommittingClient(balancer string) Client {
	return GoClient("franz-go "+balancer, "franz", false, func(o *member.Options) { o.Balancer, o.Careful = balancer, true })
}
