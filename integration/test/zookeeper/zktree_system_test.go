package zookeeper

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// session is a ZooKeeper client that, unlike go-zookeeper, has every create mode within a multi.
type session struct {
	t *testing.T
	*zkclient.Ensemble
}

func openSession(t *testing.T, addr string) session {
	dial := func(ctx context.Context, addr string) (net.Conn, error) { return harness.Dial(ctx, "tcp", addr) }
	s := session{t, zkclient.NewEnsemble(zkclient.Servers{Addrs: []string{addr}, Dial: dial}, 0, nil)}
	t.Cleanup(s.Close)
	s.exists("/")
	return s
}

func (s session) call(op jute.Op, r zkclient.Request) zkclient.Reply {
	s.t.Helper()
	reply, err := s.Call(s.t.Context(), op, r)
	must(s.t, err)
	return reply
}

func (s session) exists(znode string) bool {
	return s.call(jute.OpExists, &jute.PathWatch{Path: znode}).Code == jute.OK
}

// put creates a znode and its parents, or sets its data.
func (s session) put(znode, data string) {
	s.t.Helper()
	op, request := jute.OpSetData, zkclient.Request(&jute.SetDataRequest{Path: znode, Data: []byte(data), Version: -1})
	if !s.exists(znode) {
		s.makeDir(path.Dir(znode))
		op, request = jute.OpCreate, &jute.CreateRequest{Path: znode, Data: []byte(data), ACL: jute.OpenACL}
	}
	if code := s.call(op, request).Code; code != jute.OK {
		s.t.Fatalf("%v %s: %v", op, znode, code)
	}
}

func (s session) makeDir(dir string) {
	if !s.exists(dir) {
		s.makeDir(path.Dir(dir))
		s.call(jute.OpCreate, &jute.CreateRequest{Path: dir, ACL: jute.OpenACL})
	}
}

func (s session) remove(znode string) {
	s.call(jute.OpDelete, &jute.PathVersion{Path: znode, Version: -1})
}

// system is a cluster with the brokers 1 and 2, of Kafka or of barnabas.
type system struct {
	session
	client *kgo.Client
	admin  *kadm.Client
	// settle returns when the brokers have noticed all earlier writes.
	settle func()
	// old means a release that can neither describe quotas nor limit addresses.
	old bool

	names int
}

// systemProperties keep leaders where a test has put them. Kafka 1.1.1 drops a dynamic message.max.bytes
// only if its file has a value too.
var systemProperties = map[string]string{"auto.leader.rebalance.enable": "false", "auto.create.topics.enable": "false", "message.max.bytes": "1000000"}

func newSystem(t *testing.T, zooKeeper string, brokers []string) *system {
	client := harness.Client(t, brokers, kgo.DisableIdempotentWrite(), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0),
		kgo.MetadataMinAge(10*time.Millisecond))
	return &system{session: openSession(t, zooKeeper), client: client, admin: kadm.NewClient(client)}
}

// newName returns an unused name, which matches generatedName.
func (s *system) newName() string {
	s.names++
	return fmt.Sprint("name", s.names)
}

func (s *system) await(what string, holds func() bool) {
	s.t.Helper()
	testtool.Eventually(s.t, harness.StartLimit, func() error {
		if !holds() {
			return errors.New(what)
		}
		return nil
	})
}

// newTopic creates a topic with one partition. The first of replicas, a JSON array, must be broker 1.
func (s *system) newTopic(replicas string, config ...string) string {
	topic := s.newName()
	s.put("/config/topics/"+topic, configDoc(config...))
	s.put("/brokers/topics/"+topic, `{"version":1,"partitions":{"0":`+replicas+`}}`)
	s.await(topic+" has a leader", func() bool { return strings.Contains(s.partitions(topic), "led by 1") })
	return topic
}

// configDoc returns the data of a configuration's znode, from alternating keys and values.
func configDoc(entries ...string) string {
	config := map[string]string{}
	for entry := range slices.Chunk(entries, 2) {
		config[entry[0]] = entry[1]
	}
	doc, _ := json.Marshal(map[string]any{"version": 1, "config": config}) // strings always marshal
	return string(doc)
}

// configure writes an entity's configuration as Kafka's tools do.
func (s *system) configure(entity string, entries ...string) {
	s.put("/config/"+entity, configDoc(entries...))
	s.notify(entity)
}

func (s *system) notify(entity string) {
	if s.old && strings.HasPrefix(entity, "ips/") { // it would block all later notifications
		return
	}
	s.call(jute.OpCreate, &jute.CreateRequest{Path: "/config/changes/config_change_", Data: fmt.Appendf(nil, `{"version":2,"entity_path":%q}`, entity),
		ACL: jute.OpenACL, Flags: jute.FlagSequential})
}

// partitions describes a topic as Metadata does.
func (s *system) partitions(topic string) string {
	request := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}
	resp, err := request.RequestWith(s.t.Context(), s.client.SeedBrokers()[0])
	must(s.t, err)
	var all []string
	for _, p := range resp.Topics[0].Partitions {
		all = append(all, fmt.Sprintf("%d on %v led by %d", p.Partition, p.Replicas, p.Leader))
	}
	if slices.Sort(all); len(all) == 0 {
		return "no topic"
	}
	return strings.Join(all, ", ")
}

// smallMessages is a value of max.message.bytes that sizeLimit detects.
const smallMessages = "200"

// sizeLimit reports whether the leader enforces smallMessages. DescribeConfigs would prove nothing,
// because Kafka serves it from the znode.
func (s *system) sizeLimit(topic string) string {
	err := s.client.ProduceSync(s.t.Context(), &kgo.Record{Topic: topic, Value: make([]byte, 500)}).FirstErr()
	if errors.Is(err, kerr.MessageTooLarge) {
		return "limited"
	}
	must(s.t, err)
	return "unlimited"
}

// quotas describes the quotas of the entities that have name in any part, or returns "" if the
// release cannot.
func (s *system) quotas(name string) string {
	if s.old {
		return ""
	}
	described, err := s.admin.DescribeClientQuotas(s.t.Context(), false, nil)
	must(s.t, err)
	var all []string
	for _, q := range described {
		var parts []string
		named := false
		for _, part := range q.Entity {
			parts, named = append(parts, part.String()), named || part.Name != nil && *part.Name == name
		}
		if slices.Sort(parts); named && len(q.Values) > 0 {
			all = append(all, fmt.Sprint(parts, q.Values))
		}
	}
	return fmt.Sprint(all)
}

const reassignments = "/admin/reassign_partitions"

func moveDoc(topic, replicas string) string {
	return fmt.Sprintf(`{"topic":%q,"partition":0,"replicas":%s}`, topic, replicas)
}

func requestDoc(partitions ...string) string {
	return `{"version":1,"partitions":[` + strings.Join(partitions, ",") + `]}`
}
