package config

import (
	"slices"
	"strings"
	"testing"
)

// A listener without authentication leaves the ZooKeeper port open only if all of that port's clients reach it.
func TestSetACLFollowsTheListenersAtItsAddress(t *testing.T) {
	for given, want := range map[string]bool{
		"listeners=SASL_PLAINTEXT://10.0.0.1:1,PLAINTEXT://127.0.0.1:2":                          true,
		"listeners=SASL_PLAINTEXT://:1,PLAINTEXT://localhost:2":                                  true,
		"listeners=SASL_PLAINTEXT://:1,PLAINTEXT://10.0.0.1:2":                                   true,
		"listeners=PLAINTEXT://127.0.0.1:2,SASL_PLAINTEXT://:1 zookeeper.listener=:2181":         true,
		"listeners=PLAINTEXT://127.0.0.1:2,SASL_PLAINTEXT://:1":                                  false,
		"listeners=SASL_PLAINTEXT://10.0.0.1:1,PLAINTEXT://10.0.0.1:2":                           false,
		"listeners=SASL_PLAINTEXT://kafka1:1,PLAINTEXT://KAFKA1:2":                               false,
		"listeners=SASL_PLAINTEXT://10.0.0.1:1,PLAINTEXT://:2":                                   false,
		"listeners=SASL_PLAINTEXT://localhost:1,PLAINTEXT://127.0.0.1:2":                         false,
		"listeners=SASL_PLAINTEXT://:1,PLAINTEXT://10.0.0.1:2 zookeeper.listener=127.0.0.1:2181": false,
		"listeners=SASL_PLAINTEXT://:1,PLAINTEXT://127.0.0.1:2 zookeeper.set.acl=false":          false,
		"listeners=PLAINTEXT://10.0.0.1:2 zookeeper.listener=:2181":                              false,
	} {
		if c := parse(t, strings.Fields("sasl.enabled.mechanisms=SCRAM-SHA-512 "+given)...); c.ZooKeeperSetACL != want {
			t.Errorf("%s: want %v", given, want)
		}
	}
}

func TestSetACLFollowsBrokersOnlyByDefault(t *testing.T) {
	for given, want := range map[string]bool{
		"process.roles=controller":                         true,
		"process.roles=controller zookeeper.set.acl=false": false,
		"process.roles=broker,controller":                  false,
	} {
		if c := parse(t, strings.Fields(given)...); c.SetACLFollowsBrokers() != want {
			t.Errorf("%s: want %v", given, want)
		}
	}
}

func TestSuperUsersWithSCRAMCanAdministerTheZooKeeperPort(t *testing.T) {
	const (
		authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer "
		admin      = authorizer + "super.users=User:admin "
		sasl       = "listeners=PLAINTEXT://:2,SASL_PLAINTEXT://:1 sasl.enabled.mechanisms="
		oauth      = "OAUTHBEARER sasl.oauthbearer.jwks.endpoint.url=file:///keys sasl.oauthbearer.expected.audience=a sasl.oauthbearer.expected.issuer=i"
	)
	for given, wantWarning := range map[string]bool{
		admin + sasl + "SCRAM-SHA-512":      false,
		admin + sasl + "SCRAM-SHA-256":      false,
		admin + "listeners=PLAINTEXT://:2":  true,
		authorizer + sasl + "SCRAM-SHA-512": true,
		sasl + "SCRAM-SHA-512":              true,
		admin + sasl + oauth:                true,
	} {
		c := parse(t, strings.Fields("zookeeper.set.acl=true "+given)...)
		if slices.Contains(notes(c), "zookeeper.set.acl") != wantWarning {
			t.Errorf("%s: %v", given, c.Notes)
		}
	}
}
