//go:build compat

package migration

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
	"github.com/barnabas-mq/barnabas/server/kafka/quota"
)

// Each setting and quota gets its displayed default, its extremes and an ordinary value in barnabas. The nodes then
// stop, and the rollback gets the flags that its dry run prints. Kafka must start, ignore none of its dynamic
// settings, replicate, and serve the consumer of 0.8.2.
//
// Every value of a topic, a group or a quota has its own entity, so one rollback covers them all. The brokers have
// one value of each setting at a time, which takes three more. Three further ones put the pairs that Kafka compares
// in conflict.
func TestKafkaWorksWithEveryExportedValue(t *testing.T) {
	for release, properties := range map[reference.Release][]string{
		"0.8.2.2":  nil,
		"0.9.0.1":  nil,
		"0.10.2.2": {"inter.broker.protocol.version=0.10.0", "log.message.format.version=0.10.0"},
		"1.1.1":    append([]string{"log.message.format.version=0.9.0"}, inheritedLimits...),
		"2.8.2":    inheritedLimits,
		"3.5.2":    inheritedLimits,
		"3.9.1":    inheritedLimits,
	} {
		t.Run(string(release), func(t *testing.T) {
			t.Parallel()
			layout := reference.Layout{Release: release, Brokers: 2, JVM: []string{"-Xmx1G"}} // the heap of Kafka's start script
			// All brokers stop at once, and a controlled shutdown would wait for another leader. The probes use acks=1,
			// and Kafka loses such a record in the preferred election that follows its start.
			common := []string{"controlled.shutdown.enable=false", "auto.leader.rebalance.enable=false",
				"delete.topic.enable=true", "log.index.size.max.bytes=10485760"}
			c := newCluster(t, layout, false, append(common, properties...)...)
			v := &valueTrial{scenario: &scenario{binary: harness.Binary(t, false), began: time.Now(), clients: &clients{cluster: c}}}
			v.declare("first", v.spread(1), object{})
			v.StartKafka(v.Brokers...)
			v.awaitInSync()
			v.awaitLeaders() // the znode names a leader before that broker has created its log
			v.must(os.WriteFile(filepath.Join(v.Dir, "secret"), []byte(rand.Text()), 0o600))

			v.round("displayed", v.setTopicValues, v.setGroupValues, v.setQuotas, v.brokerValues("displayed", v.displayedForBrokers))
			v.round("lowest", v.brokerValues("lowest", func(d *setting.Definition) string { return extremes(d)[0] }))
			v.round("highest", v.brokerValues("highest", func(d *setting.Definition) string { return extremes(d)[len(extremes(d))-1] }))
			v.round("ordinary", v.brokerValues("ordinary", ordinary))
			v.round("inherited", v.setTopicPairs, v.brokerPairs([]string{"", "0"}, []string{"0"}))
			v.round("split", v.setTopicPairs, v.brokerPairs([]string{""}, []string{"0"}))
			v.round("reversed", v.setTopicPairs, v.brokerPairs([]string{"0"}, []string{""}))
		})
	}
}

// valueTrial is a cluster that moves to barnabas and back in each round.
type valueTrial struct {
	*scenario
	admin     *kgo.Client       // of barnabas
	displayed map[string]string // the defaults of brokers, by key
	// written counts the records of each topic that accepts and serves them.
	written map[string]int
}

const (
	topicResource  = kmsg.ConfigResourceTypeTopic
	brokerResource = kmsg.ConfigResourceTypeBroker
	groupResource  = kmsg.ConfigResourceType(32)
)

// round runs the steps in barnabas, and tries Kafka with the result.
func (v *valueTrial) round(name string, steps ...func()) {
	v.say("Adopting, for the %s values", name)
	v.run(v.Hosts, "prepare")
	v.StopKafka(syscall.SIGTERM, v.Brokers...)
	v.adopt()
	v.awaitInSync()
	v.admin = v.modernClient()
	v.reset()
	v.createTopics(name)
	v.fillTopics(name)
	for _, step := range steps {
		step()
	}
	v.admin.Close()
	v.stopBarnabas()

	v.StartZooKeeper()
	flags := v.followDryRun()
	v.say("Rolling back with %q", flags)
	v.run(v.Hosts, "rollback", flags...)
	v.StartKafka(v.Brokers...)
	v.awaitInSync()
	v.say("Kafka has started with %d topics", len(v.topics))
	v.requireReplication()
	v.requireOldConsumer(name)
	v.requireLargeMessages()
	v.requireNothingIgnored()
}

