package kafkameta

import (
	"fmt"
	"testing"
)

func TestTopicSettingsThatAReleaseGetsBack(t *testing.T) {
	const topic = `type:"topics" name:"events"`
	const defaults = `type:"brokers" name:"<default>"`
	const both = "compact,delete"
	for name, c := range map[string]struct {
		release            Release
		adopted            string
		entity, key, value string // set in barnabas
		want               string
	}{
		"unknown value":   {"1.1", `"compression.type":"gzip"`, topic, "compression.type", "zstd", ""},
		"unknown default": {"1.0", "", defaults, "compression.type", "zstd", ""},
		"own value":       {"1.0", `"retention.ms":"9"`, defaults, "log.retention.ms", "5", `"retention.ms":"9"`},
		"both policies":   {"1.1", "", topic, "cleanup.policy", both, `"cleanup.policy":"` + both + `"`},
	} {
		const at = "/kafka/config/topics/events"
		in := sourceInput(t, sourceTree(znodes{at: `{"config":{` + c.adopted + `}}`}))
		s := adopt(t, in)
		s.apply(fmt.Sprintf(`set_config{%s entries{name:%q value:%q}}`, c.entity, c.key, c.value))
		equal(t, name, string(s.plan(in.Cluster, c.release).Znodes[at].Data), `{"version":1,"config":{`+c.want+`}}`)
	}
}

func TestEntityKeepsItsZnodeIfNoSettingIsLeft(t *testing.T) {
	const at = "/kafka/config/clients/c"
	in := sourceInput(t, sourceTree(znodes{at: `{"config":{}}`}))
	s := adopt(t, in)
	s.apply(`set_config{type:"clients" name:"c" entries{name:"request_percentage" value:"5"}}`)
	equal(t, "znode", string(s.plan(in.Cluster, "0.10.2").Znodes[at].Data), `{"version":1,"config":{}}`)
}

func TestNewQuotaReturnsOnlyToAReleaseThatKnowsItsEntity(t *testing.T) {
	in := sourceInput(t, sourceTree(nil))
	s := adopt(t, in)
	s.apply(`set_config{type:"users" name:"u" entries{name:"producer_byte_rate" value:"5"}}`)
	for release, want := range map[Release]bool{"0.10.0": false, "0.10.1": true} {
		_, planned := s.plan(in.Cluster, release).Znodes["/kafka/config/users/u"]
		equal(t, "the quota returns to "+string(release), planned, want)
	}
}
