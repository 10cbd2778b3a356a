package telemetry

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/barnabas-mq/barnabas/partition/record"
)

// message encodes a protobuf message from pairs of field number and value.
func message(all ...any) (out []byte) {
	for i := 0; i < len(all); i += 2 {
		n := protowire.Number(all[i].(int))
		switch v := all[i+1].(type) {
		case []byte:
			out = protowire.AppendBytes(protowire.AppendTag(out, n, protowire.BytesType), v)
		case string:
			out = protowire.AppendString(protowire.AppendTag(out, n, protowire.BytesType), v)
		case int:
			out = protowire.AppendVarint(protowire.AppendTag(out, n, protowire.VarintType), uint64(v))
		case float64:
			out = protowire.AppendFixed64(protowire.AppendTag(out, n, protowire.Fixed64Type), math.Float64bits(v))
		case int64:
			out = protowire.AppendFixed64(protowire.AppendTag(out, n, protowire.Fixed64Type), uint64(v))
		}
	}
	return out
}

// metrics wraps encoded metrics in an OTLP MetricsData message.
func metrics(all ...[]byte) []byte {
	var scope []byte
	for _, m := range all {
		scope = append(scope, message(2, m)...)
	}
	return message(1, message(1, message(1, "a resource"), 2, append(message(1, "a scope"), scope...)))
}

func gaugeOf(name string, values ...float64) []byte {
	var points []byte
	for _, v := range values {
		points = append(points, message(1, message(7, message(1, "topic"), 4, v))...)
	}
	return message(5, points, 1, name)
}

// sumOf encodes a sum with temporality 1 (delta) or 2 (cumulative).
func sumOf(name string, temporality int, values ...int64) []byte {
	var points []byte
	for _, v := range values {
		points = append(points, message(1, message(6, v))...)
	}
	return message(1, name, 7, append(points, message(2, temporality, 3, 1)...))
}

var start = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// pusher simulates a client that pushes once per second.
type pusher struct {
	t       *testing.T
	clients *Clients
	who     Client
	conn    uint64
	now     time.Time
	subs    Subscriptions

	reader *Reader
}

var everySecond = Subscriptions{{metrics: []string{everything}, interval: time.Second}}

func (p *pusher) push(data []byte, codec record.Codec) *kerr.Error {
	p.now = p.now.Add(time.Second)
	req := &kmsg.PushTelemetryRequest{SubscriptionID: p.subs.Of(&p.who).ID, CompressionType: int8(codec), Metrics: data}
	w, refused := p.clients.Push(p.now, &p.who, p.conn, p.subs, req)
	if refused != nil {
		return refused
	}
	pushed, refused := p.reader.Read(&w, req)
	if pushed != nil {
		p.clients.Keep(p.now, &p.who, &w, pushed)
	}
	return refused
}

func (p *pusher) exported() string {
	var out []string
	all, _ := p.clients.Values(p.now)
	for _, v := range all {
		out = append(out, fmt.Sprintf("%s %v", v.Metric, v.Value))
	}
	slices.Sort(out)
	return strings.Join(out, ", ")
}

func newPusher(t *testing.T) *pusher {
	return &pusher{t: t, clients: New(), who: Client{Instance: InstanceID{1}, ID: "c"}, conn: 1, now: start, subs: everySecond, reader: NewReader()}
}