// reset removes the topics and the broker settings of the previous round.
func (v *valueTrial) reset() {
	deleted, err := kadm.NewClient(v.admin).DeleteTopics(v.context(), slices.Collect(maps.Keys(v.topics))...)
	v.must(errors.Join(err, deleted.Error()))
	v.topics, v.written = map[string][][]int{}, map[string]int{}
	if v.displayed == nil { // an adoption may have added settings, which the first round keeps
		v.displayed = v.describe(brokerResource, "0")
		return
	}
	for key, d := range brokerSettings() {
		v.must(v.alter(brokerResource, "", key, nil))
		if !d.ClusterWide {
			v.must(v.alter(brokerResource, "0", key, nil))
		}
	}
}

func (v *valueTrial) displayedForBrokers(d *setting.Definition) string {
	return cmp.Or(v.displayed[cmp.Or(d.Broker, d.Name)], d.Default)
}

func (v *valueTrial) describe(typ kmsg.ConfigResourceType, name string) map[string]string {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: typ, ResourceName: name}}
	resp, err := req.RequestWith(v.context(), v.admin)
	v.must(err)
	v.must(kerr.ErrorForCode(resp.Resources[0].ErrorCode))
	values := map[string]string{}
	for _, c := range resp.Resources[0].Configs {
		if c.Value != nil {
			values[c.Name] = *c.Value
		}
	}
	return values
}

// alter sets a value in barnabas, or deletes it if it is nil.
func (v *valueTrial) alter(typ kmsg.ConfigResourceType, name, key string, value *string) error {
	change := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Value: value}
	if value == nil {
		change.Op = kmsg.IncrementalAlterConfigOpDelete
	}
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{
		{ResourceType: typ, ResourceName: name, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{change}}}
	resp, err := req.RequestWith(v.context(), v.admin)
	v.must(err)
	if r := resp.Resources[0]; r.ErrorCode != 0 {
		return fmt.Errorf("%w: %s", kerr.ErrorForCode(r.ErrorCode), *r.ErrorMessage)
	}
	return nil
}

// try sets a value, unless barnabas finds it invalid. It must accept the ordinary one.
func (v *valueTrial) try(typ kmsg.ConfigResourceType, name string, d *setting.Definition, value string) (isSet bool) {
	key := d.Name
	if typ == brokerResource {
		key = cmp.Or(d.Broker, d.Name)
	}
	err := v.alter(typ, name, key, &value)
	isInvalid := errors.Is(err, kerr.InvalidConfig) || errors.Is(err, kerr.InvalidRequest)
	if isInvalid && value != ordinary(d) {
		v.t.Logf("barnabas refuses %s=%s: %v", key, value, err)
		return false
	}
	v.must(err)
	return true
}

func (v *valueTrial) createTopics(names ...string) {
	created, err := kadm.NewClient(v.admin).CreateTopics(v.context(), 1, int16(len(v.Brokers)), nil, names...)
	v.must(errors.Join(err, created.Error()))
	for _, name := range names {
		v.topics[name] = v.spread(1)
		v.written[name] = 0
	}
}

func probeOptions() []kgo.Opt {
	return []kgo.Opt{kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite(), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerBatchMaxBytes(2 * largeMessageBytes)}
}

// produce writes one record to each topic. The keys differ, so that compaction removes none.
func (v *valueTrial) produce(client *kgo.Client, size int, topics ...string) {
	var records []*kgo.Record
	for _, topic := range topics {
		records = append(records, &kgo.Record{Topic: topic, Key: []byte(strconv.Itoa(v.written[topic])), Value: []byte(strings.Repeat("v", size))})
		v.written[topic]++
	}
	var problems []string
	for _, result := range client.ProduceSync(v.context(), records...) {
		if result.Err != nil {
			problems = append(problems, fmt.Sprintf("cannot write to %s: %v", result.Record.Topic, result.Err))
		}
	}
	v.report(problems)
}

// barnabasProducer returns a client that the caller closes.
func (v *valueTrial) barnabasProducer() *kgo.Client {
	client, err := kgo.NewClient(append(probeOptions(), kgo.SeedBrokers(v.Bootstrap()...), kgo.DisableClientMetrics(), kgo.UnknownTopicRetries(-1))...)
	v.must(err)
	return client
}

// fillTopics writes enough for several index entries.
func (v *valueTrial) fillTopics(topics ...string) {
	client := v.barnabasProducer()
	defer client.Close()
	for range 6 {
		v.produce(client, 4200, topics...)
	}
}

