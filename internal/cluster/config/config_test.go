package config

import (
	"errors"
	"maps"
	"math"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/tlsfiles"
	"pgregory.net/rapid"
)

func parse(t *testing.T, lines ...string) Config {
	t.Helper()
	c, err := Parse(values(lines...), "box")
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func values(lines ...string) map[string]string {
	m := map[string]string{}
	for _, l := range lines {
		k, v, _ := strings.Cut(l, "=")
		m[k] = v
	}
	return m
}

func notes(c Config) (keys []string) {
	for _, n := range c.Notes {
		keys = append(keys, n.Key)
	}
	return keys
}

func TestDefaults(t *testing.T) {
	c := parse(t)
	c.Settings = nil // see TestSettings
	want := Config{
		NodeID:                        id.NoBroker,
		DataDirs:                      []string{"barnabas-data"},
		Listeners:                     []Listener{{Name: "PLAINTEXT", Protocol: "PLAINTEXT", Port: 9092}},
		Advertised:                    []Listener{{Name: "PLAINTEXT", Protocol: "PLAINTEXT", Host: "box", Port: 9092}},
		InterBrokerListener:           "PLAINTEXT",
		VoterReplaceAfter:             10 * time.Minute,
		SnapshotBytes:                 4 << 20,
		LeaderSpread:                  LeaderSpread{Every: 5 * time.Minute, Percent: 10},
		ClusterListen:                 ":7946",
		ClusterAdvertise:              "box:7946",
		ZooKeeperPredictablePasswords: true,
		ZooKeeperListen:               ":2181",
		ZooKeeperMaxBytes:             256 << 20,
		ZooKeeperMinSession:           4 * time.Second,
		ZooKeeperMaxSession:           40 * time.Second,
		AdminListen:                   ":8080",
		Console:                       true,
		Topics:                        Topics{Partitions: 1, MaxPartitions: 50000, MaxMetadataBytes: 512 << 20, AutoCreate: true, Delete: true, ReplicaLagMax: 10 * time.Second},
		MetricsMaxPartitions:          5000,
		Failover: Failover{
			HeartbeatTimeout: 800 * time.Millisecond,
			ElectionTimeout:  30 * time.Second,
			SessionTimeout:   6 * time.Second,
			DiskStallTimeout: 7 * time.Second,
			MaxProbation:     30 * time.Minute,
		},
		Log: Log{SegmentBytes: 1 << 30, RollAfter: 168 * time.Hour, IndexIntervalBytes: 4096, MessageMaxBytes: 1048588,
			RetentionTime: 168 * time.Hour, LocalRetentionMs: -2, LocalRetentionBytes: -2, RetentionBytes: Unlimited, FlushOnAck: true, RetentionCheck: 5 * time.Minute, CleanupPolicy: "delete", ScrubBytes: 8 << 20,
			Cleaner:            Cleaner{Enable: true, Threads: 1, Every: 15 * time.Second, MemoryBytes: 128 << 20, DirtyRatio: 0.5, DeletesKept: 24 * time.Hour, MaxLag: math.MaxInt64},
			TimestampBeforeMax: math.MaxInt64, TimestampAfterMax: time.Hour},
		Network: Network{SendBuffer: -1, ReceiveBuffer: -1, RequestMaxBytes: 104857600, FetchMaxBytes: 57671680, ReplicaFetchMaxBytes: 1048576,
			MaxConnections: 1<<31 - 1, MaxConnectionsPerIP: 1<<31 - 1, MaxIdle: 10 * time.Minute, SlowRequest: time.Second, RefusalDelay: 100 * time.Millisecond},
		Quotas: Quotas{Window: 10 * time.Second, MutationWindow: 10 * time.Second, Producer: math.MaxInt64, Consumer: math.MaxInt64},
		Groups: Groups{InitialRebalanceDelay: time.Second, MinSessionTimeout: 6 * time.Second, MaxSessionTimeout: 30 * time.Minute, MaxSize: 1<<31 - 1,
			ConsumerHeartbeat: time.Second, ConsumerSession: 45 * time.Second, ConsumerMaxSize: 1<<31 - 1, Migration: "bidirectional",
			StreamsHeartbeat: time.Second, StreamsSession: 45 * time.Second, StreamsMaxSize: 1<<31 - 1,
			ShareHeartbeat: time.Second, ShareSession: 45 * time.Second, ShareMaxSize: 200, ShareLock: 30 * time.Second, ShareDeliveries: 5, ShareLocks: 2000,
			OffsetsRetention: 7 * 24 * time.Hour, OffsetsCheck: 10 * time.Minute,
			OffsetsTopic: true, OffsetsTopicFormat: 3, OffsetsTopicPartitions: 50, OffsetsTopicReplication: 3, OffsetsTopicSegmentBytes: 100 << 20},
		Transactions: Transactions{MaxTimeout: 15 * time.Minute, IDExpiry: 7 * 24 * time.Hour, ProducerExpiry: 24 * time.Hour},
		Delegation:   Delegation{MaxLifetime: 7 * 24 * time.Hour, Expiry: 24 * time.Hour, Delete: time.Hour},
	}
	want.input = c.input
	if !reflect.DeepEqual(c, want) {
		t.Errorf("got  %+v\nwant %+v", c, want)
	}
}

// The file that Apache Kafka 0.8.2 ships, and the one of 4.x in KRaft mode, with their comments removed.
func TestShippedFilesAreAccepted(t *testing.T) {
	old := parse(t, "broker.id=0", "port=9092", "num.network.threads=3", "num.io.threads=8",
		"socket.send.buffer.bytes=102400", "socket.receive.buffer.bytes=102400", "socket.request.max.bytes=104857600",
		"log.dirs=/tmp/kafka-logs", "num.partitions=1", "num.recovery.threads.per.data.dir=1", "log.retention.hours=168",
		"log.segment.bytes=1073741824", "log.retention.check.interval.ms=300000", "log.cleaner.enable=false",
		"zookeeper.connect=localhost:2181", "zookeeper.connection.timeout.ms=6000")
	if old.NodeID != 0 || !slices.Equal(old.DataDirs, []string{"/tmp/kafka-logs"}) || old.Network.SendBuffer != 102400 {
		t.Errorf("0.8.2: %+v", old)
	}
	if why := old.Notes[len(old.Notes)-1]; why.Key != "zookeeper.connection.timeout.ms" || why.Why != whyNoZK {
		t.Errorf("0.8.2: %+v", old.Notes)
	}
	kraft := parse(t, "process.roles=broker,controller", "node.id=1", "controller.quorum.bootstrap.servers=localhost:9093",
		"listeners=PLAINTEXT://:9092,CONTROLLER://:9093", "inter.broker.listener.name=PLAINTEXT",
		"advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093", "controller.listener.names=CONTROLLER",
		"listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL",
		"log.dirs=/tmp/kraft-combined-logs", "offsets.topic.replication.factor=1", "share.coordinator.state.topic.min.isr=1",
		"transaction.state.log.min.isr=1")
	if len(kraft.Listeners) != 1 || kraft.Listeners[0].Port != 9092 || kraft.Advertised[0].Host != "localhost" {
		t.Errorf("KRaft: %+v", kraft)
	}
	if got := kraft.Notes[len(kraft.Notes)-2]; got != (Note{"share.coordinator.state.topic.min.isr", "the state of share groups is in the metadata log, not in a topic"}) {
		t.Errorf("KRaft: %+v", kraft.Notes)
	}
}

func TestAllErrorsAreReportedTogether(t *testing.T) {
	_, err := Parse(values("num.partitions=many", "min.insync.replicas=0", "auto.create.topics.enable=yes", "log.roll.ms=soon",
		"listeners=SECRET://:9093", "node.id=1", "broker.id=2", "process.roles=observer", "log.dirs=,",
		"barnabas.cluster.id=short", "zookeeper.listener=nowhere", "log.retention.hours=${HOURS}", "log.retention.bytes=1G",
		"message.max.bytes=-1"), "box")
	var faults Faults
	if !errors.As(err, &faults) {
		t.Fatalf("error is %T: %v", err, err)
	}
	for _, key := range []string{"num.partitions", "min.insync.replicas", "auto.create.topics.enable", "log.roll.ms", "listeners",
		"node.id", "process.roles", "log.dirs", "barnabas.cluster.id", "zookeeper.listener", "log.retention.hours",
		"log.retention.bytes", "message.max.bytes"} {
		if !strings.Contains(err.Error(), "\n  "+key+": ") {
			t.Errorf("no fault for %s in\n%v", key, err)
		}
	}
	if len(faults) != 13 {
		t.Errorf("%d faults:\n%v", len(faults), err)
	}
}

// An empty value, as left by a template, must not silently select the default. Some keys may be empty.
func TestEmptyKeys(t *testing.T) {
	for _, s := range specs {
		c, err := Parse(values(inDirectory, s.name+"= "), "box") // some keys are validated only with a store
		if s.lenient {
			if err != nil || !slices.ContainsFunc(c.Notes, func(n Note) bool { return n.Key == s.name && strings.Contains(n.Why, "has no value") }) {
				t.Errorf("%s: no warning: %v, %v", s.name, c.Notes, err)
			}
			continue
		}
		if refused := err != nil && strings.Contains(err.Error(), s.name+": has no value"); refused != s.requiresValue() {
			t.Errorf("%s: %v", s.name, err)
		}
	}
	for key, want := range map[string]bool{"log.dirs": true, "listeners": true, "node.id": true, "log.retention.ms": true, "broker.rack": false, "super.users": false, "zookeeper.connect": false} {
		if _, err := Parse(map[string]string{key: ""}, "box"); (err != nil) != want {
			t.Errorf("%s: %v", key, err)
		}
	}
}

func TestDurations(t *testing.T) {
	for in, want := range map[string]time.Duration{
		"log.roll.ms=1500": 1500 * time.Millisecond, "log.roll.ms=500ms": 500 * time.Millisecond, "log.roll.ms=2h": 2 * time.Hour,
		"log.roll.hours=3": 3 * time.Hour, "log.roll.hours=120m": 2 * time.Hour, "log.roll.ms=7d": 168 * time.Hour,
		"log.roll.ms=9223372036854775807": 1<<63 - 1,
	} {
		if got := parse(t, in).Log.RollAfter; got != want {
			t.Errorf("%s: %v, want %v", in, got, want)
		}
	}
	if got := parse(t, "log.retention.minutes=-1", "log.retention.hours=5").Log.RetentionTime; got != Unlimited {
		t.Errorf("minutes before hours: %v", got)
	}
	for _, bad := range []string{"log.roll.ms=0", "log.roll.ms=-1", "log.roll.ms=0s", "log.roll.ms=-5s", "log.roll.hours=5m", "log.roll.ms=1 day"} {
		if _, err := Parse(values(bad), "box"); err == nil {
			t.Errorf("%s was accepted", bad)
		}
	}
}

// Sessions and heartbeats are sent as int32 milliseconds, in which 30 days would be negative.
func TestDurationsWithUnitsFitTheProtocol(t *testing.T) {
	const longest = math.MaxInt32 * time.Millisecond
	c := parse(t, "group.consumer.session.timeout.ms=30d", "zookeeper.max.session.timeout.ms=720h", "transactional.id.expiration.ms=30d")
	if c.Groups.ConsumerSession != longest || c.ZooKeeperMaxSession != longest || len(c.Notes) != 2 {
		t.Errorf("got %v and %v with warnings %v, want %v", c.Groups.ConsumerSession, c.ZooKeeperMaxSession, c.Notes, longest)
	}
	if got := c.Transactions.IDExpiry; got != 720*time.Hour {
		t.Errorf("an expiry that is never sent to clients was shortened to %v", got)
	}
}

func TestListeners(t *testing.T) {
	c := parse(t, "listeners=INSIDE://10.0.0.1:9092,OUTSIDE://:9094", "advertised.listeners=OUTSIDE://kafka.example:443,INSIDE://10.0.0.1:9092",
		"listener.security.protocol.map=INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT", "inter.broker.listener.name=OUTSIDE")
	if got := c.Advertised[1].String(); got != "OUTSIDE://kafka.example:443" {
		t.Errorf("advertised %v", c.Advertised)
	}
	if c.ZooKeeperListen != "10.0.0.1:2181" || c.ClusterAdvertise != "10.0.0.1:7946" {
		t.Errorf("other ports follow the first listener: %+v", c)
	}
	c = parse(t, "host.name=127.0.0.1", "port=19092", "advertised.host.name=kafka", "advertised.port=9", "zookeeper.port=-1")
	if c.Listeners[0].String() != "PLAINTEXT://127.0.0.1:19092" || c.Advertised[0].String() != "PLAINTEXT://kafka:9" || c.ZooKeeperListen != "" {
		t.Errorf("0.8 names: %+v", c)
	}
	c = parse(t, "listeners=PLAINTEXT://[::1]:9092", "port=1", "advertised.listeners=PLAINTEXT://[::1]:9092", "advertised.port=2")
	if got := notes(c); !reflect.DeepEqual(got, []string{"advertised.port", "port"}) {
		t.Errorf("keys without effect: %v", got)
	}
	for bad, want := range map[string]string{
		"group.min.session.timeout.ms=2h":                      "is above group.max.session.timeout.ms",
		"listeners=A://:1":                                     "A has no protocol",
		"listeners=9092":                                       "is not NAME://host:port",
		"listeners=PLAINTEXT://:99999":                         "no port within",
		"listeners=PLAINTEXT://:1,PLAINTEXT://:2":              "named twice",
		"listeners=PLAINTEXT://:2181":                          "port 2181 is already used by listeners",
		"advertised.listeners=PLAINTEXT://0.0.0.0:9092":        "needs a host that clients can reach",
		"advertised.listeners=SASL_PLAINTEXT://h:9092":         "is not in listeners",
		"inter.broker.listener.name=NOWHERE":                   "not among the advertised listeners",
		"listener.security.protocol.map=A":                     "is not NAME:PROTOCOL",
		"cluster.port=9092":                                    "port 9092 is already used by listeners",
		"barnabas.replace=true":                                "needs the node.id",
		"barnabas.join=host":                                   "is not host:port",
		"barnabas.join=:7946":                                  "needs a host and a port",
		"barnabas.voters=a@h:1,b@h:2":                          "odd number",
		"barnabas.voters=a@h:1":                                "needs barnabas.cluster.id",
		"controller.listener.names=PLAINTEXT":                  "names no listener for clients",
		"default.replication.factor=40000":                     "not within",
		"log.segment.bytes=1e9":                                "not a whole number",
		"log.cleaner.enable=maybe":                             "neither true nor false",
		"log.retention.ms=${env:RETENTION}":                    "not expanded",
		"listeners=SASL_PLAINTEXT://h:1":                       "sasl.enabled.mechanisms: is missing",
		"listeners=SSL://h:1":                                  "ssl.keystore.location: is missing",
		"listener.security.protocol.map=PLAINTEXT:SSL":         "ssl.keystore.location: is missing",
		"process.roles=broker,wizard":                          "neither broker nor controller",
		"barnabas.directory.id=" + strings.Repeat("x", 65):     "1 to 64 characters",
		"barnabas.cluster.secret=" + strings.Repeat("x", 21):   "fewer than 22 characters",
		"advertised.listeners=PLAINTEXT://a:1,PLAINTEXT://b:2": "named twice",
	} {
		_, err := Parse(values(bad), "box")
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", bad, err, want)
		}
	}
}