// A gauge exports its largest data point, and delta sums accumulate. Histograms, invalid names and
// metrics without a finite value are not exported.
func TestMetricAggregation(t *testing.T) {
	p := newPusher(t)
	for i, step := range []struct {
		push [][]byte
		want string
	}{
		{[][]byte{gaugeOf("g", 3, 7, 5), sumOf("d", delta, 2, 3), sumOf("c", 2, 10), gaugeOf("n", math.NaN()), gaugeOf("e")}, "c 10, d 5, g 7"},
		{[][]byte{gaugeOf("g", -3), gaugeOf("g", -7), sumOf("d", delta, 1), sumOf("d", delta, 1), sumOf("c", 2, 12), sumOf("c", 2, 1)}, "c 13, d 7, g -3"},
		{[][]byte{message(1, "h", 9, message(1, message(4, int64(3)))), gaugeOf("", 1), gaugeOf(strings.Repeat("x", maxName+1), 1), gaugeOf("\xff", 1)}, "d 7"},
	} {
		if refused := p.push(metrics(step.push...), record.None); refused != nil {
			t.Fatalf("push %d: %v", i, refused)
		}
		if got := p.exported(); got != step.want {
			t.Errorf("after push %d: %s; want %s", i, got, step.want)
		}
	}
	if _, dropped := p.clients.Values(p.now); dropped != 3 {
		t.Errorf("%d data points were dropped, want 3", dropped)
	}
}

// Pushed metrics that match no subscription are discarded.
func TestOnlySubscribedMetricsAreStored(t *testing.T) {
	for _, c := range []struct {
		metrics []string
		want    string
	}{
		{nil, ""},
		{[]string{"org.a.", "other"}, "org.a.x 1, other 3"},
		{[]string{"org.a.x.y"}, ""},
		{[]string{""}, "org.a.x 1, org.b.x 2, other 3"},
		{[]string{everything}, "org.a.x 1, org.b.x 2, other 3"},
	} {
		p := newPusher(t)
		p.subs = nil
		if c.metrics != nil {
			p.subs = Subscriptions{{metrics: c.metrics, interval: time.Second}}
		}
		if refused := p.push(metrics(gaugeOf("org.a.x", 1), gaugeOf("org.b.x", 2), sumOf("other", delta, 3)), record.None); refused != nil {
			t.Fatal(refused)
		}
		if got := p.exported(); got != c.want {
			t.Errorf("subscription %q: stored %s, want %s", c.metrics, got, c.want)
		}
	}
}

// A push that cannot be read changes nothing.
func TestBrokenPushes(t *testing.T) {
	p := newPusher(t)
	valid := metrics(sumOf("d", delta, 1))
	if refused := p.push(valid, record.None); refused != nil {
		t.Fatal(refused)
	}
	var bomb bytes.Buffer
	z := gzip.NewWriter(&bomb)
	_, _ = z.Write(make([]byte, maxUnpacked+1))
	_ = z.Close()
	for _, c := range []struct {
		what  string
		data  []byte
		codec record.Codec
		want  *kerr.Error
	}{
		{"truncated", append(bytes.Clone(valid), valid[:len(valid)-1]...), record.None, kerr.InvalidRecord},
		{"not compressed as declared", valid, record.Zstd, kerr.InvalidRecord},
		{"too large after decompression", bomb.Bytes(), record.Gzip, kerr.TelemetryTooLarge},
		{"large", make([]byte, MaxBytes+1), record.None, kerr.TelemetryTooLarge},
		{"an unknown codec", valid, 5, kerr.UnsupportedCompressionType},
	} {
		if got := p.push(c.data, c.codec); got != c.want {
			t.Errorf("%s: %v, want %v", c.what, got, c.want)
		}
	}
	if got := p.exported(); got != "d 1" {
		t.Errorf("shown: %s", got)
	}
}