func (v *valueTrial) setTopicValues() {
	displayed := v.describe(topicResource, "displayed")
	samples := map[string]sample{}
	for _, d := range setting.Topics() {
		for n, value := range allValues(d, displayed[d.Name]) {
			samples[nameFor(d, n)] = sample{d, value}
		}
	}
	topics := slices.Collect(maps.Keys(samples))
	v.createTopics(topics...)
	v.fillTopics(topics...)
	for topic, s := range samples {
		isSet := v.try(topicResource, topic, s.d, s.value)
		if isSet && deniesProbe(s.d, s.value) {
			delete(v.written, topic)
		}
	}
	for key, value := range displayed { // as a tool that writes everything back
		v.must(v.alter(topicResource, "displayed", key, &value))
	}
	client := v.barnabasProducer()
	defer client.Close()
	v.produce(client, 1000, slices.Collect(maps.Keys(v.written))...)
}

func (v *valueTrial) setGroupValues() {
	displayed := v.describe(groupResource, "any")
	for _, d := range setting.Groups() {
		for n, value := range allValues(d, displayed[d.Name]) {
			v.try(groupResource, nameFor(d, n), d, value)
		}
	}
}

// brokerValues returns a step that sets each value for the cluster and for one broker. The round's topic is exempt
// from the values that would hide the effect of all others.
func (v *valueTrial) brokerValues(topic string, valueOf func(*setting.Definition) string) func() {
	return func() {
		all := brokerSettings()
		for _, key := range slices.Sorted(maps.Keys(all)) {
			d, value := all[key], valueOf(all[key])
			if deniesProbe(d, value) {
				v.must(v.alter(topicResource, topic, d.Name, &d.Default))
			}
			if v.try(brokerResource, "", d, value) && !d.ClusterWide {
				v.must(v.alter(brokerResource, "0", key, &value))
			}
		}
	}
}

// brokerPairs returns a step that sets the first and the second value of each pair for some brokers, of which "" is
// the cluster.
func (v *valueTrial) brokerPairs(withFirst, withSecond []string) func() {
	return func() {
		for _, pair := range comparedPairs {
			for i, brokers := range [][]string{withFirst, withSecond} {
				for _, name := range brokers {
					v.must(v.alter(brokerResource, name, cmp.Or(pair[i].d.Broker, pair[i].d.Name), &pair[i].value))
				}
			}
		}
	}
}

// setTopicPairs creates three topics for each pair of topic settings: two inherit one of its values, and one has both.
func (v *valueTrial) setTopicPairs() {
	for _, pair := range comparedPairs {
		if pair[0].d.Broker == "" {
			continue
		}
		for n, own := range [][]sample{pair[:1], pair[1:], pair[:]} {
			topic := nameFor(pair[0].d, n)
			v.createTopics(topic)
			for _, s := range own {
				v.try(topicResource, topic, s.d, s.value)
			}
		}
	}
}

func (v *valueTrial) setQuotas() {
	var entries []kadm.AlterClientQuotaEntry
	for _, kind := range quota.Kinds() {
		before := len(entries)
		for n, rate := range quotaRates {
			name, ip, ipv6 := fmt.Sprint(kind, "-", n), fmt.Sprint("192.0.2.", n+1), fmt.Sprint("2001:db8::", n+1)
			for e, parts := range map[quota.Entity]kadm.ClientQuotaEntity{
				{Client: name}:             {{Type: "client-id", Name: &name}},
				{User: name}:               {{Type: "user", Name: &name}},
				{User: name, Client: name}: {{Type: "user", Name: &name}, {Type: "client-id", Name: &name}},
				{IP: ip}:                   {{Type: "ip", Name: &ip}},
				{IP: ipv6}:                 {{Type: "ip", Name: &ipv6}},
			} {
				if quota.Check(e, kind, rate, false) != "" {
					continue
				}
				ops := []kadm.AlterClientQuotaOp{{Key: string(kind), Value: rate}}
				entries = append(entries, kadm.AlterClientQuotaEntry{Entity: parts, Ops: ops})
				if len(parts) == 1 && n == len(quotaRates)-1 { // a default applies to the test's clients
					entries = append(entries, kadm.AlterClientQuotaEntry{Entity: kadm.ClientQuotaEntity{{Type: parts[0].Type}}, Ops: ops})
				}
			}
		}
		if len(entries) == before {
			v.t.Fatalf("no entity takes %s", kind)
		}
	}
	admin := kadm.NewClient(v.admin)
	for _, entry := range entries {
		altered, err := admin.AlterClientQuotas(v.context(), []kadm.AlterClientQuotaEntry{entry})
		v.must(err)
		v.must(altered[0].Err)
	}
	users, err := admin.AlterUserSCRAMs(v.context(), nil, []kadm.UpsertSCRAM{{User: "alice", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "secret"}})
	v.must(errors.Join(err, users.Error()))
}

var printedFlag = regexp.MustCompile("`(--set-config [^`]+)`")