// Per-listener TLS settings override the global ones.
func TestListenersWithTLS(t *testing.T) {
	c := parse(t, "listeners=PLAINTEXT://:9092,SSL://:9093,PARTNERS://:9094", "listener.security.protocol.map=PARTNERS:SSL", "ssl.keystore.location=/k", "ssl.keystore.password=p",
		"ssl.client.auth=REQUIRED", "listener.name.partners.ssl.keystore.location=/partners", "listener.name.partners.ssl.enabled.protocols=TLSv1.3")
	if c.Listeners[0].TLS != nil {
		t.Error("a plain listener has certificates")
	}
	want := tlsfiles.Config{KeyStore: tlsfiles.Store{Location: "/k", Password: "p"}, ClientAuth: "required"}
	if got := c.Listeners[1].TLS; !reflect.DeepEqual(got, &want) {
		t.Errorf("%+v", got)
	}
	want.KeyStore.Location, want.Protocols = "/partners", []string{"TLSv1.3"}
	if got := c.Listeners[2].TLS; !reflect.DeepEqual(got, &want) {
		t.Errorf("%+v", got)
	}
	if want := (tlsfiles.Config{KeyStore: tlsfiles.Store{Location: "/k", Password: "p"}, ClientAuth: "none"}); !reflect.DeepEqual(c.AdminTLS, &want) || !reflect.DeepEqual(c.ZooKeeperTLS, &want) || c.Notes != nil {
		t.Errorf("%+v %+v %+v", c.AdminTLS, c.ZooKeeperTLS, c.Notes)
	}
	if c := parse(t, "ssl.keystore.location=/k", "ssl.truststore.location=/t", "ssl.client.auth=required"); c.ZooKeeperTLS.ClientAuth != "requested" || c.AdminTLS.ClientAuth != "requested" {
		t.Errorf("%+v %+v", c.ZooKeeperTLS, c.AdminTLS)
	}
	// If Kafka clients also need a password, a certificate alone must not authenticate on other ports.
	if c := parse(t, "listeners=SASL_SSL://:9093", "sasl.enabled.mechanisms=SCRAM-SHA-512", "ssl.keystore.location=/k", "ssl.truststore.location=/t",
		"ssl.client.auth=required"); c.ZooKeeperTLS.ClientAuth != "none" || c.AdminTLS.ClientAuth != "none" {
		t.Errorf("%+v %+v", c.ZooKeeperTLS, c.AdminTLS)
	}
}

