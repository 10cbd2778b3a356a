package security

import (
	"errors"
	"net/http"
	"testing"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// Where every Kafka listener authenticates, ACLs that cover User:ANONYMOUS open neither records nor
// offsets on the other ports.
func TestOtherPortsDoNotBypassAuthentication(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c, client := startTenantCluster(t, 1)
		n, admin := c.Nodes[0], kadm.NewClient(client)
		if _, err := admin.CreateTopic(t.Context(), 1, 1, nil, "a-topic"); err != nil {
			t.Fatal(err)
		}
		offsets := kadm.Offsets{}
		offsets.AddOffset("a-topic", 0, 0, -1)
		testtool.Eventually(t, harness.StartLimit, func() error { return admin.CommitAllOffsets(t.Context(), "a-group", offsets) })
		anonymous := fixture.DialZK(t, n.ZooKeeper)
		if groups, _, err := anonymous.Children("/consumers"); err != nil || len(groups) > 0 {
			t.Errorf("an anonymous client lists the groups %v: %v", groups, err)
		}
		shared := []kadm.AlterConfig{{Name: "barnabas.legacy.sides", Value: new("shared")}}
		if _, err := admin.AlterBrokerConfigs(t.Context(), shared); err != nil {
			t.Fatal(err)
		}
		_, err := anonymous.Set("/consumers/a-group/offsets/a-topic/0", []byte("60"), -1)
		if !errors.Is(err, zk.ErrNoAuth) {
			t.Errorf("an anonymous write of a shared offset: %v", err)
		}

		fixture.AwaitStatus(t, n, "/metrics", http.StatusUnauthorized)
		describe := kadm.NewACLs().Allow("User:ANONYMOUS").Clusters().ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpDescribe)
		if _, err := admin.CreateACLs(t.Context(), describe); err != nil {
			t.Fatal(err)
		}
		fixture.AwaitStatus(t, n, "/metrics", http.StatusOK)

		fixture.AwaitStatus(t, n, "/topics/a-topic/records", http.StatusOK)
		relayed, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.Admin+"/topics/a-topic/records", nil)
		if err != nil {
			t.Fatal(err)
		}
		relayed.Header.Set("X-Forwarded-For", "192.0.2.200")
		resp, err := harness.HTTP.Do(relayed)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusUnauthorized {
			t.Errorf("records for another host: %s", resp.Status)
		}
	})
}
