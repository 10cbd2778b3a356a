//go:build release

// CI leaves out tests that run Kafka, ZooKeeper or their clients in real time.

package kafka

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
	"github.com/barnabas-mq/barnabas/server/kafka/telemetry"
)

// telemetryScenario drives client metrics (KIP-714) against one broker and records the responses.
type telemetryScenario struct {
	*scenario
	clients map[string]*kmsg.GetTelemetrySubscriptionsResponse // last subscription received, by client
}

func newTelemetryScenario(t *testing.T, addr string) *telemetryScenario {
	return &telemetryScenario{&scenario{t: t, addr: addr, conns: map[string]*client{}}, map[string]*kmsg.GetTelemetrySubscriptionsResponse{}}
}

// getSubscription sends GetTelemetrySubscriptions, and records the response unless what is empty.
func (m *telemetryScenario) getSubscription(name, what string) *kmsg.GetTelemetrySubscriptionsResponse {
	m.t.Helper()
	req := kmsg.NewPtrGetTelemetrySubscriptionsRequest()
	known := m.clients[name]
	if known != nil {
		req.ClientInstanceID = known.ClientInstanceID
	}
	resp := roundTrip[*kmsg.GetTelemetrySubscriptionsResponse](m.conn(name), req)
	slices.Sort(resp.RequestedMetrics)
	if what != "" {
		m.note("%s asks %s: error %d, same client %v, %q each %d ms, at most %d bytes by %d, delta %v", name, what, resp.ErrorCode,
			known != nil && known.ClientInstanceID == resp.ClientInstanceID, resp.RequestedMetrics, resp.PushIntervalMillis, resp.TelemetryMaxBytes, resp.AcceptedCompressionTypes, resp.DeltaTemporality)
	}
	if resp.ErrorCode == 0 {
		m.clients[name] = resp
	}
	return resp
}

func (m *telemetryScenario) push(name, what string, modify func(*kmsg.PushTelemetryRequest)) {
	m.t.Helper()
	req := kmsg.NewPtrPushTelemetryRequest()
	if known := m.clients[name]; known != nil {
		req.ClientInstanceID, req.SubscriptionID = known.ClientInstanceID, known.SubscriptionID
	}
	if modify != nil {
		modify(req)
	}
	m.note("%s pushes %s: error %d", name, what, roundTrip[*kmsg.PushTelemetryResponse](m.conn(name), req).ErrorCode)
}

// alterSubscription applies "name=value" settings; a bare name deletes one. Only success or failure
// is recorded, not the error code.
func (m *telemetryScenario) alterSubscription(name string, settings ...string) {
	m.t.Helper()
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Version = 1
	r := kmsg.NewIncrementalAlterConfigsRequestResource()
	r.ResourceType, r.ResourceName = kmsg.ConfigResourceTypeClientMetrics, name
	for _, s := range settings {
		c := kmsg.IncrementalAlterConfigsRequestResourceConfig{Op: kmsg.IncrementalAlterConfigOpDelete}
		if k, v, ok := strings.Cut(s, "="); ok {
			c.Op, c.Name, c.Value = kmsg.IncrementalAlterConfigOpSet, k, &v
		} else {
			c.Name = s
		}
		r.Configs = append(r.Configs, c)
	}
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{r}
	m.note("%s is set to %q: refused %v", name, settings, roundTrip[*kmsg.IncrementalAlterConfigsResponse](m.conn("tool"), req).Resources[0].ErrorCode != 0)
	m.conn("tool").awaitKafkaMetadata()
}

// awaitMetrics waits until a new client is subscribed to exactly these metrics.
func (m *telemetryScenario) awaitMetrics(metrics ...string) {
	m.t.Helper()
	waitFor(m.t, func() bool {
		delete(m.clients, "tool")
		return slices.Equal(m.getSubscription("tool", "").RequestedMetrics, metrics)
	})
}

func (m *telemetryScenario) describeSubscription(name string) {
	m.t.Helper()
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Version, req.IncludeSynonyms = 4, true
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeClientMetrics, ResourceName: name}}
	resp := roundTrip[*kmsg.DescribeConfigsResponse](m.conn("tool"), req)
	m.note("%s is\n%s", name, strings.Join(slices.DeleteFunc(normalize(resp), func(l string) bool { return strings.Contains(l, "ErrorMessage") }), "\n"))
	list := kmsg.NewPtrListConfigResourcesRequest()
	m.note("there are %v", normalize(roundTrip[*kmsg.ListConfigResourcesResponse](m.conn("tool"), list)))
}