func TestPrincipalMappingRules(t *testing.T) {
	c := parse(t, "listeners=SSL://:9093,PARTNERS://:9094", "listener.security.protocol.map=PARTNERS:SSL", "ssl.keystore.location=/k",
		"ssl.principal.mapping.rules=RULE:^CN=(.*?),.*$/$1/L", "listener.name.partners.ssl.principal.mapping.rules=DEFAULT")
	for i, want := range []string{"ops", "CN=Ops,O=Acme"} {
		if got, ok := c.Listeners[i].TLS.Names.Name("CN=Ops,O=Acme"); !ok || got != want {
			t.Errorf("%s: %s", c.Listeners[i].Name, got)
		}
	}
	if got, _ := c.ZooKeeperTLS.Names.Name("CN=Ops,O=Acme"); got != "ops" || c.Notes != nil {
		t.Errorf("%s %+v", got, c.Notes)
	}
	if _, err := Parse(values("listeners=SSL://:9093", "ssl.keystore.location=/k", "ssl.principal.mapping.rules=CN"), "h"); err == nil || !strings.Contains(err.Error(), "ssl.principal.mapping.rules: ") {
		t.Errorf("%v", err)
	}
}

// As in Kafka, ssl.client.auth applies to a SASL_SSL listener only with that listener's prefix.
func TestSASLClientsNeedNoCertificate(t *testing.T) {
	c := parse(t, "listeners=SSL://:9092,SASL_SSL://:9093,PARTNERS://:9094", "listener.security.protocol.map=PARTNERS:SASL_SSL", "sasl.enabled.mechanisms=SCRAM-SHA-512",
		"ssl.keystore.location=/k", "ssl.client.auth=required", "listener.name.partners.ssl.client.auth=requested")
	for i, want := range []string{"required", "", "requested"} {
		if got := c.Listeners[i].TLS.ClientAuth; got != want {
			t.Errorf("%s: %q, want %q", c.Listeners[i].Name, got, want)
		}
	}
}

