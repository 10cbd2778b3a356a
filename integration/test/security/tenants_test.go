package security

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// Helpers for tests of what one team can do and learn. The user alice, and every client of the
// ZooKeeper port, may use the resources that start with "a-". The user nobody has no permissions.

func startTenantCluster(t *testing.T, nodes int) (*harness.Cluster, *kgo.Client) {
	t.Helper()
	c := harness.Prepare(t, harness.Options{Nodes: nodes, Properties: map[string]string{
		"listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT", "sasl.enabled.mechanisms": "PLAIN",
		"listener.name.plaintext.plain.sasl.jaas.config": `org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="pw" user_alice="pw" user_nobody="pw";`,
		"authorizer.class.name":                          "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:admin",
		"zookeeper.set.acl": "false", "connections.max.idle.ms": "3600000",
	}})
	for _, n := range c.Nodes {
		n.Start()
	}
	admin := harness.Client(t, c.Brokers(), kgo.SASL(plain.Auth{User: "admin", Pass: "pw"}.AsMechanism()))
	testtool.Eventually(t, harness.StartLimit, func() error {
		m, err := kadm.NewClient(admin).BrokerMetadata(t.Context())
		if err == nil && len(m.Brokers) != nodes {
			err = fmt.Errorf("%d brokers", len(m.Brokers))
		}
		return err
	})
	grantPrefix(t, admin, "a-", "User:alice", "User:ANONYMOUS")
	return c, admin
}

func grantPrefix(t *testing.T, admin *kgo.Client, prefix string, principals ...string) {
	t.Helper()
	results, err := kadm.NewClient(admin).CreateACLs(t.Context(), kadm.NewACLs().Allow(principals...).Topics(prefix).Groups(prefix).TransactionalIDs(prefix).
		ResourcePatternType(kadm.ACLPatternPrefixed).Operations(kadm.OpAll))
	if err != nil || slices.ContainsFunc(results, func(r kadm.CreateACLsResult) bool { return r.Err != nil }) {
		t.Fatal(results, err)
	}
}

// tenant sends single requests, without a client's retries.
type tenant struct {
	t          *testing.T
	addr, user string
	conn       *fixture.RawConn
}

// ask returns nil if the broker closes the connection.
func (c *tenant) ask(req kmsg.Request) kmsg.Response {
	c.t.Helper()
	if c.conn == nil {
		c.conn = fixture.DialRaw(c.t, c.addr)
		c.ask(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"})
		if resp, _ := c.ask(&kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00" + c.user + "\x00pw")}).(*kmsg.SASLAuthenticateResponse); resp == nil || resp.ErrorCode != 0 {
			c.t.Fatalf("%s cannot authenticate: %+v", c.user, resp)
		}
	}
	_ = c.conn.SetDeadline(time.Now().Add(5 * time.Minute))
	resp := req.ResponseKind()
	if err := c.conn.RoundTrip(req, resp); err != nil {
		c.conn.Close()
		c.conn = nil
		return nil
	}
	return resp
}

// apis returns the served APIs, except those of SASL.
func (c *tenant) apis() []kmsg.ApiVersionsResponseApiKey {
	return slices.DeleteFunc(c.ask(&kmsg.ApiVersionsRequest{}).(*kmsg.ApiVersionsResponse).ApiKeys, func(a kmsg.ApiVersionsResponseApiKey) bool {
		return a.ApiKey == int16(kmsg.SASLHandshake) || a.ApiKey == int16(kmsg.SASLAuthenticate)
	})
}

// The names in generated requests. Those with "b-" are hidden, and may or may not exist.
var (
	topicNames = []string{"a-one", "a-two", "a-new", "b-merger", "b-payroll", "b-x"}
	groupNames = []string{"a-group", "a-other", "b-group", "b-old"}
	txnNames   = []string{"a-txn", "b-txn"}
	patterns   = []string{".*", "a-.*", "b-.*", "b-m.*", "a-one|b-p.*", "nothing", "a-one|b-" + strings.Repeat(".?", 12_000) + "!"} // the last is too costly for hidden names
)

func oneOf[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }

// generator makes plausible requests for any API.
type generator struct {
	*rand.Rand
	topicIDs [][16]byte
}

func (g generator) request(api kmsg.ApiVersionsResponseApiKey) kmsg.Request {
	req := kmsg.RequestForKey(api.ApiKey)
	g.fill(reflect.ValueOf(req).Elem(), "")
	req.SetVersion(oneOf(g.Rand, api.MaxVersion, api.MinVersion+int16(g.IntN(int(api.MaxVersion-api.MinVersion)+1))))
	return req
}

func (g generator) fill(v reflect.Value, field string) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.Type != reflect.TypeFor[kmsg.Tags]() {
				g.fill(v.Field(i), f.Name)
			}
		}
	case reflect.Pointer:
		if field != "InstanceID" && field != "ServerAssignor" && g.IntN(3) > 0 {
			v.Set(reflect.New(v.Type().Elem()))
			g.fill(v.Elem(), field)
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			v.SetBytes(fixture.Batch([][]byte{[]byte("x")}, func(b *kmsg.RecordBatch) { b.FirstTimestamp, b.MaxTimestamp = 1, 1 }))
		} else if n := oneOf(g.Rand, -1, 0, 1, 1, 2, 3); n >= 0 {
			v.Set(reflect.MakeSlice(v.Type(), n, n))
			for i := range n {
				g.fill(v.Index(i), field)
			}
		}
	case reflect.Array:
		v.Set(reflect.ValueOf(oneOf(g.Rand, g.topicIDs...)).Convert(v.Type()))
	case reflect.Bool:
		v.SetBool(g.IntN(2) == 0)
	case reflect.String:
		v.SetString(g.text(field))
	case reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt(g.number(field))
	}
}