func (m *telemetryScenario) play() {
	unknown := func(r *kmsg.PushTelemetryRequest) { r.SubscriptionID++ }
	m.getSubscription("a", "for the first time")
	m.getSubscription("a", "again")
	m.push("a", "for its subscription", nil)
	m.push("a", "again", nil)
	m.push("a", "with Terminating", func(r *kmsg.PushTelemetryRequest) { r.Terminating = true })
	m.push("a", "after Terminating", nil)
	m.push("a", "once more", nil)
	m.push("nobody", "without an id", nil)
	m.push("nobody", "with a reserved id", func(r *kmsg.PushTelemetryRequest) { r.ClientInstanceID[15] = 1 })
	m.push("unknown", "without a subscription", func(r *kmsg.PushTelemetryRequest) { r.ClientInstanceID[0] = 1 })

	m.getSubscription("b", "for the first time")
	m.push("b", "for another subscription", unknown)
	m.getSubscription("b", "again")
	m.push("b", "for its subscription", nil)
	m.push("b", "a last time for another subscription", func(r *kmsg.PushTelemetryRequest) { unknown(r); r.Terminating = true })
	for codec := int8(-1); codec <= 5; codec++ {
		name := fmt.Sprint("codec ", codec)
		m.getSubscription(name, "for the first time")
		m.push(name, "nothing", func(r *kmsg.PushTelemetryRequest) { r.CompressionType = codec })
		m.getSubscription(name, "again")
	}
	m.getSubscription("c", "for the first time")
	m.push("c", "too much", func(r *kmsg.PushTelemetryRequest) { r.Metrics = make([]byte, telemetry.MaxBytes+1) })
	m.getSubscription("c", "again")

	for _, wrong := range []string{"interval.ms=99", "interval.ms=3600001", "interval.ms=often", "interval.ms=", "match=client_id", "match=user=x", "match=client_id=(", "match=client_id=a=b", "other=1"} {
		m.alterSubscription("wrong", wrong)
	}
	m.alterSubscription("", "metrics=x")
	m.describeSubscription("wrong")
	m.alterSubscription("one", "metrics=org.apache.kafka.producer.,x", "interval.ms=60000", "match=client_software_name=apache-kafka-java,client_software_version=4\\.4.*")
	m.alterSubscription("two", "metrics=x,y")
	m.awaitMetrics("x", "y")
	m.describeSubscription("one")
	m.describeSubscription("two")
	versions := kmsg.NewPtrApiVersionsRequest()
	versions.Version, versions.ClientSoftwareName, versions.ClientSoftwareVersion = 3, "apache-kafka-java", "4.4.0"
	roundTrip[*kmsg.ApiVersionsResponse](m.conn("java"), versions)
	m.getSubscription("java", "for the first time")
	m.push("java", "for its subscription", nil)
	m.alterSubscription("two", "metrics=x,*")
	m.awaitMetrics("*")
	m.push("java", "after its subscription changed", nil)
	m.getSubscription("java", "again")
	m.getSubscription("java", "a third time")
	m.alterSubscription("two", "metrics")
	m.alterSubscription("one", "metrics", "interval.ms", "match")
	m.awaitMetrics()
	m.describeSubscription("one")

	m.getSubscription("d", "for the first time")
	_ = m.conn("d").c.Close()
	delete(m.conns, "d")
	waitFor(m.t, func() bool { return m.getSubscription("d", "").ErrorCode == 0 }) // a disconnect resets the client's state
}

// Subscriptions and push errors match those of Apache Kafka 4.4.
func TestClientMetricsLikeKafka(t *testing.T) {
	server := reference.Kafka44(t)
	kafka := newTelemetryScenario(t, server.Addr)
	kafka.kafka = server
	kafka.play()
	f := start(t, nil)
	f.raiseLevel(t)
	ours := newTelemetryScenario(t, f.addr)
	ours.play()
	ours.assertMatches(kafka.scenario)
}

// Kafka 4.4's tools can create, describe and delete subscriptions.
func TestKafka44ClientMetricsTools(t *testing.T) {
	f := start(t, nil)
	f.raiseLevel(t)
	for _, step := range []struct{ class, args, want string }{
		{"ClientMetricsCommand", "--alter --name producers --metrics org.apache.kafka.producer. --interval 10000 --match client_id=orders-.*", "producers"},
		{"ClientMetricsCommand", "--list", "producers"},
		{"ClientMetricsCommand", "--describe --name producers", "interval.ms=10000"},
		{"ConfigCommand", "--alter --entity-type client-metrics --entity-name producers --add-config interval.ms=20000", "Completed"},
		{"ConfigCommand", "--describe --entity-type client-metrics --entity-name producers", "interval.ms=20000"},
		{"ClientMetricsCommand", "--delete --name producers", "producers"},
		{"ClientMetricsCommand", "--list", ""},
	} {
		got := run(t, testtool.JavaCommand(t.Context(), t, testtool.Kafka44, "org.apache.kafka.tools."+step.class, append([]string{"--bootstrap-server", f.addr}, strings.Fields(step.args)...)...), nil)
		if !strings.Contains(got, step.want) || step.want == "" && strings.TrimSpace(got) != "" {
			t.Errorf("%s says %q, want %q", step.args, got, step.want)
		}
	}
}