// The users of the ZooKeeper port are configured in ZooKeeper's JAAS syntax.
func TestZooKeeperUsers(t *testing.T) {
	const key = "zookeeper.sasl.jaas.config=org.apache.zookeeper.server.auth.DigestLoginModule required"
	if c := parse(t, key+` user_super="a b" user_bob='c';`); !maps.Equal(c.ZooKeeperUsers, map[string]string{"super": "a b", "bob": "c"}) || c.Notes != nil {
		t.Errorf("%q %v", c.ZooKeeperUsers, c.Notes)
	}
	if _, err := Parse(values(key+` username="bob" password="c";`), "box"); err == nil || !strings.Contains(err.Error(), "names no user") {
		t.Error(err)
	}
	if c := parse(t, key+` user_bob="c";`, "zookeeper.port=-1"); len(c.Notes) != 1 {
		t.Errorf("%v", c.Notes)
	}
}

// SASL users are configured in Kafka's sasl.jaas.config syntax.
func TestListenersWithSASL(t *testing.T) {
	c := parse(t, "listeners=SASL_PLAINTEXT://:9092,PARTNERS://:9093", "listener.security.protocol.map=PARTNERS:SASL_PLAINTEXT", "sasl.enabled.mechanisms=SCRAM-SHA-512",
		"listener.name.partners.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256",
		`listener.name.partners.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="x" user_Ann="p=1 \"2\"" user_bob='b';`)
	if got, want := c.Listeners[0].SASL, (SASL{Mechanisms: []string{"SCRAM-SHA-512"}, Passwords: map[string]string{}}); !reflect.DeepEqual(got, &want) {
		t.Errorf("%+v", got)
	}
	want := SASL{Mechanisms: []string{"PLAIN", "SCRAM-SHA-256"}, Passwords: map[string]string{"Ann": `p=1 "2"`, "bob": "b"}}
	if got := c.Listeners[1].SASL; !reflect.DeepEqual(got, &want) || c.Notes != nil {
		t.Errorf("%+v %+v", got, c.Notes)
	}
}