// followDryRun returns the flags that the dry run prints for its blockers, and for zstd, which it can only warn of.
func (v *valueTrial) followDryRun() (flags []string) {
	out, err := v.command(v.Brokers[0], "rollback", "--dry-run", "-o", "json").Output()
	var report struct {
		Findings []struct {
			Blocker         bool
			Message, Remedy string
		}
	}
	if json.Unmarshal(out, &report) != nil {
		v.t.Fatalf("dry run: %v\n%s", err, out)
	}
	for _, f := range report.Findings {
		if strings.Contains(f.Message, "settings") {
			v.t.Log(f.Message)
		}
		_, zstdTopic, isZstd := strings.Cut(f.Message, "older than 2.1: compression.type of topic ")
		if !f.Blocker && !isZstd {
			continue
		}
		printed := printedFlag.FindStringSubmatch(f.Remedy)
		if printed == nil {
			v.t.Fatalf("no remedy for stopped nodes: %+v", f)
		}
		words, err := exec.Command("sh", "-c", `printf '%s\n' `+strings.Replace(printed[1], "NAME", zstdTopic, 1)).Output()
		v.must(err)
		flags = append(flags, strings.Fields(string(words))...)
	}
	v.run(v.Brokers[:1], "rollback", append([]string{"--dry-run"}, flags...)...)
	return flags
}

// requireReplication writes a record to each topic.
func (v *valueTrial) requireReplication() {
	client := v.client(probeOptions()...)
	defer client.Close()
	topics := slices.Collect(maps.Keys(v.written))
	v.produce(client, 100, topics...)
	v.awaitCommitted(client, topics)
}

// awaitCommitted waits for the high watermarks. They also pass a follower that has stopped, once it has left the ISR.
func (v *valueTrial) awaitCommitted(client *kgo.Client, topics []string) {
	for _, topic := range topics {
		v.eventually(func() error {
			if end := v.listOffset(client, topic, 0, -1); end < int64(v.written[topic]) {
				return fmt.Errorf("%s has committed %d of %d records", topic, end, v.written[topic])
			}
			return nil
		})
	}
	v.awaitInSync()
}

func (v *valueTrial) requireOldConsumer(group string) {
	args := slices.AppendSeq([]string{v.Connect(), group}, maps.Keys(v.written))
	consumer := v.Start(v.Dir, "consumer-"+group, testtool.JavaCommand(v.t.Context(), v.t, testtool.Programs, "ReadHighLevel", args...))
	defer consumer.Kill()
	v.eventually(func() error {
		out, err := os.ReadFile(consumer.Log)
		v.must(err)
		read := map[string]int{} // the number of records that have arrived in order, by topic
		for line := range strings.Lines(string(out)) {
			topic, rest, _ := strings.Cut(line, " ")
			if strings.HasPrefix(rest, fmt.Sprintf("%d %[1]d v", read[topic])) {
				read[topic]++
			}
		}
		incomplete := differences(v.written, read)
		if len(incomplete) > 0 {
			return fmt.Errorf("the consumer of 0.8.2 lacks records: %v; see %s", incomplete, consumer.Log)
		}
		return nil
	})
}

// largeMessageBytes exceeds the default of replica.fetch.max.bytes.
const largeMessageBytes = 2_000_000

// requireLargeMessages writes a large message to each topic whose settings in Kafka allow it.
func (v *valueTrial) requireLargeMessages() {
	limit := setting.MaxMessageBytes
	var topics []string
	conn := v.zookeeper()
	defer conn.Close()
	read := func(path, key string) (n int) {
		var doc struct{ Config map[string]string }
		if data, _, err := conn.Get(path); err == nil && json.Unmarshal(data, &doc) == nil {
			n, _ = strconv.Atoi(doc.Config[key]) // 0 if it is not set
		}
		return n
	}
	for topic := range v.written {
		if cmp.Or(read("/config/topics/"+topic, limit.Name), read("/config/brokers/<default>", limit.Broker)) > largeMessageBytes {
			topics = append(topics, topic)
		}
	}
	v.say("Large messages for %v", topics)
	client := v.client(probeOptions()...)
	defer client.Close()
	v.produce(client, largeMessageBytes, topics...)
	v.awaitCommitted(client, topics)
}

// kafkaComplaint matches what Kafka logs when it disregards a dynamic setting, or loses a thread.
var kafkaComplaint = regexp.MustCompile(`.*(could not be applied|configs .* will be ignored|is ignored for|OutOfMemoryError).*`)

func (v *valueTrial) requireNothingIgnored() {
	for _, h := range v.Brokers {
		log, err := os.ReadFile(h.Kafka.Log)
		v.must(err)
		v.report(kafkaComplaint.FindAllString(string(log), -1))
	}
}
