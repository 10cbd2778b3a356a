//go:build release

// CI leaves out tests that run external clients against broker processes in real time.

package security

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

const plainUsers = `org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="in wonderland";`

// startSASLNode starts a node with an additional SASL listener and creates topic t.
func startSASLNode(t *testing.T, settings map[string]string) (c *harness.Cluster, addr string) {
	c = harness.Prepare(t, harness.Options{})
	one, addr := c.Nodes[0], fmt.Sprintf("127.0.0.1:%d", testtool.FreePort(t))
	all := map[string]string{
		"listeners": one.Property("listeners") + ",SASL_PLAINTEXT://" + addr, "advertised.listeners": one.Property("advertised.listeners") + ",SASL_PLAINTEXT://" + addr,
	}
	maps.Copy(all, settings)
	one.Configure(all)
	one.Start()
	c.AwaitServing()
	harness.CreateTopic(t, c.Brokers(), "t", 1, 1, nil)
	return c, addr
}

// settingsFile writes a client properties file that defaults to SASL_PLAINTEXT, and returns its
// path.
func settingsFile(t *testing.T, lines ...string) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "client.properties")
	if err := os.WriteFile(name, []byte("security.protocol=SASL_PLAINTEXT\n"+strings.Join(lines, "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

// confluentLogin is a librdkafka 2.16 consumer that exits after a given number of records.
const confluentLogin = `
import sys, confluent_kafka
addr, want, mechanism, secret = sys.argv[1], int(sys.argv[2]), sys.argv[3], sys.argv[4]
conf = {"bootstrap.servers": addr, "group.id": "python", "auto.offset.reset": "earliest", "security.protocol": "sasl_plaintext", "sasl.mechanism": mechanism}
if mechanism == "OAUTHBEARER":
    import time
    conf["oauth_cb"] = lambda _: (secret, time.time() + 3600)
else:
    conf.update({"sasl.username": "alice", "sasl.password": secret})
c = confluent_kafka.Consumer(conf)
c.assign([confluent_kafka.TopicPartition("t", 0, confluent_kafka.OFFSET_BEGINNING if mechanism == "OAUTHBEARER" else confluent_kafka.OFFSET_END)])
got = 0
while got < want:
    m = c.poll(30)
    if m is None: sys.exit("nothing came")
    if m.error(): sys.exit(str(m.error()))
    got += 1
print("got", got)
`

// Clients re-authenticate (KIP-368) and keep their connections beyond connections.max.reauth.ms.
func TestReauthentication(t *testing.T) {
	t.Parallel()
	python := testtool.Need(t, testtool.Python)
	c, addr := startSASLNode(t, map[string]string{
		"sasl.enabled.mechanisms": "PLAIN", "listener.name.sasl_plaintext.plain.sasl.jaas.config": plainUsers, "connections.max.reauth.ms": "3000",
	})
	const records = "100" // produced at ten per second
	client := settingsFile(t, "sasl.mechanism=PLAIN", `sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="alice" password="in wonderland";`)
	var consumers sync.WaitGroup
	consumers.Go(func() {
		out, err := harness.TryTool(t, testtool.Kafka44, "org.apache.kafka.tools.consumer.ConsoleConsumer", "", "--bootstrap-server", addr, "--topic", "t", "--partition", "0", "--offset", "latest",
			"--max-messages", records, "--command-config", client)
		if err != nil || strings.Count(out, "record") != 100 {
			t.Errorf("Java: %v %s", err, out)
		}
	})
	consumers.Go(func() {
		if out, err := exec.CommandContext(t.Context(), python, "-c", confluentLogin, addr, records, "PLAIN", "in wonderland").CombinedOutput(); err != nil {
			t.Errorf("librdkafka 2.16: %v %s", err, out)
		}
	})
	done := make(chan struct{})
	go func() { defer close(done); consumers.Wait() }()
	cl, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.DefaultProduceTopic("t"), kgo.SASL(plain.Auth{User: "alice", Pass: "in wonderland"}.AsMechanism()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	for more := true; more; {
		if err := cl.ProduceSync(t.Context(), kgo.StringRecord("record")).FirstErr(); err != nil {
			t.Fatal(err)
		}
		select {
		case <-done:
			more = false
		case <-time.After(100 * time.Millisecond):
		}
	}
	// A client that stalls for half a second may miss one deadline.
	if one := c.Nodes[0]; one.Logged("did not re-authenticate") > 2 {
		t.Errorf("clients are cut off: %s", one.Log(20))
	}
}

const kafkaPythonToken = `
import sys, kafka
class Provider:
    def token(self): return sys.argv[2]
print(kafka.KafkaConsumer(bootstrap_servers=sys.argv[1], api_version=(2, 5), security_protocol="SASL_PLAINTEXT", sasl_mechanism="OAUTHBEARER",
    sasl_oauth_token_provider=Provider()).topics())
`

// Java, franz-go, librdkafka and kafka-python authenticate with OAUTHBEARER.
func TestOAuthBearerClients(t *testing.T) {
	python := testtool.Need(t, testtool.Python)
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	keys, _ := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: key.Public(), KeyID: "one"}}})
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: jose.JSONWebKey{Key: key, KeyID: "one"}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	token := func(audience string) string {
		text, err := jwt.Signed(signer).Claims(jwt.Claims{Subject: "alice", Issuer: "https://id", Audience: jwt.Audience{audience}, IssuedAt: jwt.NewNumericDate(now),
			Expiry: jwt.NewNumericDate(now.Add(time.Hour))}).Claims(map[string]any{"scope": "kafka"}).Serialize()
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	good, bad := token("kafka"), token("mail")
	for name, text := range map[string]string{"keys.json": string(keys), "good": good, "bad": bad} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c, addr := startSASLNode(t, map[string]string{
		"sasl.enabled.mechanisms": "OAUTHBEARER", "sasl.oauthbearer.jwks.endpoint.url": "file://" + dir + "/keys.json",
		"sasl.oauthbearer.expected.audience": "kafka", "sasl.oauthbearer.expected.issuer": "https://id",
		"listener.name.sasl_plaintext.oauthbearer.sasl.server.callback.handler.class": "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
		"listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config":                   "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;",
	})
	t.Setenv("JDK_JAVA_OPTIONS", "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=file://"+dir+"/good,file://"+dir+"/bad")
	java := func(which string) (string, error) {
		return harness.TryTool(t, testtool.Kafka44, "org.apache.kafka.tools.TopicCommand", "", "--bootstrap-server", addr, "--list", "--command-config", settingsFile(t,
			"sasl.mechanism=OAUTHBEARER", "sasl.oauthbearer.token.endpoint.url=file://"+dir+"/"+which, "sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;",
			"sasl.login.callback.handler.class=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler",
			"sasl.oauthbearer.jwt.retriever.class=org.apache.kafka.common.security.oauthbearer.FileJwtRetriever"))
	}
	if out, err := java("good"); err != nil || !strings.Contains(out, "t\n") {
		t.Errorf("Java: %v %s", err, out)
	}
	if out, err := java("bad"); err == nil || !strings.Contains(out+err.Error(), `SaslAuthenticationException: {"status":"invalid_token"}`) {
		t.Errorf("Java with the wrong audience: %v %s", err, out)
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.DefaultProduceTopic("t"), kgo.SASL(oauth.Auth{Token: good}.AsMechanism()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	if err := cl.ProduceSync(t.Context(), kgo.StringRecord("x")).FirstErr(); err != nil {
		t.Errorf("franz-go: %v", err)
	}
	if out, err := exec.CommandContext(t.Context(), python, "-c", confluentLogin, addr, "1", "OAUTHBEARER", good).CombinedOutput(); err != nil {
		t.Errorf("librdkafka 2.16: %v %s", err, out)
	}
	if out, err := exec.CommandContext(t.Context(), python, "-c", kafkaPythonToken, addr, good).CombinedOutput(); err != nil || !strings.Contains(string(out), "'t'") {
		t.Errorf("kafka-python: %v %s", err, out)
	}
	if one := c.Nodes[0]; one.Logged("authentication with OAUTHBEARER failed", "aud") == 0 || one.Logged(bad) > 0 {
		t.Errorf("the log lacks the rejection reason or contains the token: %s", one.Log(20))
	}
}

// kafka-delegation-tokens creates, describes, renews and expires a token, and a Java client
// authenticates with it.
func TestDelegationTokenTool(t *testing.T) {
	t.Parallel()
	c, addr := startSASLNode(t, map[string]string{
		"sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256", "listener.name.sasl_plaintext.plain.sasl.jaas.config": plainUsers,
		"delegation.token.secret.key": "the key of the cluster", "delegation.token.expiry.check.interval.ms": "100",
	})
	alice := settingsFile(t, "sasl.mechanism=PLAIN", `sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="alice" password="in wonderland";`)
	tool := func(args ...string) string {
		t.Helper()
		return harness.Tool(t, testtool.Kafka44, "org.apache.kafka.tools.DelegationTokenCommand", "", append([]string{"--bootstrap-server", addr, "--command-config", alice}, args...)...)
	}
	made := tool("--create", "--max-life-time-period", "-1", "--renewer-principal", "User:bob")
	row := regexp.MustCompile(`(?m)^(\S{22})\s+(\S{88})\s+User:alice\s+User:alice\s+\[?User:bob`).FindStringSubmatch(made)
	if row == nil {
		t.Fatal(made)
	}
	id, proof := row[1], row[2]
	if out := tool("--describe", "--owner-principal", "User:alice"); !strings.Contains(out, id) || !strings.Contains(out, proof) {
		t.Error(out)
	}
	if out := tool("--renew", "--renew-time-period", "3600000", "--hmac", proof); !strings.Contains(out, "Completed renew operation") {
		t.Error(out)
	}
	list := func() (string, error) {
		return harness.TryTool(t, testtool.Kafka44, "org.apache.kafka.tools.TopicCommand", "", "--bootstrap-server", addr, "--list", "--command-config", settingsFile(t, "sasl.mechanism=SCRAM-SHA-256",
			fmt.Sprintf(`sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="%s" password="%s" tokenauth="true";`, id, proof)))
	}
	if out, err := list(); err != nil || !strings.Contains(out, "t\n") {
		t.Errorf("%v %s", err, out)
	}
	if out := tool("--expire", "--expiry-time-period", "1", "--hmac", proof); !strings.Contains(out, "Completed expire operation") {
		t.Error(out)
	}
	if out, err := list(); err == nil {
		t.Errorf("an expired token was accepted: %s", out)
	}
	for end := time.Now().Add(time.Minute); strings.Contains(tool("--describe", "--owner-principal", "User:alice"), id); {
		if time.Now().After(end) {
			t.Fatal("a token that has expired is not deleted")
		}
	}
	if c.Nodes[0].Logged(proof) > 0 {
		t.Error("the log has a secret")
	}
}