// A server's principal comes from the line that Kafka and ZooKeeper have in their JAAS files.
func TestListenersWithKerberos(t *testing.T) {
	const key, zk, module = "listener.name.sasl_plaintext.gssapi.sasl.jaas.config=", "zookeeper.sasl.jaas.config=", "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true "
	const kafka, zookeeper = `keyTab="/k" principal="kafka/h@R";`, `keyTab="/z" principal="zookeeper/h@R";`
	listener := "listeners=SASL_PLAINTEXT://:9092"
	c := parse(t, listener, key+module+kafka, zk+module+zookeeper, "sasl.kerberos.service.name=kafka", "sasl.kerberos.principal.to.local.rules=RULE:[1:$1], DEFAULT")
	if got := c.Listeners[0].SASL; !slices.Equal(got.Mechanisms, []string{"GSSAPI"}) || got.Kerberos.Keytab != "/k" || got.Kerberos.Principal != "kafka/h@R" || len(got.Kerberos.Names) != 2 || c.Notes != nil {
		t.Errorf("%+v %+v", got, c.Notes)
	}
	if got := c.ZooKeeperKerberos; got.Keytab != "/z" || got.Principal != "zookeeper/h@R" || len(got.Names) != 2 {
		t.Errorf("%+v", got)
	}
	if c := parse(t, "sasl.kerberos.service.name=kafka"); len(c.Notes) != 1 {
		t.Errorf("%v", c.Notes)
	}
	for _, bad := range [][]string{
		{"needs a keytab and a service principal", listener, "sasl.enabled.mechanisms=GSSAPI"},
		{"needs a keytab and a service principal", listener, key + module + `keyTab="/k" principal="kafka";`},
		{"needs a keytab and a service principal", zk + module + `principal="zookeeper/h@R";`},
		{"kafka1 does not match", listener, key + module + kafka, "sasl.kerberos.service.name=kafka1"},
		{"is not a valid rule", listener, key + module + kafka, "sasl.kerberos.principal.to.local.rules=default"},
	} {
		if _, err := Parse(values(bad[1:]...), "box"); err == nil || !strings.Contains(err.Error(), bad[0]) {
			t.Errorf("%q: %v", bad, err)
		}
	}
}

// connections.max.reauth.ms can be set globally, per listener or per mechanism.
func TestSASLSessionLifetimes(t *testing.T) {
	c := parse(t, "listeners=SASL_PLAINTEXT://:9092,PARTNERS://:9093,GUESTS://:9094", "listener.security.protocol.map=PARTNERS:SASL_PLAINTEXT,GUESTS:SASL_PLAINTEXT",
		"sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512", "connections.max.reauth.ms=1h", "listener.name.partners.scram-sha-256.connections.max.reauth.ms=60000",
		"listener.name.guests.connections.max.reauth.ms=0", "listener.name.guests.scram-sha-512.connections.max.reauth.ms=5000")
	for i, want := range []map[string]time.Duration{
		{"SCRAM-SHA-256": time.Hour, "SCRAM-SHA-512": time.Hour}, {"SCRAM-SHA-256": time.Minute, "SCRAM-SHA-512": time.Hour}, {"SCRAM-SHA-512": 5 * time.Second},
	} {
		if got := c.Listeners[i].SASL.Lifetimes; !maps.Equal(got, want) || c.Notes != nil {
			t.Errorf("%s: %v, want %v; %v", c.Listeners[i].Name, got, want, c.Notes)
		}
	}
	if _, err := Parse(values("listeners=SASL_PLAINTEXT://:9092", "sasl.enabled.mechanisms=SCRAM-SHA-256", "listener.name.sasl_plaintext.connections.max.reauth.ms=soon"), "box"); err == nil ||
		!strings.Contains(err.Error(), "is not a duration") {
		t.Error(err)
	}
}

