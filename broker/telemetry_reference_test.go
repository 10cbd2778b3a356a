package broker

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/broker/telemetry"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

// telemetryScenario drives client metrics (KIP-714) against one broker and records the responses.
type measured struct {
	*drama
	clients map[string]*kmsg.GetTelemetrySubscriptionsResponse // last subscription received, by client
}

func newMeasured(t *testing.T, addr string) *measured {
	return &measured{&drama{t: t, addr: addr, conns: map[string]*client{}}, map[string]*kmsg.GetTelemetrySubscriptionsResponse{}}
}

// getSubscription sends GetTelemetrySubscriptions, and records the response unless what is empty.
func (m *measured) asks(name, what string) *kmsg.GetTelemetrySubscriptionsResponse {
	m.t.Helper()
	req := kmsg.NewPtrGetTelemetrySubscriptionsRequest()
	known := m.clients[name]
	if known != nil {
		req.ClientInstanceID = known.ClientInstanceID
	}
	resp := ask[*kmsg.GetTelemetrySubscriptionsResponse](m.at(name), req)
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

func (m *measured) pushes(name, what string, shape func(*kmsg.PushTelemetryRequest)) {
	m.t.Helper()
	req := kmsg.NewPtrPushTelemetryRequest()
	if known := m.clients[name]; known != nil {
		req.ClientInstanceID, req.SubscriptionID = known.ClientInstanceID, known.SubscriptionID
	}
	if shape != nil {
		shape(req)
	}
	m.note("%s pushes %s: error %d", name, what, ask[*kmsg.PushTelemetryResponse](m.at(name), req).ErrorCode)
}

// alterSubscription applies "name=value" settings; a bare name deletes one. Only success or failure
// is recorded, not the error code.
func (m *measured) sets(name string, settings ...string) {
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
	m.note("%s is set to %q: refused %v", name, settings, ask[*kmsg.IncrementalAlterConfigsResponse](m.at("tool"), req).Resources[0].ErrorCode != 0)
}

// awaitMetrics waits until a new client is subscribed to exactly these metrics.
func (m *measured) until(metrics ...string) {
	m.t.Helper()
	waitFor(m.t, func() bool {
		delete(m.clients, "tool")
		return slices.Equal(m.asks("tool", "").RequestedMetrics, metrics)
	})
}

func (m *measured) describes(name string) {
	m.t.Helper()
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Version, req.IncludeSynonyms = 4, true
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeClientMetrics, ResourceName: name}}
	resp := ask[*kmsg.DescribeConfigsResponse](m.at("tool"), req)
	m.note("%s is\n%s", name, strings.Join(slices.DeleteFunc(normal(resp), func(l string) bool { return strings.Contains(l, "ErrorMessage") }), "\n"))
	list := kmsg.NewPtrListConfigResourcesRequest()
	m.note("there are %v", normal(ask[*kmsg.ListConfigResourcesResponse](m.at("tool"), list)))
}

func (m *measured) play() {
	unknown := func(r *kmsg.PushTelemetryRequest) { r.SubscriptionID++ }
	m.asks("a", "for the first time")
	m.asks("a", "again")
	m.pushes("a", "for its subscription", nil)
	m.pushes("a", "again", nil)
	m.pushes("a", "with Terminating", func(r *kmsg.PushTelemetryRequest) { r.Terminating = true })
	m.pushes("a", "after Terminating", nil)
	m.pushes("a", "once more", nil)
	m.pushes("nobody", "without an id", nil)
	m.pushes("nobody", "with a reserved id", func(r *kmsg.PushTelemetryRequest) { r.ClientInstanceID[15] = 1 })
	m.pushes("unknown", "without a subscription", func(r *kmsg.PushTelemetryRequest) { r.ClientInstanceID[0] = 1 })

	m.asks("b", "for the first time")
	m.pushes("b", "for another subscription", unknown)
	m.asks("b", "again")
	m.pushes("b", "for its subscription", nil)
	m.pushes("b", "a last time for another subscription", func(r *kmsg.PushTelemetryRequest) { unknown(r); r.Terminating = true })
	for codec := int8(-1); codec <= 5; codec++ {
		name := fmt.Sprint("codec ", codec)
		m.asks(name, "for the first time")
		m.pushes(name, "nothing", func(r *kmsg.PushTelemetryRequest) { r.CompressionType = codec })
		m.asks(name, "again")
	}
	m.asks("c", "for the first time")
	m.pushes("c", "too much", func(r *kmsg.PushTelemetryRequest) { r.Metrics = make([]byte, telemetry.MaxBytes+1) })
	m.asks("c", "again")

	for _, wrong := range []string{"interval.ms=99", "interval.ms=3600001", "interval.ms=often", "interval.ms=", "match=client_id", "match=user=x", "match=client_id=(", "match=client_id=a=b", "other=1"} {
		m.sets("wrong", wrong)
	}
	m.sets("", "metrics=x")
	m.describes("wrong")
	m.sets("one", "metrics=org.apache.kafka.producer.,x", "interval.ms=60000", "match=client_software_name=apache-kafka-java,client_software_version=4\\.4.*")
	m.sets("two", "metrics=x,y")
	m.until("x", "y")
	m.describes("one")
	m.describes("two")
	versions := kmsg.NewPtrApiVersionsRequest()
	versions.Version, versions.ClientSoftwareName, versions.ClientSoftwareVersion = 3, "apache-kafka-java", "4.4.0"
	ask[*kmsg.ApiVersionsResponse](m.at("java"), versions)
	m.asks("java", "for the first time")
	m.pushes("java", "for its subscription", nil)
	m.sets("two", "metrics=x,*")
	m.until("*")
	m.pushes("java", "after its subscription changed", nil)
	m.asks("java", "again")
	m.asks("java", "a third time")
	m.sets("two", "metrics")
	m.sets("one", "metrics", "interval.ms", "match")
	m.until()
	m.describes("one")

	m.asks("d", "for the first time")
	_ = m.at("d").c.Close()
	delete(m.conns, "d")
	waitFor(m.t, func() bool { return m.asks("d", "").ErrorCode == 0 }) // a disconnect resets the client's state
}

// Subscriptions and push errors match those of Apache Kafka 4.4.
func TestClientMetricsLikeKafka(t *testing.T) {
	theirs := newMeasured(t, reference.Kafka44(t).Addr)
	theirs.play()
	f := start(t, nil)
	f.raiseLevel(t)
	ours := newMeasured(t, f.addr)
	ours.play()
	ours.reads(theirs.drama)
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
