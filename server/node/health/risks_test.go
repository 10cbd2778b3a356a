package health

import (
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/cluster/config"
)

func TestExposedCredentials(t *testing.T) {
	const (
		scram      = "listeners=SASL_PLAINTEXT://:9092|sasl.enabled.mechanisms=SCRAM-SHA-512"
		mixed      = scram + "|listeners=PLAINTEXT://:9093,SASL_PLAINTEXT://:9092"
		authorized = mixed + "|authorizer.class.name=kafka.security.authorizer.AclAuthorizer"
		plain      = scram + `|sasl.enabled.mechanisms=PLAIN|listener.name.sasl_plaintext.plain.sasl.jaas.config=M required user_a="b";`
	)
	for _, c := range []struct {
		settings string
		hasUser  bool
		want     string
	}{
		{"node.id=1", false, ""},
		{"node.id=1", true, "ZooKeeper"},
		{scram, true, ""},
		{scram + "|zookeeper.set.acl=false", false, "ZooKeeper"},
		{mixed, false, "ZooKeeper"},
		{mixed + "|zookeeper.set.acl=true", true, ""},
		{mixed + "|zookeeper.port=-1", true, ""},
		{mixed + `|zookeeper.sasl.required=true|zookeeper.sasl.jaas.config=M required user_a="b";`, true, ""},
		{authorized + "|allow.everyone.if.no.acl.found=true", true, ""},
		{authorized + "|super.users=User:ANONYMOUS", true, "ZooKeeper"},
		{plain, false, "unencrypted"},
		{plain + "|listeners=SASL_PLAINTEXT://127.0.0.1:9092", false, ""},
	} {
		values := map[string]string{}
		for setting := range strings.SplitSeq(c.settings, "|") {
			key, value, _ := strings.Cut(setting, "=")
			values[key] = value
		}
		cfg, err := config.Parse(values, "host")
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(exposedCredentials(cfg, c.hasUser), "\n"); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", c.settings, got, c.want)
		}
	}
}