// OAUTHBEARER settings mean what they do in Kafka 4.4. Those that leave tokens unverified are errors.
func TestListenersWithOAuthBearer(t *testing.T) {
	const listener, of = "listeners=SASL_PLAINTEXT://:9092", "listener.name.sasl_plaintext.oauthbearer."
	base := []string{listener, "sasl.enabled.mechanisms=OAUTHBEARER", "sasl.oauthbearer.jwks.endpoint.url=https://id/keys", "sasl.oauthbearer.expected.audience=a, b", "sasl.oauthbearer.expected.issuer=https://id"}
	want := Tokens{Keys: "https://id/keys", Refresh: time.Hour, Backoff: 100 * time.Millisecond, MaxBackoff: 10 * time.Second, Audiences: []string{"a", "b"}, Issuer: "https://id",
		Skew: 30 * time.Second, ScopeClaim: "scope", SubClaim: "sub"}
	if c := parse(t, base...); !reflect.DeepEqual(c.Listeners[0].SASL.Tokens, &want) || c.Notes != nil {
		t.Errorf("%+v %v", c.Listeners[0].SASL.Tokens, c.Notes)
	}
	want.Keys, want.Refresh, want.Audiences, want.SubClaim, want.Trust = "file:///keys.json", time.Minute, nil, "mail", tlsfiles.Store{Location: "/t.jks", Password: "x y"}
	c := parse(t, append(slices.Clone(base[:3]), of+"sasl.oauthbearer.jwks.endpoint.url=file:///keys.json", of+"sasl.oauthbearer.jwks.endpoint.refresh.ms=60000",
		"listener.name.sasl_plaintext.sasl.oauthbearer.sub.claim.name=mail", "sasl.oauthbearer.allow.unverified.audience=true", base[4],
		of+"sasl.server.callback.handler.class="+validators[1],
		of+`sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required ssl.truststore.location="/t.jks" ssl.truststore.password="x y";`)...)
	if !reflect.DeepEqual(c.Listeners[0].SASL.Tokens, &want) || c.Notes != nil {
		t.Errorf("%+v %v", c.Listeners[0].SASL.Tokens, c.Notes)
	}
	for wrong, says := range map[string]string{
		"sasl.oauthbearer.jwks.endpoint.url=":                      "unsigned tokens are not accepted",
		"sasl.oauthbearer.jwks.endpoint.url=/etc/keys":             "is neither file:///path nor",
		"sasl.oauthbearer.jwks.endpoint.url=htps://a:secret@id/":   "url: is neither file:///path nor",
		"sasl.oauthbearer.expected.audience=":                      "list the accepted audiences",
		"sasl.oauthbearer.expected.issuer=":                        "name the token issuer",
		of + "sasl.server.callback.handler.class=com.example.Mine": "com.example.Mine is not supported",
	} {
		if _, err := Parse(values(append(slices.Clone(base), wrong)...), "box"); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v", wrong, err)
		}
	}
	withJAAS := parse(t, append(slices.Clone(base), "sasl.jaas.config=x", "listener.name.sasl_plaintext.plain.sasl.jaas.config=x")...)
	if !slices.Equal(notes(withJAAS), []string{"listener.name.sasl_plaintext.plain.sasl.jaas.config", "sasl.jaas.config"}) {
		t.Errorf("%v", withJAAS.Notes)
	}
}

func TestDelegation(t *testing.T) {
	c := parse(t, "delegation.token.master.key=old", "delegation.token.max.lifetime.ms=1000")
	if want := (Delegation{Key: "old", MaxLifetime: time.Second, Expiry: 24 * time.Hour, Delete: time.Hour}); c.Delegation != want || c.Notes != nil {
		t.Errorf("%+v %v", c.Delegation, c.Notes)
	}
	if c := parse(t, "delegation.token.master.key=old", "delegation.token.secret.key=new"); c.Delegation.Key != "new" || len(c.Notes) != 1 {
		t.Errorf("%+v %v", c.Delegation, c.Notes)
	}
	if c := parse(t, "delegation.token.max.lifetime.ms=1000"); len(c.Notes) != 1 {
		t.Errorf("%v", c.Notes)
	}
}

func TestChroots(t *testing.T) {
	c := parse(t, "zookeeper.connect=zk1:2181,zk2:2181/kafka/eu/", "zookeeper.chroots=/old, /kafka/eu")
	if got := strings.Join(c.ZooKeeperChroots, " "); got != "/kafka/eu /old" {
		t.Errorf("%q", got)
	}
	if c := parse(t, "zookeeper.connect=zk1:2181/"); c.ZooKeeperChroots != nil {
		t.Errorf("%q", c.ZooKeeperChroots)
	}
	for _, bad := range []string{"zookeeper.chroots=kafka", "zookeeper.chroots=/a//b", "zookeeper.connect=zk:2181/a/../b"} {
		if _, err := Parse(values(bad), "box"); err == nil || !strings.Contains(err.Error(), "is not a path such as /kafka") {
			t.Errorf("%s: %v", bad, err)
		}
	}
}

func TestVoters(t *testing.T) {
	c := parse(t, "barnabas.cluster.id=AAAAAAAAAAAAAAAAAAAAAA", "barnabas.directory.id=d2",
		"barnabas.voters=d1@127.0.0.1:7946,d2@127.0.0.1:7947,d3@127.0.0.1:7948")
	if len(c.Voters) != 3 || c.Voters[1] != (Voter{"d2", "127.0.0.1:7947"}) {
		t.Errorf("%+v", c.Voters)
	}
}