// The numbers of clients and values are bounded, and inactive clients expire.
func TestStoredTelemetryIsBounded(t *testing.T) {
	p := newPusher(t)
	var many [][]byte
	for i := range maxMetrics + 10 {
		many = append(many, gaugeOf(fmt.Sprint("m", i), 1))
	}
	var push []byte
	p.who.ID = strings.Repeat("é", maxName)
	for i := range maxClients + 100 {
		binary.BigEndian.PutUint32(p.who.Instance[:], uint32(i+1))
		p.conn = uint64(i + 1)
		if i == maxClients { // from here on, the least recently seen clients are evicted
			push = metrics(many...)
		}
		if refused := p.push(push, record.None); refused != nil {
			t.Fatal(refused)
		}
		p.now = p.now.Add(time.Microsecond - time.Second)
	}
	all, dropped := p.clients.Values(p.now)
	if len(p.clients.all) > maxClients || len(p.clients.all) < maxClients-maxClients/64 || len(all) > maxValues || len(all) < maxValues-maxMetrics || dropped < maxValues {
		t.Errorf("%d clients with %d values, %d dropped", len(p.clients.all), len(all), dropped)
	}
	if id := all[0].ClientID; len(id) > maxName {
		t.Errorf("a client id of %d bytes is shown", len(id))
	}
	p.clients.Closed(p.now, uint64(maxClients+100))
	if all, _ := p.clients.Values(p.now.Add(minRetention + time.Second)); len(all) != 0 || len(p.clients.all) != 0 || p.clients.values != 0 {
		t.Errorf("later there are %d clients with %d values, counted as %d", len(p.clients.all), len(all), p.clients.values)
	}
}

// Clients at one address cannot crowd out those at another.
func TestLimitsAreFairAcrossAddresses(t *testing.T) {
	p := newPusher(t)
	var many [][]byte
	for i := range maxMetrics {
		many = append(many, gaugeOf(fmt.Sprint("m", i), 1))
	}
	push := func(address string, instance int, data []byte) {
		t.Helper()
		p.who.Address, p.conn = address, uint64(instance)
		binary.BigEndian.PutUint32(p.who.Instance[:], uint32(instance))
		if refused := p.push(data, record.None); refused != nil {
			t.Fatal(refused)
		}
		p.now = p.now.Add(time.Microsecond - time.Second)
	}
	has := func(address string, want int) {
		t.Helper()
		got := 0
		all, _ := p.clients.Values(p.now)
		for _, v := range all {
			if v.Address == address {
				got++
			}
		}
		if got != want {
			t.Errorf("%s has %d values, want %d", address, got, want)
		}
	}
	for i := range maxClients {
		var data []byte
		if i >= maxClients-2*maxValues/maxMetrics {
			data = metrics(many...)
		}
		push("greedy", i+1, data)
	}
	push("other", maxClients+1, metrics(many...))
	has("other", maxMetrics)
	push("greedy", maxClients+2, metrics(many...))
	has("other", maxMetrics)
	if len(p.clients.all) > maxClients || p.clients.values > maxValues {
		t.Errorf("%d clients with %d values", len(p.clients.all), p.clients.values)
	}
}

// When a client stops pushing to this broker, only its accumulated delta sums stay exported.
func TestStaleClientKeepsOnlyDeltaSums(t *testing.T) {
	p := newPusher(t)
	p.subs = Subscriptions{{metrics: []string{everything}, interval: time.Hour}}
	if refused := p.push(metrics(gaugeOf("g", 3), sumOf("c", 2, 10), sumOf("d", delta, 2)), record.None); refused != nil {
		t.Fatal(refused)
	}
	for _, want := range []string{"c 10, d 2, g 3", "d 2"} {
		p.now = p.now.Add(time.Hour)
		if got := p.exported(); got != want {
			t.Errorf("after %v: %s; want %s", p.now.Sub(start), got, want)
		}
	}
}