func (g generator) text(field string) string {
	switch {
	case strings.Contains(field, "Regex") || strings.Contains(field, "Pattern"):
		return oneOf(g.Rand, patterns...)
	case strings.Contains(field, "Group"):
		return oneOf(g.Rand, groupNames...)
	case strings.HasPrefix(field, "Transaction"):
		return oneOf(g.Rand, txnNames...)
	case field == "MemberID":
		return oneOf(g.Rand, "", "member")
	case field == "ResourceName" || strings.HasPrefix(field, "Coordinator"):
		return oneOf(g.Rand, slices.Concat(topicNames, groupNames, txnNames)...)
	}
	return oneOf(g.Rand, topicNames...)
}

func (g generator) number(field string) int64 {
	switch field {
	case "Acks", "ReplicaID", "ProducerID", "ProducerIDFilters", "ProducerEpoch", "Generation", "CurrentLeaderEpoch", "DurationFilterMillis", "RetentionTimeMillis":
		return -1
	case "SessionTimeoutMillis", "TransactionTimeoutMillis", "MaxBytes", "PartitionMaxBytes", "ResponsePartitionLimit":
		return 900_000
	case "TimeoutMillis", "RebalanceTimeoutMillis":
		return 2000
	case "ResourceType":
		return oneOf[int64](g.Rand, 2, 2, 3, 4, 32)
	}
	return oneOf[int64](g.Rand, -1, 0, 0, 0, 1, 1)
}

// randomText matches UUIDs in both of Kafka's notations, and times in milliseconds.
var randomText = regexp.MustCompile(`[\w-]*[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|[\w-]{22}|\d{13}`)

// render formats a response without what differs between any two clusters: random IDs, times, and
// the counters that SECURITY.md lists. Lists are sorted, because some are in the order of random IDs.
func render(v reflect.Value, field string) string {
	var parts []string
	switch v.Kind() {
	case reflect.Invalid:
		return "none"
	case reflect.Pointer, reflect.Interface:
		return render(v.Elem(), field)
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.Type != reflect.TypeFor[kmsg.Tags]() {
				parts = append(parts, f.Name+":"+render(v.Field(i), f.Name))
			}
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return randomText.ReplaceAllString(fmt.Sprintf("%q", v.Bytes()), "*")
		}
		for i := range v.Len() {
			parts = append(parts, render(v.Index(i), field))
		}
		slices.Sort(parts)
	case reflect.Array:
		return fmt.Sprint("set=", !v.IsZero())
	default:
		if slices.Contains([]string{"ProducerID", "SessionID", "SubscriptionID", "FinalizedFeaturesEpoch"}, field) {
			return fmt.Sprint("set=", v.Int() != -1)
		}
		return randomText.ReplaceAllString(fmt.Sprint(v), "*")
	}
	return "{" + strings.Join(parts, " ") + "}"
}