func TestSecurityIsNeverSilentlyDropped(t *testing.T) {
	c := parse(t, "super.users=User:root", "sasl.enabled.mechanisms=PLAIN",
		"Log.Cleaner.IO.Buffer.Size=1", "compression.type=lz4")
	want := []Note{{"log.cleaner.io.buffer.size", whyNoNeed},
		{"sasl.enabled.mechanisms", "has no effect without a listener whose protocol is SASL_PLAINTEXT or SASL_SSL"},
		{"super.users", "has no effect without authorizer.class.name"}}
	if !reflect.DeepEqual(c.Notes, want) {
		t.Errorf("%+v", c.Notes)
	}
}

func TestAuthorizer(t *testing.T) {
	if c := parse(t); c.Authorizer != nil {
		t.Errorf("%+v", c.Authorizer)
	}
	for _, name := range authorizers {
		c := parse(t, "authorizer.class.name="+name, "super.users= User:root; User:CN=ops,O=Acme ;", "allow.everyone.if.no.acl.found=true")
		if want := (&Authorizer{SuperUsers: []string{"User:root", "User:CN=ops,O=Acme"}, Open: true}); !reflect.DeepEqual(c.Authorizer, want) || c.Notes != nil {
			t.Errorf("%+v %v", c.Authorizer, c.Notes)
		}
	}
	for _, bad := range [][]string{{"authorizer.class.name=com.example.Mine"}, {"authorizer.class.name=" + authorizers[0], "super.users=root"}} {
		if _, err := Parse(values(bad...), "box"); err == nil {
			t.Errorf("%v is accepted", bad)
		}
	}
}

// The warning about an ignored Kafka key gives a reason. Only misspelled keys are "unknown".
func TestEveryKeyOfKafkaIsKnown(t *testing.T) {
	text, err := os.ReadFile("testdata/kafka-keys.txt")
	if err != nil {
		t.Fatal(err)
	}
	known := map[string]bool{}
	for _, k := range Keys() {
		known[k.Name] = true
	}
	keys := 0
	for key := range strings.Lines(string(text)) {
		key = strings.TrimSpace(key)
		if strings.HasPrefix(key, "#") {
			continue
		}
		keys++
		if !known[key] && whyIgnored(key) == "unknown key" {
			t.Errorf("%s is called unknown", key)
		}
	}
	if keys < 400 {
		t.Errorf("only %d keys", keys)
	}
	for _, typo := range []string{"log.dris", "unclean.leader.elections", "auto.create.topic.enable", "num.partition", "listener"} {
		if !known[typo] && whyIgnored(typo) != "unknown key" {
			t.Errorf("the misspelled key %s is explained as %q", typo, whyIgnored(typo))
		}
	}
}

func TestKeys(t *testing.T) {
	seen := map[string]string{}
	for _, k := range Keys() {
		if other, dup := seen[k.Env]; dup {
			t.Errorf("%s and %s share %s", k.Name, other, k.Env)
		}
		seen[k.Env] = k.Name
		if strings.ToLower(k.Name) != k.Name {
			t.Errorf("%s is not lower case: viper would lose it", k.Name)
		}
	}
	if EnvName("barnabas.join") != "BARNABAS_JOIN" || EnvName("log.dirs") != "BARNABAS_LOG_DIRS" {
		t.Error(EnvName("barnabas.join"), EnvName("log.dirs"))
	}
}

// Arbitrary values yield a usable configuration or Faults, never a panic.
func TestAnyTextIsSafe(t *testing.T) {
	var names []string
	for _, k := range Keys() {
		names = append(names, k.Name)
	}
	text := rapid.OneOf(rapid.String(), rapid.StringMatching(`[A-Za-z0-9:/@,.\[\]-]{0,30}`), rapid.SampledFrom([]string{
		"-1", "0", "9223372036854775807", "PLAINTEXT://h:1", "h:1", "a@h:1", "2h", "true"}))
	rapid.Check(t, func(t *rapid.T) {
		in := rapid.MapOfN(rapid.SampledFrom(names), text, 0, 8).Draw(t, "values")
		c, err := Parse(in, "box")
		if err == nil {
			if len(c.Listeners) == 0 || len(c.Advertised) == 0 || len(c.DataDirs) == 0 || c.Topics.Partitions < 1 {
				t.Fatalf("accepted an incomplete configuration: %+v", c)
			}
			return
		}
		var faults Faults
		if !errors.As(err, &faults) || len(faults) == 0 {
			t.Fatalf("%T %v", err, err)
		}
	})
}

func TestConnectionsPerIP(t *testing.T) {
	n := parse(t, "max.connections.per.ip=0", "max.connections.per.ip.overrides=hostName:100, 127.0.0.1:200,[::1]:3,fe80::1:4").Network
	if want := map[string]int{"hostName": 100, "127.0.0.1": 200, "::1": 3, "fe80::1": 4}; n.MaxConnectionsPerIP != 0 || !reflect.DeepEqual(n.PerIPOverrides, want) {
		t.Errorf("%+v", n)
	}
	_, err := Parse(values("max.connections.per.ip.overrides=a,b:,:3,c:-1,d:1"), "box")
	for _, item := range []string{`"a"`, `"b:"`, `":3"`, `"c:-1"`} {
		if err == nil || !strings.Contains(err.Error(), item+" is not host:number") {
			t.Errorf("%s: %v", item, err)
		}
	}
	if _, err := Parse(values("max.connections.per.ip=0"), "box"); err == nil || !strings.Contains(err.Error(), "max.connections.per.ip.overrides") {
		t.Errorf("a limit of 0 without overrides: %v", err)
	}
}