// All subscriptions that match a client are merged.
func TestSubscriptionMatching(t *testing.T) {
	match := func(v string) []pattern {
		all, err := parseMatch(v)
		if err != nil {
			t.Fatal(err)
		}
		return all
	}
	subs := Subscriptions{
		{metrics: []string{"b", "a"}, interval: time.Hour, match: match("client_id=orders-.*, client_software_name = apache-kafka-java")},
		{metrics: []string{"b", "c"}, interval: time.Minute, match: match("client_source_address=10\\..*")},
		{metrics: []string{"d", everything}, interval: DefaultInterval, match: match("client_source_port=9,client_software_version=4.*,client_instance_id=AgAAAAAAAAAAAAAAAAAAAA")},
	}
	ids := map[int32]bool{}
	for _, c := range []struct {
		who  Client
		want string
	}{
		{Client{}, "[] 5m0s"},
		{Client{ID: "orders-1"}, "[] 5m0s"},
		{Client{ID: "orders-1", Software: "apache-kafka-java"}, "[a b] 1h0m0s"},
		{Client{ID: "my-orders-1", Software: "apache-kafka-java"}, "[] 5m0s"},
		{Client{ID: "orders-1", Software: "apache-kafka-java", Address: "10.1.1.1"}, "[a b c] 1m0s"},
		{Client{Instance: InstanceID{2}, Address: "10.1.1.1", Port: "9", Version: "4.4.0"}, "[*] 1m0s"},
	} {
		w := subs.Of(&c.who)
		if got := fmt.Sprint(w.Metrics, " ", w.Interval); got != c.want {
			t.Errorf("%+v: %s, want %s", c.who, got, c.want)
		}
		ids[w.ID] = true
	}
	if len(ids) != 4 {
		t.Errorf("%d distinct subscription IDs, want 4", len(ids))
	}
	for _, wrong := range []string{"client_id", "client_id=", "user=x", "client_id=a=b", "client_id=(", "client_id=a,,client_id=b"} {
		if CheckMatch(wrong) == nil {
			t.Errorf("invalid match %q was accepted", wrong)
		}
	}
}

// FuzzPoints checks that arbitrary input yields only valid metrics, within the limit.
func FuzzPoints(f *testing.F) {
	f.Add(metrics(gaugeOf("g", 1, 2), sumOf("d", delta, 1), sumOf("c", 2, 1)))
	f.Add(metrics(message(1, "h", 9, message(1, message(4, int64(3))))))
	f.Fuzz(func(t *testing.T, data []byte) {
		all, _, _ := points(data, &Wanted{Metrics: []string{everything}}, 3)
		if len(all) > 3 {
			t.Fatalf("%d metrics", len(all))
		}
		for name, p := range all {
			if name == "" || len(name) > maxName || math.IsNaN(p.value) && p.kind == gauge {
				t.Fatalf("%q: %+v", name, p)
			}
		}
	})
}

func TestOtherConnectionCannotTerminateClient(t *testing.T) {
	c, who, now := New(), &Client{Instance: InstanceID{1}}, time.Unix(1e9, 0)
	var subs Subscriptions
	w, _ := c.Ask(now, who, 1, subs)
	c.Push(now, who, 2, subs, &kmsg.PushTelemetryRequest{SubscriptionID: w.ID, Terminating: true})
	if _, refused := c.Push(now.Add(w.Interval), who, 1, subs, &kmsg.PushTelemetryRequest{SubscriptionID: w.ID}); refused != nil {
		t.Error(refused)
	}
}

// Instance IDs are public in /metrics. A push with the same ID from another address is stored
// separately and does not throttle the real client.
func TestInstanceIDCannotBeSpoofed(t *testing.T) {
	p := newPusher(t)
	p.who.Address = "client"
	impostor := *p
	impostor.who.Address, impostor.conn, impostor.now = "impostor", 2, p.now.Add(time.Second)
	for i, p := range []*pusher{p, &impostor, p} {
		if refused := p.push(metrics(gaugeOf("lag", float64(i))), record.None); refused != nil {
			t.Errorf("push %d: %v", i, refused)
		}
	}
	got := map[string]float64{}
	all, _ := p.clients.Values(p.now)
	for _, v := range all {
		got[v.Address] = v.Value
	}
	if got["client"] != 2 || got["impostor"] != 1 {
		t.Errorf("shown: %v", got)
	}
}

// Eviction scans all clients, so it must free many entries at once.
func TestEvictionIsBatched(t *testing.T) {
	c := New()
	for i := range maxClients + 1 {
		var who Client
		binary.BigEndian.PutUint32(who.Instance[:], uint32(i))
		c.Ask(start, &who, 1, nil)
	}
	if free := maxClients - len(c.all); free < 100 || free > 1000 {
		t.Errorf("%d entries are free, want 100 to 1000", free)
	}
}