func TestConnectionsOfOneListener(t *testing.T) {
	c := parse(t, "listeners=PLAINTEXT://:9092,OTHER://:9093", "listener.security.protocol.map=OTHER:PLAINTEXT", "listener.name.other.max.connections=7",
		"listener.name.none.max.connections=8")
	if got := c.Network.ListenerConnections; len(got) != 1 || got["OTHER"] != 7 {
		t.Errorf("%v", got)
	}
	if len(c.Notes) != 1 || c.Notes[0].Key != "listener.name.none.max.connections" {
		t.Errorf("%v", c.Notes)
	}
}

func TestSettings(t *testing.T) {
	c := parse(t, "log.retention.ms=2h", "message.max.bytes=2147483647", "delete.topic.enable=FALSE", "listener.name.plaintext.ssl.key.password=secret", "num.io.threads=3")
	for _, want := range []Setting{
		{Name: "log.retention.ms", Value: "7200000", Given: true, Type: "LONG"},
		{Name: "log.retention.hours", Value: "168", Default: "168", Type: "INT"},
		{Name: "message.max.bytes", Value: "104857600", Default: "1048588", Given: true, Type: "INT"},
		{Name: "delete.topic.enable", Value: "false", Default: "true", Given: true, Type: "BOOLEAN"},
		{Name: "min.insync.replicas", Type: "INT"},
		{Name: "listener.name.plaintext.ssl.key.password", Given: true, Type: "PASSWORD", Sensitive: true},
	} {
		got := settingOf(c, want.Name)
		got.Help = ""
		if got != want {
			t.Errorf("%+v, want %+v", got, want)
		}
	}
	if got := settingOf(c, "num.io.threads"); got.Name != "" {
		t.Errorf("an ignored key is listed: %+v", got)
	}
}

func TestEachWarningNamesItsKey(t *testing.T) {
	for given, key := range map[string]string{
		"socket.request.max.bytes=1048576":                           "message.max.bytes",
		"default.replication.factor=1 min.insync.replicas=2":         "min.insync.replicas",
		"ssl.cipher.suites=TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,NO": "ssl.cipher.suites",
		"ssl.enabled.protocols=TLSv1.2,TLSv1":                        "ssl.enabled.protocols",
		"listener.name.misspelt.ssl.client.auth=required":            "listener.name.misspelt.ssl.client.auth",
		"ssl.client.auth=required zookeeper.set.acl=false":           "zookeeper.set.acl",
	} {
		if c := parse(t, strings.Fields("listeners=SSL://:1 ssl.keystore.location=/k "+given)...); !slices.Equal(notes(c), []string{key}) {
			t.Errorf("%s: %v", given, c.Notes)
		}
	}
}

func TestSkippedAndInsecureTLSEntriesAreNamed(t *testing.T) {
	c := parse(t, "listeners=SSL://:1", "ssl.keystore.location=/k", "ssl.enabled.protocols=SSLv3,TLSv1,TLSv1.2",
		"ssl.cipher.suites=TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384")
	const want = "skipping unsupported entries: SSLv3; enabling insecure entries, which you should remove unless clients need them: TLSv1"
	if len(c.Notes) != 1 || c.Notes[0].Why != want {
		t.Errorf("got %v", c.Notes)
	}
}

func TestSetACLDefault(t *testing.T) {
	for given, want := range map[string]bool{
		"listeners=SASL_PLAINTEXT://:1":                                  true,
		"listeners=SASL_PLAINTEXT://:1 zookeeper.set.acl=false":          false,
		"listeners=SASL_PLAINTEXT://:1,PLAINTEXT://:2":                   false,
		"listeners=SSL://:1 ssl.client.auth=required":                    true,
		"listeners=SSL://:1 ssl.client.auth=requested":                   false,
		"port=1 listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT": true,
		"zookeeper.set.acl=true":                                         true,
	} {
		if c := parse(t, strings.Fields("ssl.keystore.location=/k sasl.enabled.mechanisms=SCRAM-SHA-512 "+given)...); c.ZooKeeperSetACL != want {
			t.Errorf("%s: want %v", given, want)
		}
	}
}

func TestInvalidRebalanceProtocolsAreDiscarded(t *testing.T) {
	for list, valid := range map[string]bool{"classic": true, "CLASSIC, consumer,share": true, "consumer": false, "classic,consumr": false} {
		c := parse(t, rebalanceProtocolsKey+"="+list)
		applies := slices.ContainsFunc(c.Settings, func(s Setting) bool { return s.Name == rebalanceProtocolsKey && s.Given })
		if warned := slices.Contains(notes(c), rebalanceProtocolsKey); applies != valid || warned == valid {
			t.Errorf("%q: applies %t, warned %t", list, applies, warned)
		}
	}
}
